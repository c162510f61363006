//! `runbook show FILE`, for the saved plan of one cluster. No host is contacted.

use runbook_model::units::time;
use runbook_operations::context::{Context, Failure};
use runbook_operations::inputs::command_line::exec_saved;
use runbook_operations::plan::save::SavedFile;
use runbook_plan::PlanFile;
use runbook_report::review::{Footer, LabeledValue};

use super::{ShowArgs, ShowFormat};
use crate::ui::PlanFormat;
use crate::ui::plans::{print_plan, print_saved};

pub fn show(args: &ShowArgs, file: PlanFile, context: &Context) -> Result<(), Failure> {
    let PlanFile { saved, digest } = file;
    let given = args.hosts.request(context)?;
    let given = given.cluster().with_runbook(args.run.clone());
    let file = SavedFile {
        file: args.run.clone().into(),
        command: exec_saved(&args.run, &digest, &saved.asked.secrets, &given, context),
        digest,
        expires_s: saved.expires_s,
    };
    let planned = format!("by {} at {}", saved.operator, time(saved.made_s));
    let footer = Footer {
        origin: vec![
            LabeledValue::new("inventory", saved.asked.inventory.join(", ")),
            LabeledValue::new("planned", planned),
        ],
        ..file.footer()
    };

    let format = match args.format {
        ShowFormat::Table => PlanFormat::Human,
        ShowFormat::Json => PlanFormat::Json,
        ShowFormat::Markdown => PlanFormat::Markdown,
        ShowFormat::Html => PlanFormat::Html,
    };
    print_plan(&saved.plan, format, args.hosts.connection.detail(), &footer)?;
    print_saved(&file, &footer.origin);
    Ok(())
}
