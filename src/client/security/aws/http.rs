//! Sends the requests of `reqsign`'s providers.

use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use reqsign_aws_v4::Credential;
use reqsign_core::{Error, HttpSend, ProvideCredential};
use ureq::http::{Request, Response, StatusCode};

use corelog_base::model::TlsSettings;
use corelog_io::tls::{client_config, http_agent};

use super::environment::{Environment, provide};
use crate::security::properties::pem_trust_store;

const SERVICE_TIMEOUT: Duration = Duration::from_secs(10);
/// Short, because a machine outside EC2 waits this long for the instance metadata.
const LOCAL_TIMEOUT: Duration = Duration::from_secs(2);
const RESPONSE_BYTES_MAX: u64 = 1024 * 1024;
/// The pauses between the attempts of a request. After the last attempt, the login fails.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(200), Duration::from_millis(800)];

#[derive(Clone, Debug)]
pub(super) struct Http {
    agent: ureq::Agent,
    /// Why the endpoint was unreachable, which some providers leave out of their errors.
    failure: Arc<OnceLock<String>>,
}

impl Http {
    /// For the agent of a container or an instance.
    pub fn local() -> Self {
        Self {
            agent: http_agent(None, LOCAL_TIMEOUT),
            failure: Arc::default(),
        }
    }

    /// For STS and single sign-on.
    pub fn of_services(environment: &Environment) -> Result<Self, String> {
        let tls = environment.get("AWS_CA_BUNDLE").map(|path| {
            let settings = TlsSettings {
                trust_store: Some(pem_trust_store(path)),
                ..TlsSettings::default()
            };
            client_config(&settings).map_err(|error| format!("AWS_CA_BUNDLE: {error}"))
        });
        Ok(Self {
            agent: http_agent(tls.transpose()?, SERVICE_TIMEOUT),
            failure: Arc::default(),
        })
    }

    pub fn ask(
        self,
        provider: impl ProvideCredential<Credential = Credential>,
        environment: &Environment,
    ) -> Result<Credential, String> {
        let context = environment.context.clone().with_http_send(self.clone());
        provide(provider, &context).map_err(|reason| self.failure.get().cloned().unwrap_or(reason))
    }

    pub fn send_once(&self, request: &Request<Bytes>) -> Result<Response<Bytes>, Error> {
        let response = if request.method().is_safe() {
            self.agent.run(request.clone().map(drop))
        } else {
            self.agent.run(request.clone().map(Vec::from))
        };
        let read = response.and_then(|response| {
            let (head, body) = response.into_parts();
            let body = body
                .into_with_config()
                .limit(RESPONSE_BYTES_MAX)
                .read_to_vec()?;
            Ok(Response::from_parts(head, body.into()))
        });
        let host = request.uri().host().unwrap_or_default();
        read.map_err(|error| Error::unexpected(format!("{host}: {error}")))
    }
}

impl HttpSend for Http {
    /// Repeats a request while the endpoint is unreachable, failing or overloaded.
    async fn http_send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, Error> {
        for pause in RETRY_PAUSES {
            match self.send_once(&request) {
                Ok(response) if !is_transient(&response) => return Ok(response),
                _ => thread::sleep(pause),
            }
        }
        self.send_once(&request)
            .inspect_err(|error| _ = self.failure.set(error.to_string()))
    }
}

fn is_transient(response: &Response<Bytes>) -> bool {
    response.status().is_server_error()
        || response.status() == StatusCode::TOO_MANY_REQUESTS
        || String::from_utf8_lossy(response.body()).contains("<Code>Throttling</Code>")
}
