//! The lines of the text and the page that say how many cores a load needs, and why.

use corelog_sizing::cores::Part;
use corelog_sizing::estimate::Estimate;
use corelog_sizing::notation::{count, number};

use crate::output::plural::counted;

pub fn summary(estimate: &Estimate) -> String {
    format!(
        "Cores: each broker needs {}, and has {}. The load takes {} in all.",
        count(estimate.cpu.needed_per_broker),
        count(estimate.broker.cores.value),
        number(estimate.cpu.cluster_cores),
    )
}

/// Each row has a name, a value and a remark.
pub fn rows(estimate: &Estimate) -> Vec<(&'static str, String, String)> {
    let (cpu, factor) = (&estimate.cpu, &estimate.broker.cost.fan_out_factor);
    let cores = |cores: f64| counted(number(cores), "core");
    let of_part = |part: &Part| {
        let (per_s, us) = (number(part.per_s), number(part.ns / 1e3));
        let remark = format!("{per_s} times a second, at {us} us");
        (part.cost, cores(part.cores), remark)
    };
    let rows = [
        (
            "cores that each broker needs",
            count(cpu.needed_per_broker),
            format!(
                "to stay within {}, also after a failure",
                estimate.headroom_percent
            ),
        ),
        (
            "batches per request",
            number(cpu.request.batches),
            "the request size divided by the batch size".to_owned(),
        ),
        (
            "shards per request",
            number(cpu.request.shards),
            format!("of a broker's {}", count(cpu.shards_per_broker)),
        ),
        (
            "consumers per request",
            number(cpu.request.consumers),
            "of each group; see --consumers".to_owned(),
        ),
        (
            "factor of the fan-out's costs",
            number(factor.value),
            factor.source.to_string(),
        ),
        (
            "all brokers",
            cores(cpu.cluster_cores),
            "the fan-out causes the parts below".to_owned(),
        ),
    ];
    let parts = cpu.parts.iter().filter(|part| part.cores > 0.0);
    rows.into_iter().chain(parts.map(of_part)).collect()
}
