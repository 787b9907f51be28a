//! Why reports give no inputs for sizing.

use std::path::PathBuf;

use crate::store::collection::CollectionError;
use crate::store::stored::StoredError;

#[derive(Debug, thiserror::Error)]
pub enum MeasuredError {
    #[error("--from {0}")]
    Collection(#[from] CollectionError),
    #[error("--from {0}")]
    Report(#[from] StoredError),
    #[error(
        "--from: {first} and {second} measured different set-ups: {what} is {of_first} in the first and {of_second} in the second"
    )]
    Different {
        first: PathBuf,
        second: PathBuf,
        what: &'static str,
        of_first: String,
        of_second: String,
    },
    #[error(
        "--from {path}: the run shows no rate that lasts, because {why}; repeat it with a lower --rate or --rate search"
    )]
    NoLastingRate { path: PathBuf, why: String },
    #[error("--from {path}: the report has no data for sizing: {missing}")]
    Nothing { path: PathBuf, missing: String },
    #[error(
        "--from {path}: a versus report measured two brokers, so it must be the only --from; name one side's run directories instead"
    )]
    VersusNotAlone { path: PathBuf },
    #[error("--case needs a report of versus or reproduce in --from")]
    CaseWithoutSeries,
}
