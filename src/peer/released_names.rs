//! Keeps the method names of 0.2.0 working. New code calls the methods that these forward to.

use crate::hello::Identity;
use corelog_metadata::Registration;

impl Identity {
    #[doc(hidden)]
    pub fn is_older_copy(&self, broker: &Registration) -> bool {
        self.has_outdated_directory(broker)
    }
}
