//! Creates the SCRAM users of `sasl.scram.initial.users.file`, once in the life of a cluster.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use corelog_base::config::{BrokerConfig, INITIAL_USERS_FILE, parse_properties};
use corelog_base::model::ScramMechanism;
use corelog_controller::{ControllerCommand, ScramChange};
use corelog_io::answer::answer;
use corelog_io::{executor, fs};
use corelog_metadata::MetadataImage;
use corelog_sasl::scram;
use corelog_server::connection_rules::ConnectionRules;

use super::controller_executor::ControllerExecutor;

const USER_COUNT_MAX: usize = 100;
const NAME_BYTES_MAX: usize = 255;

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// An invalid `sasl.scram.initial.users.file`. `reason` never quotes the file, because a mistyped line may put a password where a name belongs.
#[derive(Debug, thiserror::Error)]
#[error("{INITIAL_USERS_FILE}={}: {reason}", path.display())]
pub struct InitialUsersError {
    path: PathBuf,
    reason: String,
}

/// Reads the initial users file and hashes its passwords, unless the cluster has ever had a SCRAM user. Each user gets credentials for both
/// SCRAM-SHA-256 and SCRAM-SHA-512.
pub(super) fn read(
    config: &BrokerConfig,
    image: &MetadataImage,
) -> Result<Vec<ScramChange>, InitialUsersError> {
    let path = config.initial_users_file();
    let Some(path) = path.filter(|_| !image.has_had_scram_credential()) else {
        return Ok(Vec::new());
    };
    let passwords = read_passwords(path)?;
    let changes = passwords.into_iter().map(|(user, password)| {
        let credentials = ScramMechanism::ALL.map(|mechanism| {
            let (salt, iterations) = (scram::new_salt(), scram::ITERATIONS_MIN);
            let salted = scram::salted_password(mechanism, &password, &salt, iterations);
            let credential = scram::credential(mechanism, &salted, &salt, iterations);
            (mechanism, Some(credential))
        });
        ScramChange {
            user,
            credentials: credentials.into(),
            is_initial: true,
        }
    });
    Ok(changes.collect())
}

/// Lets the initial users log in before they are stored in the metadata log. A broker may serve clients
/// before the controller has stored them.
pub(super) fn admit(users: &[ScramChange], rules: &ConnectionRules, image: &MetadataImage) {
    rules.admit_initial_users(users);
    if users.is_empty() && rules.offers_scram() && !image.has_had_scram_credential() {
        tracing::warn!(
            "SCRAM is enabled, but the cluster has no SCRAM user: set {INITIAL_USERS_FILE}, which replaces Kafka's --add-scram, \
             or run `corelog user create` with another login"
        );
    }
}

pub(super) fn read_passwords(path: PathBuf) -> Result<BTreeMap<String, String>, InitialUsersError> {
    (fs::read(&path).map_err(|error| error.to_string()))
        .and_then(|bytes| parse(&bytes))
        .map_err(|reason| InitialUsersError { path, reason })
}

fn parse(bytes: &[u8]) -> Result<BTreeMap<String, String>, String> {
    let text = str::from_utf8(bytes).map_err(|_| "the file is not UTF-8")?;
    let entries = parse_properties(text);
    let entries = entries.map_err(|error| format!("line {} is invalid", error.line))?;
    let passwords = BTreeMap::from_iter(entries);
    if !(1..=USER_COUNT_MAX).contains(&passwords.len()) {
        return Err(format!(
            "expected 1 to {USER_COUNT_MAX} lines of USER=PASSWORD"
        ));
    }
    if passwords
        .keys()
        .any(|user| !(1..=NAME_BYTES_MAX).contains(&user.len()))
    {
        return Err(format!("a user name must have 1 to {NAME_BYTES_MAX} bytes"));
    }
    if passwords.values().any(String::is_empty) {
        return Err("a user has no password: expected lines of USER=PASSWORD".into());
    }
    Ok(passwords)
}

/// Stores `users` in the metadata log. Completes once the cluster has had any SCRAM user, whichever node created it. It is safe to cancel
/// and to call again.
pub(super) async fn create(controller: &ControllerExecutor, users: &[ScramChange]) {
    if users.is_empty() {
        return;
    }
    loop {
        let image = controller.find(|state, now| state.view(now)).await.image;
        if image.has_had_scram_credential() {
            return;
        }
        let (sender, replied) = answer();
        let command = ControllerCommand::AlterScramCredentials {
            changes: users.to_vec(),
            reply: Box::new(|results| sender.send(results)),
        };
        controller.update(|state, now| state.submit(command, now));
        match replied.await.map(Result::<Vec<()>, _>::from_iter) {
            Ok(Ok(_)) => return tracing::info!("the cluster has its initial SCRAM users"),
            Ok(Err(error)) => {
                tracing::warn!(%error, "cannot create the initial SCRAM users; retrying")
            }
            Err(_dropped) => {}
        }
        executor::sleep(RETRY_PAUSE).await;
    }
}
