//! Serves `/metrics` for a long-running command that is not a node, such as `corelog mirror run`.

use std::sync::{Arc, Mutex, PoisonError};
use std::{io, thread};

use axum::Router;
use axum::body::Bytes;
use axum::extract::Request;
use axum::http::{StatusCode, header};
use axum::routing::get;

use corelog_base::config::HostPort;
use corelog_http::connection_limit::{LimitedListener, Limits, bind};
use corelog_http::host_check::HostCheck;

/// The text that the listener serves until the process exits.
pub struct MetricsPage(Arc<Mutex<Bytes>>);

impl MetricsPage {
    pub fn serve(address: &HostPort, text: String) -> io::Result<Self> {
        let page = Arc::new(Mutex::new(Bytes::from(text)));
        let served = page.clone();
        // An operator who names another address has opened the page, under whichever DNS name.
        let host_check = address.is_loopback().then(HostCheck::of_loopback);
        let host_check = Arc::new(host_check);
        let respond = move |request: Request| {
            if let Some(check) = &*host_check
                && !check.admits(&request)
            {
                let refusal = "The Host header must name a loopback address.\n";
                return std::future::ready(Err((StatusCode::FORBIDDEN, refusal)));
            }
            let headers = [
                (
                    header::CONTENT_TYPE,
                    "text/plain; version=0.0.4; charset=utf-8",
                ),
                (header::CONNECTION, "close"),
            ];
            let text = served.lock().unwrap_or_else(PoisonError::into_inner);
            std::future::ready(Ok((headers, text.clone())))
        };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let socket =
            runtime.block_on(async { tokio::net::TcpListener::from_std(bind(address)?) })?;
        let listener = LimitedListener::new(socket, None, Limits::default());
        let server = axum::serve(listener, Router::new().route("/metrics", get(respond)));
        thread::Builder::new()
            .name("metrics".to_owned())
            .spawn(move || runtime.block_on(server.into_future()))?;
        Ok(Self(page))
    }

    pub fn set(&self, text: String) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = text.into();
    }
}
