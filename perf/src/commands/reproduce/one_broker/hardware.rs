//! Describes the machine and the software of a one-broker report.

use serde_json::Value;

use super::super::units::bytes;
use crate::output::plural::counted;
use crate::results::report::StoredReport;

pub struct Hardware {
    /// A name and a value for each fact that the report has.
    pub rows: Vec<(&'static str, String)>,
}

impl Hardware {
    /// `script` is the script's provenance. Only a run knows the memory, the disk and the shards.
    pub fn of(script: &Value, run: Option<&StoredReport>) -> Self {
        let of_run = run.map_or(&Value::Null, |run| run.at("/provenance"));
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let cpu = || {
            let cores = counted(script["cores"].as_u64()?, "core");
            Some(format!("{}, {cores}", text(&script["cpu"])?))
        };
        let storage = &of_run["storage"];
        let disk = || {
            let (device, file_system) = (text(&storage["device"])?, text(&storage["file_system"])?);
            let options = text(&storage["mount_options"])?;
            let scheduler = text(&storage["scheduler"]).map(|name| format!(", scheduler {name}"));
            let scheduler = scheduler.unwrap_or_default();
            Some(format!("{device}, {file_system} ({options}){scheduler}"))
        };
        let rows = [
            ("CPU", cpu()),
            (
                "Memory",
                of_run["machine"]["memory_bytes"].as_f64().map(bytes),
            ),
            ("Disk", disk()),
            ("Kernel", text(&script["kernel"])),
            (
                "Shards per broker",
                text(&of_run["broker"]["settings"]["shard.count"]),
            ),
            ("Corelog's I/O backend", text(&script["io_backend"])),
            ("Commit", text(&script["commit"])),
            ("Started", text(&script["started"])),
        ];
        let known = rows
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?)));
        Self {
            rows: known.collect(),
        }
    }
}
