//! Reads a small document from a `file:`, `http:` or `https:` URL. Every call blocks.

use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::CertificateDer;
use ureq::Agent;
use ureq::tls::{Certificate, RootCerts, TlsConfig};

/// Errors leave out the URL, which may contain a password.
pub struct Download(Source);

enum Source {
    File(PathBuf),
    Http { url: String, agent: Agent },
}

impl Download {
    /// `roots` are the authorities that are trusted for `https:`; `None` means those of the system.
    pub fn new(url: &str, roots: Option<Vec<CertificateDer<'static>>>) -> io::Result<Self> {
        let (scheme, rest) = url.split_once(':').unwrap_or_default();
        let roots = match scheme.to_ascii_lowercase().as_str() {
            "file" => {
                let path = rest.strip_prefix("//").unwrap_or(rest);
                return Ok(Self(Source::File(path.into())));
            }
            "http" => Vec::new(),
            "https" => roots.unwrap_or_else(|| rustls_native_certs::load_native_certs().certs),
            _ => return Err(io::Error::other("expected a file:, http: or https: URL")),
        };
        if !ureq::http::Uri::try_from(url).is_ok_and(|uri| uri.host().is_some()) {
            return Err(io::Error::other("the URL is invalid"));
        }
        let roots = roots
            .iter()
            .map(|root| Certificate::from_der(root).to_owned());
        let provider = rustls::crypto::aws_lc_rs::default_provider();
        let tls = TlsConfig::builder()
            .root_certs(RootCerts::Specific(Arc::new(roots.collect())))
            .unversioned_rustls_crypto_provider(Arc::new(provider))
            .build();
        // Only the configured address is contacted: no redirect and no proxy from the environment.
        let config = Agent::config_builder()
            .tls_config(tls)
            .proxy(None)
            .max_redirects(0)
            .max_idle_connections(0)
            .http_status_as_error(false)
            .build();
        Ok(Self(Source::Http {
            url: url.to_owned(),
            agent: config.into(),
        }))
    }

    pub fn is_file(&self) -> bool {
        matches!(self.0, Source::File(_))
    }

    pub fn read(&self, bytes_max: u64, timeout: Duration) -> io::Result<Vec<u8>> {
        let reader: Box<dyn Read> = match &self.0 {
            Source::File(path) => Box::new(std::fs::File::open(path)?),
            Source::Http { url, agent } => {
                let request = agent.get(url).config().timeout_global(Some(timeout));
                let response = request.build().call().map_err(io::Error::other)?;
                if response.status() != 200 {
                    let status = response.status();
                    return Err(io::Error::other(format!("the server answered {status}")));
                }
                Box::new(response.into_body().into_reader())
            }
        };
        let mut bytes = Vec::new();
        reader.take(bytes_max + 1).read_to_end(&mut bytes)?;
        if bytes.len() as u64 > bytes_max {
            let reason = format!("it has more than {bytes_max} bytes");
            return Err(io::Error::other(reason));
        }
        Ok(bytes)
    }
}
