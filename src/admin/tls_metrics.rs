//! The TLS metrics on `/metrics`, by listener.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use corelog_controller::ClusterWatch;
use corelog_io::tls::ServerTls;

type ReadGauge = fn(&ServerTls) -> i64;

const GAUGES: [(&str, &str, ReadGauge); 2] = [
    (
        "corelog_tls_certificate_expiry_timestamp_seconds",
        "Unix time at which the listener's certificate expires",
        |tls| tls.certificate().expires_at_s,
    ),
    (
        "corelog_tls_reload_failed",
        "1 if the latest change of the listener's key store or trust store could not be loaded",
        |tls| tls.is_stale().into(),
    ),
];

#[derive(Debug)]
pub(super) struct TlsCollector(pub ClusterWatch);

impl Collector for TlsCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for (name, help, read) in GAUGES {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for tls in self.0.all_tls() {
                ConstGauge::new(read(tls))
                    .encode(family.encode_family(&[("listener", tls.name())])?)?;
            }
        }
        let help = "Completed TLS handshakes";
        let mut family =
            encoder.encode_descriptor("corelog_tls_handshakes", help, None, MetricType::Counter)?;
        for tls in self.0.all_tls() {
            ConstCounter::new(tls.handshake_count())
                .encode(family.encode_family(&[("listener", tls.name())])?)?;
        }
        let help = "Failed TLS handshakes, by reason";
        let mut family = encoder.encode_descriptor(
            "corelog_tls_handshake_failures",
            help,
            None,
            MetricType::Counter,
        )?;
        for tls in self.0.all_tls() {
            for (cause, count) in tls.failure_counts() {
                let labels = [("listener", tls.name()), ("reason", cause.label())];
                ConstCounter::new(count).encode(family.encode_family(&labels)?)?;
            }
        }
        Ok(())
    }
}
