//! The peer port must treat its input as untrusted, like the client port.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use corelog_base::config::HostPort;
use corelog_base::model::{BrokerEpoch, NodeId};
use corelog_io::archive;
use corelog_metadata::{ClusterId, DirectoryId};
use corelog_peer::frame::{FrameKind, HEADER_BYTES, Header, PIECE_BYTES, header_of};
use corelog_peer::{Heartbeat, Hello, Identity, PeerMessage, Refusal, Target, Verdict};
use kafka_protocol::messages::{InitProducerIdRequest, MetadataRequest};
use tempfile::TempDir;

use crate::broker::{Broker, WAIT_MAX, new_directory, until};

struct Scene {
    broker: Broker,
    port: String,
    member: Identity,
    _member_port: TcpListener,
    _data: TempDir,
}

impl Scene {
    fn new() -> Self {
        let data = new_directory();
        let broker = Broker::start(data.path(), &["peer.listener=127.0.0.1:0"]);
        let page = broker.page("/api/brokers");
        let port = page
            .split_once(r#""peer_address":""#)
            .and_then(|(_, rest)| rest.split('"').next())
            .unwrap()
            .to_owned();
        let id = broker
            .client()
            .ask(12, &MetadataRequest::default())
            .cluster_id
            .unwrap();
        let cluster = ClusterId::from_bits(u128::from_be_bytes(
            URL_SAFE_NO_PAD
                .decode(id.as_str())
                .unwrap()
                .try_into()
                .unwrap(),
        ));
        // The test never reads from this port.
        let member_port = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = HostPort::parse(&member_port.local_addr().unwrap().to_string()).unwrap();
        let member = Identity {
            cluster: Some(cluster),
            node: NodeId(2),
            directory: DirectoryId(2),
            incarnation: 2,
            last_epoch: BrokerEpoch(0),
            epoch: None,
            address,
            may_vote: false,
            levels: corelog_metadata::LevelSupport::of_this_release(None),
        };
        Self {
            broker,
            port,
            member,
            _member_port: member_port,
            _data: data,
        }
    }

    fn hello(&self, target: Target) -> Vec<u8> {
        frame(
            FrameKind::Hello,
            &Hello {
                from: self.member.clone(),
                target,
            }
            .encode(),
        )
    }

    fn greet(&self, bytes: &[u8]) -> (Verdict, TcpStream) {
        let mut stream = TcpStream::connect(&self.port).unwrap();
        stream.set_read_timeout(Some(WAIT_MAX)).unwrap();
        stream.write_all(bytes).unwrap();
        let mut header = [0; HEADER_BYTES];
        stream.read_exact(&mut header).unwrap();
        let mut body = vec![
            0;
            Header::parse(header, &[FrameKind::Verdict])
                .unwrap()
                .body_bytes()
        ];
        stream.read_exact(&mut body).unwrap();
        (archive::decode(&body).unwrap(), stream)
    }

    fn refused_count(&self, reason: &str) -> u64 {
        self.broker
            .metric_sum("corelog_peer_refusals_total", reason) as u64
    }

    /// Asserts that the controller can still commit a change, and stops the broker.
    fn finish(self) {
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        assert_eq!(self.broker.client().ask(2, &request).error_code, 0);
        self.broker.stop();
    }
}

fn frame(kind: FrameKind, body: &[u8]) -> Vec<u8> {
    [&header_of(kind, body), body].concat()
}

#[test]
fn a_wrong_hello_is_refused_and_counted_each_time_and_logged_once() {
    let mut scene = Scene::new();
    scene.member.cluster = Some(ClusterId::from_bits(1));
    let hello = scene.hello(Target::Raft);
    let flipped = |at: usize| {
        let mut bytes = hello.clone();
        bytes[at] ^= 0x40;
        bytes
    };
    let wrong = [
        ("size", flipped(3)),
        ("version", flipped(4)),
        ("kind", flipped(6)),
        ("checksum", flipped(20)),
        ("body", frame(FrameKind::Hello, b"hello")),
        ("cluster_id", hello.clone()),
    ];
    for (reason, bytes) in &wrong {
        for _ in 0..3 {
            assert_eq!(scene.greet(bytes).0.unwrap_err().reason(), *reason);
        }
        assert_eq!(scene.refused_count(reason), 3, "{reason}");
    }
    let logged = || scene.broker.log().matches("refused a peer").count();
    until("every reason is logged", || logged() >= wrong.len());
    assert_eq!(logged(), wrong.len());
    let from_elsewhere = Hello {
        from: scene.member.clone(),
        target: Target::Raft,
    }
    .judge(&scene.member, [10, 0, 0, 1].into());
    assert!(matches!(from_elsewhere, Err(Refusal::Loopback { .. })));
    scene.finish();
}

#[test]
fn a_connection_for_a_shard_is_passed_on_with_the_bytes_after_its_hello() {
    let scene = Scene::new();
    let (verdict, mut stream) =
        scene.greet(&[scene.hello(Target::Shard(0)), frame(FrameKind::Piece, &[])].concat());
    assert_eq!(
        (verdict.map(drop), stream.read(&mut [0]).unwrap()),
        (Ok(()), 0)
    );
    until("the refusal is counted", || scene.refused_count("kind") > 0);
    assert_eq!(scene.refused_count("kind"), 1);
    assert_eq!(
        scene.greet(&scene.hello(Target::Shard(9999))).0,
        Err(Refusal::Shard(9999))
    );
    scene.finish();
}

#[test]
fn an_endless_message_closes_the_connection() {
    let scene = Scene::new();
    let piece = frame(FrameKind::Piece, &[7; PIECE_BYTES]);
    for round in 1..=2 {
        let (_, mut stream) = scene.greet(&scene.hello(Target::Raft));
        let taken_count = (0..4096)
            .take_while(|_| stream.write_all(&piece).is_ok())
            .count();
        assert!((2048..4096).contains(&taken_count), "{taken_count}");
        assert_eq!(scene.refused_count("size"), round);
    }
    scene.finish();
}

#[test]
fn connections_that_stall_make_room_for_a_member_and_one_that_floods_holds_little_memory() {
    let scene = Scene::new();
    let (descriptors, resident_bytes) = (
        scene.broker.open_descriptors(),
        scene.broker.settled_resident_bytes(),
    );
    let _stalled: Vec<_> = (0..600)
        .map(|_| TcpStream::connect(&scene.port).unwrap())
        .collect();
    let (verdict, mut stream) = scene.greet(&scene.hello(Target::Raft));
    assert_eq!(verdict.map(drop), Ok(()));
    assert!(scene.broker.open_descriptors() < descriptors + 400);
    let heartbeat = frame(
        FrameKind::Message,
        &archive::encode(&PeerMessage::Heartbeat(Heartbeat::default())),
    );
    stream.write_all(&heartbeat.repeat(50_000)).unwrap();
    stream.shutdown(std::net::Shutdown::Write).unwrap();
    stream.read_to_end(&mut Vec::new()).unwrap();
    assert!(scene.broker.resident_bytes() < resident_bytes + (32 << 20));
    scene.finish();
}
