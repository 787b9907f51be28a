//! Puts what a report must say about its own origin into the binary: commit, profile, flags.

#[path = "../packaging/source_commit.rs"]
mod source_commit;

fn main() {
    source_commit::emit("..".as_ref(), &["perf/src", "perf/engine", "src/client"]);
    for (name, from) in [
        ("PROFILE", "PROFILE"),
        ("TARGET", "TARGET"),
        ("RUSTFLAGS", "CARGO_ENCODED_RUSTFLAGS"),
    ] {
        let value = std::env::var(from).unwrap_or_default().replace('\x1f', " ");
        println!("cargo:rustc-env=CORELOG_PERF_{name}={value}");
    }
}
