//! The `client.id` of a connection. Brokers choose quotas by it.

use std::collections::BTreeSet;
use std::sync::Mutex;

use serde::{Deserialize, Deserializer, Serialize, de};

const NAME_BYTES_MAX: usize = 1_024;
/// Connections need a `'static` name, so each distinct one stays in memory.
const NAMES_MAX: usize = 4_096;

static NAMES: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct ClientId(&'static str);

impl ClientId {
    /// For all requests that are not part of the load, and for a load that names no id.
    pub const OWN: Self = Self("corelog-perf");

    /// None if the name is too long, or this process has seen too many names.
    pub fn named(name: &str) -> Option<Self> {
        let mut names = NAMES.lock().expect("nothing panics under this lock");
        if !names.contains(name) && name.len() <= NAME_BYTES_MAX && names.len() < NAMES_MAX {
            names.insert(name.to_owned().leak());
        }
        names.get(name).copied().map(Self)
    }

    pub const fn name(self) -> &'static str {
        self.0
    }
}

impl<'de> Deserialize<'de> for ClientId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::named(&String::deserialize(deserializer)?)
            .ok_or_else(|| de::Error::custom("too long or too many client ids"))
    }
}
