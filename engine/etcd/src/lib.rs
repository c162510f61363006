//! What is known about etcd: its versions, and its settings. Needs no network and no host.
//!
//! - [`releases`] has the known faults of etcd's versions, and what an upgrade requires. No other
//!   place knows that.
//! - [`flags`] knows which versions have a flag, and what replaces it. [`FlagClass`] says how
//!   runs treat it.
//! - [`spelling`] writes settings with the names that a version knows.
//! - [`Settings`] are etcd's flags by name, wherever they were written: on a command line, in the
//!   environment, or in a configuration file.
//! - [`SettingsFile`] reads them from a file, and changes a single one without touching the rest.
//! - [`NextStart`] is how a systemd unit or a static pod will start etcd next time. It knows which
//!   file to change.
//! - [`ContainerDefinition`] is the same for a container of Docker or Podman, which is never changed.
//! - [`Wrapper`] finds the binary that a script calls, without running the script.
//! - [`redaction`] decides what may be shown or stored of hosts' files, environments and logs.
//! - [`client_certificates`] finds client certificates on a member's host.
//! - [`environment_file`] reads and quotes the files from which systemd and `sh` load variables.

mod client_certificates;
mod command_line;
mod container;
pub mod environment_file;
mod flag_class;
pub mod flags;
mod image_tool;
mod next_start;
pub mod redaction;
pub mod releases;
mod settings;
mod settings_file;
pub mod spelling;
pub mod version;
mod wrapper;

pub use client_certificates::{CertificateFiles, client_certificates};
pub use container::{
    ComposeProject, ComposeUnit, ContainerDefinition, ContainerMount, ContainerNetwork,
    InspectedContainer, Reference, References, Storage, UnitContainer,
};
pub use flag_class::{BOOTSTRAP_FLAGS, FlagClass};
pub use image_tool::ImageRoots;
pub use next_start::{CONFIG_FILE, NextStart, PodCommand};
pub use settings::{Setting, Settings, absolute_path, flag_of, variable_of};
pub use settings_file::{
    EncryptionKey, Format, PodContainer, SettingsError, SettingsFile, StaticPod, check_value,
    encryption_keys, encryption_providers, image_version, image_with_version, pod_containers,
    value_text,
};
pub use wrapper::Wrapper;
