//! The settings that a container of a running pod gives to etcd.

use std::collections::BTreeMap;

use super::shell_script::EtcdCall;
use crate::Settings;
use crate::command_line::{script_position, starts_etcd};

/// A container's `command`, `args` and variables.
#[derive(Debug, Default)]
pub struct PodCommand {
    words: Vec<String>,
    variables: BTreeMap<String, String>,
}

/// Stands for a value that wasn't read. The reader of shell scripts uses the same character.
const UNKNOWN: &str = "\0";

impl PodCommand {
    /// `words` is the container's `command`, followed by its `args`.
    pub fn new(words: Vec<String>) -> Self {
        let variables = BTreeMap::new();
        Self { words, variables }
    }

    /// Sets a variable. Without a value, the settings that use it are unknown.
    pub fn set(&mut self, name: &str, value: Option<&str>) {
        let value = value.unwrap_or(UNKNOWN);
        self.variables.insert(name.to_owned(), value.to_owned());
    }

    pub fn variable(&self, name: &str) -> Option<&str> {
        Some(self.variables.get(name)?.as_str()).filter(|value| is_known(value))
    }

    /// Replaces `$(NAME)` as the kubelet does: `$$` is `$`, and a name that isn't set stays.
    pub fn expand(&self, text: &str) -> String {
        let mut out = String::new();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once('$') {
            let reference = after.strip_prefix('(').and_then(|r| r.split_once(')'));
            let found =
                reference.and_then(|(name, tail)| Some((self.variables.get(name)?.as_str(), tail)));
            let (value, tail) = found.unwrap_or(("$", after.strip_prefix('$').unwrap_or(after)));
            out.extend([before, value]);
            rest = tail;
        }
        out + rest
    }

    /// Whether the command names etcd. The image's own program may start it, too.
    pub fn starts_etcd(&self) -> bool {
        self.call().is_some()
    }

    /// Whether a script may run before etcd: one in the command, or the image's own program.
    pub fn may_have_script(&self) -> bool {
        !self.starts_etcd() || script_position(&self.words).is_some()
    }

    /// The path of etcd, if the command has it.
    pub fn program(&self) -> Option<String> {
        self.call()?.0.program.filter(|path| is_known(path))
    }

    /// The settings, and whether they are all that etcd gets.
    pub fn settings(&self, source: &str) -> (Settings, bool) {
        let (call, is_understood) = self.call().unwrap_or_else(|| {
            let arguments = self.expanded_words();
            let is_for_image = arguments.first().is_none_or(|word| word.starts_with('-'));
            (EtcdCall { arguments, ..EtcdCall::default() }, is_for_image)
        });
        let variables = self.variables.iter().chain(&call.variables);
        let variables = variables.map(|(name, value)| (name.as_str(), value.as_str()));
        let mut settings = Settings::from_flags(call.arguments.iter().map(String::as_str), source)
            .or(Settings::from_variables(variables, source));
        let is_complete = is_understood && settings.iter().all(|(_, found)| is_known(&found.value));
        settings.retain(|setting| is_known(&setting.value));
        (settings, is_complete)
    }

    fn expanded_words(&self) -> Vec<String> {
        self.words.iter().map(|word| self.expand(word)).collect()
    }

    /// The call of etcd, and whether all of it was understood.
    fn call(&self) -> Option<(EtcdCall, bool)> {
        let words = self.expanded_words();
        let Some(script) = script_position(&words).and_then(|at| words.get(at)) else {
            return Some((EtcdCall::of_command(&words)?, true));
        };
        let lines = script.lines().filter(|line| !line.trim_start().starts_with('#'));
        let script = Vec::from_iter(lines).join("\n").replace("\\\n", " ");
        match EtcdCall::of_script(&script, self.variables.clone()) {
            Ok(call) => Some((call?, true)),
            Err(_) => Some((written_call(&script), false)),
        }
    }
}

fn is_known(value: &str) -> bool {
    !value.contains(UNKNOWN) && !value.contains("$(")
}

/// The flags that are spelled out in the last call of etcd. Scripts of charts often compute the
/// members' names, but rarely the ports and the certificates.
fn written_call(script: &str) -> EtcdCall {
    let arguments = |line: &str| {
        let mut words = shlex::split(line)?.into_iter();
        words.find(|word| starts_etcd(word))?;
        Some(words.map(|word| word.replace(['$', '`'], UNKNOWN)).collect())
    };
    EtcdCall {
        arguments: script.lines().rev().find_map(arguments).unwrap_or_default(),
        ..EtcdCall::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(words: &[&str]) -> PodCommand {
        let mut command = PodCommand::new(words.iter().map(|word| (*word).to_owned()).collect());
        command.set("POD", Some("etcd-0"));
        command.set("HIDDEN", None);
        command
    }

    #[test]
    fn expands_like_the_kubelet() {
        let text = command(&[]).expand("$(POD).a $$(POD) $(OTHER) $POD $( $");
        assert_eq!(text, "etcd-0.a $(POD) $(OTHER) $POD $( $");
    }

    #[test]
    fn a_value_that_was_not_read_is_no_default() {
        let (settings, is_complete) =
            command(&["etcd", "--name=$(POD)", "--data-dir=/$(HIDDEN)"]).settings("");
        assert_eq!(
            (settings.get("name"), settings.get("data-dir"), is_complete),
            (Some("etcd-0"), None, false)
        );
    }

    #[test]
    fn reads_scripts_as_far_as_they_spell_out_flags() {
        let read = |script| {
            let (settings, is_complete) = command(&["sh", "-ec", script]).settings("");
            assert_eq!(settings.get("cert-file"), Some("/tls/a"), "{script}");
            (settings.get("name").map(str::to_owned), is_complete)
        };
        let plain = read("# It's simple.\nexec etcd --name ${POD} \\\n  --cert-file /tls/a\n");
        assert_eq!(plain, (Some("etcd-0".to_owned()), true));
        assert_eq!(
            read("N=$(hostname)\nexec etcd --name $N \\\n  --cert-file /tls/a"),
            (None, false)
        );
    }
}
