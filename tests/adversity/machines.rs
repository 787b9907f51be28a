//! Machines as clouds and container runtimes set them up: partitions, odd file systems, CPU quotas, seccomp filters and low limits.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use tempfile::TempDir;

use crate::broker::{Broker, corelog, new_directory};
use crate::control_group::ControlGroup;
use crate::produce::expect_to_store_records;
use crate::small_disk::{as_root, run};

const CORELOG: &str = env!("CARGO_BIN_EXE_corelog");

/// A mounted file system; unmounted when dropped.
struct Mount {
    parent: TempDir,
    loop_device: Option<String>,
}

impl Mount {
    /// On the first partition of a loop device. Like NVMe partitions, it has the major number 259.
    fn on_partition(mkfs: &str) -> Self {
        let parent = new_directory();
        let image = parent.path().join("image");
        File::create(&image).unwrap().set_len(129 << 20).unwrap();
        let device = run(as_root("losetup").args(["-f", "--show", "-P"]).arg(&image));
        let (device, partition) = (device.trim(), format!("{}p1", device.trim()));
        let loop_device = Some(device.to_owned());
        let mount = Self {
            parent,
            loop_device,
        };
        run(as_root("addpart").args([device, "1", "2048", "262144"]));
        run(as_root(mkfs).args(["-q", &partition]));
        mount.with(&[&partition])
    }

    fn with(self, arguments: &[&str]) -> Self {
        fs::create_dir(self.path()).unwrap();
        run(as_root("mount").args(arguments).arg(self.path()));
        run(as_root("chmod").arg("777").arg(self.path()));
        self
    }

    fn path(&self) -> PathBuf {
        self.parent.path().join("mount")
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        // Unmounting fails if the test failed before the mount.
        let _ = as_root("umount").arg("--lazy").arg(self.path()).output();
        if let Some(device) = &self.loop_device {
            run(as_root("losetup").args(["--detach", device]));
        }
    }
}

fn expect_report(output: &Output, code: i32, words: &[&str]) {
    let report = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    for word in words {
        assert!(report.contains(word), "{word}: {report}");
    }
}

fn preflight(data: &Path) -> Output {
    corelog(&["preflight", "--data", data.to_str().unwrap()])
}

#[test]
fn a_broker_runs_with_direct_io_on_a_partition() {
    let mount = Mount::on_partition("mkfs.ext4");
    let data = mount.path().join("data");
    expect_report(&preflight(&data), 0, &["OK   O_DIRECT"]);
    let broker = Broker::start(&data, &["cores=0"]);
    expect_to_store_records(&broker);
    assert_eq!(broker.metric("corelog_direct_io"), 1);
    broker.stop();
}

#[test]
fn preflight_refuses_a_file_system_on_which_segments_cannot_be_preallocated() {
    let mount = Mount::on_partition("mkfs.ext3");
    let words = ["FAIL log file", "cannot allocate space"];
    expect_report(&preflight(&mount.path()), 3, &words);
}

#[test]
fn log_files_open_whatever_sysfs_says_about_their_device() {
    let directory = new_directory();
    let major = rustix::fs::major(directory.path().metadata().unwrap().dev());
    let preflight_after = |setup: &str| {
        let line = format!("mount -t tmpfs none /sys && {setup} && exec \"$0\" \"$@\"");
        let mut command = as_root("unshare");
        command.args(["--mount", "sh", "-c", &line, CORELOG, "preflight", "--data"]);
        command.arg(directory.path()).output().unwrap()
    };
    let without_attributes = format!("mkdir -p /sys/dev/block/{major}:0/queue");
    for setup in ["true", &without_attributes, "touch /sys/dev"] {
        expect_report(&preflight_after(setup), 0, &["OK   O_DIRECT"]);
    }
}

#[test]
fn cores_auto_follows_the_cpu_quota_of_a_parent_group() {
    let Some(parent) = ControlGroup::new("cpu", "quota") else {
        eprintln!("not tested: this machine has no control groups of version 1");
        return;
    };
    parent.set("cpu.cfs_period_us", 100_000);
    parent.set("cpu.cfs_quota_us", 50_000);
    let (group, directory) = (parent.child("broker"), new_directory());
    let broker = group
        .start(directory.path(), &["cores.pinned=true"])
        .unwrap();
    expect_to_store_records(&broker);
    broker.await_log("1 shard, not pinned, under a quota of 0.50 CPUs");
    broker.await_log("shards=1 ");
    broker.stop();
}

#[test]
fn the_usual_locked_memory_limit_causes_no_warning() {
    // Root is exempt from the limit until it gives up the capability.
    let limits = "ulimit -l 8192 && if [ $(id -u) = 0 ]; then \
         exec setpriv --bounding-set -ipc_lock --inh-caps -ipc_lock \"$0\" \"$@\"; fi";
    let directory = new_directory();
    let broker = Broker::try_start_limited(limits, directory.path(), &[]).unwrap();
    expect_to_store_records(&broker);
    broker.await_log("ready: ");
    assert!(!broker.log().contains("Cannot allocate memory"));
    broker.stop();
}

/// Gives the command's process a seccomp filter that fails one system call with `errno`.
fn refuse_system_call(command: &mut Command, call: libc::c_long, errno: i32) {
    let instruction = |code: u32, jf, k| libc::sock_filter {
        code: code as u16,
        jt: 0,
        jf,
        k,
    };
    let mut filter = [
        instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0),
        instruction(libc::BPF_JMP | libc::BPF_JEQ, 1, call as u32),
        instruction(libc::BPF_RET, 0, libc::SECCOMP_RET_ERRNO | errno as u32),
        instruction(libc::BPF_RET, 0, libc::SECCOMP_RET_ALLOW),
    ];
    let install = move || {
        let program = libc::sock_fprog {
            len: filter.len() as u16,
            filter: filter.as_mut_ptr(),
        };
        let mode = libc::c_ulong::from(libc::SECCOMP_MODE_FILTER);
        // SAFETY: the program outlives the call, which copies it.
        let is_installed = unsafe {
            libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1_u64, 0_u64, 0_u64, 0_u64) == 0
                && libc::prctl(libc::PR_SET_SECCOMP, mode, &raw const program) == 0
        };
        is_installed
            .then_some(())
            .ok_or_else(std::io::Error::last_os_error)
    };
    // SAFETY: `install` makes two system calls and allocates nothing.
    unsafe { command.pre_exec(install) };
}

#[test]
fn preflight_names_seccomp_however_a_filter_refuses_io_uring() {
    let directory = new_directory();
    for call in [
        libc::SYS_io_uring_setup,
        libc::SYS_io_uring_register,
        libc::SYS_io_uring_enter,
    ] {
        for errno in [libc::ENOSYS, libc::EPERM] {
            let mut command = Command::new(CORELOG);
            command.args(["preflight", "--data"]).arg(directory.path());
            refuse_system_call(&mut command, call, errno);
            let fallback = [
                "WARN io_uring",
                "backend is epoll",
                "seccomp",
                "a test file was opened",
            ];
            expect_report(&command.output().unwrap(), 0, &fallback);
            command.arg("--set=io.backend=io_uring");
            expect_report(&command.output().unwrap(), 3, &["FAIL io_uring", "seccomp"]);
        }
    }
}
