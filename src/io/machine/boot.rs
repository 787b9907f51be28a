//! Reads the boot id, which changes each time the machine reboots.

use uuid::Uuid;

/// Returns an id that all processes share until the machine reboots (`boot_id` in random(4)). If the kernel provides none, each call returns
/// a new id, so the caller assumes a power loss, which is the safe choice.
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
