//! Keeps the method names of 0.2.0 working. New code calls the methods that these forward to.

use crate::files::file_error::FileError;

impl FileError {
    #[doc(hidden)]
    pub fn is_of_a_broken_disk(&self) -> bool {
        self.is_disk_failure()
    }

    #[doc(hidden)]
    pub fn is_of_the_device(&self) -> bool {
        self.is_device_error()
    }
}
