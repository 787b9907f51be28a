//! Reads a small document from a `file:`, `http:` or `https:` URL. Every call blocks.

use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use rustls::pki_types::CertificateDer;

use super::tls::{client_config_trusting, http_agent};

/// A URL to download from. Error messages leave out the URL, because it may contain a password.
pub struct Download(Source);

enum Source {
    File(PathBuf),
    Http {
        url: String,
        tls: Option<Arc<ClientConfig>>,
    },
}

impl Download {
    /// `roots` are the CA certificates to trust for an `https:` URL. `None` means the system's CA certificates.
    pub fn new(url: &str, roots: Option<Vec<CertificateDer<'static>>>) -> io::Result<Self> {
        let (scheme, rest) = url.split_once(':').unwrap_or_default();
        let roots = match scheme.to_ascii_lowercase().as_str() {
            "file" => {
                let path = rest.strip_prefix("//").unwrap_or(rest);
                return Ok(Self(Source::File(path.into())));
            }
            "http" => None,
            "https" => roots,
            _ => return Err(io::Error::other("expected a file:, http: or https: URL")),
        };
        if !ureq::http::Uri::try_from(url).is_ok_and(|uri| uri.host().is_some()) {
            return Err(io::Error::other("the URL is invalid"));
        }
        let tls = roots.map(client_config_trusting).transpose();
        let tls = tls.map_err(io::Error::other)?;
        Ok(Self(Source::Http {
            url: url.to_owned(),
            tls,
        }))
    }

    pub fn is_file(&self) -> bool {
        matches!(self.0, Source::File(_))
    }

    pub fn read(&self, bytes_max: u64, timeout: Duration) -> io::Result<Vec<u8>> {
        let reader: Box<dyn Read> = match &self.0 {
            Source::File(path) => Box::new(std::fs::File::open(path)?),
            Source::Http { url, tls } => {
                let request = http_agent(tls.clone(), timeout).get(url);
                let response = request.call().map_err(io::Error::other)?;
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
