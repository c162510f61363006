//! Hosts: how the inventory declares them, and what a probe reports about their files, units and
//! packages. What is concluded from that is in `installation` and `inspection`.

pub mod container;
pub mod facts;
pub mod host;
pub mod package;
pub mod program;
pub mod room;
pub mod system_dirs;
pub mod systemd;
pub mod tree;
