//! etcd's programs on a host, and what they can do.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use runbook_etcd::{ImageRoots, Wrapper};
use runbook_model::facts::{HELPERS, PATH_DIRS, ProbeRequest, Tool};

use super::containers::MemberImage;
use super::{NamedFiles, ProbeAnswers};
use crate::frame::Frame;
use crate::names::normalize_path;
use crate::quote::{NulByte, word, words};

pub(super) const SCRIPTS: &str = include_str!("tools.sh");

const TOOLS: [&str; 3] = ["etcd", "etcdctl", "etcdutl"];

/// A host's etcd tools at the last probe, by name: a fingerprint of the file (`INODE SIZE MTIME
/// PATH`), and what running the tool showed.
pub type KnownTools = BTreeMap<String, (String, Tool)>;

/// `find_image_roots` sets the variables.
pub(super) static IMAGE_TOOL: LazyLock<String> = LazyLock::new(|| {
    let roots = ImageRoots {
        containerd: "\"$containerd_root\"".to_owned(),
        cri_o: "\"$cri_o_root\"".to_owned(),
    };
    roots.image_tool_without_scripts()
});

/// The tools of a member in a container are those of its image.
pub(super) fn calls(
    calls: &mut String,
    request: &ProbeRequest,
    image: Option<&MemberImage>,
    known_tools: &KnownTools,
    named: &NamedFiles,
) -> Result<(), NulByte> {
    if !request.tools {
        return Ok(());
    }
    *calls += &match image {
        Some(image) => {
            format!("{}missing_programs {}\n", image.compile_tools(known_tools)?, words(HELPERS)?)
        }
        None => compile_tools(request, known_tools, named)?,
    };
    Ok(())
}

fn compile_tools(
    request: &ProbeRequest,
    known_tools: &KnownTools,
    named: &NamedFiles,
) -> Result<String, NulByte> {
    let requested = request.bin_dirs.iter().filter_map(|d| normalize_path(d).ok());
    let dirs: Vec<String> = requested.chain(PATH_DIRS.map(str::to_owned)).collect();
    let dirs = words(dirs)?;
    // Earlier releases remembered scripts, too, although the binary behind one may have changed.
    let fingerprint = |tool: &str| {
        let known = known_tools.get(tool);
        let known = known.filter(|(_, tool)| !named.wrappers.contains_key(&tool.path));
        word(known.map_or("", |(fingerprint, _)| fingerprint))
    };
    let etcd = fingerprint("etcd")?;
    let etcdutl = fingerprint("etcdutl")?;
    let etcdctl = fingerprint("etcdctl")?;
    let can_restore = known_tools.get("etcdutl").is_some_and(|(_, t)| t.can_restore);
    let can_restore = if can_restore { "yes" } else { "''" };
    let helpers = words(HELPERS)?;
    let wrappers = named.wrappers.iter();
    let wrappers: String = wrappers
        .filter_map(|(script, program)| Some(format!("\n{script}\t{}", program.as_ref()?)))
        .collect();
    let wrappers = word(&wrappers)?;
    let mut calls = format!(
        "wrappers={wrappers}\nstat_tools {dirs}\ntool_scripts {dirs}\nserver_tool {etcd} {dirs} &\nrestore_tools {etcdutl} {etcdctl} {can_restore} {dirs} &\nwait\n\
         missing_programs {helpers}\netcd_files {dirs}\n"
    );
    if request.etcdutl_version {
        calls.push_str(&format!("etcdutl_version {dirs}\n"));
    }
    Ok(calls)
}

pub(super) fn read(answers: &mut ProbeAnswers<'_>, frame: &Frame, known_tools: &KnownTools) {
    match frame.tag() {
        "tool" => answers.read_tool(&frame.text(), known_tools),
        "tool-script" => answers.read_script(frame),
        "missing-programs" | "etcd-files" | "etcdutl-version" | "wrapped-tool" => {
            answers.read_binaries(frame)
        }
        _ => {}
    }
}

impl ProbeAnswers<'_> {
    fn read_tool(&mut self, text: &str, known_tools: &KnownTools) {
        let mut lines = text.splitn(5, '\n');
        let mut next = || lines.next().unwrap_or_default();
        let name = next();
        let file = next();
        let path = next();
        let abilities = next();
        let output = next();
        let fingerprint = format!("{file} {path}");
        // Without `f`, the tool wasn't run because its file hasn't changed.
        if !abilities.starts_with('f') {
            if let Some((_, known)) = known_tools.get(name).filter(|(f, _)| *f == fingerprint) {
                // The path always comes from the host.
                let tool = Tool { name: name.to_owned(), path: path.to_owned(), ..known.clone() };
                self.tools.insert(name.to_owned(), (fingerprint, tool));
            }
            return;
        }
        let tool = Tool {
            name: name.to_owned(),
            path: path.to_owned(),
            version: parse_version(output),
            restore_bump: abilities.contains('b'),
            can_restore: abilities.contains('r'),
        };
        self.tools.insert(name.to_owned(), (fingerprint, tool));
    }

    fn read_script(&mut self, frame: &Frame) {
        let [tool] = frame.arguments();
        let text = frame.text();
        let mut parts = text.splitn(3, '\n');
        let mut next = || parts.next().unwrap_or_default();
        let wrapper = Wrapper {
            tool: tool.word().unwrap_or_default(),
            path: next(),
            real_path: next(),
            text: next(),
        };
        let program = wrapper.called_program();
        self.wrappers.insert(wrapper.path.to_owned(), program);
    }

    fn read_binaries(&mut self, frame: &Frame) {
        let binaries = &mut self.facts.binaries;
        let text = frame.text();
        let mut lines = text.lines().map(str::to_owned);
        match frame.tag() {
            "missing-programs" => binaries.missing.extend(lines),
            "etcd-files" => {
                let pairs = std::iter::from_fn(|| Some((lines.next()?, lines.next()?)));
                binaries.etcd_files.extend(pairs);
            }
            "wrapped-tool" => {
                let wrapped = lines.next().map(|path| (path, lines.next()));
                binaries.wrappers.extend(wrapped);
            }
            _ => binaries.etcdutl_version = Some(parse_version(&text)),
        }
    }

    pub(super) fn add_tools(&mut self) {
        let found = TOOLS.iter().filter_map(|name| self.tools.get(*name));
        self.facts.tools = found.map(|(_, tool)| tool.clone()).collect();
    }
}

/// Finds the first word that looks like `3.5.16`.
fn parse_version(text: &str) -> String {
    let is_version = |w: &&str| w.contains('.') && w.starts_with(|c: char| c.is_ascii_digit());
    text.split_whitespace().find(is_version).unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::parse_version;

    #[test]
    fn finds_versions_in_output() {
        assert_eq!(
            parse_version("etcd Version: 3.4.23\nGit SHA: Not provided\nGo Version: go1.19.5\n"),
            "3.4.23"
        );
        assert_eq!(parse_version("etcdctl version: 3.5.16\nAPI version: 3.5\n"), "3.5.16");
        assert_eq!(parse_version(""), "");
    }
}
