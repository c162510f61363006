//! Reads and writes plan files: a JSON document with a digest of its content.
//!
//! The digest is the SHA-256 of the content as compact JSON with sorted keys. So a file may be
//! reformatted, but not edited.

use runbook_model::facts::sha256;
use runbook_model::format::{Format, Newer, Unreadable};
use runbook_model::saved_plan::{SAVED_PLAN_KIND, SavedPlan};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::facts::rename_earlier_facts;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    what: String,
    version: u32,
    /// The digest of `content`.
    sha256: String,
    content: Json,
}

/// A plan file whose digest was verified.
#[derive(Clone, Debug, PartialEq)]
pub struct PlanFile {
    pub saved: SavedPlan,
    /// SHA-256 of the content in lower-case hex: it identifies the plan.
    pub digest: String,
}

/// Why a plan file can't be trusted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanFileError {
    /// It isn't the JSON of a plan file, or was truncated.
    #[error("it isn't a plan file: {detail}")]
    Form { detail: String },
    #[error("{0}")]
    Newer(#[from] Newer),
    /// The content doesn't match its digest.
    #[error(
        "it was edited or damaged after it was saved: its content hashes to {found}, not {said}"
    )]
    Edited {
        /// The digest in the file.
        said: String,
        /// The digest of its content.
        found: String,
    },
}

/// Whether a text looks like a plan file rather than a runbook, which never starts with `{`.
pub fn is_plan_file(text: &[u8]) -> bool {
    text.trim_ascii_start().starts_with(b"{")
}

/// Returns the text of a plan file, and its digest. The same content gives the same bytes.
///
/// # Errors
/// JSON can't represent a value.
pub fn write_plan_file(saved: &SavedPlan) -> Result<(String, String), serde_json::Error> {
    let content = serde_json::to_value(saved)?;
    let digest = digest(&content);
    let document = Document {
        what: SAVED_PLAN_KIND.to_owned(),
        version: Format::SAVED_PLAN.newest,
        sha256: digest.clone(),
        content,
    };
    Ok((serde_json::to_string_pretty(&document)? + "\n", digest))
}

/// Reads a plan file, and verifies its digest.
///
/// # Errors
/// It isn't a plan file, or was changed after it was saved.
pub fn read_plan_file(text: &str) -> Result<PlanFile, PlanFileError> {
    let form_error = |e: serde_json::Error| PlanFileError::Form { detail: e.to_string() };
    let json: Json = serde_json::from_str(text).map_err(form_error)?;
    if json.get("what").and_then(Json::as_str) != Some(SAVED_PLAN_KIND) {
        return Err(PlanFileError::Form {
            detail: format!("it isn't marked as a {SAVED_PLAN_KIND}"),
        });
    }
    // Checked first, because another version may have other fields.
    let Some(version @ 1..) = json["version"].as_u64() else {
        return Err(PlanFileError::Form { detail: "it has no version".to_owned() });
    };
    Format::SAVED_PLAN.check(version)?;
    let document: Document = serde_json::from_value(json).map_err(form_error)?;
    let found = digest(&document.content);
    if found != document.sha256 {
        return Err(PlanFileError::Edited { said: document.sha256, found });
    }
    Format::PLAN.check(document.content["plan"]["version"].as_u64().unwrap_or(1))?;
    let mut saved =
        SavedPlan::read_whole(&document.content.to_string()).map_err(|error| match error {
            Unreadable::Newer(newer) => newer.into(),
            Unreadable::Invalid(error) => form_error(error),
        })?;
    rename_earlier_facts(&mut saved.facts);
    Ok(PlanFile { saved, digest: found })
}

/// Covers every field, including unknown ones.
fn digest(content: &Json) -> String {
    let mut sorted = content.clone();
    sorted.sort_all_objects();
    sha256(sorted.to_string().as_bytes())
}
