//! Compiles the program that tests a running member, and reads its answers.

use std::collections::BTreeSet;
use std::path::Path;

use runbook_model::facts::{ProbeRequest, sha256};
use runbook_model::inspection::{
    Answer, HostTest, MemberFiles, Subject, Test, TestAnswers, TestRequest,
};
use runbook_model::systemd::unit_name;
use serde::{Deserialize, Serialize};

use crate::frame::Frame;
use crate::probe::{HOST_SCRIPTS, call_indexed, compile_endpoints};
use crate::quote::{NulByte, word, words};
use crate::text::escape_line;
use crate::{KnownTools, ProbeAnswers, ProgramContext, wrap_program};

const INSPECT: &str = concat!(include_str!("inspect.sh"), include_str!("tls_files.sh"));

/// The tests that a member has passed. The host skips them while all of their inputs are identical.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PassedTests {
    digest: String,
    /// Made by `take_stamp` in `inspect.sh`, before the tests ran.
    stamp: String,
    subjects: BTreeSet<Subject>,
}

impl PassedTests {
    pub fn from_answers(request: &TestRequest, answers: &TestAnswers, frames: &[Frame]) -> Self {
        let stamped = frames.iter().find(|frame| frame.tag() == "stamp");
        let good = answers.tests.iter().filter(|(_, answer)| **answer == Answer::Good);
        Self {
            digest: digest(request),
            stamp: stamped.map(Frame::text).unwrap_or_default(),
            subjects: good.map(|(subject, _)| subject.clone()).collect(),
        }
    }

    fn applies_to(&self, request: &TestRequest) -> bool {
        !request.ignores_cache && self.digest == digest(request) && !self.stamp.contains('\0')
    }
}

/// Covers everything that a test's result depends on, other than its files. Another release may
/// have stricter tests.
fn digest(request: &TestRequest) -> String {
    let TestRequest {
        pid,
        is_confined,
        next_user,
        unit,
        tests,
        endpoints: _,
        certificates: _,
        ignores_cache: _,
    } = request;
    sha256(format!("{pid:?} {is_confined} {next_user:?} {unit:?} {tests:?} {INSPECT}").as_bytes())
}

/// The program lacks the functions of the tests that have `passed`, which are most of its size. If their
/// inputs have changed, [`are_passed_tests_outdated`] says so, and it has to be sent again without
/// `passed`.
pub fn member_tests(
    context: &ProgramContext<'_>,
    request: &TestRequest,
    passed: Option<&PassedTests>,
) -> Result<String, NulByte> {
    let passed = passed.filter(|passed| passed.applies_to(request));
    let mut calls = format!(
        "{}PID={}\nCONFINED={}\nNEXT_USER={}\nUNIT={}\nPASSED={}\n",
        context.assignments()?,
        request.pid.unwrap_or(0),
        if request.is_confined { "1" } else { "" },
        word(request.next_user.as_deref().unwrap_or_default())?,
        word(&unit_name(&request.unit))?,
        word(passed.map_or("", |passed| &passed.stamp))?
    );
    call_indexed(&mut calls, "certificate", &request.certificates)?;
    let all: BTreeSet<_> = request.tests.iter().flat_map(watched_paths).collect();
    calls += &format!("if read_account; then\ntake_stamp {} 2>/dev/null\n", words(all)?);
    for (at, test) in request.tests.iter().enumerate() {
        let call = format!("answer {at} {} &", compile_test(&test.test)?);
        let has_passed = passed.is_some_and(|passed| passed.subjects.contains(&test.subject));
        calls += &if has_passed && !test.inputs.is_empty() {
            format!("if is_as_passed; then frame tested {at} 0; else frame outdated; fi\n")
        } else {
            call + "\n"
        };
    }
    calls +=
        &format!("fi\n{}wait\nframe end\n", compile_endpoints("connects", &request.endpoints)?);
    Ok(wrap_program(&[&HOST_SCRIPTS[..], &[INSPECT]].concat(), &calls))
}

pub fn are_passed_tests_outdated(frames: &[Frame]) -> bool {
    frames.iter().any(|frame| frame.tag() == "outdated")
}

/// A directory above a file may deny access to it, or get a new drop-in. Directories such as /etc
/// change all the time, so they are left out.
fn watched_paths(test: &HostTest) -> BTreeSet<&str> {
    let above = test.inputs.iter().flat_map(|path| Path::new(path).ancestors());
    let above = above.filter(|path| path.components().count() > 2).filter_map(Path::to_str);
    above.chain(test.inputs.iter().map(String::as_str)).collect()
}

fn compile_test(test: &Test) -> Result<String, NulByte> {
    let paths = |files: &MemberFiles| {
        let dirs = [&files.data_dir, &files.wal_dir].map(|dir| dir.clone().unwrap_or_default());
        [&dirs[..], &files.readable].concat()
    };
    let (function, arguments) = match test {
        Test::Files(files) => ("test_files", paths(files)),
        Test::StartFiles(files) => ("test_start_files", paths(files)),
        Test::Parents(dirs) => ("test_parents", dirs.clone()),
        Test::Unit => ("test_unit", Vec::new()),
        Test::Program { path, flags } => {
            ("test_program", [std::slice::from_ref(path), flags].concat())
        }
        Test::Keys { pairs, program, definition } => {
            let start = vec![program.clone().unwrap_or_default(), definition.join("\n")];
            ("test_keys", [start, pairs.concat()].concat())
        }
        Test::Handshake { peer, endpoint, pair, peer_pid: _ } => {
            ("test_handshake", [[peer.to_string(), endpoint.to_string()], pair.clone()].concat())
        }
    };
    Ok(format!("{function} {}", words(arguments)?))
}

pub fn test_answers(request: &TestRequest, frames: &[Frame]) -> TestAnswers {
    let probe = ProbeRequest {
        endpoints: request.endpoints.clone(),
        certificates: request.certificates.clone(),
        ..ProbeRequest::default()
    };
    let mut answers = ProbeAnswers::new(&probe, None);
    let (tested, others): (Vec<_>, Vec<_>) =
        frames.iter().partition(|frame| frame.tag() == "tested");
    for frame in others {
        answers.read(frame, &KnownTools::new());
    }
    let (facts, ..) = answers.finish(0, 0);
    let answer = |at| match tested.iter().find(|frame| frame.number(0) == Some(at)) {
        Some(frame) if frame.number(1) == Some(0) => Answer::Good,
        Some(frame) if frame.number(1) == Some(1) => Answer::Bad(escape_line(&frame.payload)),
        Some(frame) => Answer::Unchecked(escape_line(&frame.payload)),
        None => Answer::Unchecked("its process has just ended".to_owned()),
    };
    let tests = request.tests.iter().enumerate();
    TestAnswers {
        endpoints: facts.endpoints,
        certificates: facts.certificates,
        tests: tests.map(|(at, test)| (test.subject.clone(), answer(at))).collect(),
    }
}
