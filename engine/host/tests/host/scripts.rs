//! Pins every script that is sent to a host, in `tests/scripts`.
//!
//! A golden file has a script's own lines as they are. Of the libraries' functions, it has the names
//! and digests, sorted. So it changes with any function that the host gets, but not if one is moved.

use std::collections::{BTreeMap, BTreeSet};

use runbook_host::{
    DatabasePart, Encoding, FileUpload, ForwardOrder, JournalRecords, KnownSystem, KnownTools,
    LockCommand, NamedFiles, OwnFiles, PartKey, PassedTests, ProbedMember, ProgramContext,
    RebootMode, Replay, UploadStep,
};
use runbook_model::data::{CopyQuery, CopySearch};
use runbook_model::facts::{Endpoint, sha256};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::inspection::{
    Answer, HostTest, MemberFiles, Subject, Test, TestAnswers, TestRequest,
};
use runbook_model::precondition::{self, Precondition, StartTrial};

use crate::actions;
use crate::answers::container_query;
use crate::inputs::{NONCE, context, everything, files_in, member, texts};

/// By the name of their golden file.
fn all_scripts() -> BTreeMap<String, Vec<String>> {
    let spec = member("etcd1", "/var/lib/etcd");
    let context = ProgramContext {
        run: "r1",
        journal: JournalRecords { turn: 2, offset: 100, text: "{}\n", summary: "{}" },
        ..context(&spec)
    };
    let key = PartKey {
        name: "1.0".to_owned(),
        wait_for: Some(ForwardOrder { step: 1, timeout_ms: 5_000 }),
    };
    let mut all = BTreeMap::from([
        ("probe".to_owned(), probes(&context, &spec)),
        ("order".to_owned(), orders(&context, &key)),
        ("lock".to_owned(), locks(&context)),
        ("disk".to_owned(), disk_readers(&context, &spec)),
        ("inspect".to_owned(), inspections(&context)),
        ("precondition".to_owned(), vec![preconditions(&context)]),
    ]);
    for (topic, actions) in actions::by_topic() {
        let compile = |action| runbook_host::detached(&context, &key, &[(0, action)], 1_500);
        let scripts = actions.iter().map(|action| compile(action).unwrap());
        all.insert(format!("action-{topic}"), scripts.collect());
    }
    all
}

fn probes(context: &ProgramContext<'_>, spec: &MemberSpec) -> Vec<String> {
    let mut request = everything(spec);
    request.fresh_packages = true;
    request.copies = Some(CopyQuery::new(spec, CopySearch::Complete));
    let spec = &MemberSpec { config: request.files[0].path.clone(), ..spec.clone() };
    let named = NamedFiles::default();
    let compile = |containers| {
        let member = ProbedMember { spec, is_alone: false, containers };
        let tools = KnownTools::new();
        let system = KnownSystem::default();
        runbook_host::probe(context, &request, Some(member), &tools, &system, &named).unwrap()
    };
    let [running, stopped] = ["containers-healthy", "rare-earlier-member"].map(container_query);
    vec![
        compile(None),
        compile(running.as_ref()),
        compile(stopped.as_ref()),
        runbook_host::locate_container(NONCE, "etcd").unwrap(),
    ]
}

fn orders(context: &ProgramContext<'_>, key: &PartKey) -> Vec<String> {
    let access = actions::access();
    let (_, files) = &actions::by_topic()[0];
    let own = OwnFiles {
        paths: texts(["/var/lib/etcd/member/snap/db"]),
        head_sha256: "cd".to_owned(),
        stamp: None,
        changes: Vec::new(),
    };
    let file = |index, size, is_secret| FileUpload {
        index,
        dest: "/var/tmp/file",
        sha256: "ab".to_owned(),
        size,
        access: &access,
        is_secret,
        own: None,
        trailing_hash: None,
    };
    let steps = [
        UploadStep::Directory(0, &files[0]),
        UploadStep::File(file(1, 10, false)),
        UploadStep::File(file(2, 10, true)),
        UploadStep::File(FileUpload {
            own: Some(&own),
            trailing_hash: Some("ef"),
            ..file(3, 1 << 20, false)
        }),
    ];
    let reboot = RebootMode::Start { control_boot_id: "b1" };
    let several: Vec<_> = files.iter().enumerate().collect();
    vec![
        runbook_host::detached(context, key, &several, 1_500).unwrap(),
        runbook_host::uploads(context, key, &steps).unwrap(),
        runbook_host::receipt(context, key).unwrap(),
        runbook_host::reboot(context, key, 0, reboot).unwrap(),
    ]
}

fn locks(context: &ProgramContext<'_>) -> Vec<String> {
    let paths = texts(["/var/tmp/file"]);
    let commands = [
        LockCommand::Take("{}"),
        LockCommand::Touch,
        LockCommand::Release,
        LockCommand::Break(&paths),
        LockCommand::ShowRun,
        LockCommand::ShowHistory,
        LockCommand::NoteContainer,
        LockCommand::ShowSetAside,
        LockCommand::DeleteSetAside,
    ];
    let compile = |command| runbook_host::lock(context, command).unwrap();
    commands.map(compile).to_vec()
}

fn disk_readers(context: &ProgramContext<'_>, spec: &MemberSpec) -> Vec<String> {
    let replay = Replay {
        etcd: "/usr/bin/etcd",
        tool: "/usr/bin/etcdutl",
        log_bytes: 10,
        database_bytes: 0,
        own: Some(("/srv/db", "ab")),
        limit_s: 60,
        room_bytes: 0,
    };
    let known = [
        runbook_host::KnownData::Database("1-2".to_owned()),
        runbook_host::KnownData::Log { name: "0-0.wal".to_owned(), length: 9, checksum: 3 },
    ];
    let scripts = [
        runbook_host::send_data(context, spec, DatabasePart::Stamp, Some(7), &known),
        runbook_host::check_database(context, spec, "/usr/bin/etcdutl", 60),
        runbook_host::send_part(context, "/srv/db", &(0..9), Encoding::Compressed),
        runbook_host::send_raft_snapshot(context, spec),
        runbook_host::search_log(context, spec, 7, "a|b"),
        runbook_host::send_upload(context, "/srv/db"),
        runbook_host::list_files(context, "/srv", 100),
        runbook_host::send_block(context, "/srv/db", 512, 1),
        runbook_host::replay(context, spec, &replay),
    ];
    scripts.map(Result::unwrap).to_vec()
}

fn inspections(context: &ProgramContext<'_>) -> Vec<String> {
    let pair = ["/pki/peer.crt", "/pki/peer.key"].map(str::to_owned);
    let endpoint = Endpoint { address: "10.0.0.2".to_owned(), port: 2380 };
    let tests = [
        Test::Files(MemberFiles::default()),
        Test::StartFiles(MemberFiles::default()),
        Test::Parents(texts(["/var", "/var/lib"])),
        Test::Unit,
        Test::Program { path: "/usr/bin/etcd".to_owned(), flags: texts(["--name=etcd1"]) },
        Test::Keys { pairs: vec![pair.clone()], program: None, definition: Vec::new() },
        Test::Handshake {
            peer: HostName::new("etcd2"),
            peer_pid: None,
            endpoint: endpoint.clone(),
            pair,
        },
    ];
    let on_host =
        |test| HostTest { subject: Subject::Unit, test, inputs: texts(["/etc/etcd/etcd.conf"]) };
    let request = TestRequest {
        pid: Some(7),
        unit: "etcd".to_owned(),
        endpoints: vec![endpoint],
        certificates: texts(["/pki/peer.crt"]),
        tests: tests.map(on_host).to_vec(),
        ..TestRequest::default()
    };
    let answers =
        TestAnswers { tests: [(Subject::Unit, Answer::Good)].into(), ..TestAnswers::default() };
    let passed = PassedTests::from_answers(&request, &answers, &[]);
    let compile = |passed| runbook_host::member_tests(context, &request, passed).unwrap();
    vec![compile(None), compile(Some(&passed))]
}

fn preconditions(context: &ProgramContext<'_>) -> String {
    let mut all = vec![
        Precondition::NoData { data_dir: "/var/lib/etcd".to_owned() },
        Precondition::FirstCommand {
            unit: "etcd".to_owned(),
            written: texts(["/etc/etcd/etcd.conf"]),
        },
        Precondition::Port {
            endpoint: Endpoint { address: "10.0.0.1".to_owned(), port: 2380 },
            spares_etcd: true,
        },
        Precondition::Trial(StartTrial {
            etcd: "/usr/bin/etcd".to_owned(),
            user: "etcd".to_owned(),
            dirs: texts(["/var/lib/etcd", "/srv/wal"]),
            lacks_version: false,
            has_wal: true,
        }),
    ];
    for (_, actions) in actions::by_topic() {
        let of_actions = actions.iter().flat_map(|action| precondition::preconditions(action, &[]));
        for precondition in of_actions {
            if !all.contains(&precondition) {
                all.push(precondition);
            }
        }
    }
    runbook_host::check_preconditions(context, &all).unwrap()
}

/// The names of all functions in the crate's `.sh` files.
fn library_functions() -> BTreeSet<String> {
    let files = files_in("src", "sh");
    let texts = files.iter().map(|file| std::fs::read_to_string(file).unwrap());
    let text: String = texts.collect();
    let names = text.lines().filter_map(function_name);
    names.map(str::to_owned).collect()
}

fn function_name(line: &str) -> Option<&str> {
    let (name, _) = line.split_once("() {")?;
    let is_name = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    is_name.then_some(name)
}

/// A script's own lines, and `NAME:DIGEST` for each library function in it.
fn split(script: &str, library: &BTreeSet<String>) -> (Vec<String>, BTreeSet<String>) {
    // A detached program is a quoted word in the script that starts it.
    let script = script.replace("'\\''", "'");
    let mut own = Vec::new();
    let mut functions = BTreeSet::new();
    let mut lines = script.lines();
    while let Some(line) = lines.next() {
        let Some(name) = function_name(line).filter(|name| library.contains(*name)) else {
            own.push(line.to_owned());
            continue;
        };
        let mut text = vec![line];
        if line.ends_with("() {") {
            text.extend(lines.by_ref().take_while(|line| *line != "}"));
        }
        let digest = sha256(text.join("\n").as_bytes());
        functions.insert(format!("{name}:{digest:.8}"));
    }
    (own, functions)
}

#[test]
fn scripts_are_as_pinned() {
    let library = library_functions();
    for (name, scripts) in all_scripts() {
        let mut golden = String::new();
        for (number, script) in scripts.iter().enumerate() {
            let (own, functions) = split(script, &library);
            let functions: Vec<_> = functions.into_iter().collect();
            let rows: Vec<_> = functions.chunks(4).map(|row| row.join(" ")).collect();
            golden += &format!(
                "======== script {number}\n{}\n-------- its functions\n{}\n\n",
                own.join("\n"),
                rows.join("\n")
            );
        }
        insta::with_settings!({
            snapshot_path => "../scripts",
            prepend_module_to_snapshot => false,
            omit_expression => true,
        }, {
            insta::assert_snapshot!(name, golden);
        });
    }
}

/// A function is missing here if no example calls it, or if its name is put together in a way that
/// the linker can't follow. In the second case, it would be missing on the host, too.
#[test]
fn every_function_is_in_a_pinned_script() {
    let scripts: String = all_scripts().into_values().flatten().collect();
    let mut missing = library_functions();
    // The functions before a runbook's own command are on one line.
    let is_defined = |name: &str| {
        ["\n", "; "].iter().any(|before| scripts.contains(&format!("{before}{name}() {{")))
    };
    missing.retain(|name| !is_defined(name));
    assert_eq!(missing, BTreeSet::new());
}

/// One order may have the libraries of several actions, and the last definition of a function wins.
#[test]
fn no_two_actions_define_the_same_function() {
    let mut names = BTreeSet::new();
    for file in files_in("src/action", "sh") {
        let text = std::fs::read_to_string(&file).unwrap();
        let heads = text.lines().filter_map(|line| Some(line.split_once("() {")?.0));
        for name in heads.filter(|name| !name.contains(' ')) {
            assert!(names.insert(name.to_owned()), "{file:?} defines `{name}` again");
        }
    }
    assert!(names.contains("pod_stopped"));
}
