//! What runs leave behind, and the versions of all stored formats.

pub mod event;
pub mod format;
pub mod history;
pub mod impasse;
pub mod json;
pub mod reasons;
