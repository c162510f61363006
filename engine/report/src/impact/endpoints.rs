//! Compares the members' client URLs before and after some work. A cluster that keeps quorum is
//! still down for a client whose endpoints go away.

use super::{Statement, Work, and_list};
use crate::review::Tone;

/// More URLs than this are only counted.
const MAX_URLS: usize = 3;

/// The client URLs that work before, and no longer afterward.
struct LostEndpoints {
    urls: Vec<String>,
    /// Whether no voter keeps its URL.
    are_all: bool,
}

impl LostEndpoints {
    fn new(work: &Work<'_>) -> Self {
        let plan = work.plan;
        let mut urls = Vec::new();
        let mut voters = 0;
        for (host, member) in &plan.members {
            // True for each time that it joins, and false for each time that it leaves.
            let changes = work.actions.iter().filter_map(|one| {
                let action = &one.planned.action;
                let joins = action.added_member() == Some(&member.name);
                (joins || action.removed_member() == Some(&member.name)).then_some(joins)
            });
            let changes: Vec<_> = changes.collect();
            let mut own = work.actions.iter().filter(|one| one.work.host == *host);
            let has_moved =
                member.may_move && own.any(|one| plan.planned_member_change(one.work).is_some());

            let lost = match changes[..] {
                [false] | [false, .., false] => member.client_url(),
                [] if has_moved => match member.before_move() {
                    Some(old) => old.client_url(),
                    None => continue,
                },
                _ => continue,
            };
            urls.push(lost);
            voters += usize::from(!member.is_learner);
        }
        Self { urls, are_all: voters > 0 && voters >= plan.quorum_before.voters }
    }

    fn list(&self) -> String {
        if self.urls.len() > MAX_URLS {
            format!("{} and {} more", self.urls[0], self.urls.len() - 1)
        } else {
            and_list(&self.urls)
        }
    }
}

/// Adds to a statement about etcd what the work means for clients that know the old URLs.
pub(super) fn add_lost_endpoints(work: &Work<'_>, etcd: Statement) -> Statement {
    let lost = LostEndpoints::new(work);
    if lost.urls.is_empty() {
        return etcd;
    }
    if lost.are_all {
        let text = format!(
            "for clients until they get the new endpoints: all old ones go away ({}); etcd: {}",
            lost.list(),
            etcd.text
        );
        return Statement::new(Tone::Bad, text);
    }
    let verb = if lost.urls.len() == 1 { "goes" } else { "go" };
    let text = format!("{}; {} {verb} away", etcd.text, lost.list());
    Statement::new(etcd.tone, text)
}
