//! Tests of inventories. The example inventories are in `tests/cases`.

mod cases;
mod patterns;
mod properties;
mod repositories;
mod scripts;
mod shipped;
mod support;
mod variables;
