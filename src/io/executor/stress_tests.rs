//! Stress tests of the event loop and both drivers, which the simulation does not cover. Each test also runs with every fallback for older kernels.

use std::cell::Cell;
use std::future::{pending, poll_fn};
use std::io::{IoSlice, Write};
use std::net::{Ipv4Addr, Shutdown, TcpStream};
use std::path::Path;
use std::rc::Rc;
use std::sync::mpsc;
use std::task::Poll;
use std::time::{Duration, Instant};
use std::{fs, thread};

use futures_lite::future::{self, poll_once};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::runtime::{Runtime, blocking_threads};
use super::scheduler::Scheduler;
use super::*;
use crate::chunk::{Chunk, ChunkPool};
use crate::disk::{LogFile, OpenMode, test_directory};
use crate::driver::readiness::Readiness;
use crate::driver::{Driver, Features};
use crate::mesh::foreign_queue;
use crate::net::{Connection, bind};
use crate::oneshot::oneshot;
use crate::random::test_seed;
use corelog_base::config::IoBackend;
use corelog_base::model::FilePosition;

const PAGE: u64 = 4096;
const MOMENT: Duration = Duration::from_millis(1);

/// Runs `test` with epoll, and also with io_uring unless the machine denies it.
fn for_each_kernel(test: fn(Runtime)) {
    with_backend(IoBackend::Epoll, test);
    if backend::current() == IoBackend::IoUring {
        with_backend(IoBackend::IoUring, test);
    }
}

/// Runs `test` with the features of Linux 5.8, 5.11, 5.15, 5.19 and 6.15. A lost wake-up makes the test hang, which counts as a failure.
fn with_backend(backend: IoBackend, test: fn(Runtime)) {
    let kernel_count = match backend {
        IoBackend::IoUring => 5,
        IoBackend::Epoll => 2,
    };
    for age in 0..kernel_count {
        let features = Features {
            timeout_argument: age > 0,
            worker_limit: age > 1,
            cooperative: age > 2,
            no_iowait: age > 3,
        };
        let (done, is_done) = mpsc::channel();
        thread::spawn(move || {
            let threads = blocking_threads("stress", 2).unwrap();
            let runtime = Runtime::new("stress", backend, features, threads).unwrap();
            assert!(!backend::has_fallen_back_late(), "io_uring is not tested");
            test(runtime);
            done.send(())
        });
        assert_eq!(
            is_done.recv_timeout(Duration::from_secs(300)),
            Ok(()),
            "{backend} {features:?}"
        );
    }
}

/// Waits until the only operation in flight is the poll on the mailbox's eventfd.
async fn until_driver_is_idle() {
    sleep(MOMENT).await;
    while Driver::current().entry_count() > 1 {
        sleep(MOMENT).await;
    }
}

async fn socket_pair() -> (Connection, TcpStream) {
    let listener = bind((Ipv4Addr::LOCALHOST, 0).into(), 1)
        .unwrap()
        .remove(0)
        .open();
    let peer = TcpStream::connect(listener.local_addr()).unwrap();
    peer.set_nodelay(true).unwrap();
    (listener.accept().await.unwrap().into_connection(), peer)
}

fn page_of(pool: &ChunkPool, byte: u8) -> Chunk {
    let mut chunk = pool.take(PAGE as usize);
    chunk.append(&[byte; PAGE as usize]);
    chunk.freeze()
}

fn descriptor_count(path: &Path) -> usize {
    let path = path.canonicalize().unwrap();
    let descriptors = fs::read_dir("/proc/self/fd").unwrap().flatten();
    descriptors
        .filter(|entry| fs::read_link(entry.path()).is_ok_and(|target| target == path))
        .count()
}

#[test]
fn no_wake_up_is_lost_while_an_executor_falls_asleep() {
    for_each_kernel(|runtime| {
        let ((to_echo, mut requests), (to_main, mut echoes)) = (foreign_queue(1), foreign_queue(1));
        let echo = spawn("echo", Core::Unpinned, || {
            spawn_background(async move {
                while let Some(number) = requests.recv().await {
                    to_main.try_send(number).unwrap();
                }
            })
        });
        runtime.run(async move {
            let mut random = StdRng::seed_from_u64(test_seed());
            for number in 0..5_000 {
                to_echo.try_send(number).unwrap();
                (0..random.random_range(0..1_000)).for_each(|_| std::hint::spin_loop());
                assert_eq!(echoes.recv().await, Some(number));
            }
        });
        echo.unwrap().join();
    });
}

#[test]
fn a_task_survives_more_wakers_and_wake_ups_than_fit_into_16_bits() {
    for_each_kernel(|runtime| {
        let mut is_woken = false;
        runtime.run(poll_fn(|cx| {
            if std::mem::replace(&mut is_woken, true) {
                return Poll::Ready(());
            }
            let wakers = vec![cx.waker().clone(); 100_000];
            thread::spawn(|| wakers.into_iter().for_each(|waker| waker.wake()))
                .join()
                .unwrap();
            Poll::Pending
        }));
    });
}

#[test]
fn the_executor_does_not_sleep_while_cancelled_tasks_wake_others() {
    for_each_kernel(|runtime| {
        runtime.run(async {
            let (sender, dropped) = oneshot::<()>();
            let mut chain = spawn_local(async {
                let _held = sender;
                pending::<()>().await;
            });
            for _ in 0..100 {
                chain = spawn_local(chain);
            }
            drop(chain);
            assert!(dropped.await.is_err());
        });
    });
}

#[test]
fn a_detached_task_is_dropped_when_another_thread_drops_its_last_waker() {
    for_each_kernel(|runtime| {
        runtime.run(async {
            let (sender, dropped) = oneshot::<()>();
            let task = spawn_local(poll_fn(move |cx| {
                let (_held, waker) = (&sender, cx.waker().clone());
                thread::spawn(move || {
                    thread::sleep(MOMENT);
                    drop(waker);
                });
                Poll::<()>::Pending
            }));
            task.detach();
            assert!(dropped.await.is_err());
        });
    });
}

#[test]
fn busy_tasks_of_either_priority_starve_nothing_and_do_not_prevent_the_exit() {
    for_each_kernel(|runtime| {
        runtime.run(async {
            let spin = async || loop {
                yield_if_needed().await;
            };
            spawn_local(spin()).detach();
            spawn_background(spin()).detach();
            let work = async || {
                sleep(MOMENT).await;
                let directory = crate::blocking::run(test_directory).await;
                LogFile::open(&directory.path().join("log"), OpenMode::CreateNew)
                    .await
                    .is_ok()
            };
            assert_eq!(
                future::zip(work(), spawn_background(work())).await,
                (true, true)
            );
        });
    });
}

#[test]
fn timers_never_fire_early_and_dropped_timers_leave_nothing() {
    for_each_kernel(|runtime| {
        runtime.run(async {
            let mut random = StdRng::seed_from_u64(test_seed());
            let start = |_| {
                let duration = Duration::from_micros(random.random_range(0..20_000));
                spawn_local(timeout(Duration::MAX, async move {
                    let started = Instant::now();
                    sleep(duration).await;
                    started.elapsed() >= duration
                }))
            };
            for task in (0..2_000).map(start).collect::<Vec<_>>() {
                assert_eq!(task.await, Ok(true));
            }
            until_driver_is_idle().await;
        });
    });
}

#[test]
fn more_operations_than_both_queues_hold_all_complete_or_are_cancelled() {
    for_each_kernel(|runtime| {
        runtime.run(async {
            let (reader, mut writer) = std::io::pipe().unwrap();
            let mut polls: Vec<_> = (0..6_000).map(|_| Readiness::to_read(&reader)).collect();
            sleep(MOMENT).await;
            polls.truncate(3_000);
            while Driver::current().entry_count() > 3_001 {
                sleep(MOMENT).await;
            }
            for poll in &mut polls {
                assert!(poll_once(poll).await.is_none());
            }
            writer.write_all(b"x").unwrap();
            for poll in polls {
                poll.await;
            }
            until_driver_is_idle().await;
        });
    });
}

#[test]
fn abandoned_file_operations_finish_and_leak_nothing() {
    for_each_kernel(|runtime| {
        let (directory, pool) = (test_directory(), ChunkPool::new(1 << 20));
        let path = directory.path().join("log");
        runtime.run(async {
            let file = LogFile::open(&path, OpenMode::CreateNew).await.unwrap();
            file.allocate(0..600 * PAGE).await.unwrap();
            for page in 0..600 {
                let position = FilePosition(page * PAGE);
                assert!(poll_once(file.read(position, 100)).await.is_none());
                assert!(
                    poll_once(file.write(&page_of(&pool, page as u8), position))
                        .await
                        .is_none()
                );
                if page % 50 == 0 {
                    let mut open = Box::pin(LogFile::open(&path, OpenMode::ReadOnly));
                    assert!(poll_once(&mut open).await.is_none());
                    // For the last pages, wait a moment, so that the `open` future is dropped after its operation has completed.
                    sleep(MOMENT * u32::from(page > 400)).await;
                }
            }
            drop(file);
            until_driver_is_idle().await;
        });
        assert_eq!((pool.bytes_in_use(), descriptor_count(&path)), (0, 0));
        let expected = (0..600).flat_map(|page| [page as u8; PAGE as usize]);
        assert!(fs::read(path).unwrap().into_iter().eq(expected));
    });
}

#[test]
fn an_executor_exits_although_a_write_hangs_and_never_reuses_its_buffer() {
    // Only io_uring can write to a pipe at a position. With epoll, a thread owns the buffer of its call.
    if backend::current() == IoBackend::Epoll {
        return with_backend(IoBackend::Epoll, serve_beside_hung_calls_and_exit);
    }
    with_backend(IoBackend::IoUring, |runtime| {
        let (pool, (_reader, writer)) = (ChunkPool::new(1 << 20), std::io::pipe().unwrap());
        let pipe = std::sync::Arc::new(writer.into());
        runtime.run(async {
            for _ in 0..300 {
                poll_once(crate::driver::file::write(&pipe, &page_of(&pool, 1), 0)).await;
            }
        });
        assert!(pool.bytes_in_use() > 0);
    });
}

/// Opening a FIFO blocks until it has a writer, as any call does on a hung disk.
fn serve_beside_hung_calls_and_exit(runtime: Runtime) {
    let directory = test_directory();
    let [hung, healthy] = ["hung", "healthy"].map(|disk| {
        let partition = directory.path().join(disk).join("topic-0");
        fs::create_dir_all(&partition).unwrap();
        partition.join("log")
    });
    rustix::fs::mkfifoat(rustix::fs::CWD, &hung, rustix::fs::Mode::RWXU).unwrap();
    runtime.run(async {
        for _ in 0..1_000 {
            assert!(
                poll_once(LogFile::open(&hung, OpenMode::ReadOnly))
                    .await
                    .is_none()
            );
        }
        let file = LogFile::open(&healthy, OpenMode::CreateNew).await.unwrap();
        file.write(&page_of(&ChunkPool::new(0), 7), FilePosition::ZERO)
            .await
            .unwrap();
        file.fdatasync().await.unwrap();
        assert_eq!(*file.read(FilePosition::ZERO, 3).await.unwrap(), [7; 3]);
        assert!(Driver::current().entry_count() >= 1_000);
        assert!(fs::read_dir("/proc/self/task").unwrap().count() < 1_000);
    });
    fs::OpenOptions::new().write(true).open(hung).unwrap();
}

#[test]
fn calls_on_a_hung_disk_take_few_threads_and_delay_neither_another_disk_nor_the_exit() {
    with_backend(IoBackend::Epoll, serve_beside_hung_calls_and_exit);
}

#[test]
fn a_reader_and_a_writer_wait_on_one_socket_whose_number_was_used_before() {
    for_each_kernel(|runtime| {
        runtime.run(async {
            for _ in 0..100 {
                let (socket, mut peer) = std::os::unix::net::UnixStream::pair().unwrap();
                let mut readable = Readiness::to_read(&socket);
                Readiness::to_write(&socket).await;
                assert!(poll_once(&mut readable).await.is_none());
                peer.write_all(b"x").unwrap();
                readable.await;
                let abandoned = Readiness::to_read(&peer);
                drop((peer, abandoned));
            }
            until_driver_is_idle().await;
        });
    });
}

/// Runs the calling test again in a child process, and returns true only there.
fn is_alone_in_process(test: &str) -> bool {
    const CHILD: &str = "CORELOG_TEST_LOCKED_MEMORY";
    if std::env::var_os(CHILD).is_some() {
        return true;
    }
    let mut child = std::process::Command::new(std::env::current_exe().unwrap());
    let output = child.arg(test).env(CHILD, "1").output().unwrap();
    assert!(
        String::from_utf8_lossy(&output.stdout).contains(" 1 passed"),
        "{output:?}"
    );
    false
}

fn limit_locked_memory(bytes: u64) {
    let limit = rustix::process::Rlimit {
        current: Some(bytes),
        maximum: Some(bytes),
    };
    rustix::process::setrlimit(rustix::process::Resource::Memlock, limit).unwrap();
}

#[test]
fn an_executor_uses_epoll_if_the_locked_memory_is_gone_after_the_trial() {
    if !is_alone_in_process("locked_memory_is_gone_after_the_trial") {
        return;
    }
    let selected = backend::select(None, 1).unwrap().backend();
    limit_locked_memory(0);
    block_on(sleep(MOMENT));
    assert_eq!(backend::current(), IoBackend::Epoll);
    assert_eq!(
        backend::has_fallen_back_late(),
        selected == IoBackend::IoUring
    );
}

#[test]
fn glommios_unused_buffers_lock_no_memory() {
    if !is_alone_in_process("glommios_unused_buffers") {
        return;
    }
    limit_locked_memory(backend::raise_locked_memory_limit().unwrap_or(8 << 20));
    block_on(async {
        let status = fs::read_to_string("/proc/self/status").unwrap();
        let pinned = status
            .lines()
            .find(|line| line.starts_with("VmPin:"))
            .unwrap();
        let is_old_kernel = backend::current() == IoBackend::IoUring
            && !Driver::current().can_unregister_while_busy();
        assert!(is_old_kernel || pinned.ends_with(" 0 kB"), "{pinned}");
    });
}

#[test]
fn reads_that_time_out_lose_no_byte() {
    for_each_kernel(|runtime| {
        runtime.run(async {
            let (connection, mut peer) = socket_pair().await;
            let sent: Vec<u8> = (0..50_000_u32).map(|index| (index % 251) as u8).collect();
            let expected = sent.clone();
            thread::spawn(move || {
                for piece in sent.chunks(100) {
                    peer.write_all(piece).unwrap();
                    thread::sleep(Duration::from_micros(20));
                }
            });
            let ((mut reader, _writer), mut received) = (connection.split(), Vec::new());
            let (mut random, mut buffer) = (StdRng::seed_from_u64(test_seed()), [0; 150]);
            loop {
                let limit = Duration::from_micros(random.random_range(0..100));
                match timeout(limit, reader.read(&mut buffer))
                    .await
                    .map(Result::unwrap)
                {
                    Ok(0) => break,
                    Ok(bytes) => received.extend_from_slice(&buffer[..bytes]),
                    Err(Elapsed) => {}
                }
            }
            assert!(received == expected);
        });
    });
}

#[test]
fn a_full_socket_whose_peer_has_finished_sending_does_not_spin() {
    for_each_kernel(|runtime| {
        runtime.run(async {
            let (connection, peer) = socket_pair().await;
            peer.shutdown(Shutdown::Write).unwrap();
            let ((_reader, mut writer), sends) = (connection.split(), Rc::new(Cell::new(0)));
            let bytes = vec![0; 64 << 20];
            let parts = &mut [IoSlice::new(&bytes)];
            let writing = writer.write_all(parts, || sends.update(|count| count + 1));
            assert!(timeout(100 * MOMENT, writing).await.is_err());
            // Each wait for socket space costs two polls of the task. Many more polls would mean that the task spins.
            assert!(Scheduler::current().unwrap().run_count() < 2 * sends.get() + 20);
        });
    });
}

#[test]
fn a_dropped_listener_frees_its_port_at_once() {
    for_each_kernel(|runtime| {
        runtime.run(async {
            let listener = bind((Ipv4Addr::LOCALHOST, 0).into(), 1)
                .unwrap()
                .remove(0)
                .open();
            let address = listener.local_addr();
            assert!(timeout(MOMENT, listener.accept()).await.is_err());
            drop(listener);
            bind(address, 1).unwrap();
        });
    });
}
