//! The operator's terminal: all that is printed, and all that is asked.

pub mod exit_line;
pub mod input;
pub mod notices;
mod options;
pub mod outcomes;
pub mod output;
pub mod plans;
mod progress;
pub mod remaining_work;
mod rollout;
mod terminal;
mod ticker;

pub use options::{PlanFormat, ProgressFormat, ViewOptions};
pub use terminal::Terminal;
