//! The errors of the REST API, with Confluent's codes.

use corelog_schema::SchemaError;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    /// The `error_code` of the response. Its first three digits are the HTTP status.
    pub code: u32,
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Code {
    BadRequest = 400,
    Unauthorized = 401,
    NoRoute = 404,
    WrongMethod = 405,
    SlowBody = 408,
    TooLarge = 413,
    WrongMediaType = 415,
    Busy = 429,
    Starting = 503,
    Denied = 40301,
    NoSubject = 40401,
    NoVersion = 40402,
    NoSchema = 40403,
    SubjectSoftDeleted = 40404,
    SubjectNotSoftDeleted = 40405,
    VersionSoftDeleted = 40406,
    VersionNotSoftDeleted = 40407,
    NoConfig = 40408,
    NoMode = 40409,
    Incompatible = 40901,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidLevel = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    Referenced = 42206,
    InvalidSubject = 42208,
    /// `_schemas` cannot be used until an operator acts.
    Store = 50001,
    /// `_schemas` or the schema worker (the child process that parses schemas) is temporarily unavailable.
    Unavailable = 50002,
}

impl Code {
    pub(crate) fn with(self, message: impl Into<String>) -> ApiError {
        ApiError {
            code: self as u32,
            message: message.into(),
        }
    }
}

impl ApiError {
    pub fn status(&self) -> u16 {
        let status = if self.code < 1000 {
            self.code
        } else {
            self.code / 100
        };
        status as u16
    }

    pub(crate) fn is(&self, code: Code) -> bool {
        self.code == code as u32
    }

    pub(crate) fn no_subject(subject: &str) -> Self {
        Code::NoSubject.with(format!("Subject '{subject}' not found."))
    }

    pub(crate) fn no_version(version: Option<i32>) -> Self {
        Code::NoVersion.with(format!("Version {} not found.", version.unwrap_or(-1)))
    }

    pub(crate) fn loading() -> Self {
        Code::Unavailable.with("This node is loading the schemas.")
    }

    pub(crate) fn no_schema() -> Self {
        Code::NoSchema.with("Schema not found")
    }
}

impl From<SchemaError> for ApiError {
    fn from(error: SchemaError) -> Self {
        match error {
            SchemaError::Unavailable(reason) => Code::Unavailable.with(reason),
            invalid => Code::InvalidSchema.with(format!("Invalid schema: {invalid}")),
        }
    }
}
