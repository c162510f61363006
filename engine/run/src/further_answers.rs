//! Finds out whether a cluster has quorum although the inventory's members don't show it.

use std::sync::Arc;

use runbook_model::cluster::MemberQuery;
use runbook_model::guard::MEMBER_TIMEOUT_MS;
use runbook_model::old_voters::{outsiders, possible_originals};
use runbook_model::view::View;
use runbook_model::vitals::RaftRead;
use runbook_model::witnesses::{FurtherAnswers, at_peer_url, ways_to};
use tokio::task::JoinSet;

use crate::world::Observe;

pub(crate) async fn further_answers<W: Observe + ?Sized>(
    world: &Arc<W>,
    view: &View,
) -> FurtherAnswers {
    let mut answers = FurtherAnswers::default();
    if view.has_quorum() == Some(true) {
        return answers;
    }

    let query = MemberQuery { timeout_ms: MEMBER_TIMEOUT_MS, ..MemberQuery::default() };
    let [outsiders, originals] = [outsiders(view), possible_originals(view)].map(|voters| {
        let mut tasks = JoinSet::new();
        for (voter, spec) in ways_to(voters, view) {
            let world = world.clone();
            tasks.spawn(async move { Some((voter, world.outsider(&spec, query).await?)) });
        }
        tasks
    });

    for (host, spec) in &view.specs {
        let status = view.cluster.status(host);
        if !status.is_some_and(|status| view.votes.is_healthy_voter(status)) {
            continue;
        }
        // If no read can be tried, the leader that the member reports has to do. A leader without
        // quorum steps down within seconds.
        let sample = Box::pin(world.sample(spec, MEMBER_TIMEOUT_MS)).await;
        if !sample.is_some_and(|sample| matches!(sample.read, RaftRead::TimedOut { .. })) {
            answers.reads.insert(host.clone());
        }
    }

    answers.outsiders = outsiders.join_all().await.into_iter().flatten().collect();
    answers.originals = originals.join_all().await.into_iter().flatten().collect();

    // A member that only serves clients on its own host still has to answer its peers.
    let mut unasked = possible_originals(view);
    unasked.retain(|voter| view.accepts_peers(voter) && answers.original_of(voter).is_none());
    for (voter, spec) in ways_to(unasked, view) {
        if let Some(spec) = at_peer_url(spec, &voter)
            && world.answers_peers(&spec).await
        {
            answers.heard_as_peers.push(voter);
        }
    }
    answers
}
