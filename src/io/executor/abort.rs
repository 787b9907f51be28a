//! Aborts the process when an executor's thread panics.
//!
//! Release builds abort on any panic. In builds where panics unwind (tests, development), a panic hook aborts for the threads that opted
//! in. The hook runs before any destructor of the failed executor.

use std::cell::Cell;
use std::panic;
use std::process;
use std::sync::Once;

thread_local! {
    static ABORTS: Cell<bool> = const { Cell::new(false) };
}

static HOOK: Once = Once::new();

/// After this call, a panic on this thread is printed and then aborts the process (SIGABRT, a non-zero status).
pub(super) fn abort_process_on_panic_here() {
    HOOK.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            print(info);
            if ABORTS.get() {
                process::abort();
            }
        }));
    });
    ABORTS.set(true);
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use crate::executor::{Core, spawn, spawn_local};

    const CHILD: &str = "CORELOG_TEST_PANICKING_SHARD";

    /// The body of the child process that `a_panic_in_a_shard_ends_the_process` starts. It does nothing in a normal test run.
    #[test]
    fn panicking_shard() {
        if std::env::var_os(CHILD).is_none() {
            return;
        }
        let shard = spawn("shard-0", Core::Unpinned, || async {
            spawn_local(async { panic!("a task of the shard panics") }).await;
        });
        // Reached only if the process survives.
        shard.expect("an executor").join();
    }

    #[test]
    fn a_panic_in_a_shard_ends_the_process() {
        let test_binary = std::env::current_exe().expect("the path of this test");
        let output = Command::new(test_binary)
            .args([
                "--exact",
                "executor::abort::tests::panicking_shard",
                "--nocapture",
            ])
            .env(CHILD, "1")
            .output()
            .expect("a child process");
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success(), "it lived on: {stderr}");
        assert_eq!(
            output.status.code(),
            None,
            "it was not aborted: {}; {stderr}",
            output.status
        );
        assert!(
            stderr.contains("a task of the shard panics"),
            "it died in silence: {stderr}"
        );
    }
}
