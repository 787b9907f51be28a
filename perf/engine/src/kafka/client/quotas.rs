//! The quotas that apply to the load's connections.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use corelog_client::security::Security;
use kafka_protocol::messages::describe_client_quotas_response::EntryData;
use kafka_protocol::messages::{ApiKey, DescribeClientQuotasRequest};

use super::client_id::ClientId;
use super::cluster::Cluster;
use super::connection::security;
use super::error::ClientError;

/// Each broker enforces these rates by itself. None means that no quota applies.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Quotas {
    pub produce_bytes_per_s: Option<f64>,
    pub fetch_bytes_per_s: Option<f64>,
    pub request_percentage: Option<f64>,
}

/// How one part of a quota's entity, the user or the client id, matches. The best match is first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Match {
    ByName,
    ByDefault,
    Absent,
}

impl Cluster {
    /// None if the quotas depend on a user name that only the broker knows, as with a token or a
    /// client certificate.
    pub fn quotas(
        &self,
        producer: ClientId,
        consumer: ClientId,
    ) -> Result<Option<Quotas>, ClientError> {
        let mut connection = self.open()?;
        let response = connection.call(&DescribeClientQuotasRequest::default(), 0, 1)?;
        connection.refuse_error(ApiKey::DescribeClientQuotas, response.error_code, None)?;
        let entries = response.entries.unwrap_or_default();
        Ok(select(
            &entries,
            user(&security()).as_deref(),
            producer,
            consumer,
        ))
    }
}

fn user(security: &Security) -> Option<String> {
    let Some(header) = security.http_authorization().ok()? else {
        let protocol = security.protocol();
        return (!protocol.uses_tls() && !protocol.uses_sasl()).then(|| "ANONYMOUS".to_owned());
    };
    let encoded = header.expose().strip_prefix("Basic ")?;
    let credentials = String::from_utf8(STANDARD.decode(encoded).ok()?).ok()?;
    Some(credentials.split_once(':')?.0.to_owned())
}

/// Applies Kafka's precedence: the best match of the user decides, and then that of the client id.
fn select(
    entries: &[EntryData],
    user: Option<&str>,
    producer: ClientId,
    consumer: ClientId,
) -> Option<Quotas> {
    let names_a_user = |entry: &EntryData| matched(entry, "user", None).is_none();
    if user.is_none() && entries.iter().any(names_a_user) {
        return None;
    }
    let quota = |key: &str, client_id: ClientId| {
        let candidates = entries.iter().filter_map(|entry| {
            let value = entry.values.iter().find(|value| &*value.key == key)?;
            let of_user = matched(entry, "user", user)?;
            let of_client = matched(entry, "client-id", Some(client_id.name()))?;
            Some(((of_user, of_client), value.value))
        });
        let best = candidates.min_by(|one, other| one.0.cmp(&other.0));
        best.map(|(_, value)| value)
    };
    Some(Quotas {
        produce_bytes_per_s: quota("producer_byte_rate", producer),
        fetch_bytes_per_s: quota("consumer_byte_rate", consumer),
        request_percentage: quota("request_percentage", producer)
            .or_else(|| quota("request_percentage", consumer)),
    })
}

/// None if the entry names another user or client id.
fn matched(entry: &EntryData, entity_type: &str, own_name: Option<&str>) -> Option<Match> {
    let mut parts = entry.entity.iter();
    let part = parts.find(|part| &*part.entity_type == entity_type);
    match part.map(|part| part.entity_name.as_deref()) {
        None => Some(Match::Absent),
        Some(None) => Some(Match::ByDefault),
        Some(name) => (name == own_name).then_some(Match::ByName),
    }
}
