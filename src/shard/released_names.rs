//! Keeps the method names of 0.2.0 working. New code calls the methods that these forward to.

use crate::lifecycle::opening::OpenError;

impl OpenError {
    #[doc(hidden)]
    pub fn is_of_a_broken_disk(&self) -> bool {
        self.is_disk_failure()
    }

    #[doc(hidden)]
    pub fn leaves_the_rest_sound(&self) -> bool {
        self.allows_startup()
    }
}
