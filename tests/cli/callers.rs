//! Runs the examples of the guide for Ansible and CI, with a runbook that needs no cluster.

use std::fs;

use crate::ansible::install_ansible;
use crate::documents::read;
use crate::guides::run;
use crate::support::Fixture;

fn example(index: usize) -> String {
    let page = read("docs/guides/automation.md");
    let block = page.split("```yaml\n").nth(index + 1).unwrap();
    let (code, _) = block.split_once("```").unwrap();
    code.replace("set-quota.etcdrb -i prod.inv", "own.etcdrb -i web.inv")
}

#[runbook_test::needs(full_run(only_checks = "the example playbook for Ansible"))]
#[test]
fn the_playbook_reports_changes_also_in_check_mode() {
    let lines = r#"step "Make" on web { directory "{dir}/{host.name}" }"#;
    let fixture = Fixture::with_lines("playbook", lines);
    fs::write(fixture.sandbox.path().join("site.yml"), example(0)).unwrap();
    let playbook = format!("LC_ALL=C.UTF-8 {}/ansible-playbook", install_ansible());
    for (flag, changed, exists) in
        [("--check", 1, false), ("", 1, true), ("", 0, true), ("--check", 0, true)]
    {
        let (code, output) = run(&fixture.sandbox, &format!("{playbook} site.yml {flag}"));
        assert_eq!(code, 0, "{output}");
        assert!(output.contains(&format!("changed={changed} ")), "{output}");
        assert_eq!(fixture.has_file("h1"), exists);
    }
}

#[runbook_test::needs(tools)]
#[test]
fn the_step_sets_its_outputs_also_if_the_run_fails() {
    let lines = r#"
        step "Check" on web { shell "test ! -e {dir}/stop" changes nothing }
        step "Make" on web { directory "{dir}/{host.name}" }
        on failure { pause }"#;
    let fixture = Fixture::with_lines("action", lines);
    let step = example(1);
    let (_, script) = step.split_once("run: |\n").unwrap();
    let line = format!("set -e; GITHUB_OUTPUT=outputs; rm -f outputs\n{script}");
    assert_eq!(run(&fixture.sandbox, &line).0, 0);
    assert_eq!(fixture.text_of("outputs"), "changed=true\nnext=\n");

    fs::write(fixture.sandbox.path().join("stop"), "").unwrap();
    assert_eq!(run(&fixture.sandbox, &line).0, 2);
    assert!(fixture.text_of("outputs").contains("next=runbook resume "));
}
