//! Which of a host's containers are members of the same cluster.

use runbook_model::endpoint_url::EndpointUrl;

use super::candidate::Candidate;

/// The containers' names, grouped by the clusters that their settings describe.
pub(super) fn group(candidates: &[Candidate]) -> Vec<Vec<String>> {
    let mut clusters: Vec<Vec<&Candidate>> = Vec::new();
    for new in candidates {
        let is_peer = |other: &&Candidate| lists(new, other) || lists(other, new);
        let (joined, others): (Vec<_>, Vec<_>) =
            clusters.into_iter().partition(|cluster| cluster.iter().any(is_peer));
        clusters = others;
        clusters.push(joined.into_iter().flatten().chain([new]).collect());
    }
    let names = |cluster: Vec<&Candidate>| {
        let mut names: Vec<_> = cluster.into_iter().map(Candidate::name).collect();
        names.sort();
        names
    };
    let mut all: Vec<_> = clusters.into_iter().map(names).collect();
    all.sort();
    all
}

/// Whether one container has the other in its `initial-cluster`.
fn lists(own: &Candidate, other: &Candidate) -> bool {
    let (Ok(settings), Ok(others)) = (&own.settings, &other.settings) else {
        return false;
    };
    let network = &own.definition.network;
    let other_network = &other.definition.network;
    let entries = settings.list("initial-cluster");
    let mut entries = entries.filter_map(|entry| entry.split_once('='));
    settings.value("name") != others.value("name")
        && entries.any(|(name, url)| {
            let is_its = |other: &str| other == url;
            // Two projects from one file have the same names and URLs, but each has its own network.
            let leads_there = EndpointUrl::parse(url).is_some_and(|url| {
                url.ip().is_some() && !url.is_loopback()
                    || network.options.first() == other_network.options.first()
                        && (network.is_hosts || !url.is_loopback())
            });
            name == others.value("name")
                && others.list("initial-advertise-peer-urls").any(is_its)
                && leads_there
        })
}
