//! The schema registry's metrics on `/metrics`.

use std::fmt;
use std::sync::{Arc, OnceLock};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use corelog_registry::{BackupMetrics, MetricKind, MetricValue, Registry};

pub(super) type BackupSlot = Arc<OnceLock<BackupMetrics>>;

pub(super) struct RegistryCollector {
    pub registry: Option<Arc<Registry>>,
    pub backup: BackupSlot,
}

impl fmt::Debug for RegistryCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RegistryFigures")
    }
}

impl Collector for RegistryCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let metric_values = match &self.registry {
            Some(registry) => registry.metric_values(),
            None => Vec::from_iter(self.backup.get().map(BackupMetrics::metric_value)),
        };
        for MetricValue {
            name,
            help,
            kind,
            value,
        } in metric_values
        {
            let name = format!("corelog_schema_registry_{name}");
            match kind {
                MetricKind::Counter => ConstCounter::new(value)
                    .encode(encoder.encode_descriptor(&name, help, None, MetricType::Counter)?)?,
                MetricKind::Gauge => ConstGauge::new(value as i64)
                    .encode(encoder.encode_descriptor(&name, help, None, MetricType::Gauge)?)?,
            }
        }
        Ok(())
    }
}
