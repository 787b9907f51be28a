//! Keeps the credentials from all servers while a report, and not the operator, names the servers.
//!
//! Flags, variables, driver files, sets of cases and sweeps can all supply credentials, so the
//! check is where a connection opens.

use std::sync::OnceLock;

use corelog_client::security::Security;

static REMEDY: OnceLock<String> = OnceLock::new();

/// From now on, this process opens no connection with credentials. Each refusal names `remedy`.
pub fn withhold(remedy: String) {
    assert!(REMEDY.set(remedy).is_ok(), "a process withholds once");
}

/// Fails if this process may not connect with `security`.
pub fn check(security: &Security) -> Result<(), String> {
    match REMEDY.get() {
        Some(remedy) if security.has_credentials() => Err(format!(
            "rerun logs in only at servers that its own flags name; {remedy}"
        )),
        _ => Ok(()),
    }
}
