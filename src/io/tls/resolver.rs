//! Resolves the host names of the HTTP client. The resolver of `ureq` fails if the system refuses
//! the thread that gives a lookup its timeout.

use std::sync::mpsc::sync_channel;
use std::thread;

use ureq::config::Config;
use ureq::http::Uri;
use ureq::unversioned::resolver::{DefaultResolver, ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::NextTimeout;
use ureq::unversioned::transport::time::Duration;

/// Without a thread, a lookup has only the timeouts of the system's resolver.
#[derive(Debug)]
pub(super) struct HostResolver;

impl Resolver for HostResolver {
    fn resolve(
        &self,
        uri: &Uri,
        config: &Config,
        timeout: NextTimeout,
    ) -> Result<ResolvedSocketAddrs, ureq::Error> {
        // Without a timeout, `DefaultResolver` starts no thread.
        let never = NextTimeout {
            after: Duration::NotHappening,
            ..timeout
        };
        let (uri, config) = (uri.clone(), config.clone());
        let look_up = move || DefaultResolver::default().resolve(&uri, &config, never);
        let ((sender, resolved), on_thread) = (sync_channel(1), look_up.clone());
        let builder = thread::Builder::new().name("resolve".to_owned());
        let Ok(_detached) = builder.spawn(move || drop(sender.send(on_thread()))) else {
            return look_up();
        };
        let resolved = resolved.recv_timeout(*timeout.after);
        resolved.unwrap_or(Err(ureq::Error::Timeout(timeout.reason)))
    }
}
