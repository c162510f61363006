//! The places of the values in a runbook's program.

pub use runbook_text::shell::{Allowed, Place, Refusal};

use crate::expr::TextPart;

/// The place of each value, in order.
pub fn places(parts: &[TextPart]) -> Vec<Result<Place, Refusal>> {
    runbook_text::shell::places(parts.iter().map(|part| match part {
        TextPart::Literal(text) => Some(text.as_str()),
        TextPart::Expr(_) => None,
    }))
}
