//! Names that a plan has to make up, and that a reader must not take for real ones.

use runbook_model::plan::Plan;

/// The ID of a run that is only planned. The later runs of an offline plan add their numbers.
pub const DRY_RUN: &str = "dry-run";

/// Where an offline plan assumes the files that only a real run has.
pub const SIMULATED_DIR: &str = "/simulated/";

const PLACEHOLDER: &str = "RUN_ID";

/// Replaces the ID of a dry run in the names that are made from it.
pub(crate) fn without_made_up_id(plan: &Plan, text: &str) -> String {
    if !plan.run.starts_with(DRY_RUN) {
        return text.to_owned();
    }
    let data_dirs = plan.members.values().flat_map(|spec| spec.data_dirs());
    let mut stems: Vec<_> = data_dirs.map(|dir| format!("{dir}.")).collect();
    stems.extend([format!("{}-", plan.cluster), "runbook-".to_owned(), "/run=".to_owned()]);
    replace_after(&stems, &plan.run, text)
}

/// A runbook may use the same word for something else, such as an option of `kubectl`.
fn replace_after(stems: &[String], id: &str, text: &str) -> String {
    stems.iter().fold(text.to_owned(), |text, stem| {
        text.replace(&format!("{stem}{id}"), &format!("{stem}{PLACEHOLDER}"))
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_replaces_the_id_in_names_that_are_made_from_it() {
        let stems = ["/data.".to_owned(), "prod-".to_owned()];
        let text = "/data.dry-run prod-dry-run --dry-run=client /etc/app.dry-run";
        assert_eq!(
            super::replace_after(&stems, "dry-run", text),
            "/data.RUN_ID prod-RUN_ID --dry-run=client /etc/app.dry-run"
        );
    }
}
