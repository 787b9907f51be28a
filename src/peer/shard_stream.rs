//! Establishes a connection between two shards, for replication or for transaction requests.

use std::net::IpAddr;

use super::flow::Flow;
use super::hello::{Hello, Identity, Target};
use super::refusal::RefusalCounts;
use super::stream::{SILENCE_MAX, StreamEnd, greet, write_verdict};
use super::transport::PeerTransport;
use corelog_base::config::HostPort;
use corelog_base::metrics::ShardMetrics;
use corelog_io::blocking;
use corelog_io::descriptors::DescriptorPermit;
use corelog_io::executor::timeout;
use corelog_io::net::{self, Accepted, Connection};

/// An accepted peer connection on its way to the shard that its first frame (the hello) names. The hello has been read but not yet answered.
pub struct ShardStream {
    socket: Accepted,
    place: DescriptorPermit,
    hello: Hello,
    incarnation: u128,
}

impl ShardStream {
    pub(super) fn new(
        socket: Accepted,
        place: DescriptorPermit,
        hello: Hello,
        incarnation: u128,
    ) -> Self {
        Self {
            socket,
            place,
            hello,
            incarnation,
        }
    }

    pub fn target(&self) -> Target {
        self.hello.target
    }

    /// Answers the hello on the calling executor, and then passes the connection to `serve`.
    pub async fn serve(
        self,
        metrics: &ShardMetrics,
        refusals: &RefusalCounts,
        serve: impl AsyncFnOnce(Identity, Flow) -> StreamEnd,
    ) {
        let source = self.socket.peer_addr().ip();
        let (reader, mut writer) = self.socket.into_connection().split();
        if write_verdict(&mut writer, Ok(self.incarnation))
            .await
            .is_ok()
            && let StreamEnd::Refused(refusal) =
                serve(self.hello.from, Flow::new(reader, writer, metrics)).await
        {
            refusals.note(source, &refusal);
        }
        drop(self.place);
    }

    /// Connects to the shard `target` of the node at `to`. Completes when that shard has accepted the hello.
    pub async fn connect(
        from: Identity,
        to: HostPort,
        target: Target,
        metrics: &ShardMetrics,
        transport: &PeerTransport,
    ) -> Result<Flow, StreamEnd> {
        let HostPort { host, port } = to.clone();
        let addresses = match host.parse::<IpAddr>() {
            Ok(ip) => vec![(ip, port).into()],
            Err(_) => blocking::run(move || net::resolve(&host, port))
                .await
                .unwrap_or_default(),
        };
        let mut permit = transport.permit_for(&to).await?;
        for address in addresses {
            if let Ok(Ok(connection)) = timeout(SILENCE_MAX, Connection::connect(address)).await {
                if let Some(permit) = &mut permit {
                    permit.on_connected();
                }
                transport.connect(&connection, &to.host, address).await?;
                let (mut reader, mut writer) = connection.split();
                greet(&mut reader, &mut writer, &Hello { from, target }).await?;
                return Ok(Flow::new(reader, writer, metrics));
            }
        }
        Err(StreamEnd::Closed)
    }
}
