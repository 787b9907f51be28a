//! DescribeUserScramCredentials (key 50) and AlterUserScramCredentials (key 51), version 0. KIP-554.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};

use crate::admin_context::AdminContext;
use crate::error_code;
use crate::text::{message, text};
use corelog_base::model::{ScramCredential, ScramMechanism};
use corelog_controller::{ControllerCommand, ScramChange};
use corelog_io::executor;
use corelog_sasl::scram;

type Refusal = (ResponseError, &'static str);

const NAMED_TWICE: Refusal = (
    ResponseError::DuplicateResource,
    "the request names this user more than once; to change both mechanisms, send two requests",
);

/// Handles DescribeUserScramCredentials. A null or empty list of users asks for all users.
pub async fn describe(
    context: impl AdminContext,
    request: DescribeUserScramCredentialsRequest,
    _version: i16,
) -> DescribeUserScramCredentialsResponse {
    let image = context.image();
    let credentials = image.scram_credentials();
    let mut is_repeated = BTreeMap::new();
    for user in request.users.iter().flatten() {
        let entry = is_repeated.entry(user.name.as_str());
        entry.and_modify(|repeated| *repeated = true).or_default();
    }
    if is_repeated.is_empty() {
        is_repeated.extend(credentials.users().map(|user| (user, false)));
    }
    let results = is_repeated.into_iter().map(|(user, is_repeated)| {
        let result = DescribeUserScramCredentialsResult::default().with_user(text(user));
        let infos = credentials.of_user(user).map(|(mechanism, credential)| {
            CredentialInfo::default()
                .with_mechanism(mechanism.code())
                .with_iterations(credential.iterations as i32)
        });
        let infos: Vec<_> = infos.collect();
        let (error, reason) = if is_repeated {
            NAMED_TWICE
        } else if infos.is_empty() {
            (
                ResponseError::ResourceNotFound,
                "the user has no SCRAM credential",
            )
        } else {
            return result.with_error_message(None).with_credential_infos(infos);
        };
        result
            .with_error_code(error.code())
            .with_error_message(message(reason))
    });
    DescribeUserScramCredentialsResponse::default()
        .with_error_message(None)
        .with_results(results.collect())
}

/// Handles AlterUserScramCredentials. Each user gets one result. As in Kafka, a request may change only one credential of a user.
pub async fn alter(
    context: impl AdminContext,
    request: AlterUserScramCredentialsRequest,
    _version: i16,
) -> AlterUserScramCredentialsResponse {
    let deletions = request.deletions.iter();
    let deletions = deletions.map(|deletion| (&deletion.name, deletion.mechanism, None));
    let upsertions = request.upsertions.iter();
    let upsertions = upsertions.map(|new| (&new.name, new.mechanism, Some(new)));
    let mut by_user = BTreeMap::new();
    for (user, mechanism, upsertion) in deletions.chain(upsertions) {
        (by_user.entry(user.as_str()))
            .and_modify(|change| *change = Err(NAMED_TWICE))
            .or_insert_with(|| checked(user, mechanism, upsertion));
        executor::yield_if_needed().await;
    }
    let (mut results, mut users, mut changes) = (Vec::new(), Vec::new(), Vec::new());
    for (user, change) in by_user {
        match change {
            Ok(change) => {
                users.push(user);
                changes.push(change);
            }
            Err((error, reason)) => results.push(result(user, Err((error, reason.into())))),
        }
    }
    if !changes.is_empty() {
        let command = |reply| ControllerCommand::AlterScramCredentials { changes, reply };
        let outcomes = context.controller().ask(command).await;
        for (index, user) in users.into_iter().enumerate() {
            let outcome = match &outcomes {
                Ok(outcomes) => (outcomes[index].as_ref().copied())
                    .map_err(|error| (error_code::of_security_change(error), error.to_string())),
                Err(gone) => Err((ResponseError::NotController, gone.to_string())),
            };
            results.push(result(user, outcome));
        }
    }
    AlterUserScramCredentialsResponse::default().with_results(results)
}

fn result(
    user: &str,
    outcome: Result<(), (ResponseError, String)>,
) -> AlterUserScramCredentialsResult {
    let result = AlterUserScramCredentialsResult::default().with_user(text(user));
    match outcome {
        Ok(()) => result.with_error_message(None),
        Err((error, reason)) => result
            .with_error_code(error.code())
            .with_error_message(message(reason)),
    }
}

fn checked(
    user: &str,
    mechanism: i8,
    upsertion: Option<&ScramCredentialUpsertion>,
) -> Result<ScramChange, Refusal> {
    if user.is_empty() {
        let reason = "the user name is empty";
        return Err((ResponseError::UnacceptableCredential, reason));
    }
    let mechanism = ScramMechanism::from_code(mechanism).ok_or((
        ResponseError::UnsupportedSaslMechanism,
        "unknown SCRAM mechanism",
    ))?;
    let credential = upsertion.map(|new| credential(mechanism, new)).transpose();
    let credential =
        credential.map_err(|reason| (ResponseError::UnacceptableCredential, reason))?;
    Ok(ScramChange {
        user: user.to_owned(),
        credentials: vec![(mechanism, credential)],
        is_initial: false,
    })
}

/// Validates an upsertion and derives the credential to store. The client has already hashed the password, so this takes microseconds.
fn credential(
    mechanism: ScramMechanism,
    new: &ScramCredentialUpsertion,
) -> Result<ScramCredential, &'static str> {
    let iterations = (u32::try_from(new.iterations).ok())
        .filter(|count| (scram::ITERATIONS_MIN..=scram::ITERATIONS_MAX).contains(count))
        .ok_or("the iteration count must be from 4096 to 16384")?;
    if new.salt.is_empty() {
        return Err("the salt is empty");
    }
    if new.salted_password.len() != scram::key_bytes(mechanism) {
        return Err("the salted password has the wrong length for the mechanism");
    }
    let (salted, salt) = (&new.salted_password, &new.salt);
    Ok(scram::credential(mechanism, salted, salt, iterations))
}
