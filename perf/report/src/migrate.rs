//! Brings the JSON of any release to the current model.

use corelog_base::checked_json;
use serde::Deserialize;
use serde::de::{DeserializeOwned, Error as _};
use serde_json::{Error, Value};

use crate::model::AnyReport;
use crate::model::run::{Limit, LimitKind, Report, Resource, Usage};
use crate::model::schema::{SCHEMA_VERSION, Schema};

/// The keys of these maps are config names, which count even without a value.
const CONFIG_MAPS: [&str; 2] = ["settings", "topic_settings"];
/// Whole numbers up to here are exact as floating-point numbers.
const EXACT_MAX: f64 = (1u64 << 53) as f64;

/// The JSON of a report of any kind, including a benchmark script's own format.
pub struct Json(Value);

impl Json {
    pub fn parse(text: &str) -> Result<Self, Error> {
        checked_json::value(text.as_bytes()).map(Self)
    }

    pub fn is(&self, schema: Schema) -> bool {
        self.schema_name() == Some(schema.name()) && self.0["schema_version"] == SCHEMA_VERSION
    }

    pub fn schema_name(&self) -> Option<&str> {
        self.0["schema"].as_str()
    }

    pub fn schema_version(&self) -> Option<u64> {
        self.0["schema_version"].as_u64()
    }

    pub fn is_one_broker(&self) -> bool {
        self.schema_name().is_none() && self.0.get("share_mb_per_s").is_some()
    }

    /// Why a script's run stopped early.
    pub fn early_stop_of_script(&self) -> Option<&str> {
        self.0["partial"]
            .as_str()
            .filter(|_| self.schema_name().is_none())
    }

    pub fn command_line(&self) -> Option<Vec<String>> {
        let argv = self.0.pointer("/provenance/argv").or(self.0.get("argv"))?;
        Vec::deserialize(argv).ok()
    }

    /// The report, if `corelog-perf` has written it.
    pub fn into_report(mut self) -> Result<Option<AnyReport>, Error> {
        let Some(schema) = Schema::OWN.into_iter().find(|schema| self.is(*schema)) else {
            return Ok(None);
        };
        Ok(Some(match schema {
            Schema::Run => {
                self.check_run()?;
                AnyReport::Run(Box::new(self.into_run()?))
            }
            Schema::UnitCosts => {
                self.require(&["costs", "partitions"])?;
                self.fill_in("valid", true);
                AnyReport::UnitCosts(self.into_model()?)
            }
            Schema::Reproduce => {
                self.fill_in("checks_prediction", true);
                AnyReport::Reproduce(self.into_model()?)
            }
            Schema::Commits => AnyReport::Commits(self.into_model()?),
            Schema::Series => AnyReport::Series(self.into_model()?),
            Schema::ClientCases => unreachable!("a script writes it"),
        }))
    }

    pub fn into_run(self) -> Result<Report, Error> {
        let mut run: Report = self.into_model()?;
        // Up to 0.5.0, the brokers that were measured counted as the whole cluster.
        let broker_count = run.provenance.broker.brokers.len();
        for step in &mut run.steps {
            if step.cpu.part_of(broker_count).is_some() {
                step.write_amplification = None;
            }
            step.cpu.drop_partial_total(broker_count);
        }
        for read in &mut run.reads {
            read.cpu.drop_partial_total(broker_count);
        }
        run.limit = run.limit.map(without_busy_time_as_saturation);
        Ok(run)
    }

    pub fn into_model<T: DeserializeOwned>(mut self) -> Result<T, Error> {
        normalize(&mut self.0);
        // Before `is_remote`, a broker was remote if it had no process on this machine.
        if let Some(Value::Object(broker)) = self.0.pointer_mut("/provenance/broker") {
            let has_process = broker.contains_key("process")
                || broker
                    .get("processes")
                    .is_some_and(|all| all.get(0).is_some());
            broker.entry("is_remote").or_insert((!has_process).into());
        }
        serde_path_to_error::deserialize(self.0).map_err(Error::custom)
    }

    /// Every release has written these fields. A default in their place would be a made-up result.
    fn check_run(&self) -> Result<(), Error> {
        if self.0["complete"] == true {
            self.require(&["provenance", "workload", "steps"])?;
        }
        let mut steps = self.0["steps"].as_array().into_iter().flatten();
        steps.try_for_each(|step| require(step, &["acked_mb_per_s", "cpu"]))
    }

    fn require(&self, fields: &[&'static str]) -> Result<(), Error> {
        require(&self.0, fields)
    }

    fn fill_in(&mut self, field: &str, value: bool) {
        if let Value::Object(fields) = &mut self.0 {
            fields.entry(field).or_insert(value.into());
        }
    }
}

fn require(object: &Value, fields: &[&'static str]) -> Result<(), Error> {
    let missing = fields.iter().find(|field| object[**field].is_null());
    missing.map_or(Ok(()), |field| Err(Error::missing_field(field)))
}

/// JSON has null for a number that is not finite, so null reads like an absent field. It has no
/// integers either, so a script that rewrites a report may turn 1000000000 into 1e9.
fn normalize(value: &mut Value) {
    match value {
        Value::Object(fields) => fields.retain(|name, field| {
            if !CONFIG_MAPS.contains(&name.as_str()) {
                normalize(field);
            }
            !field.is_null()
        }),
        Value::Array(items) => items.iter_mut().for_each(normalize),
        Value::Number(number) if number.is_f64() => {
            let is_whole = |number: &f64| number.fract() == 0.0 && number.abs() < EXACT_MAX;
            if let Some(whole) = number.as_f64().filter(is_whole) {
                *value = (whole as i64).into();
            }
        }
        _ => {}
    }
}

/// Reports up to 0.3.0 called a disk saturated if it was only busy.
fn without_busy_time_as_saturation(limit: Limit) -> Limit {
    let is_only_evidence =
        |used: &Usage| used.resource == Resource::DiskTime && used.evidence == limit.evidence;
    if limit.kind == LimitKind::Disk && limit.usage.iter().any(is_only_evidence) {
        return Limit::new(LimitKind::DiskBusy, limit.evidence, limit.usage);
    }
    limit
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::sample;

    fn open(json: &Value) -> Result<Report, Error> {
        match Json::parse(&json.to_string())?.into_report()? {
            Some(AnyReport::Run(run)) => Ok(*run),
            other => panic!("not a run: {other:?}"),
        }
    }

    fn stored() -> Value {
        serde_json::to_value(sample::report().0).unwrap()
    }

    #[test]
    fn a_run_is_read_as_it_was_written() {
        for (report, _) in [sample::report(), sample::search_report()] {
            let written = serde_json::to_value(&report).unwrap();
            assert_eq!(
                serde_json::to_value(open(&written).unwrap()).unwrap(),
                written
            );
        }
    }

    #[test]
    fn a_report_inside_a_string_is_not_parsed() {
        let wrapped = json!({checked_json::RESERVED_KEY: stored().to_string()});
        assert!(Json::parse(&wrapped.to_string()).is_err());
    }

    #[test]
    fn a_missing_result_or_a_wrong_type_is_an_error_that_names_the_field() {
        for (field, value) in [("acked_mb_per_s", Value::Null), ("seconds", json!("ten"))] {
            let mut report = stored();
            report["steps"][1][field] = value;
            let error = open(&report).unwrap_err().to_string();
            assert!(error.contains(field), "{error}");
        }
    }

    #[test]
    fn the_cpu_of_some_brokers_does_not_count_as_that_of_the_cluster() {
        let cost = |measured_count: usize| {
            let mut report = stored();
            report["provenance"]["broker"]["brokers"] = json!(["1@a", "2@b", "3@c"]);
            let cpu = &mut report["steps"][0]["cpu"];
            cpu["brokers"] = vec![json!({"in_sum": true, "cpu_s": 2.0}); measured_count].into();
            cpu["broker_cpu_s_per_gb"] = json!(2.0);
            open(&report).unwrap().steps[0].cpu.broker_cpu_s_per_gb
        };
        assert_eq!([1, 2, 3].map(cost), [None, None, Some(2.0)]);
    }
}
