//! The broker's only way to parse a schema: blocking calls into a child process.
//!
//! The parsers can panic, overflow the stack, or need exponential time or memory. In a child process with limits, that fails one request.

mod child;
mod messages;
mod oom_score;
mod process;

use std::sync::{Mutex, PoisonError};

use serde::de::DeserializeOwned;

use crate::error::SchemaError;
use crate::model::{Direction, Format, Identity, Normalization, Policy, Printed, Schema};
pub use child::serve_parent;
use messages::Request;
pub use messages::{Body, Decoded};
use process::{Failure, Process};

/// The hidden subcommand with which the executable must call [`serve_parent`].
pub const WORKER_COMMAND: &str = "schema-worker";

/// A handle to the worker process, which starts at the first call and again after it has exited. Calls from several threads run one at a time, so
/// the callers must limit how many threads wait. The process inherits the CPU affinity and the priority of the thread that starts it.
#[derive(Debug)]
pub struct Worker(Place);

#[derive(Debug)]
enum Place {
    Child(Mutex<Option<Process>>),
    ThisProcess,
}

impl Worker {
    /// Runs each call in a child process, which is this executable with [`WORKER_COMMAND`].
    pub fn child_process() -> Self {
        Self(Place::Child(Mutex::new(None)))
    }

    /// Runs each call in this process, without limits on time and memory. For tests whose executable is not `corelog`.
    pub fn in_process() -> Self {
        Self(Place::ThisProcess)
    }

    /// Validates the schema and returns the text to store.
    pub fn print(&self, schema: &Schema, normalize: bool) -> Result<Printed, SchemaError> {
        let normalization = if normalize {
            Normalization::ByClient
        } else {
            Normalization::Off
        };
        Ok(self.identify(schema, normalization)?.printed)
    }

    /// Like [`Self::print`], but also returns the data that is needed to find an equal schema among the stored ones.
    pub fn identify(
        &self,
        schema: &Schema,
        normalization: Normalization,
    ) -> Result<Identity, SchemaError> {
        schema.check_size()?;
        self.call(&Request::Identify {
            schema: schema.clone(),
            normalization,
        })
    }

    /// The reasons why `new` is incompatible with `old`. Each names a field and a rule.
    pub fn incompatibilities(
        &self,
        new: &Schema,
        old: &Schema,
        direction: Direction,
        policy: Policy,
    ) -> Result<Vec<String>, SchemaError> {
        self.call(&Request::Compare {
            new: new.clone(),
            old: old.clone(),
            direction,
            policy,
        })
    }

    /// Like [`Self::identify`], for the Protobuf schema of a producer that does not count map entries in its message indexes.
    pub fn identify_without_map_indexes(
        &self,
        schema: &Schema,
        normalization: Normalization,
    ) -> Result<Identity, SchemaError> {
        self.call(&Request::IdentifyWithoutMapIndexes(
            schema.clone(),
            normalization,
        ))
    }

    /// The text for `?format=serialized`: a base64 `FileDescriptorProto` for Protobuf, and the unchanged text otherwise.
    pub fn serialized(&self, schema: &Schema) -> Result<String, SchemaError> {
        if schema.format != Format::Protobuf {
            return Ok(schema.text.clone());
        }
        self.call(&Request::Serialize(schema.clone()))
    }

    /// The text for `?format=resolved`: an Avro schema with its references written out, and the unchanged text otherwise.
    pub fn resolved(&self, schema: &Schema) -> Result<String, SchemaError> {
        if schema.format != Format::Avro {
            return Ok(schema.text.clone());
        }
        self.call(&Request::Inline(schema.clone()))
    }

    /// Returns one result for each body, in order.
    pub fn decode(
        &self,
        schema: &Schema,
        bodies: Vec<Body>,
    ) -> Result<Vec<Result<Decoded, SchemaError>>, SchemaError> {
        self.call(&Request::Decode {
            schema: schema.clone(),
            bodies,
        })
    }

    fn call<T: DeserializeOwned>(&self, request: &Request) -> Result<T, SchemaError> {
        let request = serde_json::to_vec(request).expect("a request has only string keys");
        messages::FRAME_BYTES.check(request.len())?;
        let response = match &self.0 {
            Place::ThisProcess => child::answer_on_own_thread(&request),
            Place::Child(slot) => exchange(
                &mut slot.lock().unwrap_or_else(PoisonError::into_inner),
                &request,
            )?,
        };
        serde_json::from_slice(&response).map_err(|error| unavailable(&error))?
    }
}

fn exchange(slot: &mut Option<Process>, request: &[u8]) -> Result<Vec<u8>, SchemaError> {
    loop {
        let is_new = slot.is_none();
        let mut process = match slot.take() {
            Some(process) => process,
            None => Process::start().map_err(|error| unavailable(&error))?,
        };
        match process.exchange(request) {
            Ok(response) => {
                *slot = Some(process);
                return Ok(response);
            }
            // The process exited while it was idle, so retry with a new one.
            Err(Failure::NotReceived(_)) if !is_new => {}
            Err(Failure::NotReceived(error)) => return Err(unavailable(&error)),
            Err(Failure::NotAnswered(error)) => return Err(error),
        }
    }
}

fn unavailable(cause: &dyn std::fmt::Display) -> SchemaError {
    SchemaError::Unavailable(format!(
        "the process that parses schemas is unavailable: {cause}"
    ))
}
