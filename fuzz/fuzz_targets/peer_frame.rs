#![no_main]

#[path = "../../tests/support/fuzzed_peer.rs"]
mod fuzzed_peer;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| fuzzed_peer::peer_frame(bytes));
