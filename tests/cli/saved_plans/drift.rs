//! A saved plan is refused, with a list of differences, if anything has changed since.

use super::*;

#[test]
fn reports_changes_on_hosts() {
    let fixture = PlanFixture::new().saved();
    fixture.sandbox.write("h1.txt", b"other\n");
    fixture.assert_stale(&[
        "h1",
        "h1.txt: sha256",
        "the plan is stale",
        "make a new one: runbook plan",
    ]);

    let fixture = PlanFixture::new().saved();
    let file = fixture.sandbox.path().join("h1.txt");
    fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
    fixture.assert_stale(&["h1.txt: mode 0644 -> 0600"]);

    let fixture = PlanFixture::new().saved();
    fs::remove_file(fixture.sandbox.path().join("h1.txt")).unwrap();
    fixture.assert_stale(&["h1.txt: kind file -> absent"]);
}

#[test]
fn shows_edited_sources_as_a_diff() {
    let fixture = PlanFixture::new().saved();
    let text = RUNBOOK.replace("NAME", &fixture.name).replace("\"one\"", "\"two\"");
    fixture.sandbox.write("own.etcdrb", text.as_bytes());
    fixture.assert_stale(&[
        "the control node",
        "own.etcdrb: sha256",
        "- param note: string = \"one\"",
        "+ param note",
    ]);

    let fixture = PlanFixture::new().saved();
    fixture.sandbox.write("own.etcdrb", b"this does not even check");
    fixture.assert_stale(&["runbook", "own.etcdrb: sha256"]);

    let fixture = PlanFixture::new().saved();
    fixture.sandbox.write("templates/note.j2", b"two {{ note }}\n");
    fixture.assert_stale(&["template", "note.j2: sha256"]);
}

#[test]
fn reports_changes_on_this_machine_before_contacting_hosts() {
    let fixture = PlanFixture::new().saved();
    fixture.sandbox.write("payload", b"second");
    fixture.assert_stale(&["the control node", "file to upload", "payload: sha256"]);

    let fixture = PlanFixture::new().saved();
    fs::remove_file(fixture.sandbox.path().join("payload")).unwrap();
    fixture.assert_stale(&["file to upload", "payload: sha256", "No such file"]);

    let fixture = PlanFixture::new().saved();
    let inventory = HOSTS.replace("h2\n", "h2 ansible_host=192.0.2.9\n");
    fixture.sandbox.write("web.inv", inventory.as_bytes());
    fixture.assert_stale(&[
        "inventory: resolved sha256",
        "h2",
        "connection: address h2 -> 192.0.2.9",
    ]);

    let fixture = PlanFixture::new().saved();
    fixture.sandbox.write("web.inv", HOSTS.replace("h2\n", "").as_bytes());
    fixture.assert_stale(&["inventory", "h2", "host: part of it -> (none)"]);

    let fixture = PlanFixture::new().saved();
    fixture.sandbox.write("web.inv", HOSTS.replace("[web", "[other").as_bytes());
    fixture.assert_stale(&["the plan is stale", "can't be made", "web"]);
}

#[test]
fn accepts_an_equivalent_inventory() {
    let fixture = PlanFixture::new().saved();
    fixture.sandbox.write("other.inv", format!("# another file\n{HOSTS}").as_bytes());
    assert_eq!(fixture.exec(&["-i", "other.inv", "-C"]).code, 0);
    let output = fixture.exec(&["-i", "local.inv", "-C"]);
    output.assert_stderr(8, &["the plan is stale"]);
}

#[test]
fn reports_changed_inventory_variables_by_name() {
    let fixture = PlanFixture::new();
    fixture.sandbox.write("web.inv", format!("{HOSTS}note=two\n").as_bytes());
    let fixture = fixture.saved();
    fixture.sandbox.write("web.inv", format!("{HOSTS}note=three\n").as_bytes());
    fixture.assert_stale(&["parameter note: value two -> three", "h1.txt: content"]);
}

#[test]
fn reports_changes_of_members() {
    let sandbox = Sandbox::new();
    let plan = || {
        let words = ["plan", "deploy", "-i", "local.inv", "-o", "a.plan"];
        sandbox.runbook(&words).assert_stderr(0, &[]);
    };
    let tool = |version: &str| {
        let bin = sandbox.path().join("bin");
        fs::create_dir_all(&bin).unwrap();
        // The same inode, size and time would hide the change.
        let new = bin.join("new");
        crate::binary::write_binary(&new, &format!("echo etcd Version: {version}"));
        fs::rename(new, bin.join("etcd")).unwrap();
    };
    let inventory = format!("{}etcd_bin_dir=bin\n", crate::support::INVENTORY);
    sandbox.write("local.inv", inventory.as_bytes());
    tool("3.5.16");
    plan();
    tool("3.5.17");
    let output = sandbox.runbook(&["exec", "a.plan"]);
    output.assert_stderr(8, &["etcd1", "bin/etcd: version 3.5.16 -> 3.5.17"]);

    plan();
    fs::create_dir_all(sandbox.path().join("two/data/member")).unwrap();
    let output = sandbox.runbook(&["exec", "a.plan"]);
    output.assert_stderr(8, &["etcd2", "two/data: holds absent -> a member"]);

    fs::remove_dir_all(sandbox.path().join("two")).unwrap();
    plan();
    sandbox.write("local.inv", inventory.replace("9380", "9580").as_bytes());
    let output = sandbox.runbook(&["exec", "a.plan"]);
    output.assert_stderr(8, &["etcd3", "inventory: peer_port 9380 -> 9580"]);
}

#[runbook_test::needs(tools)]
#[test]
fn reports_a_changed_snapshot() {
    let sandbox = Sandbox::new();
    let whole = sandbox.write_snapshot("good.db");
    let words = ["plan", "restore", "-i", "local.inv", "-e", "snapshot=good.db"];
    let output = sandbox.runbook(&[&words[..], &["-o", "a.plan"]].concat());
    assert!(sandbox.path().join("a.plan").exists(), "{}", output.stderr);
    sandbox.write("good.db", &whole[..whole.len() - 4096]);
    let output = sandbox.runbook(&["exec", "a.plan", "--yes"]);
    output.assert_stderr(8, &["the control node", "good.db: sha256"]);
}

#[test]
fn refuses_after_a_reboot_or_on_another_machine() {
    for property in ["machine id", "boot id"] {
        let fixture = PlanFixture::new().saved();
        fixture.edit_plan(|saved| {
            for things in saved.facts.hosts.values_mut() {
                let host = things.get_mut("host").unwrap();
                "another".clone_into(host.get_mut(property).unwrap());
            }
        });
        fixture.assert_stale(&["h1", &format!("host: {property} another ->")]);
    }
}
