//! Parsers for the syntaxes that inventories use.

pub mod address;
pub mod ini;
pub mod lines;
pub mod python_literal;
pub mod words;
pub mod yaml;
pub mod yaml_scalar;
mod yaml_size;
