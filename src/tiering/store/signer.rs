//! Signs a request again after `Content-MD5` was added, because S3's signatures and Azure's Shared Key signatures must cover that header.

use object_store::aws::{AwsAuthorizer, AwsCredentialProvider};
use object_store::azure::{AzureAuthorizer, AzureCredentialProvider};
use object_store::client::HttpRequest;

use super::transport::header;

const AUTHORIZATION: &str = "authorization";

#[derive(Clone, Debug)]
pub(super) enum Signer {
    S3(AwsCredentialProvider),
    Azure(AzureCredentialProvider),
    /// Google uses bearer tokens, which do not depend on the request.
    Google,
}

impl Signer {
    /// Replaces the request's signature, from which it takes the region or the account.
    /// A request with a bearer token or without credentials is unchanged.
    pub async fn sign_again(&self, request: &mut HttpRequest) -> object_store::Result<()> {
        let first = header(request.headers(), AUTHORIZATION)
            .unwrap_or_default()
            .to_owned();
        if let Self::S3(provider) = self
            && let Some((scope, _)) = first.split_once("/s3/aws4_request")
            && let Some((_, region)) = scope.rsplit_once('/')
        {
            let credential = provider.get_credential().await?;
            let authorizer = AwsAuthorizer::new(&credential, "s3", region);
            authorizer
                .with_sign_payload(false)
                .try_authorize(request, None)?;
        }
        if let Self::Azure(provider) = self
            && let Some(signature) = first.strip_prefix("SharedKey ")
            && let Some((account, _)) = signature.split_once(':')
        {
            let credential = provider.get_credential().await?;
            request.headers_mut().remove(AUTHORIZATION);
            AzureAuthorizer::new(&credential, account).try_authorize(request)?;
        }
        Ok(())
    }
}
