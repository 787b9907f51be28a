//! Why a process cannot use io_uring, and what the operator can do about it.

use std::{fs, io};

use crate::machine::pod;

#[derive(Debug, thiserror::Error)]
pub enum UringError {
    #[error("cannot {action}: {source}")]
    Refused {
        action: &'static str,
        source: io::Error,
    },
    #[error("the kernel lacks io_uring's opcode {opcode}")]
    Unsupported { opcode: u8 },
    #[error(
        "the limit of {} KiB on the user's locked memory is too low for the rings of {executor_count} threads",
        limit_bytes / 1024
    )]
    LockedMemory {
        limit_bytes: u64,
        executor_count: usize,
    },
}

const UPGRADE: &str = "install Linux 5.15 or newer";

pub(super) const RAISE_LOCKED_MEMORY: &str = "ulimit -l unlimited (needs root; for a systemd service: LimitMEMLOCK=infinity; \
     docker or podman: --ulimit memlock=-1; for all logins: add '* - memlock unlimited' to /etc/security/limits.conf)";

const ALLOW_IN_SECCOMP: &str = "allow io_uring_setup, io_uring_enter and io_uring_register in the seccomp profile \
     (docker or podman: --security-opt seccomp=unconfined; Kubernetes: securityContext.seccompProfile; systemd: SystemCallFilter)";

const ALLOW_IN_POD: &str = "the pod's seccomp profile blocks io_uring. With the Helm chart, choose one: \
     --set seccomp.type=Localhost --set seccomp.installer.enabled=true (passes the restricted policy, and installs a profile on the nodes), \
     or --set seccomp.type=Unconfined (needs a namespace without the baseline or restricted policy). \
     Without the chart, set securityContext.seccompProfile";

/// The command that enables io_uring permanently. The file name starts with `zz` because, at boot, the sysctl file that sorts last wins.
const ENABLE: &str = "echo kernel.io_uring_disabled=0 | sudo tee /etc/sysctl.d/zz-corelog.conf && \
     sudo sysctl -p /etc/sysctl.d/zz-corelog.conf";

/// The parts of the environment that can block io_uring for this process.
#[derive(Clone, Copy)]
struct Surroundings {
    is_in_pod: bool,
    /// Whether the sysctl `kernel.io_uring_disabled` is 1 or 2. Kernels before 6.6 lack that sysctl.
    is_disabled: bool,
}

impl UringError {
    /// The way to get io_uring.
    pub fn fix(&self) -> String {
        match self {
            Self::Refused { source, .. } => fix_for(source),
            Self::Unsupported { .. } => UPGRADE.to_owned(),
            Self::LockedMemory { .. } => RAISE_LOCKED_MEMORY.to_owned(),
        }
    }
}

pub(super) fn fix_for(error: &io::Error) -> String {
    let sysctl = fs::read_to_string("/proc/sys/kernel/io_uring_disabled");
    let surroundings = Surroundings {
        is_in_pod: pod::is_in_pod(),
        is_disabled: sysctl.is_ok_and(|value| value.trim() != "0"),
    };
    fix_in(surroundings, error)
}

fn fix_in(surroundings: Surroundings, error: &io::Error) -> String {
    let (allow, machine) = if surroundings.is_in_pod {
        (ALLOW_IN_POD, "on the Kubernetes node: ")
    } else {
        (ALLOW_IN_SECCOMP, "")
    };
    match error.raw_os_error() {
        Some(libc::EPERM | libc::EACCES) if surroundings.is_disabled => {
            format!("{machine}{ENABLE}")
        }
        Some(libc::EPERM | libc::EACCES) => allow.to_owned(),
        // Many seccomp profiles answer as if the kernel lacked the system call.
        Some(libc::ENOSYS) => format!("{allow}; if the kernel has no io_uring, {UPGRADE}"),
        Some(libc::ENOMEM) => RAISE_LOCKED_MEMORY.to_owned(),
        Some(libc::EMFILE | libc::ENFILE) => "raise the limit on open files (ulimit -n)".to_owned(),
        Some(libc::EAGAIN) => "raise the limit on threads (ulimit -u)".to_owned(),
        _ => UPGRADE.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fix(is_in_pod: bool, is_disabled: bool, errno: i32) -> String {
        let surroundings = Surroundings {
            is_in_pod,
            is_disabled,
        };
        fix_in(surroundings, &io::Error::from_raw_os_error(errno))
    }

    #[test]
    fn a_refused_ring_names_the_switch_that_refuses_it() {
        assert!(fix(false, false, libc::EPERM).contains("seccomp=unconfined"));
        let missing = fix(false, false, libc::ENOSYS);
        assert!(
            missing.contains("seccomp") && missing.contains(UPGRADE),
            "{missing}"
        );
    }

    #[test]
    fn the_advice_for_the_sysctl_outlasts_a_reboot() {
        let advice = fix(false, true, libc::EPERM);
        assert!(advice.contains("kernel.io_uring_disabled=0 | sudo tee /etc/sysctl.d/"));
        assert!(fix(true, true, libc::EPERM).starts_with("on the Kubernetes node"));
    }

    #[test]
    fn the_advice_in_a_pod_names_both_helm_values() {
        for errno in [libc::EPERM, libc::ENOSYS] {
            let advice = fix(true, false, errno);
            assert!(advice.contains("seccomp.type=Localhost"), "{advice}");
            assert!(advice.contains("seccomp.type=Unconfined"), "{advice}");
        }
    }
}
