//! The layers of `corelog-perf`. Its modules have one order, so they cannot form an import cycle.

use super::rules::{Source, Violation};
use super::scanner::{named_paths, root_modules, tokens};

/// The folders of `perf/engine/src` and `perf/src`, lowest first, each with its modules, lowest first.
/// A module imports only what is listed before it. A folder without a list is one module.
const PERF_LAYERS: &[(&str, &str)] = &[
    ("plural", ""),
    (
        "input",
        "bootstrap interrupt units quantity replay_from spelling yaml text_file settings_file withheld_login",
    ),
    ("output", "plural escape progress"),
    ("probe", "clock histogram cpu broker_metrics send_queues"),
    (
        "kafka",
        "checksum lz4_frame compression compressor client null_broker",
    ),
    (
        "load",
        "range_set record size_mix text payload keys schedule load_stage live producer audit consumer thread_group ledger_part timeline committer",
    ),
    ("capture", ""),
    (
        "setup",
        "offer load_file workload driver run_flags command_config plan",
    ),
    ("baseline", ""),
    ("results", "provenance search"),
    (
        "commands",
        "capture worker run rerun commits unit_costs sizing local sweep series reproduce workloads tests",
    ),
    ("help", ""),
    ("cli", ""),
];

/// The position of a module path in `PERF_LAYERS`.
fn rank(path: &[&str]) -> Option<(usize, usize)> {
    let layer = PERF_LAYERS
        .iter()
        .position(|(name, _)| Some(name) == path.first())?;
    let modules = PERF_LAYERS[layer].1;
    if modules.is_empty() {
        return Some((layer, 0));
    }
    let module = modules
        .split(' ')
        .position(|name| Some(&name) == path.get(1))?;
    Some((layer, module))
}

/// Tests are exempt: they may build their input with any module.
pub fn perf_layers(source: Source<'_>) -> Vec<Violation> {
    let roots = ["perf/src/", "perf/engine/src/"];
    let Some(path) = roots.iter().find_map(|root| source.path.strip_prefix(root)) else {
        return Vec::new();
    };
    let path = path.trim_end_matches(".rs").trim_end_matches("/mod");
    let own: Vec<&str> = path.split('/').collect();
    let is_layer = |name: &str| PERF_LAYERS.iter().any(|(layer, _)| *layer == name);
    let Some(own_rank) = rank(&own) else {
        if path == "main" || path == "lib" || is_layer(path) {
            return Vec::new();
        }
        return vec![source.violation(1, "this module is missing from PERF_LAYERS")];
    };
    let tokens = tokens(source.product_text());
    let mut violations = Vec::new();
    for import in named_paths(&tokens, "crate") {
        if rank(&import.parts[1..]).is_none_or(|rank| rank > own_rank) {
            let name = import.parts.join("::");
            violations.push(source.violation(
                import.line,
                format!("{name} is not listed before {path} in PERF_LAYERS"),
            ));
        }
    }
    // A `super::` that leaves the module would bypass the check above.
    let module_depth = if PERF_LAYERS[own_rank.0].1.is_empty() {
        1
    } else {
        2
    };
    for import in root_modules(&tokens, "", Some(own.len() + 1 - module_depth)) {
        violations.push(source.violation(
            import.line,
            format!("import {} through crate::, not super::", import.name),
        ));
    }
    violations
}

#[test]
fn a_perf_module_imports_only_earlier_modules() {
    let count = |path, text| perf_layers(Source { path, text }).len();
    let plan = "perf/src/setup/plan/merge.rs";
    assert_eq!(
        count(
            plan,
            "use crate::{load::keys, setup::driver::Driver}; use super::x;"
        ),
        0
    );
    assert_eq!(count(plan, "use crate::cli::Cli;"), 1);
    assert_eq!(count(plan, "use super::super::driver;"), 1);
    assert_eq!(
        count(
            "perf/engine/src/load/keys/mod.rs",
            "use crate::load::thread_group::ThreadGroup;"
        ),
        1
    );
    assert_eq!(count("perf/engine/src/load/unlisted.rs", ""), 1);
}
