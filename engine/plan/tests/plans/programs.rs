//! Every program that a plan runs exists where it runs, and a new etcd goes where the member starts it.

use runbook_model::action::Action;
use runbook_model::facts::{HostFacts, Tool};
use runbook_model::package::PackageManager;
use runbook_model::plan::Plan;
use runbook_model::view::{Needs, View};

use crate::other_tools::{self, installed_by, kubeadm, kubespray};
use crate::support::case::{errors, plan_shipped};
use crate::support::view;

const LAYER: &str =
    "/var/lib/containerd/io.containerd.snapshotter.v1.overlayfs/snapshots/7/fs/usr/local/bin";

/// Plans as the command does, on hosts that `change` has changed. Returns the plan, or all that is
/// said against it. `ARCHIVE` in the variables installs from an archive of 3.5.36.
pub fn planned(
    runbook: &str,
    variables: &str,
    base: impl Fn(&Needs) -> View,
    change: impl Fn(&mut HostFacts),
) -> Result<Plan, String> {
    let dir = tempfile::tempdir().unwrap();
    let archive = dir.path().join("etcd-v3.5.36-linux-amd64.tar.gz");
    std::fs::write(&archive, "etcd").unwrap();
    let sum = runbook_model::facts::sha256(b"etcd");
    let source = format!(
        "etcd_install=archive\netcd_archive={}\netcd_archive_sha256={sum}",
        archive.display()
    );
    let mut inventory = other_tools::hosts(dir.path(), 3, &variables.replace("ARCHIVE", &source));
    let (runbook, version) = runbook.split_once(' ').unwrap_or((runbook, ""));
    let arguments = [("version", version), ("to", "/backups/before.db")];
    let arguments = if version.is_empty() { &[][..] } else { &arguments };
    let observe = |needs: &Needs| {
        let mut view = base(needs);
        for facts in view.hosts.values_mut().flatten() {
            "x86_64".clone_into(&mut facts.arch);
            change(facts);
        }
        view
    };
    let mut found = None;
    let _ = plan_shipped(runbook, &inventory, "r0", arguments, |needs| {
        let view = observe(needs);
        found = Some(view.installed_members(&view.specs));
        view
    });
    inventory.set_installed_members(found.unwrap());
    let plan =
        plan_shipped(runbook, &inventory, "r1", arguments, observe).map_err(|all| errors(&all))?;
    let refusing = plan.requires.iter().filter(|guard| guard.refuses());
    let refusing =
        refusing.map(|g| format!("{}; {}", g.verdict.text(), g.verdict.help().unwrap_or_default()));
    let refusing: Vec<_> = refusing.collect();
    if refusing.is_empty() { Ok(plan) } else { Err(refusing.join("\n")) }
}

#[track_caller]
pub fn assert_refused(planned: Result<Plan, String>, parts: &[&str]) {
    let Err(said) = planned else { panic!("it isn't refused") };
    for part in parts {
        assert!(said.contains(part), "{said:?} doesn't mention {part:?}");
    }
}

pub fn actions(plan: &Plan) -> impl Iterator<Item = &Action> {
    let work = plan.steps().flat_map(|step| &step.work);
    work.flat_map(|work| &work.actions).map(|planned| &planned.action)
}

pub fn writes(plan: &Plan, part: &str) -> bool {
    let mut texts = actions(plan).filter_map(|action| match action {
        Action::WriteFile { content, .. } => content.text(),
        _ => None,
    });
    texts.any(|text| text.contains(part))
}

fn lacking(programs: &[&str]) -> impl Fn(&mut HostFacts) {
    move |facts| facts.binaries.missing.extend(programs.iter().map(|name| (*name).to_owned()))
}

/// etcd's tools are in `dir`.
fn move_tools(facts: &mut HostFacts, dir: &str) {
    for tool in &mut facts.tools {
        tool.path = format!("{dir}/{}", tool.name);
    }
    let etcd = format!("{dir}/etcd");
    facts.binaries.etcd_files.insert(etcd.clone(), etcd);
}

/// Another tool's unit starts `program`, and the probe finds the tools in `dir`.
fn starting(program: &'static str, dir: &'static str) -> impl Fn(&mut HostFacts) {
    move |facts| {
        move_tools(facts, dir);
        let next = facts.services.get_mut("etcd").unwrap().next_start.as_mut();
        next.unwrap().program = Some(program.to_owned());
    }
}

fn foreign(needs: &Needs) -> View {
    installed_by(kubespray, needs)
}

fn unpacked_into(plan: &Plan) -> &str {
    let dir = actions(plan).find_map(|action| match action {
        Action::InstallArchive { bin_dir, .. } => Some(bin_dir),
        _ => None,
    });
    dir.unwrap()
}

#[test]
fn missing_helpers_are_refused() {
    for (variables, helper, help) in [
        ("ARCHIVE", "tar", "/usr/bin"),
        ("ARCHIVE", "gzip", "/usr/bin"),
        ("etcd_install=package", "apt-get", "`etcd_install=archive`"),
        ("etcd_install=present", "useradd", "/usr/bin"),
    ] {
        assert!(planned("deploy", variables, view::bare, |_| {}).is_ok());
        let refused = planned("deploy", variables, view::bare, lacking(&[helper]));
        assert_refused(refused, &[&format!("`etcd1` lacks `{helper}`"), help]);
    }
    let unused = lacking(&["apt-get", "tar", "useradd", "ctr", "crictl"]);
    planned("rolling-restart", "", view::running, unused).unwrap();
}

#[test]
fn a_host_with_rpms_needs_no_apt() {
    let suse = |facts: &mut HostFacts| {
        lacking(&["apt-get"])(facts);
        facts.package_manager = Some(PackageManager::Zypper);
    };
    let plan = planned("deploy", "etcd_install=package", view::bare, |facts| {
        suse(facts);
        facts.tools.clear();
    });
    assert!(writes(&plan.unwrap(), "ExecStart=/usr/sbin/etcd"));

    let upgrade = planned("upgrade 3.5.36", "ARCHIVE", foreign, |facts| {
        suse(facts);
        starting("/usr/bin/etcd", "/usr/bin")(facts);
    });
    assert_refused(upgrade, &["`zypper addlock etcd"]);
}

#[test]
fn the_version_behind_a_script_is_unknown() {
    let behind_script = |facts: &mut HostFacts| {
        for tool in &mut facts.tools {
            tool.version.clear();
            facts.binaries.wrappers.insert(tool.path.clone(), None);
        }
    };
    let deploy = planned("deploy", "etcd_install=present", view::bare, behind_script);
    let deploy = deploy.unwrap();
    let refusal = &deploy.guards().find(|g| g.refuses()).unwrap().verdict;
    assert!(refusal.text().contains("is a script"), "{refusal:?}");
    assert!(refusal.help().unwrap().contains("`etcd_bin_dir`"));
    let upgrade = planned("upgrade 3.5.36", "", foreign, behind_script);
    assert_refused(upgrade, &["is a script"]);
}

#[test]
fn a_bin_dir_without_etcd_is_refused() {
    for variables in [
        "etcd_install=present",
        "etcd_install=package",
        "etcd_install=present\netcd_service_manager=process",
    ] {
        let variables = format!("{variables}\netcd_bin_dir=/opt/bin");
        let refused = planned("deploy", &variables, view::bare, |_| {});
        assert_refused(refused, &["`etcd1` lacks `/opt/bin/etcd`", "etcd_bin_dir"]);
    }
    planned("deploy", "ARCHIVE\netcd_bin_dir=/opt/bin", view::bare, |_| {}).unwrap();
}

#[test]
fn a_new_etcd_must_go_where_the_unit_starts_it() {
    let upgrade = |variables, program, dir| {
        planned("upgrade 3.5.36", variables, foreign, starting(program, dir))
    };
    let debian = ["`etcd2` starts /usr/bin/etcd", "`etcd_bin_dir=/usr/bin`", "apt-mark hold"];
    assert_refused(upgrade("ARCHIVE", "/usr/bin/etcd", "/usr/bin"), &debian);
    let advised = upgrade("ARCHIVE\netcd_bin_dir=/usr/bin", "/usr/bin/etcd", "/usr/bin");
    assert_eq!(unpacked_into(&advised.unwrap()), "/usr/bin");
    let package = upgrade("etcd_install=package", "/usr/local/bin/etcd", "/usr/local/bin");
    assert_refused(package, &["starts /usr/local/bin/etcd", "etcd_install=archive"]);
    let elsewhere = upgrade("ARCHIVE\netcd_bin_dir=/srv", "/opt/bin/etcd", "/srv");
    assert_refused(elsewhere, &["into /srv", "`etcd_bin_dir=/opt/bin`"]);
    let found = upgrade("ARCHIVE", "/opt/kube/bin/etcd", "/usr/bin");
    assert_eq!(unpacked_into(&found.unwrap()), "/opt/kube/bin");

    // An earlier attempt has left its binaries in /usr/local/bin.
    let with_usr_bin = |target: &'static str| {
        move |facts: &mut HostFacts| {
            starting("/usr/bin/etcd", "/usr/local/bin")(facts);
            facts.binaries.etcd_files.insert("/usr/bin/etcd".to_owned(), target.to_owned());
        }
    };
    assert_refused(
        planned("upgrade 3.5.36", "ARCHIVE", foreign, with_usr_bin("/usr/bin/etcd")),
        &debian,
    );
    let linked = planned("upgrade 3.5.36", "ARCHIVE", foreign, with_usr_bin("/usr/local/bin/etcd"));
    assert_eq!(unpacked_into(&linked.unwrap()), "/usr/local/bin");
}

#[test]
fn an_own_unit_starts_the_archives_etcd() {
    let plan = planned("upgrade 3.5.36", "ARCHIVE", view::running, |_| {}).unwrap();
    assert!(writes(&plan, "ExecStart=/usr/local/bin/etcd"));
    let shadowed = planned("upgrade 3.5.36", "etcd_install=package", view::running, |facts| {
        move_tools(facts, "/usr/local/bin");
    });
    assert_refused(shadowed, &["starts /usr/local/bin/etcd", "into /usr/bin"]);
}

/// Static pods with Kubernetes' own image of 3.5.16, which has no etcdutl.
fn old_pods(needs: &Needs) -> View {
    let mut view = installed_by(kubeadm, needs);
    for facts in view.hosts.values_mut().flatten() {
        facts.tools.retain(|tool: &Tool| tool.name != "etcdutl");
        move_tools(facts, LAYER);
        let next = facts.services.get_mut("etcd").unwrap().next_start.as_mut().unwrap();
        let old = next.image.replace("registry.k8s.io/etcd:3.5.16-0".to_owned()).unwrap();
        for file in facts.files.values_mut() {
            if let Some(text) = &mut file.content {
                *text = text.replace(&old, "registry.k8s.io/etcd:3.5.16-0");
                file.sha256 = Some(runbook_model::facts::sha256(text.as_bytes()));
            }
        }
    }
    view
}

#[test]
fn a_pods_data_is_checked_with_the_image_that_it_has_by_then() {
    let plan = planned("upgrade 3.6.17", "", old_pods, lacking(&["ctr"])).unwrap();
    let checks = actions(&plan).filter_map(|action| match action {
        Action::Shell { script, env, .. } if script.contains("v2store") => Some(env),
        _ => None,
    });
    let checks: Vec<_> = checks.collect();
    assert_eq!(checks.len(), 3);
    for env in checks {
        assert!(env.contains(&("VERSION".to_owned(), "3.5.37".to_owned())));
        assert!(env.iter().all(|(_, value)| !value.contains(LAYER)));
    }
    let hidden = planned("upgrade 3.6.17", "", old_pods, |facts| facts.tools.clear());
    assert_refused(hidden, &["`etcd1` has no etcdutl", "/usr/local/bin"]);
}

#[test]
fn without_a_program_to_pull_images_the_kubelet_pulls_them() {
    let pulls = |missing: &[&str]| {
        let plan = planned("upgrade 3.5.36", "", old_pods, lacking(missing)).unwrap();
        let pulls = actions(&plan).filter(|action| matches!(action, Action::Shell { .. }));
        let is_said = plan.warnings.iter().any(|text| text.contains("the kubelet pulls"));
        (pulls.count(), is_said)
    };
    assert_eq!(pulls(&["ctr"]), (3, false));
    assert_eq!(pulls(&["ctr", "crictl"]), (0, true));
}
