//! Prints plans in the chosen format.

use runbook_fleet::FleetFile;
use runbook_model::plan::Plan;
use runbook_operations::context::{Context, Failure, exit};
use runbook_operations::fleet::planned::PlannedFleet;
use runbook_operations::inputs::command_line::exec_saved;
use runbook_operations::inputs::plan_file::timestamp;
use runbook_operations::inputs::request::RunbookRequest;
use runbook_operations::plan::save::SavedFile;
use runbook_report::plan::{Detail, PlanDocument, html, human, markdown};
use runbook_report::review::{
    Footer, LabeledValue, fleet_html, fleet_impact, fleet_markdown, fleet_text, review_fleet,
};
use runbook_report::text::escape;
use serde_json::json;

use super::PlanFormat;
use super::output::{print, stderr_style, stdout_style};

pub fn print_plan(
    plan: &Plan,
    format: PlanFormat,
    detail: Detail,
    footer: &Footer,
) -> Result<(), Failure> {
    let internal =
        |error: &dyn std::fmt::Display| Failure::with_message(exit::INTERNAL, error, None);
    let text = match format {
        PlanFormat::Human => human(plan, stdout_style(), detail),
        PlanFormat::Markdown => markdown(plan, detail, Some(footer)),
        PlanFormat::Html => html(plan, detail, Some(footer)).map_err(|e| internal(&e))?,
        PlanFormat::Json => {
            runbook_report::plan::json(&detail.shown_plan(plan)).map_err(|e| internal(&e))? + "\n"
        }
    };
    print(&text)
}

pub fn fleet_review(
    planned: &PlannedFleet,
    format: PlanFormat,
    detail: Detail,
    footer: Option<&Footer>,
) -> Result<String, Failure> {
    let plan_of = |at| planned.plan_for_review(at);
    let review =
        || review_fleet(&planned.plan, &planned.outlines, &planned.refused, detail, plan_of);
    Ok(match format {
        PlanFormat::Human => fleet_text(&review()?, stdout_style(), detail),
        PlanFormat::Markdown => fleet_markdown(&review()?, footer),
        PlanFormat::Html => fleet_html(&review()?, footer)
            .map_err(|error| Failure::with_message(exit::INTERNAL, error, None))?,
        PlanFormat::Json => {
            let mut json = json!(planned.plan);
            for at in 0..planned.saved_plans.len() {
                let plan = plan_of(at)?;
                json["clusters"][at]["plan"] = json!(PlanDocument::of(&detail.shown_plan(&plan)));
            }
            json["impact"] = json!(fleet_impact(&planned.plan, &planned.outlines));
            json["refused"] = json!(planned.refused);
            json["digest"] = json!(footer.and_then(|footer| footer.digest.as_ref()));
            format!("{json:#}\n")
        }
    })
}

/// The four lines of a saved plan, whose review the operator may not have at hand.
pub fn print_fleet_impact(file: FleetFile) -> Result<(), Failure> {
    let planned = PlannedFleet::of_file(file)?;
    let lines = fleet_impact(&planned.plan, &planned.outlines).text(stderr_style());
    eprintln!("The whole plan, as it was saved:\n{lines}");
    Ok(())
}

/// Where a plan was saved, and how to run it.
pub fn print_saved(saved: &SavedFile, origin: &[LabeledValue]) {
    let line = |fact: &LabeledValue| format!("  {}: {}\n", fact.label, escape(&fact.value));
    eprintln!(
        "\n{}{} {}, valid until {}\n  digest  {}\n  run it  {}",
        origin.iter().map(line).collect::<String>(),
        stderr_style().good("Saved"),
        saved.file.display(),
        timestamp(saved.expires_s),
        saved.digest,
        saved.command
    );
}

/// Prints the review of a fleet's saved plan. No host is contacted.
pub fn print_fleet_file(
    file: FleetFile,
    given: &RunbookRequest,
    format: PlanFormat,
    detail: Detail,
    context: &Context,
) -> Result<(), Failure> {
    let digest = file.digest.clone();
    let planned = PlannedFleet::of_file(file)?;
    let footer = Footer {
        command: exec_saved(&given.runbook, &digest, &planned.secrets()?, given, context),
        digest: Some(digest),
        origin: Vec::new(),
    };
    print(&fleet_review(&planned, format, detail, Some(&footer))?)
}
