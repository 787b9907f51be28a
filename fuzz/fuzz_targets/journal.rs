#![no_main]

#[path = "../../tests/support/fuzzed_journal.rs"]
mod fuzzed_journal;

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzzed_journal::journal(input));
