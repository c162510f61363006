//! Tests of batches and of the journal.

mod batch;
mod journal;
