//! Renders a self-contained HTML page, without scripts, fonts, images or network access.

use minijinja::syntax::SyntaxConfig;
use minijinja::value::Serde;
use minijinja::{AutoEscape, Environment, UndefinedBehavior, Value, context};

use super::{ChangeGroup, FleetReview, Footer, Review};
use crate::text::escape_lines;

const STYLE: &str = include_str!("page.css");

pub fn html(review: &Review, footer: Option<&Footer>) -> Result<String, minijinja::Error> {
    let values = context! { style => STYLE, review => Serde(review), footer => Serde(footer) };
    render(include_str!("page.html"), values)
}

pub fn fleet_html(
    review: &FleetReview,
    footer: Option<&Footer>,
) -> Result<String, minijinja::Error> {
    let footer = footer.map(|footer| footer.with_yes(review.needs_confirmation));
    let examples: Vec<_> = review.groups.iter().map(ChangeGroup::example).collect();
    let values = context! {
        style => STYLE,
        review => Serde(review),
        examples => Serde(&examples),
        footer => Serde(&footer),
    };
    render(include_str!("fleet.html"), values)
}

/// The page for a runbook that has no plan, with the errors as a terminal shows them.
pub fn failure_html(runbook: &str, errors: &str) -> Result<String, minijinja::Error> {
    let values = context! { style => STYLE, runbook => runbook, errors => errors };
    render(include_str!("failure.html"), values)
}

fn render(template: &'static str, values: Value) -> Result<String, minijinja::Error> {
    let mut templates = Environment::new();
    templates.set_auto_escape_callback(|_| AutoEscape::Html);
    templates.set_undefined_behavior(UndefinedBehavior::Strict);
    templates.set_syntax(SyntaxConfig::builder().trim_blocks(true).lstrip_blocks(true).build()?);
    templates.add_template("parts", include_str!("parts.html"))?;
    templates.add_template("page", template)?;
    let page = templates.get_template("page")?.render(values)?;
    // The template itself has no control characters or direction marks, so this changes only
    // values.
    Ok(escape_lines(&page))
}
