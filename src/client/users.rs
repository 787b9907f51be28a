//! Lists, sets and deletes the SCRAM credentials of users (KIP-554).

use std::num::NonZeroU16;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, ApiKey, DescribeUserScramCredentialsRequest,
};
use kafka_protocol::protocol::StrBytes;

use super::cluster::Cluster;
use super::error::ClientError;
use corelog_base::model::ScramMechanism;
use corelog_sasl::scram;

/// The part of a SCRAM credential that DescribeUserScramCredentials returns.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UserCredential {
    pub user: String,
    pub mechanism: ScramMechanism,
    pub iterations: i32,
}

impl Cluster {
    /// The credentials of one user or of all users, ordered by user and mechanism. An unknown user has none.
    pub fn scram_credentials(
        &mut self,
        only: Option<&str>,
    ) -> Result<Vec<UserCredential>, ClientError> {
        const API: ApiKey = ApiKey::DescribeUserScramCredentials;
        let only = only.map(|user| vec![UserName::default().with_name(text(user))]);
        let request = DescribeUserScramCredentialsRequest::default().with_users(only);
        self.ask(&self.contact(), |broker| {
            let response = broker.call(&request)?;
            let reason = response.error_message.as_deref();
            broker.refuse_error(API, "the users", response.error_code, reason)?;
            let mut credentials = Vec::new();
            for result in &response.results {
                if result.error_code != ResponseError::ResourceNotFound.code() {
                    let (about, reason) = (about(&result.user), result.error_message.as_deref());
                    broker.refuse_error(API, &about, result.error_code, reason)?;
                }
                credentials.extend(result.credential_infos.iter().filter_map(|info| {
                    Some(UserCredential {
                        user: result.user.to_string(),
                        mechanism: ScramMechanism::from_code(info.mechanism)?,
                        iterations: info.iterations,
                    })
                }));
            }
            credentials.sort_by(|a, b| (&a.user, a.mechanism).cmp(&(&b.user, b.mechanism)));
            Ok(credentials)
        })
    }

    /// Creates or replaces a credential. The password is hashed here, but anyone who reads the request can log in as the user: use TLS.
    pub fn set_scram_credential(
        &mut self,
        user: &str,
        mechanism: ScramMechanism,
        password: &str,
        iterations: NonZeroU16,
    ) -> Result<(), ClientError> {
        let (salt, iterations) = (scram::new_salt(), iterations.get());
        let salted = scram::salted_password(mechanism, password, &salt, iterations.into());
        let upsertion = ScramCredentialUpsertion::default()
            .with_name(text(user))
            .with_mechanism(mechanism.code())
            .with_iterations(iterations.into())
            .with_salt(salt.into())
            .with_salted_password(salted.into());
        let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![upsertion]);
        self.alter_credential(user, &request)
    }

    /// Fails if the user has no such credential.
    pub fn delete_scram_credential(
        &mut self,
        user: &str,
        mechanism: ScramMechanism,
    ) -> Result<(), ClientError> {
        let deletion = ScramCredentialDeletion::default()
            .with_name(text(user))
            .with_mechanism(mechanism.code());
        let request = AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion]);
        self.alter_credential(user, &request)
    }

    fn alter_credential(
        &mut self,
        user: &str,
        request: &AlterUserScramCredentialsRequest,
    ) -> Result<(), ClientError> {
        const API: ApiKey = ApiKey::AlterUserScramCredentials;
        let address = self.contact();
        self.ask(&address, |broker| {
            let response = broker.call(request)?;
            let [result] = &response.results[..] else {
                return Err(ClientError::Protocol {
                    address: address.clone(),
                    reason: format!("{API:?} did not return one result for one user"),
                });
            };
            let reason = result.error_message.as_deref();
            broker.refuse_error(API, &about(user), result.error_code, reason)
        })
    }
}

fn text(user: &str) -> StrBytes {
    StrBytes::from_string(user.to_owned())
}

fn about(user: &str) -> String {
    format!("the user '{}'", user.escape_debug())
}
