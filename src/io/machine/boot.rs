//! Reads the boot id, which changes each time the machine reboots.

use uuid::Uuid;

/// The same for all processes until the machine starts anew (`boot_id` of random(4)). Where the kernel does not tell, each call gives
/// another one: that errs towards a power loss.
pub fn id() -> u128 {
    #[cfg(feature = "simulation")]
    if let Some(count) = crate::simulation::boot_count() {
        return count.into();
    }
    let text = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    Uuid::parse_str(text.trim())
        .unwrap_or_else(|_| crate::random::uuid())
        .as_u128()
}
