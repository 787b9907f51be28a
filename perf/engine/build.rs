//! Records this crate's optimization level for the reports.

fn main() {
    let level = std::env::var("OPT_LEVEL").unwrap_or_default();
    println!("cargo:rustc-env=CORELOG_PERF_OPT_LEVEL={level}");
    println!("cargo:rerun-if-changed=build.rs");
}
