//! Why the flags of a sweep are refused.

#[derive(Debug, thiserror::Error)]
pub enum SweepError {
    #[error("--sweep varies at most {max} flags, not {got}")]
    TooManyFlags { got: usize, max: usize },
    #[error("the sweep has {got} points; the maximum is {max}")]
    TooManyPoints { got: usize, max: usize },
    #[error("--sweep {name}: no such flag{hint}")]
    Unknown { name: String, hint: String },
    #[error("--sweep {0}: this flag is the same for all points")]
    Fixed(String),
    #[error("--sweep {0}: a secret would appear in the table and in directory names")]
    Secret(String),
    #[error("--sweep names {0} twice; list all its values in one --sweep")]
    Twice(String),
    #[error("{0} is both set and swept; remove one of the two")]
    AlsoSet(String),
    #[error("--sweep {0}: name one config and its values, as in {0}=NAME=A,B")]
    OneConfig(String),
    #[error("--sweep {0}: list at least two values, separated by commas, and no empty value")]
    Values(String),
    #[error("--sweep {name}: the value {value} is listed twice")]
    SameValue { name: String, value: String },
    #[error("--sweep {0}: the values of this flag are false and true")]
    NotBoolean(String),
    #[error("--sweep {point}: {reason}")]
    Point { point: String, reason: String },
}
