//! Puts what a report must say about its own origin into the binary: commit, profile, flags.

#[path = "../packaging/source_commit.rs"]
mod source_commit;

const SOURCES: [&str; 4] = ["perf/src", "perf/engine", "perf/sizing", "src/client"];

fn main() {
    source_commit::emit("..".as_ref(), &SOURCES);
    for (name, from) in [
        ("PROFILE", "PROFILE"),
        ("TARGET", "TARGET"),
        ("RUSTFLAGS", "CARGO_ENCODED_RUSTFLAGS"),
    ] {
        let value = std::env::var(from).unwrap_or_default().replace('\x1f', " ");
        println!("cargo:rustc-env=CORELOG_PERF_{name}={value}");
    }
}
