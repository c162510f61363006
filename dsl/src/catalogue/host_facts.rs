//! Fields of `host` that are read from the host while planning.

use super::Type;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostFact {
    Os,
    OsVersion,
    Arch,
    Cores,
    Memory,
    Kernel,
}

impl HostFact {
    pub const ALL: [Self; 6] =
        [Self::Os, Self::OsVersion, Self::Arch, Self::Cores, Self::Memory, Self::Kernel];

    /// As written after `host.`.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Os => "os",
            Self::OsVersion => "os_version",
            Self::Arch => "arch",
            Self::Cores => "cores",
            Self::Memory => "memory",
            Self::Kernel => "kernel",
        }
    }

    pub fn parse(field: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|fact| fact.as_str() == field)
    }

    pub const fn ty(self) -> Type {
        match self {
            Self::Cores => Type::Int,
            Self::Memory => Type::Bytes,
            Self::Os | Self::OsVersion | Self::Arch | Self::Kernel => Type::Text,
        }
    }
}
