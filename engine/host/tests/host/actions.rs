//! One example of each kind of action that a script carries out, by topic.

use runbook_model::action::{
    Access, AccessChange, Action, FileContent, ProcessSpec, Rehearsal, RestoredMember, ServiceState,
};
use runbook_model::container::{Container, JoiningTwin};
use runbook_model::facts::DataDirOrigin;
use runbook_model::host::ServiceManager;
use runbook_model::package::PackageChange;
use runbook_model::patch::{FilePatch, PatchBase, Piece};
use runbook_model::pod::{JoinMethod, PodJoin};
use runbook_model::program_values::{LateValues, SecretVariable};
use runbook_model::secret::{SecretText, SecretUse};
use runbook_model::tree::TreeChange;

use crate::inputs::texts;

const DATA_DIR: &str = "/var/lib/etcd";
const FILE: &str = "/etc/it's here";
const STATES: [ServiceState; 4] =
    [ServiceState::Running, ServiceState::Stopped, ServiceState::Restarted, ServiceState::Reloaded];

pub fn by_topic() -> [(&'static str, Vec<Action>); 12] {
    [
        ("files", files()),
        ("line", line()),
        ("tree", tree()),
        ("system", system()),
        ("packages", packages()),
        ("service", service()),
        ("data_dir", data_dir()),
        ("static_pod", static_pod()),
        ("container", container()),
        ("pod", pod()),
        ("rehearse", rehearse()),
        ("shell", shell()),
    ]
}

pub fn access() -> Access {
    Access { mode: 0o640, owner: Some("etcd".into()), group: None }
}

fn access_change() -> AccessChange {
    AccessChange { mode: Some(0o600), owner: None, group: Some("etcd".into()) }
}

fn write(content: FileContent) -> Action {
    Action::WriteFile { path: FILE.into(), content, access: access() }
}

fn files() -> Vec<Action> {
    let mut actions = vec![
        Action::Directory { path: "/etc/etcd".into(), access: Access::default() },
        write(FileContent::Text("a = $b\n".into())),
        write(FileContent::Edited { text: "c".into() }),
        write(FileContent::Link { target: "/etc/other".into() }),
        Action::CopyFile { path: FILE.into(), copy: "/etc/copy".into() },
        Action::SetAccess { path: FILE.into(), change: access_change(), result: None },
        Action::RemoveUpload { path: FILE.into() },
        Action::PutBack { path: FILE.into() },
    ];
    for flag in [false, true] {
        actions.push(Action::RemoveFile { path: FILE.into(), keeps_nothing: flag });
        actions.push(Action::RemoveCreated { path: FILE.into(), directory: flag });
    }
    actions
}

fn line() -> Vec<Action> {
    let line = |line: Option<&str>| Action::Line {
        path: FILE.into(),
        line: line.map(str::to_owned),
        pattern: Some("^a=".into()),
        access: access(),
    };
    let patch = FilePatch {
        sha256: "ab".into(),
        bases: vec![PatchBase {
            from: None,
            sha256: "cd".into(),
            pieces: vec![Piece::Kept { start: 0, end: 5 }, Piece::Text("e".into())],
        }],
        is_own: false,
        text: None,
    };
    vec![line(Some("a=1")), line(None), write(FileContent::Patched(Box::new(patch)))]
}

fn tree() -> Vec<Action> {
    let changes = [
        TreeChange::Remove,
        TreeChange::RemoveWithoutUndo,
        TreeChange::PutBack,
        TreeChange::SetAccess(access_change()),
    ];
    let trees = changes.into_iter().map(|change| Action::Tree { path: "/srv/tree".into(), change });
    let copy = Action::CopyOver {
        source: "/srv/source".into(),
        dest: FILE.into(),
        access: access_change(),
    };
    trees.chain([copy]).collect()
}

fn versions() -> Vec<(String, Option<String>)> {
    vec![("etcd".into(), Some("3.5.16*".into())), ("jq".into(), None)]
}

fn system() -> Vec<Action> {
    vec![
        Action::User { name: "etcd".into(), home: DATA_DIR.into() },
        Action::InstallPackages { packages: versions() },
        Action::InstallArchive {
            archive: "/var/tmp/etcd.tar.gz".into(),
            sha256: "ab".into(),
            bin_dir: "/usr/local/bin".into(),
            version: None,
        },
        Action::Sysctl { name: "vm.swappiness".into(), value: "1".into() },
        Action::DaemonReload,
        Action::MeasureDisk { data_dir: DATA_DIR.into() },
    ]
}

fn packages() -> Vec<Action> {
    let changes = [
        PackageChange::Install(versions()),
        PackageChange::Upgrade { except: texts(["etcd", "jq"]) },
        PackageChange::Refresh,
        PackageChange::Remove,
        PackageChange::Restore,
    ];
    let package = |change| Action::Package { name: "etcd".into(), change };
    changes.map(package).to_vec()
}

fn service() -> Vec<Action> {
    let units = STATES.into_iter().map(|state| Action::Service {
        unit: "etcd".into(),
        manager: ServiceManager::Systemd,
        process: None,
        state,
        enabled: Some(state != ServiceState::Stopped),
        wait_s: 30,
    });
    let process = Action::Service {
        unit: "etcd".into(),
        manager: ServiceManager::Process,
        process: Some(ProcessSpec {
            binary: "/usr/bin/etcd".into(),
            config: "/etc/etcd.conf".into(),
            run_dir: "/run/etcd".into(),
        }),
        state: ServiceState::Running,
        enabled: None,
        wait_s: 0,
    };
    units.chain([process]).collect()
}

fn restores() -> Vec<Action> {
    let tool = "/usr/bin/etcdutl";
    let snapshot = "/var/tmp/snapshot.db";
    let scratch = "/var/lib/etcd.trial-r1";
    let peer_url = "https://10.0.0.1:2380";
    let trial = |kept_for: Option<RestoredMember>| Action::TrialRestore {
        tool: tool.into(),
        snapshot: snapshot.into(),
        scratch: scratch.into(),
        name: "etcd1".into(),
        skip_hash_check: kept_for.is_none(),
        kept_for,
    };
    vec![
        trial(None),
        trial(Some(RestoredMember {
            initial_cluster: format!("etcd1={peer_url}"),
            token: "t1".into(),
            peer_url: peer_url.into(),
            bump: Some(1000),
        })),
        Action::RemoveTrial { scratch: scratch.into() },
        Action::RestoreDataDir {
            tool: format!("docker:sha256-ab:{tool}"),
            snapshot: snapshot.into(),
            data_dir: DATA_DIR.into(),
            wal_dir: Some("/fast/wal".into()),
            name: "etcd1".into(),
            initial_cluster: format!("etcd1={peer_url}"),
            token: "t1".into(),
            peer_url: peer_url.into(),
            bump: Some(1000),
            owner: "etcd".into(),
            skip_hash_check: false,
            trial: Some(scratch.into()),
            is_bumped_by_upload: false,
            origin: DataDirOrigin {
                run: "r1".into(),
                snapshot_sha256: "ab".into(),
                token: "t1".into(),
                cluster_id: "cd".into(),
                revision: 7,
                given_up: None,
            },
        },
    ]
}

fn data_dir() -> Vec<Action> {
    let aside = "/var/lib/etcd.r1";
    let moves = vec![
        Action::ArchiveDataDir { data_dir: DATA_DIR.into(), aside: aside.into() },
        Action::ReinstateDataDir {
            data_dir: DATA_DIR.into(),
            aside: aside.into(),
            failed: format!("{aside}.failed"),
        },
        Action::MoveDataDir { from: DATA_DIR.into(), to: "/srv/etcd".into(), aside: aside.into() },
    ];
    [moves, restores()].concat()
}

fn static_pod() -> Vec<Action> {
    let pod = |state| Action::StaticPod {
        name: "etcd".into(),
        manifest: "/etc/kubernetes/manifests/etcd.yaml".into(),
        aside: "/etc/kubernetes/manifests.runbook-r1".into(),
        moved_by_hand: (state == ServiceState::Running).then(|| "/root/etcd.yaml".into()),
        state,
        wait_s: 60,
    };
    STATES.map(pod).to_vec()
}

fn container() -> Vec<Action> {
    let action = |state, is_held, join: Option<JoiningTwin>| Action::Container {
        service: "etcd".into(),
        container: Container {
            engine: "docker".into(),
            name: "app-etcd-1".into(),
            unit: Some("etcd".into()),
            compose_units: texts(["app"]),
        },
        data_dir: DATA_DIR.into(),
        state,
        is_held,
        join: join.map(Box::new),
        wait_s: 60,
    };
    let twin = JoiningTwin {
        arguments: texts(["--network=app", "etcd:3"]),
        other_networks: vec![texts(["--alias=etcd", "other"])],
        owner: "1001".into(),
        wal_dir: None,
    };
    let mut actions = STATES.map(|state| action(state, false, None)).to_vec();
    actions.push(action(ServiceState::Stopped, true, None));
    actions.push(action(ServiceState::Running, false, Some(twin)));
    actions
}

fn pod() -> Vec<Action> {
    let join =
        |method| PodJoin { data_dir: DATA_DIR.into(), flags: texts(["--name=etcd-1"]), method };
    let pod = |method: Option<JoinMethod>| Action::Pod {
        service: "etcd".into(),
        state: ServiceState::Running,
        join: method.map(join).map(Box::new),
        wait_s: 60,
    };
    let methods = [None, Some(JoinMethod::StartFirst), Some(JoinMethod::PromoteFirst)];
    methods.map(pod).to_vec()
}

fn rehearse() -> Vec<Action> {
    let parts = [
        Rehearsal::Prepare { user: "etcd".into() },
        Rehearsal::Start {
            etcd: "/usr/bin/etcd".into(),
            etcdctl: "/usr/bin/etcdctl".into(),
            name: "etcd1".into(),
            user: "etcd".into(),
            quota_bytes: 1 << 30,
            wait_s: 60,
            life_s: 600,
        },
        Rehearsal::ReadBack {
            etcdctl: "/usr/bin/etcdctl".into(),
            cluster_id: "cd".into(),
            revision: 7,
            keys: Some(3),
        },
        Rehearsal::Remove,
    ];
    let action =
        |part| Action::RehearseMember { dir: "/var/lib/.runbook-rehearsal-r1".into(), part };
    parts.map(action).to_vec()
}

fn shell() -> Vec<Action> {
    let secret = SecretVariable {
        variable: "TOKEN".into(),
        secret: SecretUse { parameter: "token".into(), fingerprint: "ab".into() },
        text: Some(SecretText::new("hunter2".to_owned())),
    };
    let with_secret = LateValues { secrets: vec![secret], ..LateValues::default() };
    let giving = |gives_secret| LateValues {
        gives: Some("answer".into()),
        gives_secret,
        ..LateValues::default()
    };
    let action = |late| Action::Shell {
        script: "echo \"$WORD\"".into(),
        env: vec![("WORD".into(), "it's".into())],
        creates: Some(FILE.into()),
        check: Some("test -e /x".into()),
        read_only: false,
        late,
    };
    let all = [LateValues::default(), with_secret, giving(false), giving(true)];
    let with_etcdctl = Action::Shell {
        script: "etcdctl alarm list".into(),
        env: runbook_model::program::etcdctl::variables(&crate::inputs::member(
            "etcd1",
            "/var/lib/etcd",
        )),
        creates: None,
        check: None,
        read_only: true,
        late: LateValues::default(),
    };
    all.map(action).into_iter().chain([with_etcdctl]).collect()
}
