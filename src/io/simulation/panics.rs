//! Records a panic inside a simulated world instead of printing it, so that the test can report it with its seed.

use std::any::Any;
use std::backtrace::Backtrace;
use std::cell::RefCell;
use std::panic;
use std::sync::Once;

use super::context;

pub(super) fn message_of(payload: &(dyn Any + Send)) -> &str {
    let text = payload.downcast_ref::<&str>().copied();
    text.or_else(|| payload.downcast_ref::<String>().map(String::as_str))
        .unwrap_or("no message")
}

thread_local! {
    /// The message and backtrace of the last panic inside this thread's world.
    pub(super) static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

pub(super) fn catch_panics_of_worlds() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if context::here().is_some() {
                let trace = Backtrace::force_capture();
                PANIC.set(Some(format!("{info}\n{trace}")));
            } else {
                print(info);
            }
        }));
    });
}
