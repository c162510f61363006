//! Parses the raw answers in `tests/answers`, and compares the facts with the golden file beside each.
//!
//! A `.frames` file begins with a line `HOST DATA_DIR`. What a host printed for [`everything`]
//! follows, once for each round of the probe. `tests/lab/record` writes those of the lab's layouts.
//! The files `rare-*` are written by hand, for frames that no layout produces.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use runbook_host::{
    ContainerQuery, Frame, KnownSystem, KnownTools, NamedFiles, ProbeAnswers, ProbedMember,
};
use runbook_model::facts::HostFacts;
use runbook_model::host::MemberSpec;

use crate::inputs::{NONCE, context, everything, files_in, member};

/// Set by `tests/lab/record`: the name of a recording, the host, and its data directory.
const RECORD_VARIABLE: &str = "RUNBOOK_TEST_RECORD";
/// Other scripts print these with functions that they share with probes.
const NOT_OF_PROBES: [&str; 2] = ["little-room", "place"];
/// Longer lines of a golden file are cut.
const LINE_CHARS: usize = 160;

struct Recording {
    name: String,
    spec: MemberSpec,
    frames: Vec<Frame>,
}

fn path_of(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/answers/{name}.frames"))
}

fn recordings() -> Vec<Recording> {
    let files = files_in("tests/answers", "frames");
    files.iter().map(|file| Recording::read(file)).collect()
}

pub fn split_frames(output: &str) -> Vec<Frame> {
    let start = format!("\n{NONCE} ");
    let frames = output.split(&start).skip(1).map(|text| {
        let (head, payload) = text.split_once('\n').unwrap_or((text, ""));
        Frame { head: head.split(' ').map(str::to_owned).collect(), payload: payload.into() }
    });
    frames.collect()
}

fn probed<'a>(spec: &'a MemberSpec, containers: Option<&'a ContainerQuery>) -> ProbedMember<'a> {
    ProbedMember { spec, is_alone: false, containers }
}

/// The facts of one round, and what the next one has to ask about containers and to read.
fn parse<'f>(
    spec: &MemberSpec,
    containers: Option<&ContainerQuery>,
    frames: impl IntoIterator<Item = &'f Frame>,
) -> (HostFacts, Option<ContainerQuery>, NamedFiles) {
    let request = everything(spec);
    let mut answers = ProbeAnswers::new(&request, Some(probed(spec, containers)));
    for frame in frames {
        answers.read(frame, &KnownTools::new());
    }
    assert!(answers.is_complete());
    let named = answers.named_files(&NamedFiles::default());
    let (facts, _, next) = answers.finish(0, 0);
    (facts, next, named)
}

impl Recording {
    fn read(file: &Path) -> Self {
        // A `.frames` file stays text: it has `␀` for NUL.
        let text = std::fs::read_to_string(file).unwrap().replace('␀', "\0");
        let (host, data_dir) = text.lines().next().unwrap().split_once(' ').unwrap();
        Self {
            name: file.file_stem().unwrap().to_str().unwrap().to_owned(),
            spec: member(host, data_dir),
            frames: split_frames(&text),
        }
    }

    /// The result of the last round, as if no parser knew the tag `ignored`.
    fn parse_without(&self, ignored: &str) -> (HostFacts, Option<ContainerQuery>, NamedFiles) {
        let mut result = (HostFacts::default(), None, NamedFiles::default());
        for round in self.frames.split_inclusive(Frame::is_last) {
            let frames = round.iter().filter(|frame| frame.tag() != ignored);
            result = parse(&self.spec, result.1.as_ref(), frames);
        }
        result
    }

    /// Leaves out what is empty, so that a new fact only changes the golden files that have it.
    fn golden(&self, ignored: &str) -> String {
        let is_empty = |line: &&str| {
            let value = line.rsplit_once(": ").map(|(_, value)| value);
            let is_field = !line.trim_start().starts_with(['"', '0', '1', '2']);
            is_field && matches!(value, Some("None," | "false," | "[]," | "{}," | "\"\"," | "0,"))
        };
        let (facts, containers, named) = self.parse_without(ignored);
        let mut text = format!("{:#?}", (facts, containers));
        if named != NamedFiles::default() {
            text += &format!("\n{named:#?}");
        }
        let text = text.replace("    ", " ");
        let lines = text.lines().filter(|line| !is_empty(line));
        let lines: Vec<_> = lines.map(|line| format!("{line:.LINE_CHARS$}")).collect();
        lines.join("\n")
    }
}

pub fn container_query(name: &str) -> Option<ContainerQuery> {
    Recording::read(&path_of(name)).parse_without("").1
}

/// Probes a host of the lab, until it has read all that the member's container refers to.
fn record(name: &str, host: &str, data_dir: &str) {
    let spec = member(host, data_dir);
    let lab = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/lab/lab");
    let mut text = format!("{host} {data_dir}\n");
    let mut asked = None;
    loop {
        let script = runbook_host::probe(
            &context(&spec),
            &everything(&spec),
            Some(probed(&spec, asked.as_ref())),
            &KnownTools::new(),
            &KnownSystem::default(),
            &NamedFiles::default(),
        );
        let mut shell = Command::new(&lab)
            .args(["exec", host, "env", "WHO=0", "sh"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut input = shell.stdin.take().unwrap();
        input.write_all(script.unwrap().as_bytes()).unwrap();
        drop(input);
        let output = shell.wait_with_output().unwrap().stdout;
        let output = String::from_utf8_lossy(&output);

        text += &output.replace('\0', "␀");
        let (_, needed, _) = parse(&spec, asked.as_ref(), &split_frames(&output));
        if needed == asked {
            return std::fs::write(path_of(name), text).unwrap();
        }
        asked = needed;
    }
}

#[test]
fn facts_are_as_pinned() {
    if let Ok(words) = std::env::var(RECORD_VARIABLE) {
        let words: Vec<_> = words.split(' ').collect();
        return record(words[0], words[1], words[2]);
    }
    for recording in recordings() {
        insta::with_settings!({
            snapshot_path => "../answers",
            prepend_module_to_snapshot => false,
            omit_expression => true,
        }, {
            insta::assert_snapshot!(recording.name.clone(), recording.golden(""));
        });
    }
}

#[test]
fn every_tag_of_a_probe_is_recorded() {
    let recordings = recordings();
    let frames = recordings.iter().flat_map(|recording| &recording.frames);
    let recorded: Vec<_> = frames.map(Frame::tag).collect();
    for file in files_in("src/probe", "sh") {
        let text = std::fs::read_to_string(&file).unwrap();
        let code = text.lines().filter(|line| !line.trim_start().starts_with('#'));
        for rest in code.flat_map(|line| line.split("frame ").skip(1)) {
            let tag = rest.split([' ', ';']).next().unwrap();
            let is_known = recorded.contains(&tag) || NOT_OF_PROBES.contains(&tag);
            assert!(
                is_known || tag.contains('$'),
                "no .frames file has `{tag}` of {file:?}: add it to one of the `rare-*` files"
            );
        }
    }
}

/// Otherwise, the parser of that tag could break without failing a test.
#[test]
fn every_recorded_tag_shows_in_a_golden_file() {
    let recordings = recordings();
    let goldens: Vec<_> = recordings.iter().map(|one| one.golden("")).collect();
    let frames = recordings.iter().flat_map(|recording| &recording.frames);
    let mut idle: Vec<_> = frames.map(Frame::tag).filter(|tag| *tag != "end").collect();
    idle.sort_unstable();
    idle.dedup();
    idle.retain(|tag| {
        let has_tag = |one: &Recording| one.frames.iter().any(|frame| frame.tag() == *tag);
        let mut all = recordings.iter().zip(&goldens);
        !all.any(|(one, golden)| has_tag(one) && one.golden(tag) != *golden)
    });
    assert_eq!(idle, Vec::<&str>::new());
}
