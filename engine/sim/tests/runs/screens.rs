//! A screen can be taken in at a glance. The laws of advice and of the blindfold check each screen of
//! their draws against these rules. They read only its text, as an operator would.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use runbook_report::style::Style;

use crate::refusals::exec::root;

pub const TERMINAL: Style = Style { color: false, width: 80 };

const MOST_LINES_FOR_ONE_CAUSE: usize = 12;
/// A shorter text, such as "loses nothing", may well be true of two things.
const LEAST_WORDS_OF_SENTENCE: usize = 6;
const REASONING: [&str; 4] =
    ["not chosen", "repair starts with", "starts only that run", "fix what keeps"];

/// The names of the shipped runbooks' targets, lets and parameters.
static VARIABLES: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
    let files = std::fs::read_dir(root().join("playbooks")).unwrap();
    let texts = files.filter_map(|file| std::fs::read_to_string(file.unwrap().path()).ok());
    let names = |text: String| {
        let declarations = text.lines().filter_map(|line| {
            let mut words = line.split([' ', ':']).filter(|word| !word.is_empty());
            let is_declaration = ["target", "let", "param"].contains(&words.next()?);
            is_declaration.then(|| words.next().map(str::to_owned))?
        });
        declarations.collect::<Vec<_>>()
    };
    texts.flat_map(names).collect()
});

/// `screen` is what follows the table of members.
pub fn check(screen: &str) -> Result<(), String> {
    let lines: Vec<_> = screen.lines().filter(|line| !line.is_empty()).collect();
    let paragraphs = paragraphs(&lines);

    if let Some(words) = REASONING.iter().find(|words| screen.contains(**words)) {
        return Err(format!("the screen has `{words}`"));
    }
    let is_command = |line: &&str| {
        let labels = ["next: ", "choice: ", "alternative: "];
        labels.iter().any(|label| line.starts_with(label))
    };
    let mut commands = BTreeSet::new();
    for line in lines.iter().copied().filter(is_command) {
        if !commands.insert(line.split_once(": ").unwrap().1) {
            return Err("the screen has a command twice".to_owned());
        }
    }

    // Each command has its own cost, which may be like another's.
    let mut sentences = BTreeSet::new();
    for paragraph in paragraphs.iter().take_while(|text| !is_command(&&***text)) {
        let text = paragraph.trim().trim_start_matches("to do: ");
        for sentence in text.split(". ") {
            let is_long = sentence.split(' ').count() >= LEAST_WORDS_OF_SENTENCE;
            if is_long && !sentences.insert(sentence.trim_end_matches('.')) {
                return Err(format!("the screen has a sentence twice: {sentence}"));
            }
        }
    }

    if let Some(name) = variable_in(&paragraphs.join(" ")) {
        return Err(format!("the screen has the variable `{name}`"));
    }

    let is_advice = |text: &str| is_command(&text) || text.starts_with("to do: ");
    let situation = paragraphs.iter().take_while(|text| !is_advice(text));
    let is_cause = |text: &&String| text.starts_with("  ") && !text.starts_with("   ");
    let causes = situation.filter(is_cause).count();
    if causes <= 1 && lines.len() > MOST_LINES_FOR_ONE_CAUSE {
        return Err("the screen has too many lines for one cause".to_owned());
    }
    Ok(())
}

/// Joins each line with the next one if the first word of that line had no room.
fn paragraphs(lines: &[&str]) -> Vec<String> {
    let margin = |line: &str| line.len() - line.trim_start().len();
    let mut all: Vec<String> = Vec::new();
    for (at, line) in lines.iter().enumerate() {
        let word = line.split_whitespace().next().unwrap_or_default();
        let is_full = at > 0 && lines[at - 1].len() + 1 + word.len() > TERMINAL.width;
        match all.last_mut() {
            Some(last) if is_full && margin(line) == margin(last) + 2 => {
                *last += &format!(" {}", line.trim_start());
            }
            Some(_) | None => all.push((*line).to_owned()),
        }
    }
    all
}

/// Most variables are ordinary words, so they only count as a guard's arguments.
fn variable_in(text: &str) -> Option<&str> {
    text.match_indices('(').find_map(|(at, _)| {
        let follows_name = text[..at].ends_with(char::is_alphanumeric);
        let (arguments, _) = text[at + 1..].split_once(')')?;
        let mut words = arguments.split([' ', ',', '(']);
        words.find(|word| follows_name && VARIABLES.contains(*word))
    })
}

#[test]
fn each_rule_can_fail() {
    let cause = "Writes work.\n  etcd3: stopped\n";
    let sentence = "to do: free some space on that disk\n";
    assert_eq!(check(&format!("{cause}{sentence}next: runbook repair\n")), Ok(()));
    for (rest, broken) in [
        (sentence.repeat(2), "a sentence twice"),
        ("next: runbook repair\nchoice: runbook repair\n".to_owned(), "a command twice"),
        ("  quorum-safe(staying): no\n".to_owned(), "variable `staying`"),
        ("    a line\n".repeat(11), "too many lines"),
        ("not chosen: restore\n".to_owned(), "not chosen"),
    ] {
        let why = check(&format!("{cause}{rest}")).unwrap_err();
        assert!(why.contains(broken), "{why}");
    }
}
