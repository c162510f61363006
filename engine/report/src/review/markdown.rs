//! Renders Markdown for a pull request or a ticket.
//!
//! The page always fits into a GitHub comment. Whatever is left out is mentioned, with the command
//! that shows it.

mod escaping;
mod fleet;
mod sections;

use super::{Footer, Review};
use crate::impact::Impact;
use crate::text::escape_lines;
use escaping::{code, code_block, prose};
pub use fleet::fleet_markdown;
use sections::Sections;

/// Maximum size of a page in bytes. A GitHub comment can have 65,536 characters.
pub const LIMIT: usize = 64_500;

/// Maximum size of each section, in bytes.
#[derive(Clone, Copy)]
struct SectionLimits {
    head: usize,
    failures: usize,
    risks: usize,
    guards: usize,
    quorum: usize,
    hosts: usize,
    steps: usize,
    /// Of what remains to be done, and of the parameters.
    other: usize,
    diffs: usize,
}

impl SectionLimits {
    const UNLIMITED: SectionLimits = SectionLimits {
        head: usize::MAX,
        failures: usize::MAX,
        risks: usize::MAX,
        guards: usize::MAX,
        quorum: usize::MAX,
        hosts: usize::MAX,
        steps: usize::MAX,
        other: usize::MAX,
        diffs: usize::MAX,
    };
    /// For a page that would be too long. With the titles and the footer, the sum is below
    /// [`LIMIT`].
    const LIMITED: SectionLimits = SectionLimits {
        head: 9_000,
        failures: 6_000,
        risks: 5_000,
        guards: 9_000,
        quorum: 5_000,
        hosts: 3_000,
        steps: 10_000,
        other: 4_000,
        diffs: 0,
    };
}

/// GitHub-flavored Markdown of at most [`LIMIT`] bytes.
pub fn markdown(review: &Review, footer: Option<&Footer>) -> String {
    let full = page(review, footer, SectionLimits::UNLIMITED);
    if full.len() <= LIMIT {
        return full;
    }
    // First leave out diffs, then limit all sections.
    let mut out = String::new();
    for limits in [SectionLimits::UNLIMITED, SectionLimits::LIMITED] {
        out = page(review, footer, SectionLimits { diffs: 0, ..limits });
        if out.len() <= LIMIT {
            // Fill the rest of the page with diffs.
            let diffs = LIMIT - out.len();
            return page(review, footer, SectionLimits { diffs, ..limits });
        }
    }
    out
}

/// The document for a runbook that has no plan, with the errors as a terminal shows them.
pub fn failure_markdown(runbook: &str, errors: &str) -> String {
    // Escaping makes a character up to ten times as long.
    const MAX_CHARACTERS: usize = LIMIT / 12;
    let mut shown: String = errors.trim_end().chars().take(MAX_CHARACTERS).collect();
    if shown.len() < errors.trim_end().len() {
        shown += "\n... (the command has printed the rest)";
    }
    format!(
        "## NO PLAN: {}\n\nPlanning failed, and nothing was changed.\n\n{}",
        code(runbook),
        code_block("text", &escape_lines(&shown), "")
    )
}

fn page(review: &Review, footer: Option<&Footer>, limits: SectionLimits) -> String {
    let hint = format!("see {}", code(&review.data));
    let mut sections = Sections { review, hint: &hint, diffs_left: limits.diffs };
    let mut out = sections.head(limits.head);
    out += &sections.failures(limits.failures);
    out += &sections.remaining(limits.other);
    out += &sections.risks(limits.risks);
    out += &sections.steps(limits.steps);
    let tables = sections.guards(limits.guards)
        + &sections.quorum(limits.quorum)
        + &sections.hosts(limits.hosts)
        + &sections.parameters(limits.other);
    out += &match review.verbose {
        true => tables,
        false => format!(
            "\n<details><summary>Guards, quorum, hosts, parameters and sources</summary>\n{tables}\n</details>\n"
        ),
    };
    out + &render_footer(footer_title(review), footer)
}

fn render_impact(impact: &Impact) -> String {
    let lines =
        impact.lines().map(|(label, line)| format!("- **{label}:** {}\n", prose(&line.text)));
    lines.concat()
}

const fn footer_title(review: &Review) -> &'static str {
    if review.ran {
        "Full data"
    } else if review.simulation.is_some() {
        "To plan this for the real hosts"
    } else {
        TO_RUN
    }
}

const TO_RUN: &str = "To run this plan";

fn render_footer(title: &str, footer: Option<&Footer>) -> String {
    let Some(footer) = footer else {
        return String::new();
    };
    let mut out =
        format!("\n### {title}\n\n{}", code_block("sh", &truncate_command(&footer.command), ""));
    if let Some(digest) = &footer.digest {
        out += &format!("\nDigest: {}\n", code(digest));
    }
    out
}

/// Maximum length of the command in the footer.
const MAX_COMMAND: usize = 3_000;

fn truncate_command(command: &str) -> String {
    let command = escape_lines(command);
    match command.char_indices().find(|(at, _)| *at > MAX_COMMAND) {
        Some((at, _)) => format!("{}\n# CUT HERE: too long to show", &command[..at]),
        None => command,
    }
}

/// A part of a section that is either shown completely or left out.
struct MarkdownBlock {
    text: String,
    /// Bytes of diffs, which have their own limit.
    diff_bytes: usize,
}

impl MarkdownBlock {
    /// Bytes that count toward the section's limit.
    fn counted_bytes(&self) -> usize {
        self.text.len() - self.diff_bytes
    }
}

impl From<String> for MarkdownBlock {
    fn from(text: String) -> Self {
        MarkdownBlock { text, diff_bytes: 0 }
    }
}

/// Joins as many blocks as fit. `omitted` describes how many are left out.
fn join_blocks(
    blocks: Vec<MarkdownBlock>,
    limit: usize,
    omitted: impl Fn(usize) -> String,
) -> MarkdownBlock {
    let total: usize = blocks.iter().map(MarkdownBlock::counted_bytes).sum();
    let count = blocks.len();
    let limit = if total <= limit { limit } else { limit.saturating_sub(omitted(count).len()) };
    let mut out = MarkdownBlock::from(String::new());
    for (index, block) in blocks.into_iter().enumerate() {
        if out.counted_bytes() + block.counted_bytes() > limit {
            out.text += &omitted(count - index);
            return out;
        }
        out.text += &block.text;
        out.diff_bytes += block.diff_bytes;
    }
    out
}
