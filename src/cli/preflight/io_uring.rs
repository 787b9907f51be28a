//! Preflight check that io_uring is available and supports the required operations.

use std::fs;

use io_uring::{IoUring, Probe, opcode};

use super::report::Finding;
use super::resource_limits;
use corelog_io::pod;

const CHECK: &str = "io_uring";

/// The operations that the shards' executor submits. Linux supports all of them from 5.8 on.
const OPERATIONS: [(&str, u8); 23] = [
    ("NOP", opcode::Nop::CODE),
    ("READV", opcode::Readv::CODE),
    ("WRITEV", opcode::Writev::CODE),
    ("FSYNC", opcode::Fsync::CODE),
    ("READ_FIXED", opcode::ReadFixed::CODE),
    ("WRITE_FIXED", opcode::WriteFixed::CODE),
    ("POLL_ADD", opcode::PollAdd::CODE),
    ("POLL_REMOVE", opcode::PollRemove::CODE),
    ("SENDMSG", opcode::SendMsg::CODE),
    ("RECVMSG", opcode::RecvMsg::CODE),
    ("TIMEOUT", opcode::Timeout::CODE),
    ("TIMEOUT_REMOVE", opcode::TimeoutRemove::CODE),
    ("ACCEPT", opcode::Accept::CODE),
    ("LINK_TIMEOUT", opcode::LinkTimeout::CODE),
    ("CONNECT", opcode::Connect::CODE),
    ("FALLOCATE", opcode::Fallocate::CODE),
    ("OPENAT", opcode::OpenAt::CODE),
    ("CLOSE", opcode::Close::CODE),
    ("STATX", opcode::Statx::CODE),
    ("READ", opcode::Read::CODE),
    ("WRITE", opcode::Write::CODE),
    ("SEND", opcode::Send::CODE),
    ("RECV", opcode::Recv::CODE),
];

const RING_ENTRIES: u32 = 8;

/// Sets up an io_uring instance and probes which operations the kernel supports.
pub(super) fn rings_and_operations() -> Finding {
    let ring = match IoUring::new(RING_ENTRIES) {
        Ok(ring) => ring,
        Err(error) => {
            return Finding::fail(
                CHECK,
                format!("cannot set up a ring: {error}"),
                fix_for(&error),
            );
        }
    };
    let mut probe = Probe::new();
    if let Err(error) = ring.submitter().register_probe(&mut probe) {
        return Finding::fail(
            CHECK,
            format!("cannot probe the supported operations: {error}"),
            fix_for(&error),
        );
    }
    // A seccomp filter may allow io_uring_setup and still refuse io_uring_enter.
    if let Err(error) = ring.submit() {
        return Finding::fail(
            CHECK,
            format!("cannot submit to a ring: {error}"),
            fix_for(&error),
        );
    }
    let missing: Vec<&str> = OPERATIONS
        .iter()
        .filter(|(_, code)| !probe.is_supported(*code))
        .map(|(name, _)| *name)
        .collect();
    if missing.is_empty() {
        return Finding::ok(
            CHECK,
            format!("all {} required operations are supported", OPERATIONS.len()),
        );
    }
    Finding::fail(
        CHECK,
        format!("the kernel lacks {}", missing.join(", ")),
        UPGRADE,
    )
}

const UPGRADE: &str = "install Linux 5.15 or newer, for example: sudo apt-get install linux-image-generic && sudo \
     reboot";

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

fn fix_for(error: &std::io::Error) -> String {
    let sysctl = fs::read_to_string("/proc/sys/kernel/io_uring_disabled");
    let surroundings = Surroundings {
        is_in_pod: pod::is_in_pod(),
        is_disabled: sysctl.is_ok_and(|value| value.trim() != "0"),
    };
    fix_in(surroundings, error)
}

fn fix_in(surroundings: Surroundings, error: &std::io::Error) -> String {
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
        Some(libc::ENOMEM) => resource_limits::RAISE_LOCKED_MEMORY.to_owned(),
        Some(libc::EMFILE | libc::ENFILE) => resource_limits::RAISE_OPEN_FILES.to_owned(),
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
        fix_in(surroundings, &std::io::Error::from_raw_os_error(errno))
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
