//! Reads a broker's resource use from its Prometheus page, which is the only source for a broker on another machine.
//!
//! This module sends the request and maps metric names to values. It knows nothing about the load or where the broker runs. A scrape blocks
//! the calling thread.

mod exporters;
mod exposition;
mod machine;

pub use self::machine::BrokerMachine;

use std::fmt;
use std::io::ErrorKind;
use std::str::FromStr;
use std::time::Duration;

use corelog_client::security::{HttpClient, HttpError, HttpUrl, Security, UrlError};
use ureq::http::{Request, StatusCode};

use self::exposition::{Sample, samples};
use crate::input::withheld_login;

/// The timeout of a scrape. It is short, because the values of a slower scrape would not reflect the time at which it was requested.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(2);

/// The size limit of a metrics page. A broker with thousands of partitions has a page of some megabytes.
const PAGE_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// Each of these lists has the names under which brokers export one metric, in order of preference: Corelog's, then Kafka's in the JMX
/// exporter (with and without its usual rules, and with `lowercaseOutputName`), then the name in Prometheus' own client libraries.
const DISK_WRITTEN: [Name; 4] = [
    Name::plain("corelog_disk_write_bytes_total"),
    Name::plain("kafka_server_kafkaserver_linux_disk_write_bytes"),
    Name::jmx("kafka_server_KafkaServer_Value", "linux-disk-write-bytes"),
    Name::jmx("kafka_server_kafkaserver_value", "linux-disk-write-bytes"),
];
const DISK_READ: [Name; 4] = [
    Name::plain("corelog_disk_read_bytes_total"),
    Name::plain("kafka_server_kafkaserver_linux_disk_read_bytes"),
    Name::jmx("kafka_server_KafkaServer_Value", "linux-disk-read-bytes"),
    Name::jmx("kafka_server_kafkaserver_value", "linux-disk-read-bytes"),
];
const DISK_WRITE_SECONDS: [Name; 1] = [Name::plain("corelog_disk_write_seconds_sum")];
const NETWORK_RECEIVED: [Name; 2] = [
    Name::plain("corelog_request_bytes_total"),
    Name::plain("process_network_receive_bytes_total"),
];
const NETWORK_SENT: [Name; 2] = [
    Name::plain("corelog_response_bytes_total"),
    Name::plain("process_network_transmit_bytes_total"),
];
const PRODUCE_RECEIVED: [Name; 1] = [Name {
    metric: "corelog_request_bytes_total",
    label: Some(("api", "Produce")),
}];
const REPLICATION_RECEIVED: [Name; 1] = [Name::plain("corelog_replication_received_bytes_total")];
const REPLICATION_SENT: [Name; 1] = [Name::plain("corelog_replication_sent_bytes_total")];
const CPU_SECONDS: [Name; 1] = [Name::plain("process_cpu_seconds_total")];
const RSS_BYTES: [Name; 1] = [Name::plain("process_resident_memory_bytes")];
const START_SECONDS: [Name; 1] = [Name::plain("process_start_time_seconds")];

#[derive(Debug, thiserror::Error)]
pub enum MetricsError {
    #[error(transparent)]
    Url(#[from] UrlError),
    #[error("cannot read metrics from {url}: {reason}")]
    NoPage {
        url: String,
        reason: String,
        /// Whether nothing listens at the URL.
        is_refused: bool,
    },
    #[error("{url} does not export process_cpu_seconds_total")]
    NoCpu { url: String },
}

/// The URL of a broker's metrics page. The default path is `/metrics`. It is shown without its password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetricsUrl(HttpUrl);

impl FromStr for MetricsUrl {
    type Err = MetricsError;

    fn from_str(text: &str) -> Result<Self, MetricsError> {
        let url: HttpUrl = text.parse()?;
        let has_path = text.matches('/').count() > 2 || text.contains('?');
        Ok(Self(if has_path {
            url
        } else {
            format!("{text}/metrics").parse()?
        }))
    }
}

impl fmt::Display for MetricsUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The values of one scrape. A field is None if the page lacks its metric.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct MetricsSnapshot {
    pub cpu_s: f64,
    /// Whether the values are those of a whole machine, from a node exporter.
    pub is_of_machine: bool,
    /// The start time of the process. A change means that the counters were reset.
    pub start_s: Option<f64>,
    pub rss_bytes: Option<u64>,
    pub disk_written_bytes: Option<u64>,
    pub disk_read_bytes: Option<u64>,
    /// The sum of the durations of all disk writes.
    pub disk_write_wait_s: Option<f64>,
    pub network_received_bytes: Option<u64>,
    pub network_sent_bytes: Option<u64>,
    /// The part of `network_received_bytes` that is Produce requests.
    pub produce_received_bytes: Option<u64>,
    /// Replication traffic between brokers. It is not included in `network_received_bytes` and `network_sent_bytes`.
    pub replication_received_bytes: Option<u64>,
    pub replication_sent_bytes: Option<u64>,
}

impl MetricsUrl {
    /// The URL's `host` or `host:port`.
    pub fn authority(&self) -> &str {
        self.0.authority()
    }

    /// The flag that passes this URL on to another command, with its password.
    pub fn flag(&self) -> String {
        format!("--broker-metrics={}", self.0.expose())
    }

    pub fn scrape(&self, security: &Security) -> Result<MetricsSnapshot, MetricsError> {
        read(&self.page(security)?).ok_or_else(|| MetricsError::NoCpu {
            url: self.to_string(),
        })
    }

    /// Scrapes the metrics page for the broker's hardware. None if the page does not describe it.
    pub fn machine(&self, security: &Security) -> Result<Option<BrokerMachine>, MetricsError> {
        Ok(BrokerMachine::read(&self.page(security)?))
    }

    /// Like `machine`, but also takes what a node exporter or a JMX exporter knows.
    pub fn hardware(&self, security: &Security) -> Result<Option<BrokerMachine>, MetricsError> {
        let page = self.page(security)?;
        Ok(BrokerMachine::read(&page)
            .or_else(|| exporters::machine(&Vec::from_iter(samples(&page)))))
    }

    fn page(&self, security: &Security) -> Result<String, MetricsError> {
        self.get(security).map_err(|error| MetricsError::NoPage {
            url: self.to_string(),
            reason: error.to_string(),
            is_refused: matches!(
                error.downcast_ref(),
                Some(HttpError::Transport(ureq::Error::Io(cause)))
                    if cause.kind() == ErrorKind::ConnectionRefused
            ),
        })
    }

    fn get(&self, security: &Security) -> Result<String, Box<dyn std::error::Error>> {
        withheld_login::check(security)?;
        let get = |url| HttpClient::new(url, security, SCRAPE_TIMEOUT).send("", Request::default());
        let mut response = get(self.0.clone())?;
        // An admin listener that has inherited TLS refuses plain HTTP, and serves HTTPS on the same port.
        if response.status() == StatusCode::FORBIDDEN
            && !self.0.uses_tls()
            && security.protocol().uses_tls()
        {
            response = get(self.0.over_tls())
                .map_err(|error| format!("HTTP 403 Forbidden, and with https: {error}"))?;
        }
        match response.status() {
            StatusCode::UNAUTHORIZED if !security.protocol().uses_sasl() => {
                return Err("it requires a login; pass --sasl-username or --command-config".into());
            }
            StatusCode::FORBIDDEN if !self.0.uses_tls() && !security.protocol().uses_tls() => {
                return Err("HTTP 403 Forbidden; the listener may need https and a login, the user Describe on the cluster, or the broker this host in admin.allowed.hosts".into());
            }
            StatusCode::FORBIDDEN => {
                return Err("HTTP 403 Forbidden; the user needs Describe on the cluster, or the broker needs this host in admin.allowed.hosts".into());
            }
            _ => {}
        }
        if !response.status().is_success() {
            return Err(format!("HTTP {}", response.status()).into());
        }
        let body = response.body_mut().with_config().limit(PAGE_BYTES_MAX);
        Ok(body.read_to_string()?)
    }
}

/// A metric's name, with the label that selects it if several metrics share the name.
struct Name {
    metric: &'static str,
    label: Option<(&'static str, &'static str)>,
}

impl Name {
    const fn plain(metric: &'static str) -> Self {
        Self {
            metric,
            label: None,
        }
    }

    const fn jmx(metric: &'static str, name: &'static str) -> Self {
        Self {
            metric,
            label: Some(("name", name)),
        }
    }

    fn is_of(&self, sample: &Sample) -> bool {
        sample.name == self.metric
            && self
                .label
                .is_none_or(|(name, value)| sample.has_label(name, value))
    }
}

/// Extracts the values from a metrics page. Returns None if the page has no CPU time.
fn read(page: &str) -> Option<MetricsSnapshot> {
    let samples: Vec<_> = samples(page).filter(|it| it.value.is_finite()).collect();
    if let Some(of_machine) = exporters::node_use(&samples) {
        return Some(of_machine);
    }
    // Of a metric's alternative names, use the first that the page has. Sum its samples over all shards and APIs.
    let value = |names: &[Name]| {
        names.iter().find_map(|name| {
            let mut values = samples
                .iter()
                .filter(|it| name.is_of(it))
                .map(|it| it.value);
            let first = values.next()?;
            Some(first + values.sum::<f64>())
        })
    };
    let bytes = |names: &[Name]| value(names).map(|value| value as u64);
    Some(MetricsSnapshot {
        cpu_s: exporters::jvm_cpu_s(&samples).or_else(|| value(&CPU_SECONDS))?,
        is_of_machine: false,
        start_s: value(&START_SECONDS),
        rss_bytes: bytes(&RSS_BYTES),
        disk_written_bytes: bytes(&DISK_WRITTEN),
        disk_read_bytes: bytes(&DISK_READ),
        disk_write_wait_s: value(&DISK_WRITE_SECONDS),
        network_received_bytes: bytes(&NETWORK_RECEIVED),
        network_sent_bytes: bytes(&NETWORK_SENT),
        produce_received_bytes: bytes(&PRODUCE_RECEIVED),
        replication_received_bytes: bytes(&REPLICATION_RECEIVED),
        replication_sent_bytes: bytes(&REPLICATION_SENT),
    })
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;
    use std::thread;

    use super::*;

    /// Starts an HTTP server that sends one response.
    fn serve(status: &'static str, page: &'static str) -> MetricsUrl {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let address = listener.local_addr().expect("it is bound");
        thread::spawn(move || {
            let (mut stream, _) = listener.accept().expect("somebody asks");
            let mut request = [0; 4096];
            let _ = stream.read(&mut request).expect("a request");
            let length = page.len();
            write!(
                stream,
                "HTTP/1.1 {status}\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n{page}"
            )
            .expect("it is taken");
        });
        format!("http://{address}").parse().expect("a URL")
    }

    #[test]
    fn a_page_is_fetched_and_the_samples_of_all_shards_are_summed() {
        let url = serve(
            "200 OK",
            "process_cpu_seconds_total 1.5\nprocess_start_time_seconds 7\n\
             corelog_disk_write_bytes_total{shard=\"0\"} 10\ncorelog_disk_write_bytes_total{shard=\"1\"} 32\n",
        );
        let scraped = url.scrape(&Security::default()).expect("a page");
        assert_eq!((scraped.cpu_s, scraped.start_s), (1.5, Some(7.0)));
        assert_eq!(scraped.disk_written_bytes, Some(42));
        assert_eq!(
            (scraped.rss_bytes, scraped.network_sent_bytes),
            (None, None)
        );
    }

    #[test]
    fn kafkas_disk_counters_are_found_among_others_of_the_same_name() {
        for name in [
            "kafka_server_KafkaServer_Value",
            "kafka_server_kafkaserver_value",
        ] {
            let page = format!(
                "process_cpu_seconds_total 1\n{name}{{name=\"BrokerState\"}} 3.0\n\
                 {name}{{name=\"linux-disk-write-bytes\",}} 4096.0\n"
            );
            let scraped = read(&page).expect("CPU is there");
            assert_eq!(
                (scraped.disk_written_bytes, scraped.disk_read_bytes),
                (Some(4096), None),
                "{name}"
            );
        }
    }

    #[test]
    fn an_answer_that_is_no_metrics_page_is_an_error_that_names_the_url() {
        let other = serve("200 OK", "<html></html>");
        assert!(
            matches!(other.scrape(&Security::default()), Err(MetricsError::NoCpu { url }) if url == other.to_string())
        );
        let missing = serve("404 Not Found", "");
        assert!(matches!(
            missing.scrape(&Security::default()),
            Err(MetricsError::NoPage { .. })
        ));
    }

    #[test]
    fn a_url_without_a_path_is_the_metrics_page_and_another_scheme_is_refused() {
        let url = |text: &str| text.parse::<MetricsUrl>().map(|url| url.to_string());
        assert_eq!(url("http://a:1").unwrap(), "http://a:1/metrics");
        assert_eq!(url("http://a:1/m").unwrap(), "http://a:1/m");
        for wrong in ["a:1", "ftp://a:1", "http://", "http:///metrics"] {
            assert!(url(wrong).is_err(), "{wrong}");
        }
    }
}
