//! `--fleet`: several clusters in one command.
