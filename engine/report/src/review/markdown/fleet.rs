//! The review of a fleet as Markdown. However many clusters it has, it fits into one comment.

use std::sync::LazyLock;

use super::escaping::{code, html, prose, table_cell};
use super::sections::Sections;
use super::{LIMIT, MarkdownBlock, join_blocks, render_footer, render_impact};
use crate::review::{ChangeGroup, FleetReview, Footer};
use runbook_model::advice::command::SHOW;

/// Bytes for the exceptions, and as many for the waves.
const LIST_LIMIT: usize = 10_000;

static HINT: LazyLock<String> =
    LazyLock::new(|| format!("see {}", SHOW.with("FILE --format html")));
/// Bytes of one list of names.
const NAMES_LIMIT: usize = 6_000;
/// With fewer bytes, a group's steps would say nothing.
const MIN_GROUP: usize = 4_000;
/// For the titles of a group's sections, and the notes about what is left out.
const GROUP_RESERVE: usize = 1_000;

/// GitHub-flavored Markdown of at most [`LIMIT`] bytes.
pub fn fleet_markdown(review: &FleetReview, footer: Option<&Footer>) -> String {
    let mut out = format!(
        "## {}: {} on a fleet\n\n{}\n**{}**\n\n| | |\n|---|---|\n",
        review.word.to_uppercase(),
        code(&review.runbook),
        render_impact(&review.impact),
        prose(&review.sentence),
    );
    for fact in &review.facts {
        out += &format!("| {} | {} |\n", prose(&fact.label), table_cell(&fact.value));
    }
    let exceptions = review.exceptions.iter().map(|one| {
        let names = names(&one.clusters, NAMES_LIMIT / 6);
        format!("- **{}:** {names}: {}\n", one.word, prose(&one.text))
    });
    out += &list("Exceptions", exceptions.collect());
    let each = (LIST_LIMIT / review.waves.len().max(1)).saturating_sub(200);
    let waves = review.waves.iter().map(|wave| {
        let names = names(&wave.clusters, each.clamp(100, NAMES_LIMIT));
        format!("{}. {}: {names}\n", wave.number, prose(&wave.about))
    });
    out += &list("Waves", waves.collect());
    let footer = footer.map(|footer| footer.with_yes(review.needs_confirmation));
    let end = render_footer(super::TO_RUN, footer.as_ref());
    out += &groups(&review.groups, LIMIT.saturating_sub(out.len() + end.len()));
    out + &end
}

fn list(title: &str, lines: Vec<String>) -> String {
    if lines.is_empty() {
        return String::new();
    }
    let blocks = lines.into_iter().map(MarkdownBlock::from).collect();
    let omitted = |count| format!("\n**{count} more not shown here**: {}.\n", *HINT);
    format!("\n### {title}\n\n{}", join_blocks(blocks, LIST_LIMIT, omitted).text)
}

fn names(names: &[String], limit: usize) -> String {
    let blocks = names.iter().map(|name| (code(name) + ", ").into());
    let text = join_blocks(blocks.collect(), limit, |count| format!("and {count} more")).text;
    text.trim_end_matches(", ").to_owned()
}

/// If not all groups fit, it shows the most unusual ones and the largest.
fn groups(all: &[ChangeGroup], limit: usize) -> String {
    let mut shown: Vec<_> = all.iter().collect();
    let mut note = String::new();
    let room = (limit.saturating_sub(GROUP_RESERVE) / MIN_GROUP).max(1);
    if all.len() > room {
        let omitted = shown.drain(room - 1..all.len() - 1);
        let clusters: usize = omitted.map(|group| group.clusters.len()).sum();
        note = format!(
            "\n**{clusters} more clusters have other changes, which aren't shown here**: {}.\n",
            *HINT
        );
    }
    let mut out = String::new();
    for (at, one) in shown.iter().enumerate() {
        let left = limit.saturating_sub(out.len() + note.len());
        out += &group(one, left / (shown.len() - at));
    }
    out + &note
}

fn group(group: &ChangeGroup, limit: usize) -> String {
    let head = format!(
        "\n### {}\n\n{}\n\n<details><summary>The plan. {}</summary>\n",
        prose(&group.title),
        names(&group.clusters, (limit / 4).min(NAMES_LIMIT)),
        html(&group.example()),
    );
    let page = |each: usize, diffs_left| {
        let mut sections = Sections { review: &group.review, hint: &HINT, diffs_left };
        let body =
            sections.risks(each / 2) + &sections.steps(each) + &sections.parameters(each / 4);
        format!("{head}{body}\n</details>\n")
    };
    let each = limit.saturating_sub(head.len() + GROUP_RESERVE) / 2;
    let attempts = [(usize::MAX, usize::MAX), (usize::MAX, 0), (each, 0)].into_iter();
    let mut pages = attempts.map(|(each, diffs)| page(each, diffs));
    let fitting = pages.find(|page| page.len() <= limit);
    fitting.unwrap_or_else(|| format!("{head}\nIt is too long: {}.\n\n</details>\n", *HINT))
}
