//! The screen of `status`, of `repair`, of a refusal, and of a run that has stopped.
//!
//! A person in an outage has four questions, and a [`Screen`] answers each once, in this order:
//!
//! | question | answer |
//! |---|---|
//! | Can clients write? | the state, in one sentence |
//! | Why not? | the causes, each with its hosts and its main evidence |
//! | What do I do? | the tasks for a person, and then the commands, the recommended one first |
//! | What does that cost? | the lines below each command |
//!
//! How the tool reasoned is only shown with `-v`. A loss, or a doubt that changes the decision, is
//! never left out. The modules beside this one fill in the value, and only this one lays it out.

mod causes;
mod cluster;
mod refusal;
mod state;

use runbook_model::advice::{NextSteps, Suggestion};
use runbook_model::guard::{Guard, Harm};
use runbook_model::plan::Plan;

pub use self::cluster::Diagnosed;
pub use self::state::result_text;
use crate::impact::Impact;
use crate::review::Tone;
use crate::style::Style;
use crate::text::{escape, escape_lines, indent, paragraph};

const LATER_RUNS: &str =
    "these `then run` lines, in order; the runs before them have finished, so don't repeat those";

#[derive(Clone, Debug)]
pub struct Screen {
    style: Style,
    is_verbose: bool,
    /// None if an error message has already begun the screen.
    state: Option<(Tone, String)>,
    causes: Vec<Entry>,
    /// What else deserves a look.
    notes: Vec<Entry>,
    /// Finished lines: a table of data directories and snapshots, or commands to type on hosts.
    listing: Vec<String>,
    steps: NextSteps,
    /// Further commands are only counted.
    most_commands: usize,
    /// Only for `-v`.
    reasoning: Vec<String>,
}

/// A cause or a note. None of its text is escaped yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub tone: Tone,
    pub text: String,
    pub details: Vec<String>,
    /// A table, or the output of a command. Its lines aren't wrapped.
    pub quoted: String,
    /// Whether the causes after it belong to it.
    pub is_heading: bool,
}

impl Entry {
    pub(crate) fn new(tone: Tone, text: impl Into<String>) -> Self {
        Self {
            tone,
            text: text.into(),
            details: Vec::new(),
            quoted: String::new(),
            is_heading: false,
        }
    }

    fn text(&self, margin: &str, style: Style) -> String {
        let margin = if self.is_heading { "" } else { margin };
        let inner = format!("{margin}  ");
        let mut out = style.tone(self.tone, paragraph(margin, &self.text, style)) + "\n";
        for detail in &self.details {
            out += &(paragraph(&inner, detail, style) + "\n");
        }
        out + &indent(&escape_lines(&self.quoted), &inner)
    }
}

impl Screen {
    pub fn new(style: Style, is_verbose: bool) -> Self {
        Self {
            style,
            is_verbose,
            state: None,
            causes: Vec::new(),
            notes: Vec::new(),
            listing: Vec::new(),
            steps: NextSteps::default(),
            most_commands: usize::MAX,
            reasoning: Vec::new(),
        }
    }

    pub(crate) fn set_state(&mut self, tone: Tone, text: impl Into<String>) {
        self.state = Some((tone, text.into()));
    }

    pub(crate) fn add_cause(&mut self, cause: Entry) {
        self.causes.push(cause);
    }

    pub(crate) fn add_note(&mut self, note: Entry) {
        self.notes.push(note);
    }

    /// Adds lines that are already escaped and wrapped.
    pub(crate) fn add_listing(&mut self, text: &str) {
        self.listing.extend(text.lines().map(str::to_owned));
    }

    /// Adds a fact that needs no action.
    pub fn inform(&mut self, text: impl Into<String>) {
        self.add_note(Entry::new(Tone::Plain, text));
    }

    /// Adds something that deserves a look, with the lines below it.
    pub fn warn(&mut self, text: impl Into<String>, details: Vec<String>) {
        self.add_note(Entry { details, ..Entry::new(Tone::Warn, text) });
    }

    pub const fn steps_mut(&mut self) -> &mut NextSteps {
        &mut self.steps
    }

    /// For a screen whose state is said in another way.
    #[must_use]
    pub fn without_state(self) -> Self {
        Self { state: None, ..self }
    }

    pub fn text(&self) -> String {
        let situation = self.situation();
        let advice = self.advice();
        if situation.is_empty() || advice.is_empty() {
            situation + &advice
        } else {
            format!("{situation}\n{advice}")
        }
    }

    /// The first line. It can be shown while the causes are still being looked for.
    pub fn state(&self) -> String {
        let Some((tone, text)) = &self.state else {
            return String::new();
        };
        let text = paragraph("", text, self.style);
        match tone {
            Tone::Good => self.style.good(text) + "\n",
            Tone::Plain | Tone::Warn | Tone::Bad => self.style.tone(*tone, text) + "\n",
        }
    }

    /// The answers to the first two questions.
    pub fn situation(&self) -> String {
        let causes = self.causes.iter().map(|one| one.text("  ", self.style));
        let notes = self.notes.iter().map(|one| one.text("", self.style));
        let listing = self.listing.iter().map(|line| format!("{line}\n"));
        let lines = causes.chain(notes).chain(listing);
        self.state() + &lines.collect::<String>()
    }

    /// The answers to the last two questions. Nothing may be printed after them.
    pub fn advice(&self) -> String {
        let steps = &self.steps;
        let style = self.style;
        let mut lines = Vec::new();
        if self.is_verbose {
            lines.extend(self.reasoning.iter().map(|why| paragraph("", why, style)));
            let rejected = steps.rejected.iter();
            lines.extend(rejected.map(|why| paragraph("not chosen: ", why, style)));
        }
        let tasks = steps.tasks.iter();
        lines.extend(tasks.map(|task| paragraph("to do: ", task.for_screen(), style)));

        let next = steps.next.iter().map(|one| (one.label(), one));
        let choices = steps.choices.iter().map(|one| ("choice", one));
        let alternatives = steps.alternatives.iter().map(|one| ("alternative", one));
        let commands: Vec<_> = next.chain(choices).chain(alternatives).collect();
        let shown = commands.len().min(self.most_commands);
        for (label, suggestion) in &commands[..shown] {
            lines.extend(command_lines(label, suggestion, style));
        }
        if let hidden @ 1.. = commands.len() - shown {
            lines.push(format!("`-v` shows {hidden} more."));
        }
        lines.iter().map(|line| format!("{line}\n")).collect()
    }
}

/// A command isn't wrapped, and has its line to itself, so that it can be copied.
fn command_lines(label: &str, suggestion: &Suggestion, style: Style) -> Vec<String> {
    let label = style.bold(format!("{label}:"));
    let command = format!("{label} {}", escape(&suggestion.to_string()));
    let cost = suggestion.effect.iter().flat_map(|effect| effect.lines());
    let cost = cost.map(|line| paragraph("  ", line, style));
    std::iter::once(command).chain(cost).collect()
}

/// What a command costs that runs this plan.
pub fn cost(plan: &Plan) -> String {
    let impact = Impact::of_plan(plan);
    let loss = losing(&impact.loses.text);
    let starts_empty = plan.requires.iter().any(|planned| {
        matches!(planned.guard, Guard::Harmless { harm: Harm::EmptyCluster { .. } })
    });
    if starts_empty {
        "starts a cluster without any of the old keys".to_owned()
    } else if impact.down.tone == Tone::Bad && plan.quorum_before.holds() {
        format!("takes the cluster down, and {loss}")
    } else {
        loss
    }
}

/// A plan's line `Loses`, as the predicate of a sentence.
pub(crate) fn losing(loses: &str) -> String {
    match loses.strip_prefix("possibly ") {
        Some(what) => format!("may lose {what}"),
        None => format!("loses {loses}"),
    }
}

/// The commands of the `then run` lines that a command hasn't carried out.
pub fn later_runs(commands: &[Suggestion], style: Style) -> String {
    if commands.is_empty() {
        return String::new();
    }
    let mut lines = vec![paragraph("still to run: ", LATER_RUNS, style)];
    for (at, command) in commands.iter().enumerate() {
        let label = if at == 0 { "next" } else { "then" };
        lines.extend(command_lines(label, command, style));
    }
    lines.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use runbook_model::advice::command::REPAIR;

    use super::*;

    fn advice(steps: NextSteps, is_verbose: bool) -> String {
        let mut screen = Screen::new(Style::PLAIN, is_verbose);
        *screen.steps_mut() = steps;
        if !is_verbose {
            screen.most_commands = 3;
        }
        screen.text()
    }

    #[test]
    fn a_command_with_an_override_is_never_next() {
        let plain = REPAIR.on("");
        assert_eq!(advice(NextSteps::run(plain.clone()), false), "next: runbook repair\n");
        assert_eq!(
            advice(NextSteps::run(plain.overrides(["discard-data"])), false),
            "choice: runbook repair --override discard-data --reason TEXT\n"
        );
    }

    #[test]
    fn the_recommended_way_comes_first_and_reasons_need_verbosity() {
        let way = |flag| Suggestion::new(REPAIR.on("").flag(flag), "costs this");
        let steps = NextSteps {
            next: Some(way("-a")),
            choices: vec![way("-b")],
            alternatives: vec![way("-c"), way("-d")],
            rejected: vec!["restore: too old".to_owned()],
            ..NextSteps::task("free space")
        };
        assert_eq!(
            advice(steps.clone(), false),
            "to do: free space\n\
             next: runbook repair -a\n  costs this\n\
             choice: runbook repair -b\n  costs this\n\
             alternative: runbook repair -c\n  costs this\n\
             `-v` shows 1 more.\n"
        );
        let all = advice(steps, true);
        assert!(all.starts_with("not chosen: restore: too old\n"), "{all}");
        assert!(all.contains("alternative: runbook repair -d\n"), "{all}");
    }
}
