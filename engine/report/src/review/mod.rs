//! Renders plans and runs for reviewers and auditors.
//!
//! [`review_plan`] and [`review_run`] create a [`Review`], which [`markdown()`] and [`html()`] only
//! render. Its texts are untrusted: each format escapes them in its own way.

mod entries;
mod fleet;
mod guards;
mod hosts;
mod html;
mod markdown;
mod plan_review;
mod quorum;
mod risks;
mod run_review;
mod timeline;

use serde::Serialize;

use crate::impact::Impact;

pub use entries::{ActionRow, DiffRow, ReviewEntry, StepResult, StepRow};
pub(crate) use entries::{diff_size, step_row};
pub use fleet::{
    ChangeGroup, Exception, FleetReview, Outline, WaveRow, fleet_impact, fleet_text, review_fleet,
};
pub use guards::GuardCheckRow;
pub use hosts::{HostAction, HostRow, HostStep};
pub use html::{failure_html, fleet_html, html};
pub use markdown::{LIMIT, failure_markdown, fleet_markdown, markdown};
pub use plan_review::review_plan;
pub use quorum::{QuorumDots, QuorumRow};
pub use run_review::review_run;
pub use timeline::{Bar, Column, Lane, Marker, Timeline};

/// The footer of a page: how to run what it shows.
#[derive(Clone, Debug, Serialize)]
pub struct Footer {
    /// The command line, quoted for a shell.
    pub command: String,
    /// `sha256:...` of the saved plan, if there is one.
    pub digest: Option<String>,
    /// Which cluster it is, and who planned it when. Shown with the review's other facts.
    pub origin: Vec<LabeledValue>,
}

impl Footer {
    /// The same with `--yes`, if the command needs that to run without a terminal.
    pub(crate) fn with_yes(&self, is_needed: bool) -> Self {
        let mut footer = self.clone();
        if is_needed {
            footer.command += " --yes";
        }
        footer
    }
}

/// How serious something is. Always shown next to words, never instead of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Tone {
    Plain,
    Good,
    /// Needs attention.
    Warn,
    /// Stops the run, or can't be undone.
    Bad,
}

#[derive(Clone, Debug, Serialize)]
pub struct Review {
    pub runbook: String,
    pub about: String,
    pub cluster: String,
    pub verdict: ReviewVerdict,
    /// For an offline plan: that it is simulated, and then what it assumes.
    pub simulation: Option<Simulation>,
    pub impact: Impact,
    /// Whether the tables of guards, quorum and hosts are open, and no step or action is left out.
    pub verbose: bool,
    /// Other facts at the top of the page.
    pub facts: Vec<LabeledValue>,
    pub warnings: Vec<String>,
    /// Irreversible or disruptive changes, in order.
    pub risks: Vec<Risk>,
    pub guards: Vec<GuardCheckRow>,
    pub quorum: Vec<QuorumRow>,
    /// Steps and the events between them.
    pub entries: Vec<ReviewEntry>,
    pub hosts: Vec<HostRow>,
    pub failures: Vec<FailureRow>,
    /// For a run: what remains to be done, and what was kept.
    pub left: Vec<LabeledValue>,
    pub parameters: Vec<ParameterRow>,
    /// Names and SHA-256 of runbooks and templates.
    pub sources: Vec<LabeledValue>,
    pub timeline: Timeline,
    /// Whether this is a run, not a plan.
    pub ran: bool,
    /// The command that shows everything.
    pub data: String,
}

#[derive(Clone, Debug, Serialize)]
pub struct Simulation {
    pub notice: String,
    pub assumptions: Vec<String>,
}

/// Whether a plan can run, or how a run ended.
#[derive(Clone, Debug, Serialize)]
pub struct ReviewVerdict {
    pub tone: Tone,
    /// `ready`, `refused`, `not ready`, `nothing to do`; `done`, `failed`...
    pub word: String,
    pub sentence: String,
    /// The guards that refuse.
    pub reasons: Vec<RefusingGuard>,
}

#[derive(Clone, Debug, Serialize)]
pub struct RefusingGuard {
    pub what: String,
    pub seen: String,
    pub help: Vec<String>,
}

#[derive(Clone, Debug, Serialize)]
pub struct LabeledValue {
    pub label: String,
    pub value: String,
    pub is_command: bool,
}

impl LabeledValue {
    pub fn new(label: &str, value: impl Into<String>) -> Self {
        Self { label: label.to_owned(), value: value.into(), is_command: false }
    }
}

/// An irreversible or disruptive change.
#[derive(Clone, Debug, Serialize)]
pub struct Risk {
    pub tone: Tone,
    /// `Point of no return after step 6`.
    pub title: String,
    pub text: String,
}

#[derive(Clone, Debug, Serialize)]
pub struct ParameterRow {
    pub name: String,
    /// Masked for a secret.
    pub value: String,
    pub from: String,
}

/// The same failure on one or more hosts.
#[derive(Clone, Debug, Serialize)]
pub struct FailureRow {
    pub what: String,
    /// `failed`, or `may or may not have happened`.
    pub word: String,
    pub on: String,
    pub reason: String,
    /// Its place: `restore.etcdrb:31`.
    pub place: Option<String>,
    /// The last output of each host.
    pub outputs: Vec<LabeledValue>,
}
