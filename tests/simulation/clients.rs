//! The clients of a seed. A failure is reported with the fewest kinds of clients that still reproduce it.

use std::fmt;

use corelog_io::executor::spawn_background as spawn;

use crate::load::Load;
use crate::{admin, commits, consumer, member, producer};

/// Which kinds of clients are enabled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Clients([bool; 5]);

const CLIENT_NAMES: [&str; 5] = [
    "plain producers",
    "idempotent producers",
    "consumers",
    "commits",
    "members",
];

impl Clients {
    pub const ALL: Self = Self([true; 5]);

    /// Runs one to three clients of each enabled kind.
    pub async fn run(self, load: Load) {
        let counts = self
            .0
            .map(|is_there| (1 + load.one_of(3)) * usize::from(is_there));
        let [plain, idempotent, consumers, commits, members] = counts;
        spawn(admin::run(load.clone())).detach();
        if commits > 0 {
            spawn(commits::run(load.clone())).detach();
        }
        (0..plain).for_each(|_| spawn(producer::run_plain(load.clone())).detach());
        (0..idempotent).for_each(|_| spawn(producer::run_idempotent(load.clone())).detach());
        (0..consumers).for_each(|_| spawn(consumer::run(load.clone())).detach());
        if consumers > 0 && load.uses_fetch_sessions() {
            spawn(consumer::run_with_session(load.clone())).detach();
        }
        (0..members).for_each(|_| spawn(member::run(load.clone())).detach());
        std::future::pending().await
    }

    pub fn each_left_out(self) -> impl Iterator<Item = usize> {
        0..self.0.len()
    }

    pub fn without(mut self, index: usize) -> Self {
        self.0[index] = false;
        self
    }
}

impl fmt::Display for Clients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("admin")?;
        for (name, _) in CLIENT_NAMES
            .iter()
            .zip(self.0)
            .filter(|(_, is_there)| *is_there)
        {
            write!(f, ", {name}")?;
        }
        Ok(())
    }
}
