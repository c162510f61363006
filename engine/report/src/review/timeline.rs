//! Timelines: a lane per host, with the quorum below. For a plan, all steps have the same width.
//! For a run, they are to scale.

mod plan_timeline;
mod run_timeline;

use runbook_model::quorum::Quorum;
use serde::Serialize;

use super::Tone;
use super::quorum::QuorumDots;
use crate::plan::describe_quorum;

pub(super) use plan_timeline::plan_timeline;
pub(super) use run_timeline::run_timeline;

/// The full width of a timeline. Positions and widths are in hundredths of a percent.
const FULL_WIDTH: i64 = 10_000;
/// Minimum width of a column that shows its step's number.
const MIN_NUMBER_WIDTH: i64 = 250;
/// Minimum width of a bar that shows `3/3`. A part of that text would be misleading.
const MIN_COUNT_WIDTH: i64 = 650;

/// In all parts, `left` and `width` are percentages as text.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Timeline {
    /// Whether this is a run, not a plan.
    pub measured: bool,
    pub columns: Vec<Column>,
    pub lanes: Vec<Lane>,
    pub outages: Vec<Bar>,
    /// Points of no return, confirmations, pauses.
    pub rules: Vec<Marker>,
    /// Quorum: the worst case of each planned step, or as observed in a run.
    pub quorum: Vec<Bar>,
    /// Times on the axis, for a run.
    pub ticks: Vec<Marker>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Column {
    pub left: String,
    pub width: String,
    /// The step's number, if there is room.
    pub label: String,
    pub text: String,
}

#[derive(Clone, Debug, Serialize)]
pub struct Lane {
    pub host: String,
    pub bars: Vec<Bar>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Bar {
    pub left: String,
    pub width: String,
    pub tone: Tone,
    /// A short text, if there is room.
    pub label: String,
    pub text: String,
}

#[derive(Clone, Debug, Serialize)]
pub struct Marker {
    pub left: String,
    pub tone: Tone,
    pub text: String,
}

/// `12.34`, from hundredths of a percent.
fn percent(position: i64) -> String {
    let position = position.clamp(0, FULL_WIDTH);
    format!("{}.{:02}", position / 100, position % 100)
}

impl Bar {
    fn new(from: i64, to: i64, tone: Tone, text: String) -> Self {
        Self { left: percent(from), width: percent(to - from), tone, label: String::new(), text }
    }

    fn of_quorum(from: i64, to: i64, quorum: Quorum) -> Self {
        let dots = QuorumDots::new(quorum);
        Self {
            label: label(to - from, MIN_COUNT_WIDTH, &dots.count),
            ..Self::new(from, to, dots.tone, describe_quorum(quorum))
        }
    }
}

impl Column {
    fn new(from: i64, to: i64, number: usize, title: &str) -> Self {
        Self {
            left: percent(from),
            width: percent(to - from),
            label: label(to - from, MIN_NUMBER_WIDTH, &number.to_string()),
            text: format!("{number}. {title}"),
        }
    }
}

/// The text, if there is room for it.
fn label(width: i64, min_width: i64, text: &str) -> String {
    if width < min_width { String::new() } else { text.to_owned() }
}
