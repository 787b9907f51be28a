//! Turns the client's errors into short texts without credentials. S3's error responses repeat the access key and the session token, and
//! Azure's URLs may contain a signature, so neither a response's body nor a URL's query is kept.

use std::env;
use std::error::Error;

use corelog_base::model::Secret;

use crate::error::Failure;
use crate::format::Damage;

const STATUS: &str = "status code: ";
const ERROR_RESPONSE: &str = "returned error response";

/// Shorter secrets are not redacted, because they would match ordinary words.
const SECRET_BYTES_MIN: usize = 6;

/// What must exist for a request to succeed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Expected {
    Bucket,
    Object,
    /// An object of at least this size.
    Bytes(u64),
}

pub(super) fn failure_of(error: &object_store::Error, expected: Expected) -> Failure {
    use object_store::Error::{NotFound, PermissionDenied, Unauthenticated};
    let text = describe(error);
    let is_missing_bucket = text.contains("NoSuchBucket") || text.contains("ContainerNotFound");
    match (error, expected) {
        _ if is_missing_bucket => Failure::Refused(format!("the bucket does not exist ({text})")),
        (NotFound { .. }, Expected::Object | Expected::Bytes(_)) => Failure::NotFound,
        (PermissionDenied { .. } | Unauthenticated { .. }, _) => Failure::Denied(text),
        _ if text.starts_with("HTTP 401") || text.starts_with("HTTP 403") => Failure::Denied(text),
        (_, Expected::Bytes(expected_bytes)) if text.starts_with("HTTP 416") => {
            Damage::TooShort { expected_bytes }.into()
        }
        _ if text.contains("UnknownIssuer") => Failure::Refused(format!(
            "{text}; name the file of the server's CA in AWS_CA_BUNDLE (S3 only) or SSL_CERT_FILE"
        )),
        _ if text.contains("configured region")
            || text.contains("AuthorizationHeaderMalformed") =>
        {
            Failure::Refused(format!("{text}; set AWS_REGION to the bucket's region"))
        }
        _ if is_final(&text) => Failure::Refused(text),
        _ => Failure::Other(text),
    }
}

fn is_final(text: &str) -> bool {
    let status = text
        .strip_prefix("HTTP ")
        .and_then(|rest| rest.get(..3)?.parse::<u16>().ok());
    let passing_codes = [
        "RequestTimeout",
        "IncompleteBody",
        "OperationAborted",
        "ExpiredToken",
    ];
    match status {
        Some(408 | 429) => false,
        Some(300..=499 | 501 | 507) => !passing_codes.iter().any(|code| text.contains(code)),
        _ => false,
    }
}

pub(super) fn describe(error: &(dyn Error + 'static)) -> String {
    let whole = error.to_string();
    let cause = std::iter::successors(Some(error), |error| (*error).source()).last();
    let cause = cause.map(ToString::to_string).unwrap_or_default();
    let variables = env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    let secrets = variables.filter(|(name, _)| is_secret_variable(name));
    summarize(&whole, &cause, secrets.map(|(_, value)| value))
}

fn is_secret_variable(name: &str) -> bool {
    ["AWS_", "AZURE_", "GOOGLE_"]
        .iter()
        .any(|prefix| name.starts_with(prefix))
        && ["KEY", "SECRET", "TOKEN"]
            .iter()
            .any(|word| name.contains(word))
}

fn summarize(whole: &str, cause: &str, secrets: impl Iterator<Item = String>) -> String {
    let between = |start: &str, end: char| whole.split_once(start)?.1.split(end).next();
    let code =
        between("<Code>", '<').filter(|code| code.chars().all(|c| c.is_ascii_alphanumeric()));
    let code = code.map(|code| format!(", {code}")).unwrap_or_default();
    let mut text = if let Some(status) = between(STATUS, ':') {
        format!("HTTP {status}{code}")
    } else if whole.contains(ERROR_RESPONSE) {
        format!("an error response{code}")
    } else {
        let cause = without_quotation(cause);
        let words = cause
            .split_whitespace()
            .map(|word| word.split('?').next().unwrap_or_default());
        words.collect::<Vec<_>>().join(" ")
    };
    for secret in secrets.filter(|secret| secret.len() >= SECRET_BYTES_MIN) {
        text = text.replace(&secret, Secret::HIDDEN);
    }
    // Without keys, the client asks the instance metadata service, which most machines outside a cloud lack.
    if whole.contains("/latest/api/token")
        || whole.contains("/computeMetadata/")
        || whole.contains("/metadata/identity/")
    {
        return format!(
            "the environment has no credentials, and the instance metadata service gave none: {text}"
        );
    }
    text
}

/// Hides the quoted part of an error message. The JSON parser quotes the text that it rejects, which may be a whole key file.
fn without_quotation(text: &str) -> String {
    let Some((before, rest)) = text.split_once('"') else {
        return text.to_owned();
    };
    let after = rest.rsplit_once('"').map_or("", |(_, after)| after);
    format!("{before}{}{after}", Secret::HIDDEN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_status_and_the_code_of_a_response_are_kept() {
        let whole = "Error performing PUT http://h/b/k in 2ms - Server returned non-2xx status code: 403 Forbidden: \
            <Error><Code>SignatureDoesNotMatch</Code><AWSAccessKeyId>AKIAEXAMPLE</AWSAccessKeyId></Error>";
        assert_eq!(
            summarize(whole, whole, [].into_iter()),
            "HTTP 403 Forbidden, SignatureDoesNotMatch"
        );
    }

    #[test]
    fn status_404_means_a_missing_object_only_if_the_request_needs_one_and_the_bucket_exists() {
        let failure = |body: &str, expected| {
            let error = object_store::Error::NotFound {
                path: "k".into(),
                source: format!("non-2xx status code: 404 Not Found: {body}").into(),
            };
            failure_of(&error, expected).to_string()
        };
        assert_eq!(failure("", Expected::Object), Failure::NotFound.to_string());
        assert_eq!(failure("", Expected::Bucket), "HTTP 404 Not Found");
        assert_eq!(
            failure("<Code>NoSuchBucket</Code>", Expected::Bytes(1)),
            "the bucket does not exist (HTTP 404 Not Found, NoSuchBucket)"
        );
    }

    #[test]
    fn throttling_and_broken_connections_may_pass_but_a_bad_request_or_a_full_store_does_not() {
        let passing = [
            "HTTP 503, SlowDown",
            "HTTP 429",
            "HTTP 400, RequestTimeout",
            "connection reset",
        ];
        assert_eq!(passing.map(is_final), [false; 4]);
        assert_eq!(
            ["HTTP 404, NoSuchUpload", "HTTP 507"].map(is_final),
            [true; 2]
        );
    }

    #[test]
    fn queries_and_the_values_of_secret_variables_are_removed() {
        let cause = "cannot reach https://h/c/k?sig=abc with hunter22";
        let text = summarize("", cause, ["hunter22".to_owned()].into_iter());
        assert_eq!(text, "cannot reach https://h/c/k with [hidden]");
        assert!(is_secret_variable("AWS_SESSION_TOKEN") && !is_secret_variable("AWS_REGION"));
    }
}
