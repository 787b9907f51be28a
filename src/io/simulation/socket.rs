//! One end of a simulated connection, as the owning process uses it.

use std::io::{self, IoSlice};
use std::task::{Context, Poll, Waker};

use rand::RngExt;

use super::context::{world, world_if_any};
use super::network::{ConnectionId, End, Packet};
use super::world::State;

/// The most unread bytes in one direction of a connection.
const UNREAD_BYTES_MAX: usize = 256 << 10;

/// One end of a simulated TCP connection. Dropping it closes that end.
#[derive(Debug)]
pub(crate) struct SimulatedStream {
    connection: ConnectionId,
    /// The index of this end in the connection: 0 or 1.
    at: usize,
}

impl SimulatedStream {
    pub(super) fn new(connection: ConnectionId, at: usize) -> Self {
        Self { connection, at }
    }

    pub fn poll_read(&self, cx: &mut Context<'_>, out: &mut [u8]) -> Poll<io::Result<usize>> {
        let world = world();
        let (result, woken) = {
            let state = &mut *world.state.borrow_mut();
            state.count_io_call();
            // Sometimes return fewer bytes than have arrived, as a real read may.
            let is_short = state.rng.random_bool(0.1);
            let part: f64 = state.rng.random();
            let Some(it) = state.network.connections.get_mut(&self.connection) else {
                return Poll::Ready(Ok(0));
            };
            let end = &mut it.ends[self.at];
            if !end.arrived.is_empty() {
                let mut len = out.len().min(end.arrived.len());
                if is_short {
                    len = ((len as f64 * part) as usize).max(1);
                }
                io::Read::read_exact(&mut end.arrived, &mut out[..len])
                    .expect("so much has arrived");
                let writer = it.ends[1 - self.at].writer.take();
                (Poll::Ready(Ok(len)), writer)
            } else if end.is_reset {
                let error = io::Error::from_raw_os_error(libc::ECONNRESET);
                (Poll::Ready(Err(error)), None)
            } else if end.has_ended {
                (Poll::Ready(Ok(0)), None)
            } else {
                end.reader = Some(cx.waker().clone());
                (Poll::Pending, None)
            }
        };
        wake(woken);
        result
    }

    /// Returns the number of bytes sent. Waits only if no byte can be sent.
    pub fn poll_write(
        &self,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let world = world();
        let state = &mut *world.state.borrow_mut();
        state.count_io_call();
        let all_bytes: usize = parts.iter().map(|part| part.len()).sum();
        let is_short = state.rng.random_bool(0.1);
        let part: f64 = state.rng.random();
        let Some(it) = state.network.connections.get_mut(&self.connection) else {
            return Poll::Ready(Err(io::Error::from_raw_os_error(libc::EPIPE)));
        };
        let here = it.ends[self.at].here;
        let end = &mut it.ends[self.at];
        if end.is_reset || end.is_finished {
            return Poll::Ready(Err(io::Error::from_raw_os_error(libc::EPIPE)));
        }
        let peer = &it.ends[1 - self.at];
        let room = UNREAD_BYTES_MAX.saturating_sub(peer.arrived.len() + peer.in_flight_bytes);
        if room == 0 {
            it.ends[self.at].writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let mut len = all_bytes.min(room);
        if is_short {
            len = ((len as f64 * part) as usize).max(1);
        }
        // A process that was just killed sends nothing, although its write reports success.
        if state.runs(here) {
            let mut bytes = Vec::with_capacity(len);
            for part in parts {
                let left = len - bytes.len();
                bytes.extend_from_slice(&part[..left.min(part.len())]);
            }
            state.trace.note((self.connection, self.at, &bytes));
            state.send(self.connection, self.at, Packet::Bytes(bytes));
        }
        Poll::Ready(Ok(len))
    }

    pub fn has_ended(&self) -> bool {
        let world = world();
        let mut state = world.state.borrow_mut();
        (self.end(&mut state)).is_none_or(|end| end.has_ended || end.is_reset)
    }

    /// Shuts down the write side.
    pub fn finish(&self) {
        if let Some(world) = world_if_any()
            && let Ok(mut state) = world.state.try_borrow_mut()
        {
            self.send_end(&mut state);
        }
    }

    /// Closes the connection. The local reader and writer see the end of the stream immediately.
    pub fn close(&self) {
        let Some(world) = world_if_any() else { return };
        let mut woken = [None, None];
        if let Ok(mut state) = world.state.try_borrow_mut() {
            self.send_end(&mut state);
            if let Some(end) = self.end(&mut state) {
                end.has_ended = true;
                woken = [end.reader.take(), end.writer.take()];
            }
        }
        woken.into_iter().for_each(wake);
    }

    /// Sets how many bytes must arrive before a waiting read is woken.
    pub fn set_low_water(&self, bytes: usize) {
        let world = world();
        let woken = {
            let mut state = world.state.borrow_mut();
            self.end(&mut state).and_then(|end| {
                end.low_water_bytes = bytes.clamp(1, UNREAD_BYTES_MAX / 2);
                if end.arrived.is_empty() {
                    None
                } else {
                    end.wake_reader_if_due()
                }
            })
        };
        wake(woken);
    }

    fn end<'a>(&self, state: &'a mut State) -> Option<&'a mut End> {
        let it = state.network.connections.get_mut(&self.connection)?;
        Some(&mut it.ends[self.at])
    }

    fn send_end(&self, state: &mut State) {
        let Some(end) = self.end(state) else { return };
        if end.is_finished {
            return;
        }
        end.is_finished = true;
        let here = end.here;
        if state.runs(here) {
            state.send(self.connection, self.at, Packet::End);
        }
    }
}

impl Drop for SimulatedStream {
    fn drop(&mut self) {
        let Some(world) = world_if_any() else { return };
        let Ok(mut state) = world.state.try_borrow_mut() else {
            return;
        };
        let state = &mut *state;
        let Some(end) = self.end(state) else { return };
        let has_unread = !end.arrived.is_empty();
        let here = end.here;
        if state.runs(here) {
            self.send_end(state);
            if has_unread {
                state.send(self.connection, self.at, Packet::Reset);
            }
            if let Some(end) = self.end(state) {
                end.is_open = false;
            }
        }
        state.network.forget_if_over(self.connection);
    }
}

fn wake(waker: Option<Waker>) {
    if let Some(waker) = waker {
        waker.wake();
    }
}
