//! The sections of the page, each with a size limit.

use super::escaping::{code, code_block, html, paragraph, prose, table_cell};
use super::{MarkdownBlock, join_blocks, render_impact};
use crate::review::{
    ActionRow, DiffRow, GuardCheckRow, LabeledValue, QuorumDots, QuorumRow, Review, ReviewEntry,
    StepRow, Tone,
};
use crate::text::{one_line, pad};

pub(super) struct Sections<'a> {
    pub(super) review: &'a Review,
    /// Where to find what is left out: `see ...`, with a command.
    pub(super) hint: &'a str,
    /// Bytes left for diffs.
    pub(super) diffs_left: usize,
}

impl Sections<'_> {
    /// A section with its title. Empty if there are no blocks. `noun` says what the blocks are.
    fn section(&self, title: &str, noun: &str, blocks: Vec<MarkdownBlock>, limit: usize) -> String {
        if blocks.is_empty() {
            return String::new();
        }
        let hint = self.hint;
        let omitted = |n: usize| format!("\n**{n} {noun} not shown here**: {hint}.\n");
        let body = join_blocks(blocks, limit, omitted).text;
        format!("\n{title}{}\n", body.trim_end())
    }

    fn simulation(&self) -> String {
        let Some(simulation) = &self.review.simulation else {
            return String::new();
        };
        let mut out = format!("> {}\n", prose(&simulation.notice));
        for assumption in &simulation.assumptions {
            out += &format!("> - {}\n", prose(assumption));
        }
        out + "\n"
    }

    pub(super) fn head(&self, limit: usize) -> String {
        let review = self.review;
        let verdict = &review.verdict;
        let mut out = format!(
            "## {}: {} on cluster {}\n\n{}{}\n**{}**\n\n{}\n",
            verdict.word.to_uppercase(),
            code(&review.runbook),
            code(&review.cluster),
            self.simulation(),
            render_impact(&review.impact),
            prose(&verdict.sentence),
            paragraph(&review.about)
        );
        let reasons: Vec<MarkdownBlock> = verdict
            .reasons
            .iter()
            .map(|reason| {
                let mut text = format!("> - {}: {}\n", code(&reason.what), prose(&reason.seen));
                for help in &reason.help {
                    text += &format!(">   - {}\n", prose(help));
                }
                text.into()
            })
            .collect();
        out += &self.section("> Refused by\n", "reasons", reasons, limit / 2);
        let facts = |facts: &[LabeledValue]| -> Vec<MarkdownBlock> {
            let row = |f: &LabeledValue| {
                format!("| {} | {} |\n", prose(&f.label), table_cell(&f.value)).into()
            };
            facts.iter().map(row).collect()
        };
        out += &self.section("| | |\n|---|---|\n", "facts", facts(&review.facts), limit / 4);
        let warning = |text: &String| format!("> **Warning:** {}\n\n", prose(text)).into();
        let warnings = review.warnings.iter().map(warning).collect();
        out + &self.section("", "warnings", warnings, limit / 4)
    }

    pub(super) fn failures(&self, limit: usize) -> String {
        let blocks = self.review.failures.iter().map(|failure| {
            let place = failure.place.iter().map(|p| format!(" ({})", code(p)));
            let mut text = format!(
                "- {} **{}** on {}: {}{}\n",
                code(&failure.what),
                failure.word,
                prose(&failure.on),
                prose(&failure.reason),
                place.collect::<String>()
            );
            for output in failure.outputs.iter().take(2) {
                let last: Vec<_> = output.value.lines().rev().take(10).collect();
                let last: Vec<_> = last.into_iter().rev().map(|l| one_line(l, 160)).collect();
                text +=
                    &collapsed(&format!("output on {}", output.label), "text", &last.join("\n"));
            }
            text.into()
        });
        self.section("### What failed\n\n", "failures", blocks.collect(), limit)
    }

    pub(super) fn remaining(&self, limit: usize) -> String {
        let row = |f: &LabeledValue| {
            format!(
                "- **{}:** {}\n",
                f.label,
                if f.is_command { code(&f.value) } else { prose(&f.value) }
            )
            .into()
        };
        let blocks = self.review.left.iter().map(row).collect();
        self.section("### What remains\n\n", "lines", blocks, limit)
    }

    pub(super) fn risks(&self, limit: usize) -> String {
        let blocks = self.review.risks.iter().map(|risk| {
            let title = match risk.tone {
                Tone::Bad => format!("**{}**", prose(&risk.title)),
                _ => prose(&risk.title),
            };
            format!("- {title}: {}\n", prose(&risk.text)).into()
        });
        let title = "### Irreversible or disruptive changes\n\n";
        self.section(title, "of these", blocks.collect(), limit)
    }

    pub(super) fn guards(&self, limit: usize) -> String {
        let blocks = self.review.guards.iter().map(|g| guard_row(g).into());
        let title = "### Guards\n\n| when | guard | verdict | observed |\n|---|---|---|---|\n";
        self.section(title, "guards", blocks.collect(), limit)
    }

    pub(super) fn quorum(&self, limit: usize) -> String {
        let rows = &self.review.quorum;
        if rows.is_empty() {
            return String::new();
        }
        let dots_width = rows.iter().map(dots_width).max().unwrap_or(0).max(6);
        let header = format!(
            "{}  {}  {}  after\n",
            pad("step", 36),
            pad("before", dots_width),
            pad("during", dots_width)
        );
        let hint = self.hint;
        let omitted = |n: usize| format!("{n} lines not shown here: {hint}\n");
        let lines = rows.iter().map(|row| quorum_line(row, dots_width).into()).collect();
        let body = header + &join_blocks(lines, limit, omitted).text;
        format!(
            "\n### Quorum before, during and after each step\n\n{}",
            code_block("text", &body, "")
        )
    }

    pub(super) fn hosts(&self, limit: usize) -> String {
        let blocks = self.review.hosts.iter().map(|host| {
            let at = if host.at.is_empty() { "none" } else { &host.at };
            format!("| {} | {} | {} | {at} |\n", table_cell(&host.host), host.changes, host.unknown)
                .into()
        });
        let title =
            "### Changes by host\n\n| host | changes | unknown | in steps |\n|---|---|---|---|\n";
        self.section(title, "hosts", blocks.collect(), limit)
    }

    pub(super) fn steps(&mut self, limit: usize) -> String {
        let review = self.review;
        let count = review.entries.len().max(1);
        let step_limit = if limit == usize::MAX { limit } else { (limit / count).max(500) };
        let blocks = review
            .entries
            .iter()
            .map(|entry| match entry {
                ReviewEntry::Step(step) => self.step(step, step_limit),
                ReviewEntry::Mark { title, text, .. } if text.is_empty() => {
                    format!("**{title}**\n\n").into()
                }
                ReviewEntry::Mark { title, text, .. } => {
                    format!("**{title}:** {}\n\n", prose(text)).into()
                }
            })
            .collect();
        let title = "### Steps\n\n`~` changes, `=` unchanged, `.` read-only, `?` unknown until the run, `!` opaque command\n\n";
        self.section(title, "steps", blocks, limit)
    }

    fn step(&mut self, step: &StepRow, limit: usize) -> MarkdownBlock {
        let number = step.number.map(|number| format!("{number}\\. "));
        let mut header = format!("{}**{}**", number.unwrap_or_default(), prose(&step.title));
        if let Some(result) = &step.ended {
            let took = result.took.iter().map(|t| format!(" in {t}"));
            header += &format!(": {}{}", result.word, took.collect::<String>());
            if !result.hosts.is_empty() {
                header += &format!(" ({})", prose(&result.hosts));
            }
        }
        if let Some(reason) = &step.skipped {
            return format!("{header}, skipped: {}\n\n", prose(reason)).into();
        }
        header += &format!("  \n{}\n\n", prose(&step.order));
        let mut lines: Vec<MarkdownBlock> = Vec::new();
        for text in &step.requires {
            lines.push(format!("- require {}\n", code(text)).into());
        }
        for line in &step.lines {
            lines.push(self.action(line));
        }
        for text in &step.ensures {
            lines.push(format!("- ensure {}\n", code(text)).into());
        }
        let hint = self.hint;
        let omitted = |n: usize| format!("- **{n} lines of this step not shown here**: {hint}\n");
        let body = join_blocks(lines, limit, omitted);
        MarkdownBlock { text: format!("{header}{}\n", body.text), diff_bytes: body.diff_bytes }
    }

    fn action(&mut self, line: &ActionRow) -> MarkdownBlock {
        let note = match line.note.as_str() {
            "" => String::new(),
            note => format!(" [{}]", prose(note)),
        };
        let mut text =
            format!("- `{}` {}: {}{note}\n", line.sign, prose(&line.what), prose(&line.effect),);
        if let Some(program) = &line.program {
            text += &format!("\n{}", code_block("sh", program, "  "));
        }
        if let Some(undo) = &line.undo {
            text += &format!("\n  Its undo:\n\n{}", code_block("sh", undo, "  "));
        }
        let mut diff_bytes = 0;
        for diff in &line.diffs {
            let block = collapsed(&diff_title(diff), "diff", &diff.text);
            if block.len() <= self.diffs_left {
                self.diffs_left -= block.len();
                diff_bytes += block.len();
                text += &block;
            } else {
                let title = prose(&diff_title(diff));
                text += &format!("  - **{title} not shown here**: {}\n", self.hint);
            }
        }
        MarkdownBlock { text, diff_bytes }
    }

    pub(super) fn parameters(&self, limit: usize) -> String {
        let parameters = self.review.parameters.iter().map(|p| {
            let name = table_cell(&p.name);
            let value = table_cell(&p.value);
            format!("| {name} | {value} | {} |\n", prose(&p.from)).into()
        });
        let title = "### Parameters\n\n| parameter | value | from |\n|---|---|---|\n";
        let mut out = self.section(title, "parameters", parameters.collect(), limit / 2);
        let sources = self.review.sources.iter();
        let sources = sources
            .map(|s| format!("| {} | {} |\n", table_cell(&s.label), table_cell(&s.value)).into());
        let title = "### Sources\n\n| source | SHA-256 |\n|---|---|\n";
        out += &self.section(title, "sources", sources.collect(), limit / 2);
        out
    }
}

fn diff_title(diff: &DiffRow) -> String {
    match &diff.host {
        Some(host) => format!("diff on {host}, {} lines", diff.size),
        None => format!("diff, same on all hosts, {} lines", diff.size),
    }
}

fn guard_row(guard: &GuardCheckRow) -> String {
    let word = match guard.tone {
        Tone::Bad | Tone::Warn => format!("**{}**", guard.word),
        Tone::Plain | Tone::Good => guard.word.clone(),
    };
    let mark = if guard.predicted { "*predicted:* " } else { "" };
    let observed: Vec<String> = std::iter::once(&guard.observed)
        .chain(&guard.notes)
        .filter(|text| !text.is_empty())
        .map(|text| prose(text))
        .collect();
    let observed = format!("{mark}{}", observed.join("; "));
    format!("| {} | {} | {word} | {observed} |\n", prose(&guard.when), table_cell(&guard.text))
}

fn dots_width(row: &QuorumRow) -> usize {
    match row {
        QuorumRow::Step { before, during, .. } => {
            before.dots.chars().count().max(during.dots.chars().count())
        }
        QuorumRow::Idle { .. } | QuorumRow::Mark { .. } => 0,
    }
}

fn quorum_line(row: &QuorumRow, dots_width: usize) -> String {
    let step =
        |number: &usize, title: &String| pad(&one_line(&format!("{number:>2}. {title}"), 36), 36);
    let dots = |quorum: &QuorumDots| pad(&quorum.dots, dots_width);
    match row {
        QuorumRow::Step { number, title, before, during, after, outage, words, .. } => format!(
            "{}  {}  {}  {}  {}{words}\n",
            step(number, title),
            dots(before),
            dots(during),
            dots(after),
            if *outage { "OUTAGE  " } else { "" }
        ),
        QuorumRow::Idle { number, title, why } => format!("{}  {why}\n", step(number, title)),
        QuorumRow::Mark { text, .. } => format!("--- {}\n", one_line(text, 100)),
    }
}

/// A code block in a list, collapsed below its title.
fn collapsed(title: &str, language: &str, text: &str) -> String {
    format!(
        "  <details><summary>{}</summary>\n\n{}  </details>\n",
        html(title),
        code_block(language, text, "  ")
    )
}
