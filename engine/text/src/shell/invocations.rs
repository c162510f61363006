//! The commands that a program's text shows it to run on its own host.

use super::inner::{
    SHELLS, Source, WRAPPERS, is_one_of, joined, program_name, shell_source, without_assignments,
    without_options,
};
use super::scanner::{Item, Scanner, Word};

/// The words of each command, without wrappers such as `sudo`, and without the directory of its
/// program. A command substitution is `_`. A text that can't be read has no commands.
pub fn invocations(script: &str, variables: &[(String, String)]) -> Vec<Vec<String>> {
    let items: Vec<_> = with_values(script, variables).chars().map(Item::Char).collect();
    let mut found = Vec::new();
    collect(&items, 0, &mut found);
    found
}

/// Every word outside of comments, also in quoted texts, here-documents and the variables' values:
/// any of them may be a program for another shell. `--dir=/a` also mentions `/a`.
pub fn mentions(script: &str, variables: &[(String, String)]) -> Vec<String> {
    let script = with_values(script, variables);
    let mut found = Vec::new();
    for text in [&script].into_iter().chain(variables.iter().map(|(_, value)| value)) {
        let items: Vec<_> = text.chars().map(Item::Char).collect();
        collect_mentions(&items, 0, &mut found);
    }
    found
}

fn collect_mentions(program: &[Item], depth: usize, found: &mut Vec<String>) {
    let mut scanner = Scanner::new(program, depth);
    // The words before an error count, too.
    scanner.read_commands().ok();
    let words = scanner.commands.into_iter().flat_map(|command| command.words);
    let bodies = scanner.documents.into_iter().map(|document| document.body);
    let asides = scanner.asides.into_iter().map(|items| Word { items, is_quoted: false });
    for word in words.chain(bodies).chain(asides) {
        let text = word.text();
        found.extend(text.split('=').filter(|part| !part.is_empty()).map(str::to_owned));
        if word.items.len() < program.len() && text.contains(char::is_whitespace) {
            collect_mentions(&word.items, depth + 1, found);
        }
    }
}

fn collect(program: &[Item], depth: usize, found: &mut Vec<Vec<String>>) {
    let mut scanner = Scanner::new(program, depth);
    if scanner.read_commands().is_err() {
        return;
    }
    for command in &scanner.commands {
        let words = unwrapped(&command.words);
        let input = command.input.and_then(|at| scanner.documents.get(at));
        let Some(arguments) = words.get(1..) else {
            continue;
        };
        match (shell_source(arguments), input) {
            (Some(Source::Words(inner)), _) if is_one_of(words, &SHELLS) => {
                collect(&joined(inner), depth + 1, found)
            }
            (Some(Source::Input), Some(document)) if is_one_of(words, &SHELLS) => {
                collect(&document.body.items, depth + 1, found)
            }
            _ if is_one_of(words, &["fi", "done", "esac", "}"]) => {}
            _ if is_one_of(words, &["eval"]) => collect(&joined(arguments), depth + 1, found),
            _ => found.push(
                [program_name(words)].into_iter().chain(arguments.iter().map(Word::text)).collect(),
            ),
        }
    }
}

fn unwrapped(mut words: &[Word]) -> &[Word] {
    loop {
        words = without_assignments(words);
        let is_lookup = is_one_of(words, &["command"])
            && words.get(1).is_some_and(|option| option.text().eq_ignore_ascii_case("-v"));
        if is_lookup || !is_one_of(words, &WRAPPERS) && !is_one_of(words, &["systemd-run"]) {
            return words;
        }
        words = without_options(&words[1..], "gu");
        // As in `timeout 30` and `nice -n 5`.
        let numbers =
            words.iter().take_while(|word| word.text().starts_with(|c: char| c.is_ascii_digit()));
        words = &words[numbers.count()..];
    }
}

/// Replaces `$NAME` and `${NAME}`, unless the value would change the structure of the program.
fn with_values(script: &str, variables: &[(String, String)]) -> String {
    let mut parts = script.split('$');
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let end = part.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(part.len());
        let braced = part.strip_prefix('{').and_then(|inner| inner.split_once('}'));
        let (name, rest) = braced.unwrap_or(part.split_at(end));
        let is_plain = |c: char| c.is_alphanumeric() || " /._-@+".contains(c);
        match variables.iter().find(|(known, _)| known == name) {
            Some((_, value)) if value.chars().all(is_plain) => out.extend([value, rest]),
            _ => out.extend(["$", part]),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::{invocations, mentions};

    #[test]
    fn mentions_everything_but_comments() {
        let has = |script: &str| mentions(script, &[]).iter().any(|word| word == "/a");
        for script in
            ["x >/a", "x --dir=/a", "echo 'rm /a' | at now", "x `cat /a`", "sh <<E\nrm /a\nE"]
        {
            assert!(has(script), "{script}");
        }
        assert!(!has("ls /b # not /a") && !has("ls /ab"));
    }

    #[test]
    fn finds_commands_but_not_texts() {
        let variables = [("unit", "etcd"), ("note", "a; reboot")]
            .map(|(name, value)| (name.to_owned(), value.to_owned()));
        for (script, expected) in [
            ("A=1 sudo -u root timeout 5 /bin/stop \"${unit}\" >log", "stop,etcd"),
            ("echo 'a; reboot' $note # reboot", "echo,a; reboot,$note"),
            ("cat <<END\nreboot\nEND", "cat"),
            ("nohup sh -c 'sleep 5; reboot' &", "sleep,5 | reboot"),
            ("if true; then kill $(pidof $unit); fi", "true | pidof,etcd | kill,_"),
            ("command -v reboot", "command,-v,reboot"),
            ("reboot '", ""),
        ] {
            let found: Vec<_> =
                invocations(script, &variables).iter().map(|words| words.join(",")).collect();
            assert_eq!(found.join(" | "), expected);
        }
    }
}
