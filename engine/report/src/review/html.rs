//! Renders a self-contained HTML page, without scripts, fonts, images or network access.

use minijinja::syntax::SyntaxConfig;
use minijinja::value::Serde;
use minijinja::{AutoEscape, Environment, UndefinedBehavior, context};

use super::{Footer, Review};
use crate::text::escape_lines;

pub fn html(review: &Review, footer: Option<&Footer>) -> Result<String, minijinja::Error> {
    let mut templates = Environment::new();
    templates.set_auto_escape_callback(|_| AutoEscape::Html);
    templates.set_undefined_behavior(UndefinedBehavior::Strict);
    templates.set_syntax(
        SyntaxConfig::builder()
            .trim_blocks(true)
            .lstrip_blocks(true)
            .build()?,
    );
    templates.add_template("page", include_str!("page.html"))?;
    let page = templates.get_template("page")?.render(context! {
        style => include_str!("page.css"),
        review => Serde(review),
        footer => Serde(footer),
    })?;
    // The template itself has no control characters or direction marks, so this changes only
    // values.
    Ok(escape_lines(&page))
}
