//! The worker process itself.

use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::mpsc::sync_channel;
use std::{fs, panic, process, thread};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde::Serialize;

use super::messages::{Body, Decoded, RECEIVED, Request, read_frame, write_frame};
use super::oom_score::OomScore;
use crate::codec::Decoder;
use crate::error::SchemaError;
use crate::model::Schema;
use crate::{avro, limits, parsed, protobuf};

/// The stack of the parsing thread. It is enough for input at the nesting limits, even in a debug build.
const STACK_BYTES: usize = 16 << 20;

/// Answers requests on the socket that is stdin, and returns when the parent has closed it or has died.
pub fn serve_parent() -> io::Result<()> {
    let mut requests = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut responses = requests.try_clone()?;
    let oom_score = OomScore::open();
    restrict_self()?;
    // As in a release build, a panic ends the process.
    panic::set_hook(Box::new(|_| process::abort()));
    // A second thread does the work, so that this thread notices at once when the parent exits.
    let (sender, received) = sync_channel::<Vec<u8>>(1);
    thread::Builder::new()
        .stack_size(STACK_BYTES)
        .spawn(move || {
            for request in received {
                let response = match &oom_score {
                    Some(score) => score.raised_during(|| answer(&request)),
                    None => answer(&request),
                };
                if write_frame(&mut responses, &response).is_err() {
                    process::exit(1);
                }
            }
        })?;
    loop {
        let request = match read_frame(&mut requests) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
            request => request?,
        };
        requests.write_all(&[RECEIVED])?;
        sender.send(request).map_err(io::Error::other)?;
    }
}

fn restrict_self() -> io::Result<()> {
    let _ = fs::write("/proc/self/comm", super::WORKER_COMMAND);
    for (resource, limit) in [
        (Resource::Data, limits::WORKER_MEMORY_BYTES.max as u64),
        (Resource::Core, 0),
        // Without new descriptors, no library can open a file or a socket.
        (Resource::Nofile, 0),
    ] {
        let limit = Some(
            getrlimit(resource)
                .maximum
                .map_or(limit, |maximum| maximum.min(limit)),
        );
        setrlimit(
            resource,
            Rlimit {
                current: limit,
                maximum: limit,
            },
        )?;
    }
    Ok(())
}

/// Handles a request in this process, on a thread with the same stack size as in the worker process.
pub(super) fn answer_on_own_thread(request: &[u8]) -> Vec<u8> {
    thread::scope(|scope| {
        let builder = thread::Builder::new().stack_size(STACK_BYTES);
        let thread = builder
            .spawn_scoped(scope, || answer(request))
            .expect("a test can start a thread");
        thread
            .join()
            .unwrap_or_else(|payload| panic::resume_unwind(payload))
    })
}

fn answer(request: &[u8]) -> Vec<u8> {
    match serde_json::from_slice(request) {
        Ok(Request::Identify {
            schema,
            normalization,
        }) => response(parsed::identify(&schema, normalization)),
        Ok(Request::Inline(schema)) => response(avro::resolved(&schema)),
        Ok(Request::Compare {
            new,
            old,
            direction,
            policy,
        }) => response(parsed::incompatibilities(&new, &old, direction, policy)),
        Ok(Request::IdentifyWithoutMapIndexes(schema, normalization)) => response(
            protobuf::identify_without_map_indexes(&schema, normalization),
        ),
        Ok(Request::Serialize(schema)) => response(protobuf::serialized(&schema)),
        Ok(Request::Decode { schema, bodies }) => response(decode(&schema, &bodies)),
        Err(error) => response::<()>(Err(super::unavailable(&error))),
    }
}

fn response<T: Serialize>(result: Result<T, SchemaError>) -> Vec<u8> {
    serde_json::to_vec(&result).expect("a response has only string keys")
}

fn decode(
    schema: &Schema,
    bodies: &[Body],
) -> Result<Vec<Result<Decoded, SchemaError>>, SchemaError> {
    let decoder = Decoder::new(schema)?;
    let decode_one = |body: &Body| {
        let json = decoder.decode(&body.bytes)?;
        let mut ends = (0..=body.json_bytes_max.min(json.len())).rev();
        let end = ends.find(|&end| json.is_char_boundary(end)).unwrap_or(0);
        Ok(Decoded {
            json: json[..end].to_owned(),
            is_truncated: end < json.len(),
        })
    };
    Ok(bodies.iter().map(decode_one).collect())
}
