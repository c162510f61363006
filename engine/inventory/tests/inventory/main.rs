//! Tests of inventories. The example inventories are in `tests/cases`.

mod any_text;
mod cases;
mod patterns;
mod properties;
mod repositories;
mod scripts;
mod shipped;
mod support;
mod templates;
mod variables;
