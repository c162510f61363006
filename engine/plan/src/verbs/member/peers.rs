//! `trust-peers`, and the settings for peers in a member's environment file.

use runbook_etcd::{Format, Settings, SettingsFile};
use runbook_model::advice::{Job, Offer};
use runbook_model::facts::{FileKind, HostFacts, ProbeRequest};
use runbook_model::guard::listed_member;
use runbook_model::host::{MemberSpec, Scheme, peers_over_tls};
use runbook_model::installation::next_settings;

use super::settings;
use crate::error::{PlanErrorKind, PlanResult, SpannedError, quoted};
use crate::verbs::file::write_file;
use crate::verbs::{VerbCall, VerbContext, Work, with_content};
use crate::{host_files, member};

/// Names the CA of the member's peers. Without it, a member accepts no peer certificate.
const PEER_CA: &str = "peer-trusted-ca-file";

pub(in crate::verbs) struct PeerSettings {
    /// The URL on which peers reach the member.
    pub(in crate::verbs) url: String,
    /// The URL on which it listens for them.
    pub(in crate::verbs) listen: String,
    /// Whether it uses peer certificates.
    pub(in crate::verbs) tls: bool,
    /// Whether `url` is that of the member list, although the inventory has another one.
    pub(in crate::verbs) keeps_listed_url: bool,
}

/// Where a member is reached, and where it must listen for that.
struct PeerUrl {
    url: String,
    listen: String,
    scheme: Scheme,
}

impl PeerUrl {
    fn parse(spec: &MemberSpec, facts: &HostFacts, url: &str) -> Option<Self> {
        let (listen, scheme) = member::listen_url_for(spec, facts, url)?;
        Some(Self { url: url.to_owned(), listen, scheme })
    }
}

/// An existing member keeps the URL in the member list: until that is updated, its peers connect
/// there.
pub(in crate::verbs) fn settings(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    state: &str,
) -> PlanResult<PeerSettings> {
    let found = listed_member(&spec.host, context.view).filter(|_| state == "existing");
    let listed = found
        .filter(|m| !m.peer_urls.contains(&spec.peer_url()))
        .and_then(|m| m.peer_urls.iter().find_map(|url| PeerUrl::parse(spec, context.facts, url)));
    let keeps_listed_url = listed.is_some();
    let peer = listed.unwrap_or_else(|| {
        let url = spec.peer_url();
        PeerUrl::parse(spec, context.facts, &url).unwrap_or_else(|| PeerUrl {
            listen: url.clone(),
            scheme: spec.peer_scheme(),
            url,
        })
    });
    let members = context.call.run.members;
    let tls = match found {
        None => peers_over_tls(members),
        // Its certificate may not be on the host yet. But once the file names it, it is needed as
        // long as any member uses https.
        Some(_) => {
            let any_over_tls = peers_over_tls(members) || any_listed_over_tls(context);
            peer.scheme == Scheme::Https || any_over_tls && names_peer_ca(context, spec)
        }
    };
    if tls && lacks_certificate(context, spec) {
        let why = format!(
            "`{}` would be reached over https, but has no peer certificate yet: set `etcd_peer_scheme=http` until it has one",
            spec.name
        );
        let update = Offer::Job(Job::MemberUpdate { members: Vec::new() });
        return Err(SpannedError::from(PlanErrorKind::Expression { why }).offering(update));
    }
    Ok(PeerSettings { url: peer.url, listen: peer.listen, tls, keeps_listed_url })
}

/// Whether a member has run without a peer certificate so far, and doesn't get one in this run. It
/// would no longer start.
fn lacks_certificate(context: &VerbContext<'_>, spec: &MemberSpec) -> bool {
    let certificate = context.facts.files.get(&spec.pki_file("peer.crt"));
    let exists = certificate.is_some_and(|f| f.kind == FileKind::File);
    let next = next_settings(context.facts, spec);
    next.get("name").is_some() && !exists && !has_peer_tls(&next)
}

/// Whether these settings let a member speak TLS to its peers.
pub(super) fn has_peer_tls(settings: &Settings) -> bool {
    [PEER_CA, "peer-cert-file", "peer-auto-tls"].iter().any(|flag| settings.is_on(flag))
}

fn listed_urls<'a>(context: &VerbContext<'a>) -> impl Iterator<Item = &'a String> {
    let members = context.view.cluster.membership().unwrap_or_default();
    members.iter().flat_map(|m| &m.peer_urls)
}

fn any_listed_over_tls(context: &VerbContext<'_>) -> bool {
    listed_urls(context).any(|url| url.starts_with("https://"))
}

fn all_listed_over_tls(context: &VerbContext<'_>) -> bool {
    let mut urls = listed_urls(context).peekable();
    urls.peek().is_some() && urls.all(|url| url.starts_with("https://"))
}

/// The text of the environment file, as it will be when this verb runs.
fn current_config<'a>(context: &VerbContext<'a>, spec: &MemberSpec) -> Option<&'a str> {
    let file = context.facts.files.get(&spec.config)?;
    file.content.as_deref().filter(|_| file.kind == FileKind::File)
}

fn names_peer_ca(context: &VerbContext<'_>, spec: &MemberSpec) -> bool {
    next_settings(context.facts, spec).get(PEER_CA).is_some()
}

pub(in crate::verbs) fn needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    Ok(ProbeRequest {
        files: vec![with_content(call.member()?.config.clone())],
        ..ProbeRequest::default()
    })
}

/// `trust-peers`.
pub(in crate::verbs) fn trust(context: &VerbContext<'_>) -> PlanResult<Work> {
    let spec = context.call.member()?;
    // If all members are already reached over https, nothing changes, even if an address has moved.
    if !peers_over_tls(context.call.run.members) || all_listed_over_tls(context) {
        return Ok(Work::default());
    }
    if !context.installation(spec).settings.is_ours() {
        let named = names_peer_ca(context, spec);
        let wanted = tls_settings(spec).into_iter().filter(|_| !named);
        let wanted = wanted.map(|(flag, value)| (flag.to_owned(), value));
        return settings::change(context, spec, wanted.collect());
    }
    let Some(text) = current_config(context, spec) else {
        return Err(PlanErrorKind::Expression {
            why: format!(
                "{} on `{}` doesn't exist or can't be read: `configure member` writes it",
                quoted(&spec.config),
                context.call.host
            ),
        }
        .into());
    };
    let mut file = SettingsFile::new(spec.config.as_str(), Format::Environment, text);
    // If the file already names a CA, its paths are kept.
    if !names_peer_ca(context, spec) {
        for (flag, value) in tls_settings(spec) {
            let edited = file.set(flag, &value);
            file = edited.map_err(|error| PlanErrorKind::Expression { why: error.to_string() })?;
        }
    }
    write_file(context, &spec.config, file.text.into(), host_files::root_access(0o644))
}

pub(in crate::verbs) fn tls_settings(spec: &MemberSpec) -> [(&'static str, String); 4] {
    [
        ("peer-client-cert-auth", "true".to_owned()),
        (PEER_CA, spec.pki_file("ca.crt")),
        ("peer-cert-file", spec.pki_file("peer.crt")),
        ("peer-key-file", spec.pki_file("peer.key")),
    ]
}
