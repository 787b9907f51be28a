//! The config `io.backend`.

use std::fmt;

use super::BrokerConfig;
use super::values::Values;

pub const IO_BACKEND: &str = "io.backend";

/// The kernel interface through which a node does its I/O.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IoBackend {
    IoUring,
    Epoll,
}

impl IoBackend {
    /// `None` stands for `auto`.
    pub fn configured_in(config: &BrokerConfig) -> Option<Self> {
        let value = Values::new(config.layers()).text(IO_BACKEND)?;
        [Self::IoUring, Self::Epoll]
            .into_iter()
            .find(|backend| backend.name() == value)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::IoUring => "io_uring",
            Self::Epoll => "epoll",
        }
    }
}

impl fmt::Display for IoBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
