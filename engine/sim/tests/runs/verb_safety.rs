//! Verbs in an author's own runbook, without the guards that shipped runbooks put around them.

use runbook_inventory::Inventory;
use runbook_sim::{Model, SimWorld, run};

use crate::commands::{Command, check_lines};
use crate::composition::Start;

const RESTART: &str = "require quorum-safe(members)\nservice etcd restarted";
const OLDER: &str = "install etcd version \"3.5.36\"";

/// The warnings of a plan with these steps, or its refusal. The members run 3.6.
fn plan(start: Start, steps: &[(&str, &str)]) -> Result<String, String> {
    plan_on(start.build(), steps)
}

fn plan_on(
    (inventory, model): (Inventory, Model),
    steps: &[(&str, &str)],
) -> Result<String, String> {
    let steps = steps
        .iter()
        .enumerate()
        .map(|(at, (head, lines))| format!("step \"Step {at}\" on {head} {{\n{lines}\n}}"));
    let lines = format!("target members = group(etcd)\n{}", steps.collect::<Vec<_>>().join("\n"));
    let checked = check_lines(&lines, "", 3).unwrap();
    run(async {
        let plan = Command::new(&checked, &inventory).plan(&SimWorld::new(model)).await?;
        Ok(plan.warnings.join("\n"))
    })
}

#[test]
fn no_member_starts_with_an_etcd_that_cannot_read_its_data() {
    for start in [
        RESTART,
        "require quorum-safe(members)\nservice etcd stopped\nservice etcd running",
        "require quorum-safe(members)\nreboot",
    ] {
        let refusal =
            plan(Start::Healthy, &[("members", OLDER), ("members rolling 1", start)]).unwrap_err();
        assert!(refusal.contains("3.5.36 can't start with the data"), "{refusal}");
    }
}

#[test]
fn an_older_etcd_only_gets_a_warning_if_the_members_may_survive() {
    let convert = ("members rolling 1", "shell \"convert\"");
    for steps in
        [&[("members", OLDER)][..], &[convert, ("members", OLDER), ("members rolling 1", RESTART)]]
    {
        let warnings = plan(Start::Healthy, steps).unwrap();
        assert!(warnings.contains("3.5.36 can't start with the data"), "{warnings}");
    }

    let steps = [
        ("members", OLDER),
        ("first(members)", "enable-downgrade \"3.5.36\""),
        ("members rolling 1", RESTART),
    ];
    assert!(!plan(Start::Healthy, &steps).unwrap().contains("can't start"));
}

#[test]
fn an_older_etcd_does_not_join() {
    let join = format!(
        "require membership-settled(members)\nrequire data-dir-empty(hosts(\"etcd4\"))\n{OLDER}\nuser etcd\nissue-certificates\ninstall-certificates\nadd-member as learner\nconfigure member state existing\ntemplate \"etcd.service.j2\" to \"/etc/systemd/system/etcd.service\"\nservice etcd running"
    );
    let refusal = plan(Start::SpareHosts, &[("hosts(\"etcd4\") rolling 1", &join)]).unwrap_err();
    assert!(refusal.contains("can't join with etcd 3.5.36"), "{refusal}");
}

#[test]
fn skipping_a_minor_version_is_only_refused_beside_etcd_3_4() {
    let skip = |from: &str, to: &str| {
        let (inventory, mut model) = Start::Healthy.build();
        let services = model.hosts.values_mut().flat_map(|host| host.services.values_mut());
        for etcd in services.filter_map(|service| service.etcd.as_mut()) {
            from.clone_into(&mut etcd.version);
        }
        plan_on(
            (inventory, model),
            &[(
                "members rolling 1",
                &format!(
                    "require quorum-safe(members)\ninstall etcd version \"{to}\"\nservice etcd restarted"
                ),
            )],
        )
    };
    assert!(skip("3.5.36", "3.7.4").unwrap().contains("skips a minor version"));
    assert!(skip("3.4.23", "3.6.17").unwrap_err().contains("would crash the etcd 3.4"));
}

#[test]
fn a_new_drop_in_does_not_throw_working_members_out() {
    let with = |value: &str| {
        let file = "/etc/systemd/system/etcd.service.d/own.conf";
        let lines = format!(
            "line \"[Service]\" in \"{file}\"\nline \"Environment=ETCD_FORCE_NEW_CLUSTER={value}\" in \"{file}\""
        );
        plan(Start::Healthy, &[("members", &lines), ("members rolling 1", RESTART)])
    };
    let refusal = with("true").unwrap_err();
    assert!(refusal.contains("safe-to-restart"), "{refusal}");
    with("false").unwrap();
}
