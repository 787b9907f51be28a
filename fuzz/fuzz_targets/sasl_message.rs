#![no_main]

#[path = "../../tests/support/fuzzed_login.rs"]
pub mod fuzzed_login;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| fuzzed_login::sasl_message(bytes));
