//! Describes a new text by what it keeps of a host's file, so that the plan doesn't contain the file.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;

use runbook_etcd::redaction::hidden_ranges;
use runbook_model::action::{Action, FileContent};
use runbook_model::effects;
use runbook_model::facts::sha256;
use runbook_model::host::HostName;
use runbook_model::patch::{FilePatch, HostFile, PatchBase, Piece};
use runbook_model::plan::{Plan, PlanItem};
use runbook_model::secret::SecretText;
use runbook_model::view::View;
use runbook_text::diff::LineDiff;

/// Changes a file from `old` to `new`. With `is_own`, it counts as runbook's file afterwards.
pub(crate) fn edit(old: &str, new: String, is_own: bool) -> FileContent {
    patched(first_base(old, &new, None), new, is_own)
}

/// Creates a file from `old`, which is the text of another host's file.
pub(crate) fn copy(host: &HostName, path: &str, old: &str, new: String) -> FileContent {
    let from = HostFile { host: host.clone(), path: path.to_owned() };
    patched(first_base(old, &new, Some(from)), new, true)
}

fn first_base(old: &str, new: &str, from: Option<HostFile>) -> PatchBase {
    Pieces::between(old, new, &OnceCell::new()).into_base(from)
}

fn patched(base: PatchBase, new: String, is_own: bool) -> FileContent {
    FileContent::Patched(Box::new(FilePatch {
        sha256: sha256(new.as_bytes()),
        bases: vec![base],
        is_own,
        text: Some(SecretText::new(new)),
    }))
}

/// Lets each patch also start from the other versions that the run gives its file. A retry repeats
/// a step's first edit after its last one, and `finally` may run after any step.
pub(crate) fn add_other_bases(plan: &mut Plan, observed: &View) {
    if plan.actions().all(|planned| planned.action.patch().is_none()) {
        return;
    }
    let versions = file_versions(plan, observed);
    let steps = plan.items.iter_mut().filter_map(|item| match item {
        PlanItem::Step(step) => Some(step.as_mut()),
        _ => None,
    });
    for work in steps.chain(&mut plan.failure_steps).flat_map(|step| &mut step.work) {
        for planned in &mut work.actions {
            if let Action::WriteFile { path, content: FileContent::Patched(patch), .. } =
                &mut planned.action
            {
                let target = HostFile { host: work.host.clone(), path: path.clone() };
                add_bases(patch, &target, &versions);
            }
        }
    }
}

/// Each text that a file has before or during the run.
fn file_versions(plan: &Plan, observed: &View) -> Vec<(HostFile, String)> {
    let mut actions: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for work in plan.all_steps().flat_map(|step| &step.work) {
        actions.entry(&work.host).or_default().extend(&work.actions);
    }
    let mut all = Vec::new();
    for (host, facts) in &observed.hosts {
        let Ok(mut facts) = facts.clone() else {
            continue;
        };
        let mut actions = actions.get(host).into_iter().flatten();
        let mut seen = BTreeSet::new();
        loop {
            for (path, file) in &facts.files {
                if let Some(text) = &file.content
                    && seen.insert((path.clone(), file.sha256.clone()))
                {
                    let host = host.clone();
                    let path = path.clone();
                    all.push((HostFile { host, path }, text.clone()));
                }
            }
            let Some(planned) = actions.next() else { break };
            effects::apply(&mut facts, &planned.action);
        }
    }
    all
}

fn add_bases(
    patch: &mut FilePatch,
    target: &HostFile,
    versions: &[(HostFile, String)],
) -> Option<()> {
    let new = patch.text.as_ref()?.expose();
    let is_copy = patch.is_copy();
    // The member that a manifest is copied from may be the one that the run stops and removes.
    let versions = versions.iter().filter(|(file, _)| {
        if is_copy {
            file.host != target.host
                && Path::new(&file.path).file_name() == Path::new(&target.path).file_name()
        } else {
            file == target
        }
    });
    let expected = &patch.bases.first()?.sha256;
    let (_, old) = versions.clone().find(|(_, text)| sha256(text.as_bytes()) == *expected)?;
    let hidden = OnceCell::new();
    let in_plan = Pieces::between(old, new, &hidden).new_words;
    for (file, text) in versions.filter(|(_, text)| text != new) {
        let pieces = Pieces::between(text, new, &hidden);
        // If this version lacks one of the file's secrets, its pieces spell that secret out.
        if pieces.new_words.is_subset(&in_plan) {
            let base = pieces.into_base(is_copy.then(|| file.clone()));
            if !patch.bases.contains(&base) {
                patch.bases.push(base);
            }
        }
    }
    Some(())
}

/// The pieces that make a new text from an old one.
struct Pieces<'a> {
    old: &'a str,
    pieces: Vec<Piece>,
    /// The words that the pieces spell out because the old text lacks them, apart from public settings.
    new_words: BTreeSet<&'a str>,
}

impl<'a> Pieces<'a> {
    /// `hidden` caches the hidden ranges of `new`, because finding them parses the text.
    fn between(old: &'a str, new: &'a str, hidden: &OnceCell<Vec<Range<usize>>>) -> Self {
        let mut all = Self { old, pieces: Vec::new(), new_words: BTreeSet::new() };
        let diff = LineDiff::new(old, new);
        let hidden = || hidden.get_or_init(|| hidden_ranges(new, None));
        let mut old_at = 0;
        let mut new_at = 0;
        for line in diff.lines() {
            let length = line.text.len();
            match (line.old, line.new) {
                (Some(_), Some(_)) => all.keep(old_at..old_at + length),
                (None, _) => all.add_line(new, new_at..new_at + length, hidden()),
                (_, None) => {}
            }
            old_at += line.old.map_or(0, |_| length);
            new_at += line.new.map_or(0, |_| length);
        }
        all
    }

    fn into_base(self, from: Option<HostFile>) -> PatchBase {
        PatchBase { from, sha256: sha256(self.old.as_bytes()), pieces: self.pieces }
    }

    /// A secret may share its line with the setting that changes.
    fn add_line(&mut self, new: &'a str, line: Range<usize>, hidden: &[Range<usize>]) {
        let mut at = line.start;
        let later = &hidden[hidden.partition_point(|range| range.start < line.start)..];
        for range in later.iter().take_while(|range| range.start < line.end) {
            self.write(&new[at..range.start]);
            self.add_hidden(&new[range.clone()]);
            at = range.end;
        }
        self.write(&new[at..line.end]);
    }

    /// Takes each word from the old text if it is there, together with as many more as possible.
    fn add_hidden(&mut self, mut text: &'a str) {
        while !text.is_empty() {
            let marks = text.match_indices(|c: char| !c.is_alphanumeric());
            let ends = marks.flat_map(|(at, mark)| [at, at + mark.len()]);
            let ends: Vec<_> = ends.filter(|end| *end > 0).chain([text.len()]).collect();
            let found = ends.partition_point(|end| self.old.contains(&text[..*end]));
            let (words, rest) = text.split_at(ends[found.saturating_sub(1)]);
            if let Some(start) = self.old.find(words) {
                self.keep(start..start + words.len());
            } else {
                self.new_words.insert(words);
                self.write(words);
            }
            text = rest;
        }
    }

    fn keep(&mut self, Range { start, end }: Range<usize>) {
        match self.pieces.last_mut() {
            Some(Piece::Kept { end: last, .. }) if *last == start => *last = end,
            _ => self.pieces.push(Piece::Kept { start, end }),
        }
    }

    fn write(&mut self, text: &str) {
        match self.pieces.last_mut() {
            _ if text.is_empty() => {}
            Some(Piece::Text(last)) => last.push_str(text),
            _ => self.pieces.push(Piece::Text(text.to_owned())),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn patch(old: &str, new: &str) -> FilePatch {
        match edit(old, new.to_owned(), false) {
            FileContent::Patched(patch) => *patch,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_secret_is_kept_if_its_line_changes_or_moves() {
        for (old, new) in [
            (
                "[Service]\nEnvironment=A=tiger ETCD_NAME=a",
                "[Service]\nEnvironment=A=tiger ETCD_NAME=b",
            ),
            ("A='a tiger'\nETCD_NAME=a\n", "ETCD_NAME=b\nA=\"a tiger\"\n"),
            ("ExecStart=/api --a=1 --b=tiger", "ExecStart=/api --a=2 --b=tiger --c=3"),
        ] {
            let patch = patch(old, new);
            assert_eq!(patch.apply(old).as_deref(), Some(new));
            assert_eq!(patch.apply(&old.replace("tiger", "zebra")), None);
            assert!(!serde_json::to_string(&patch).unwrap().contains("tiger"));
        }
    }

    #[test]
    fn other_versions_are_bases_unless_they_lack_a_secret() {
        let texts = ["A=tiger\nETCD_NAME=a", "ETCD_CORS=*\nA=tiger", "ETCD_NAME=a"];
        let file = HostFile { host: HostName::new("h"), path: "/f".to_owned() };
        let mut patch = patch(texts[0], "A=tiger\nETCD_NAME=b");
        add_bases(&mut patch, &file, &texts.map(|text| (file.clone(), text.to_owned())));
        assert_eq!(texts.map(|text| patch.apply(text).is_some()), [true, true, false]);
    }

    const TEXT: &str =
        "(ETCD_NAME=|name: |--name|\\[Service\\]\n|ExecStart=etcd |[aé=:#\"'\\\\ \n\r-]){0,30}";

    proptest! {
        #[test]
        fn leads_from_any_text_to_any_other(old in TEXT, new in TEXT) {
            prop_assert_eq!(patch(&old, &new).apply(&old), Some(new));
        }
    }
}
