//! Compiles the commit, the build profile and the compiler flags into the binary, so that reports can name them.

#[path = "../packaging/source_commit.rs"]
mod source_commit;

const SOURCES: [&str; 5] = [
    "perf/src",
    "perf/engine",
    "perf/report",
    "perf/sizing",
    "src/client",
];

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
