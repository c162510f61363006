//! Waves, and the file.

use runbook_fleet::{FleetFile, FleetFileError, FleetPlan, Waves, is_fleet_plan, write_fleet_plan};
use runbook_model::facts::sha256;

use crate::cluster;

#[test]
fn divides_clusters_into_waves() {
    for (waves, count, expected) in [
        ("1,10%,rest", 212, &[1, 22, 189][..]),
        ("1,10%,rest", 2, &[1, 1]),
        ("1, 3", 9, &[1, 3, 3, 2]),
        ("25%", 10, &[3, 3, 3, 1]),
        ("rest", 4, &[4]),
    ] {
        let mut all = Vec::from_iter((0..count).map(|n| cluster(&format!("c{n}"), None)));
        waves.parse::<Waves>().unwrap().assign(&mut all);
        let sizes = all.chunk_by(|a, b| a.wave == b.wave).map(<[_]>::len);
        assert_eq!(Vec::from_iter(sizes), expected, "{waves}");
    }
    for invalid in ["", "0", "1,,2", "0%", "101%", "-1", "rest,1", "100%,rest", "half"] {
        assert!(invalid.parse::<Waves>().is_err(), "{invalid}");
    }
}

#[test]
fn each_stage_has_a_canary_that_changes_and_no_stage_is_last() {
    let stages = [("a", None), ("b", Some(2)), ("c", Some(2)), ("d", Some(-1))];
    let mut all = stages.map(|(name, stage)| cluster(name, stage));
    all[1].changes = false;
    Waves::default().assign(&mut all);
    let order = all.map(|c| format!("{}{}", c.name, c.wave));
    assert_eq!(order, ["d1", "c2", "b3", "a4"]);
}

#[test]
fn one_digest_covers_every_line() {
    let lines = ["{\"a\":1}", "{\"b\":2}"];
    let mut clusters = [cluster("a", None), cluster("b", None)];
    for (cluster, line) in clusters.iter_mut().zip(lines) {
        cluster.sha256 = sha256(line.as_bytes());
    }
    let plan = FleetPlan { clusters: clusters.to_vec(), bake_s: 7200, ..FleetPlan::default() };
    let (text, digest) = write_fleet_plan(&plan, &lines).unwrap();
    assert!(is_fleet_plan(text.as_bytes()) && !is_fleet_plan(b"{\"what\": \"runbook plan\""));
    let file = FleetFile::read(&text.replace('\n', "\r\n")).unwrap();
    assert_eq!((file.plan, file.digest), (plan, digest));
    assert_eq!(file.saved_plans, lines);
    for (from, to) in [("7200", "0"), ("\"b\":2", "\"b\":3"), ("{\"b\":2}\n", "")] {
        let read = FleetFile::read(&text.replace(from, to));
        assert!(matches!(read, Err(FleetFileError::Edited(_))), "{from}");
    }
    let newer = FleetFile::read(&text.replace("\"version\":1", "\"version\":2"));
    assert!(matches!(newer, Err(FleetFileError::Newer(_))));
    assert!(matches!(FleetFile::read(&text[..50]), Err(FleetFileError::Form(_))));
}
