#![no_main]

use corelog::io::tls::CertificateFacts;

// A NUL in a subject is escaped, so that it cannot cut a principal short.
libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    if let Ok(facts) = CertificateFacts::of(bytes) {
        assert!(!facts.subject.contains('\0'), "{:?}", facts.subject);
    }
});
