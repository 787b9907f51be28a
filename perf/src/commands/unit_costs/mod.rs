//! Unit costs: what a byte, a request and a partition cost a broker in CPU and memory, from short runs of known loads, and whether
//! a mixed load costs what they add up to. Also the bytes written to disk per payload byte, by batch size.
//!
//! Owns: which loads are run, the model fitted to them, and its check. Must never know: how a run measures. Runs on: the main
//! thread; the runs' load has its own.

mod copies;
mod copy_cost;
mod cost;
mod disk_writes;
mod error;
mod fit;
mod flags;
mod measure;
mod page;
mod partitions;
mod print;
mod quiet;
mod report;
mod stretch;
mod tls;
mod write_factor;

pub use self::copy_cost::CopyCost;
pub use self::flags::UnitCostsArgs;
pub use self::measure::measure;
pub use self::page::page;
pub use self::print::text;
pub use self::stretch::DISK_WRITES_MESSAGE_BYTES;
pub use self::write_factor::WriteFactor;
