use std::cell::{Cell, RefCell};
use std::io::{IoSlice, Read, Write};
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use super::{DiskFaults, NodeId, Outcome, PowerLoss, World};
use crate::disk::{LogFile, OpenMode};
use crate::executor::{self, sleep, spawn_background, spawn_local, timeout, yield_now};
use crate::fs;
use crate::memory::chunk::ChunkPool;
use crate::net::{self, Connection};
use crate::threads::blocking;
use corelog_base::model::FilePosition;

const MINUTE: Duration = Duration::from_secs(60);
const DISK_BYTES: u64 = 64 << 20;

/// Creates a world with one running node.
fn world(seed: u64) -> (World, NodeId) {
    let world = World::new(seed, true);
    let node = world.add_node(DISK_BYTES);
    world.start_process(node);
    (world, node)
}

/// Runs `main` on the node until it completes.
fn run<T: 'static, M: Future<Output = T> + 'static>(
    world: &World,
    node: NodeId,
    main: impl FnOnce() -> M + 'static,
) -> T {
    let running = world.spawn_on(node, "main", main);
    let outcome = world.run_until(MINUTE, || running.is_finished());
    assert_eq!(outcome, Outcome::Done, "{:?}", world.failure());
    running.join()
}

#[test]
fn a_local_task_runs_to_its_first_wait_at_once_and_a_background_task_later() {
    let (world, node) = world(1);
    run(&world, node, || async {
        let at = Rc::new(Cell::new(0));
        let step = |to: u32| {
            let at = Rc::clone(&at);
            async move {
                at.set(at.get() + to);
                yield_now().await;
                at.set(at.get() + 10 * to);
            }
        };
        let local = spawn_local(step(1));
        let background = spawn_background(step(100));
        assert_eq!(at.get(), 1);
        local.await;
        background.await;
        assert_eq!(at.get(), 1111);
        drop(spawn_local(step(10_000)));
        sleep(Duration::from_millis(1)).await;
        assert_eq!(at.get(), 11_111, "a dropped task went on");
    });
}

#[test]
fn time_is_virtual_and_sleeps_last_their_duration() {
    let (world, node) = world(2);
    let clock = world.clock(node);
    let began = clock.monotonic();
    run(&world, node, || async {
        sleep(Duration::from_secs(30)).await;
        let never = std::future::pending::<()>();
        assert!(timeout(Duration::from_secs(5), never).await.is_err());
    });
    let passed = clock.monotonic().since(began);
    assert!((35_000..35_010).contains(&passed.as_millis()), "{passed:?}");
}

#[test]
fn a_fast_clock_is_fast_for_sleeps_too() {
    let (world, node) = world(3);
    world.set_clock_drift(node, 100_000);
    let clock = world.clock(node);
    let began = clock.monotonic();
    run(&world, node, || sleep(Duration::from_secs(11)));
    assert!(clock.monotonic().since(began).as_millis() >= 11_000);
    assert!((9_990..10_010).contains(&world.now().as_millis()));
}

/// Runs several tasks that record the order in which they are polled.
fn poll_order(seed: u64) -> (Vec<u32>, u64) {
    let (world, node) = world(seed);
    let order = run(&world, node, || async {
        let order = Rc::new(RefCell::new(Vec::new()));
        let tasks: Vec<_> = (0..20)
            .map(|number| {
                let order = Rc::clone(&order);
                spawn_background(async move {
                    for _ in 0..3 {
                        order.borrow_mut().push(number);
                        yield_now().await;
                    }
                })
            })
            .collect();
        for task in tasks {
            task.await;
        }
        order.take()
    });
    (order, world.digest())
}

#[test]
fn the_seed_determines_the_order_of_tasks() {
    assert_eq!(poll_order(7), poll_order(7));
    assert_ne!(poll_order(7), poll_order(8));
}

#[test]
fn bytes_arrive_in_order_and_the_end_after_them() {
    let world = World::new(4, true);
    let (server, client) = (world.add_node(DISK_BYTES), world.add_node(DISK_BYTES));
    world.start_process(server);
    world.start_process(client);
    let address = std::net::SocketAddr::new(server.address(), 9092);
    let sent: Vec<u8> = (0..1_000_000u32).map(|it| (it % 251) as u8).collect();
    let received = world.spawn_on(server, "server", move || async move {
        let listener = net::bind(address, 1).expect("a listener").remove(0).open();
        let accepted = listener.accept().await.expect("a connection");
        let (mut reader, _writer) = accepted.into_connection().split();
        let mut all = Vec::new();
        let mut buffer = vec![0; 100_000];
        loop {
            match reader.read(&mut buffer).await.expect("bytes") {
                0 => return all,
                len => all.extend_from_slice(&buffer[..len]),
            }
        }
    });
    world.run_for(Duration::from_millis(10));
    let to_send = sent.clone();
    let client = world.spawn_on(client, "client", move || async move {
        let (_reader, mut writer) = Connection::connect(address)
            .await
            .expect("a connection")
            .split();
        let mut parts = [IoSlice::new(&to_send[..10]), IoSlice::new(&to_send[10..])];
        writer.write_all(&mut parts, || {}).await.expect("sent");
    });
    let outcome = world.run_until(MINUTE, || received.is_finished());
    assert_eq!(outcome, Outcome::Done, "{:?}", world.failure());
    client.join();
    assert!(received.join() == sent);
}

#[test]
fn the_end_of_a_process_ends_its_connections() {
    let world = World::new(5, true);
    let (server, client) = (world.add_node(DISK_BYTES), world.add_node(DISK_BYTES));
    world.start_process(server);
    world.start_process(client);
    let address = std::net::SocketAddr::new(server.address(), 9092);
    let _server = world.spawn_on(server, "server", move || async move {
        let listener = net::bind(address, 1).expect("a listener").remove(0).open();
        let _connection = listener.accept().await.expect("a connection");
        std::future::pending::<()>().await;
    });
    world.run_for(Duration::from_millis(10));
    let client = world.spawn_on(client, "client", move || async move {
        let (mut reader, _writer) = Connection::connect(address)
            .await
            .expect("a connection")
            .split();
        reader.read(&mut [0; 10]).await.unwrap_or(0)
    });
    world.run_for(Duration::from_millis(10));
    assert!(!client.is_finished());
    world.kill(server);
    assert_eq!(
        world.run_until(MINUTE, || client.is_finished()),
        Outcome::Done
    );
    assert_eq!(client.join(), 0);
}

#[test]
fn the_end_of_a_process_fails_a_write_that_waits_for_it_to_read() {
    for seed in 0..8 {
        let (world, server) = world(seed);
        let client = world.add_node(DISK_BYTES);
        world.start_process(client);
        let address = std::net::SocketAddr::new(server.address(), 9092);
        let _server = world.spawn_on(server, "server", move || async move {
            let _listener = net::bind(address, 1).expect("a listener").remove(0).open();
            std::future::pending::<()>().await;
        });
        world.run_for(Duration::from_millis(10));
        let client = world.spawn_on(client, "client", move || async move {
            let connection = Connection::connect(address).await.expect("a connection");
            let (_reader, mut writer) = connection.split();
            let bytes = vec![0; 1 << 20];
            writer
                .write_all(&mut [IoSlice::new(&bytes)], || {})
                .await
                .is_err()
        });
        world.run_for(Duration::from_millis(10));
        world.kill(server);
        let outcome = world.run_until(MINUTE, || client.is_finished());
        assert!(outcome == Outcome::Done && client.join(), "seed {seed}");
    }
}

const PATH: &str = "/segment";

async fn write_page(byte: u8, syncs: bool) {
    let file = LogFile::open(Path::new(PATH), OpenMode::Create)
        .await
        .expect("a file");
    let mut chunk = ChunkPool::new(0).take(4096);
    chunk.append(&[byte; 4096]);
    let written = file.write(&chunk.freeze(), FilePosition(0)).await;
    written.expect("a write");
    if syncs {
        file.fdatasync().await.expect("a sync");
        let sync = || fs::File::open("/").and_then(|root| root.sync_all());
        blocking::run(sync).await.expect("a sync of the name");
    }
}

fn content(world: &World, node: NodeId) -> Option<Vec<u8>> {
    let read = || fs::read(PATH).ok();
    world.run_on(node, read).expect("a process that lives")
}

fn restart(world: &World, node: NodeId) {
    if world.is_alive(node) {
        world.kill(node);
    }
    world.start_process(node);
}

const NOTHING_KEPT: PowerLoss = PowerLoss {
    names_kept: 0.0,
    changes_kept: 0.0,
    changes_torn: 0.0,
};

#[test]
fn a_kill_loses_nothing_that_was_written_and_a_power_loss_what_was_not_synced() {
    let (world, node) = world(6);
    run(&world, node, || write_page(1, false));
    restart(&world, node);
    assert_eq!(content(&world, node), Some(vec![1; 4096]));
    world.lose_power(node, NOTHING_KEPT);
    restart(&world, node);
    assert_eq!(content(&world, node), None);
    run(&world, node, || write_page(2, true));
    run(&world, node, || write_page(3, false));
    world.lose_power(node, NOTHING_KEPT);
    restart(&world, node);
    assert_eq!(content(&world, node), Some(vec![2; 4096]));
}

#[test]
fn a_kill_inside_a_blocking_call_fails_the_rest_of_it() {
    let mut was_seen = [false; 4];
    for seed in 0..40 {
        let (world, node) = world(seed);
        let made = Rc::new(Cell::new(false));
        let is_over = Rc::clone(&made);
        let _running = world.spawn_on(node, "main", move || async move {
            let work = || {
                for name in ["/a", "/b", "/c"] {
                    // The process has been killed, but its code continues to run.
                    let _ = fs::create_dir(name);
                }
            };
            blocking::run(work).await;
            is_over.set(true);
        });
        world.kill_at_operation(node, 1);
        world.run_for(Duration::from_secs(1));
        assert!(!world.is_alive(node) && !made.get());
        restart(&world, node);
        let names = world.run_on(node, || fs::read_dir("/").expect("the root").count());
        was_seen[names.expect("it lives")] = true;
    }
    assert_eq!(was_seen, [false, true, true, false]);
}

#[test]
fn a_panic_fails_the_world_and_says_where_it_was() {
    let (world, node) = world(9);
    let _running = world.spawn_on(node, "main", || async {
        spawn_local(async { panic!("as planned") }).await;
    });
    assert_eq!(world.run_for(MINUTE), Outcome::Failed);
    let failure = world.failure().expect("a failure");
    assert!(failure.contains("as planned"), "{failure}");
    assert!(failure.contains("simulation"), "{failure}");
}

#[test]
fn a_failing_disk_and_a_full_disk_return_errors() {
    let (world, node) = world(10);
    world.set_disk_faults(
        node,
        DiskFaults {
            fails: 1.0,
            ..DiskFaults::default()
        },
    );
    let failed = world.run_on(node, || fs::create_dir("/a").expect_err("EIO"));
    assert_eq!(failed.and_then(|it| it.raw_os_error()), Some(libc::EIO));
    world.set_disk_faults(node, DiskFaults::default());
    world.set_disk_capacity_bytes(node, 8192);
    let failed = world.run_on(node, || {
        let mut file = fs::File::create("/a").expect("a file");
        file.write_all(&[1; 8192]).expect("room");
        let error = file.write_all(b"x").expect_err("no room");
        let mut bytes = Vec::new();
        let mut file = fs::File::open("/a").expect("the file");
        file.read_to_end(&mut bytes).expect("its bytes");
        assert_eq!(bytes, [1; 8192]);
        error
    });
    assert_eq!(failed.and_then(|it| it.raw_os_error()), Some(libc::ENOSPC));
    assert_eq!(world.disk_used_bytes(node), 8192);
}

#[test]
fn an_executor_exits_with_its_main_task_and_drops_its_other_tasks() {
    let (world, node) = world(11);
    let went_on = Rc::new(Cell::new(false));
    let flag = Rc::clone(&went_on);
    run(&world, node, move || async move {
        spawn_local(async move {
            sleep(Duration::from_secs(1)).await;
            flag.set(true);
        })
        .detach();
        executor::next_tick().await;
    });
    world.run_for(Duration::from_secs(5));
    assert!(!went_on.get());
    assert_eq!(world.task_count(), 0);
}
