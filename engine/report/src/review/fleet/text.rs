//! The review of a fleet for a terminal.

use super::FleetReview;
use crate::fleet::name_list;
use crate::plan::{Detail, human};
use crate::style::Style;
use crate::text::{escape, indent, wrap};

const MAX_NAMES: usize = 30;

pub fn fleet_text(review: &FleetReview, style: Style, detail: Detail) -> String {
    let line = |text: String| wrap(&escape(&text), style.width, "    ") + "\n";
    let head = format!("{} on {}", review.runbook, review.sentence);
    let mut out = format!("{}\n", style.bold(escape(&head)));
    for fact in &review.facts {
        out += &line(format!("  {}: {}", fact.label, fact.value));
    }
    if !review.exceptions.is_empty() {
        out += &format!("\n{}\n", style.bold("Exceptions"));
    }
    for one in &review.exceptions {
        let names = name_list(&one.clusters, MAX_NAMES);
        let text = line(format!("  {}: {names}: {}", one.word, one.text));
        out += &(style.tone(one.tone, text.trim_end().to_owned()) + "\n");
    }
    for group in &review.groups {
        out += &format!("\n{}\n", style.bold(escape(&group.title)));
        out += &line(format!("  {}", name_list(&group.clusters, MAX_NAMES)));
        if group.clusters.len() > 1 {
            out += &line(format!("  {}", group.example()));
        }
        let narrower = Style { width: style.width.saturating_sub(2), ..style };
        out += &format!("\n{}", indent(&human(&group.plan, narrower, detail), "  "));
    }
    if !review.waves.is_empty() {
        out += &format!("\n{}\n", style.bold("Waves"));
    }
    for wave in &review.waves {
        let names = name_list(&wave.clusters, MAX_NAMES);
        out += &line(format!("  {}. {}: {names}", wave.number, wave.about));
    }
    let verdict = format!("{}: {}", review.word.to_uppercase(), review.sentence);
    out + "\n" + &style.tone(review.tone, verdict) + "\n" + &review.impact.text(style)
}
