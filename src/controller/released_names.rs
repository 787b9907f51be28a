//! Keeps released names working. New code calls the functions that these forward to.

use crate::log::LifecycleState;
use crate::state::Controller;
use crate::{DiskHealth, SettingsChange, overrides_after};
use corelog_base::config::{AlterScope, BrokerConfig, ConfigError, Overrides};
use corelog_io::clock::Clock;
use corelog_io::clock::Monotonic;
use corelog_io::disk::DiskActivity;

impl Controller {
    #[doc(hidden)]
    pub fn set_life(&mut self, life: LifecycleState) {
        self.set_lifecycle_state(life)
    }

    #[doc(hidden)]
    pub fn is_life_settled(&self) -> bool {
        self.is_lifecycle_state_settled()
    }
}

impl SettingsChange {
    pub fn applied_to(
        &self,
        scope: AlterScope,
        before: &Overrides,
        config: &BrokerConfig,
    ) -> Result<Overrides, ConfigError> {
        overrides_after(self, scope.into(), before, config)
    }
}

impl DiskHealth {
    /// When a write of log data last completed in the directory that holds the metadata log. `written_at_in` covers the other log directories.
    pub fn written_at(&self) -> Monotonic {
        self.written_at_in(&None)
    }

    /// Creates the tracker through which an executor reports its disk operations in the directory of the metadata log. Call this once per executor.
    pub fn new_activity(&self, clock: Clock) -> DiskActivity {
        self.new_activity_in(None, clock)
    }
}
