//! Keeps the S3 client from panicking on a malformed token in the file that `AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE` names.
//!
//! The client rereads that file whenever it fetches credentials, and panics if the token is not a valid HTTP header value.

use std::fs;
use std::sync::Arc;

use async_trait::async_trait;
use object_store::CredentialProvider;
use object_store::aws::{AwsCredential, AwsCredentialProvider};

use crate::error::OpenError;

pub(super) const VARIABLE: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";

/// Fails if the token file contains a control character. An unreadable file passes, because the S3 client reports that error itself.
pub(super) fn check(path: &str) -> Result<(), OpenError> {
    if fs::read_to_string(path).is_ok_and(|token| token.contains(char::is_control)) {
        return Err(OpenError::Variable {
            name: VARIABLE.to_owned(),
            reason: "names a file that contains a line break or another control character".into(),
        });
    }
    Ok(())
}

/// Wraps `provider`, so that fetching credentials fails while the file at `path` does not pass [`check`].
pub(super) fn guard(provider: AwsCredentialProvider, path: &str) -> AwsCredentialProvider {
    let path = path.to_owned();
    Arc::new(GuardedProvider { provider, path })
}

#[derive(Debug)]
struct GuardedProvider {
    provider: AwsCredentialProvider,
    path: String,
}

#[async_trait]
impl CredentialProvider for GuardedProvider {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        check(&self.path).map_err(|error| object_store::Error::Generic {
            store: "S3",
            source: error.into(),
        })?;
        self.provider.get_credential().await
    }
}
