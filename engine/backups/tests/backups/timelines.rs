//! Which backups `prune` keeps and `latest` takes, in stores with forks, drills and losses.

use std::collections::BTreeSet;

use proptest::prelude::*;
use runbook_backups::{BackupError, KeepRules, Wanted};
use runbook_model::action::BackupPurpose::{Precaution, Routine};

use crate::stores::{Event, Saved, Stores};

use Event::{Backup, Compact, Delete, Prune, Put, ReplaceMember, Restore, StartEmpty};

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        12 => (b'a'..b'n').prop_map(Put),
        3 => (b'a'..b'n').prop_map(Delete),
        3 => Just(Compact),
        8 => prop::sample::select(&[1, 1, 3, 3, 20][..]).prop_map(Backup),
        1 => Just(StartEmpty),
        1 => (0..50_usize).prop_map(Restore),
        1 => (0..50_usize).prop_map(Event::RestoreByHand),
        1 => Just(ReplaceMember),
        1 => Just(Event::DamageLastBackup),
        2 => Just(Prune),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[runbook_test::needs(time)]
    #[test]
    fn prune_keeps_its_rules(events in prop::collection::vec((prop::bool::weighted(0.25), event()), 1..100)) {
        let mut stores = Stores::new();
        for (is_second, event) in events.into_iter().chain([(true, Prune), (false, Prune)]) {
            stores.apply(is_second.into(), event);
        }
    }
}

#[test]
fn one_history_is_thinned_through_compactions_and_new_members() {
    let mut stores = Stores::new();
    for key in b'a'..b'f' {
        stores.run(
            0,
            &[
                Put(key),
                Put(b'z'),
                Backup(3),
                Delete(key),
                Put(b'z'),
                Compact,
                ReplaceMember,
                Prune,
            ],
        );
    }
    assert_eq!(stores.left(), [8, 9]);
}

#[test]
fn the_last_backup_before_a_loss_stays_until_a_restore() {
    let mut stores = Stores::new();
    stores.run(0, &[Backup(1), Put(1), Backup(1), StartEmpty, Backup(1)]);
    stores.run(0, &[Put(2), Put(2), Compact]);
    stores.run(0, &[Backup(24), Prune].repeat(5));
    assert_eq!(stores.left(), [1, 6, 7]);
    stores.run(0, &[Restore(1), Backup(24), Backup(24), Prune]);
    assert!(!stores.left().contains(&1));
}

#[test]
fn the_last_intact_backup_before_corruption_stays_until_it_is_discarded() {
    for (is_damaged, left) in [(false, &[1, 5, 6][..]), (true, &[0, 1, 5, 6])] {
        let mut stores = Stores::new();
        // The newest keys would show the change, too.
        stores.run(0, &(1..20).map(Put).collect::<Vec<_>>());
        stores.run(0, &[Backup(1), Backup(1)]);
        if is_damaged {
            stores.apply(0, Event::DamageLastBackup);
        }
        stores.sites[0].data.records.get_mut(&3).unwrap().3 += 1;
        stores.run(0, &[Backup(24), Prune].repeat(5));
        assert_eq!(stores.left(), left);

        let mut rules: KeepRules = stores.rules.0.parse().unwrap();
        rules.discards_data = true;
        stores.open(0).prune(&rules, stores.now(), false).unwrap();
        assert_eq!(stores.left(), [5, 6]);
    }
}

#[test]
fn only_the_first_routine_backup_after_a_loss_reports_it() {
    let mut stores = Stores::new();
    let new_losses = |stores: &mut Stores, purpose| {
        stores.purpose = purpose;
        stores.run(0, &[Put(2), Backup(1)]);
        let backups = stores.open(0);
        backups.new_losses(&backups.list().unwrap().backups[0].manifest)
    };
    assert!(new_losses(&mut stores, Routine).is_empty());
    stores.apply(0, StartEmpty);
    new_losses(&mut stores, Precaution);
    let reported = new_losses(&mut stores, Routine);
    assert!(reported[0].contains(&stores.saved[0].id), "{reported:?}");
    assert!(new_losses(&mut stores, Routine).is_empty());
}

#[test]
fn the_last_backup_of_an_earlier_release_before_a_loss_stays_for_the_longest_period() {
    let mut stores = Stores { is_earlier_release: true, ..Stores::new() };
    stores.run(0, &[Backup(1), Put(1), Backup(1), StartEmpty, Backup(1)]);
    stores.run(0, &[Put(2), Put(2), Compact, Backup(1), Backup(3), Prune]);
    assert_eq!(stores.left(), [1, 2, 4]);
    stores.run(0, &[Backup(24), Backup(24), Prune]);
    assert_eq!(stores.left(), [5, 6]);
}

#[test]
fn an_old_timeline_stays_the_clusters_after_all_members_were_replaced() {
    // The manifests prove the loss of an emptied cluster, so its old timeline never expires.
    for (end, expires) in [(StartEmpty, false), (Restore(0), true), (Event::RestoreByHand(0), true)]
    {
        for (replacements, prunes_often) in [(2, false), (3, false), (3, true), (7, true)] {
            let mut stores = Stores::new();
            stores.run(0, &[Backup(1), end, Put(1), Put(1), Backup(1)]);
            for _ in 0..replacements {
                stores.run(0, &[ReplaceMember, if prunes_often { Prune } else { Compact }]);
            }
            stores.run(0, &[Backup(3), Backup(3), Prune]);
            let connecting = usize::from(replacements >= 3);
            assert_eq!(stores.left()[0], 0, "{end:?} {replacements}");
            assert_eq!(stores.left().len(), 2 + connecting, "{end:?} {replacements}");
            stores.run(0, &[Backup(48), Backup(48), Backup(48), Prune]);
            let mut left = stores.left();
            let newest = left.split_off(left.len() - 2);
            assert_eq!(newest, [replacements + 5, replacements + 6]);
            if expires {
                assert!(left.is_empty(), "{end:?} {replacements}: {left:?}");
            } else {
                assert_eq!((left[0], left.len()), (0, 1 + connecting), "{replacements}");
            }
        }
    }
}

#[test]
fn reinstalled_hosts_keep_their_predecessors_after_all_members_were_replaced() {
    let mut stores = Stores::new();
    stores.run(0, &[Backup(1), Event::Reinstall, Backup(1)]);
    stores.run(0, &[ReplaceMember, Prune].repeat(4));
    stores.run(0, &[Backup(24), Prune].repeat(9));
    assert_eq!(stores.left(), [13, 14]);
}

/// [`Stores::prune`] checks that a second `prune` removes nothing more.
#[test]
fn a_backup_of_an_earlier_release_does_not_prolong_a_possible_drill() {
    let mut stores = Stores { rules: ("daily 3d, monthly 1m", 30 * 24), ..Stores::new() };
    stores.run(0, &[Backup(24), Backup(24), Event::Reinstall]);
    for day in 1..=9 {
        stores.is_earlier_release = day == 6;
        stores.run(0, &[Put(1), Backup(24), Prune]);
    }
    assert_eq!(stores.left(), [1, 8, 9, 10]);
}

#[test]
fn new_machines_take_the_only_line_and_a_person_chooses_between_two() {
    let mut stores = Stores::new();
    let new = stores.open_at(&["elsewhere".to_owned()]);
    stores.run(0, &[Backup(1), Backup(3)]);
    stores.run(1, &[Restore(1), Backup(3), Prune]);
    assert_eq!(stores.latest(&new).unwrap(), 2);
    assert_eq!(stores.latest(&stores.open(0)).unwrap(), 1);
    // The first cluster goes on, so the restore was a drill.
    stores.run(0, &[Backup(1)]);
    assert!(matches!(stores.latest(&new), Err(BackupError::SeveralClusters { .. })));
    new.choose(&Wanted::Id(stores.saved[3].id.clone()), stores.now()).unwrap();
    // The hosts outrank any address.
    let moved = stores.open(1);
    moved.keys().memory.set_machines(vec!["a2".to_owned()]);
    assert_eq!(stores.latest(&moved).unwrap(), 3);
}

#[test]
fn another_timeline_goes_only_by_its_name() {
    let mut stores = Stores::new();
    stores.run(1, &[Backup(1), Backup(3)]);
    stores.run(0, &[Backup(100), Prune]);
    let backups = stores.open(0);
    let ids: Vec<_> =
        backups.list().unwrap().timelines().iter().map(|timeline| timeline.id()).collect();
    assert_eq!(BTreeSet::from_iter(&ids).len(), 2);
    assert!(matches!(backups.remove_timelines(&ids, false), Err(BackupError::CurrentTimeline(_))));
    assert!(matches!(
        backups.remove_timelines(&["typo".into()], false),
        Err(BackupError::NoTimeline(_))
    ));
    backups.remove_timelines(&ids[1..], true).unwrap();
    assert_eq!(stores.left(), [0, 1, 2]);
    backups.remove_timelines(&ids[1..], false).unwrap();
    assert_eq!(stores.left(), [2]);
}

#[test]
fn latest_is_suspect_after_an_empty_deploy_on_other_machines() {
    let mut stores = Stores::new();
    stores.run(0, &[Put(1), Backup(1)]);
    stores.sites[1].cluster_id = 7;
    stores.run(1, &[Backup(1)]);
    let chosen = stores.open(1).choose(&Wanted::Latest, stores.now()).unwrap();
    assert_eq!(chosen.fell_from.unwrap().id(), stores.saved[0].id);
}

/// [`Stores::prune`] checks that the last backup before a loss stays. Each day's number chooses an event.
fn hourly_backups_stay_bounded(days: &[usize]) {
    use Event::{Reinstall, ResetToImage, RestartAll, WorkQueue};
    let mut stores = Stores { rules: ("all 1h, daily 2d, monthly 2m", 60 * 24), ..Stores::new() };
    let mut reinstalls = Vec::new();
    // The hours of the last backups before the losses that no restore has followed.
    let mut unsettled = Vec::new();
    for &draw in days {
        for hour in 0..24 {
            (stores.lacks_notes, stores.is_earlier_release) =
                (draw == 0 && hour < 5, draw == 1 && hour < 5);
            let lock = if hour % 3 == 0 { Delete(b'l') } else { Put(b'l') };
            stores.run(0, &[Put(b'z'), WorkQueue, Delete(b'l'), lock, Compact, Backup(1)]);
            if hour % 6 == 5 {
                stores.prune(0);
                stores.saved.retain(|saved| saved.file.exists());
            }
        }
        let left = stores.saved.iter().filter(|saved| saved.owner == 0);
        let left: Vec<_> = left.map(|saved| saved.hour).collect();
        let restarts =
            stores.sites[0].restarts.iter().filter(|hour| **hour > stores.hour - 62 * 24);
        let restarts: Vec<_> = restarts.collect();
        // The last backup before a loss doesn't expire until a restore, or while its revision is higher.
        let is_old = |saved: &Saved| saved.hour <= stores.hour - 62 * 24;
        let is_higher = |saved: &Saved| saved.site.data.revision > stores.sites[0].data.revision;
        let is_unsettled = |saved: &Saved| unsettled.contains(&saved.hour);
        let is_overdue = |saved: &Saved| is_old(saved) && (is_higher(saved) || is_unsettled(saved));
        let old = || stores.saved.iter().filter(|saved| saved.owner == 0 && is_old(saved));
        let highest = old().filter(|saved| is_unsettled(saved)).count()
            + usize::from(old().any(|saved| is_higher(saved) && !is_unsettled(saved)));
        // New hosts may be a drill at first, so the old ones keep their own four.
        let drills = reinstalls.iter().filter(|hour| stores.hour - **hour < 9 * 24);
        // A backup also stays while it connects a later one with an earlier one that hasn't expired.
        let is_current = |saved: &Saved| saved.hour > stores.hour - 62 * 24 || is_overdue(saved);
        let own = stores.saved.iter().filter(|saved| saved.owner == 0);
        let own: Vec<_> = own.skip_while(|saved| !is_current(saved)).collect();
        let connecting =
            own.windows(3).filter(|three| !three[2].site.is_successor_of(&three[0].site)).count();
        assert!(
            left.len() <= 4 * (1 + drills.count()) + restarts.len() + highest + connecting,
            "backups of the hours {left:?}, after restarts at {restarts:?}"
        );
        if matches!(draw, 3 | 4) {
            unsettled.push(stores.hour);
        }
        match draw {
            2..=5 => {
                stores.apply(0, [RestartAll, StartEmpty, ResetToImage, ReplaceMember][draw - 2])
            }
            6 => stores.run(1, &[Restore(stores.saved.len() - 1), Backup(1), Prune]),
            7 => {
                stores.apply(0, Reinstall);
                reinstalls.push(stores.hour);
                unsettled.clear();
            }
            _ => {}
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1, max_shrink_iters: 0, failure_persistence: None, ..ProptestConfig::default() })]

    #[runbook_test::needs(full_run(same_rule_as = "a_month_with_every_event_stays_bounded"))]
    #[test]
    fn a_year_of_hourly_backups_stays_bounded(days in prop::collection::vec(0..60_usize, 365)) {
        hourly_backups_stay_bounded(&days);
    }
}

/// An earlier release takes backups after a loss, and while reinstalled hosts may still be a drill.
#[runbook_test::needs(time)]
#[test]
fn a_month_with_every_event_stays_bounded() {
    let events = [9, 4, 0, 2, 6, 3, 9, 1, 7, 5, 9, 9, 9, 9, 1];
    hourly_backups_stay_bounded(&[&events[..], &[9; 16]].concat());
}

/// The cluster starts empty, and then replaces each member. Few drawn years do that in one period.
#[runbook_test::needs(full_run(
    same_rule_as = "a_month_with_every_event_stays_bounded, an_old_timeline_stays_the_clusters_after_all_members_were_replaced"
))]
#[test]
fn a_store_stays_bounded_if_all_members_are_replaced_after_a_loss() {
    hourly_backups_stay_bounded(&[&[3, 5, 5, 5][..], &[9; 64]].concat());
}

#[test]
fn a_queue_is_thinned_while_a_member_keeps_running() {
    for (lacks_notes, last, left) in
        [(false, Compact, &[3][..]), (true, Compact, &[3]), (false, Event::RestartAll, &[2, 3])]
    {
        let mut stores = Stores { lacks_notes, ..Stores::new() };
        stores.run(0, &[Event::WorkQueue, Compact, Backup(1)].repeat(3));
        stores.lacks_notes = false;
        stores.run(0, &[last, Event::WorkQueue, Compact, Backup(3), Prune]);
        assert_eq!(stores.left(), left);
    }
}

#[test]
fn evidence_of_a_loss_makes_latest_ask_until_a_restore_but_doubt_only_keeps_a_backup() {
    let suspect = |stores: &Stores| {
        stores.open(0).choose(&Wanted::Latest, stores.now()).unwrap().fell_from.map(|m| m.id())
    };
    for (lacks_notes, after, is_shown) in
        [(false, Put(b'z'), true), (true, Put(b'z'), true), (false, Compact, false)]
    {
        let mut stores = Stores { lacks_notes, ..Stores::new() };
        stores.run(
            0,
            &[Backup(1), Put(1), Put(b'z'), Backup(1), Event::ResetToImage, after, Backup(1)],
        );
        stores.lacks_notes = false;
        stores.run(0, &[Compact, Backup(3), Prune]);
        assert_eq!(stores.left(), [1, 3]);
        assert_eq!(suspect(&stores), is_shown.then(|| stores.saved[1].id.clone()));
        stores.run(0, &[Restore(3), Backup(1)]);
        assert_eq!(suspect(&stores), None);
    }
}

#[test]
fn a_drill_keeps_all_backups_of_a_production_without_rules() {
    let mut stores = Stores { rules: ("", 1), ..Stores::new() };
    stores.run(0, &[Backup(1), Backup(3), Backup(3), Event::Reinstall]);
    stores.rules = ("all 1h", 1);
    stores.run(0, &[Backup(24), Backup(24), Prune]);
    assert_eq!(stores.left(), [0, 1, 2, 4]);
}

/// Names are compared by 32 bits of their hashes, so an old key may pass for one that was deleted.
#[test]
fn one_key_that_may_be_another_is_only_evidence_after_a_restart() {
    for (event, is_suspect) in [(Compact, false), (Event::RestartAll, true)] {
        let mut stores = Stores::new();
        stores.run(0, &[Put(1), Put(2)]);
        let old_key = stores.sites[0].data.records[&3];
        stores.run(0, &[Event::WorkQueue, Put(b'z'), Delete(1), Backup(1)]);
        stores.run(0, &[Put(b'z'), Compact, event]);
        stores.sites[0].data.records.insert(3, old_key);
        stores.run(0, &[Backup(1)]);
        let chosen = stores.open(0).choose(&Wanted::Latest, stores.now());
        assert_eq!(chosen.unwrap().fell_from.is_some(), is_suspect);
    }
}

#[test]
fn a_drill_at_the_same_addresses_keeps_what_production_would() {
    let mut stores = Stores::new();
    stores.run(0, &[Backup(1), Backup(1), Backup(24), Event::Reinstall]);
    stores.rules = ("all 1h", 1);
    stores.run(0, &[Backup(24), Backup(24), Prune]);
    assert_eq!(stores.left(), [1, 2, 4]);
    stores.run(0, &[Backup(24), Prune].repeat(7));
    assert_eq!(stores.left(), [11]);
}
