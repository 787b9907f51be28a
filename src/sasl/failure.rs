//! Why a login is refused. These texts are for the broker's log: a client must not learn whether a user exists.

/// Why a login failed. No variant holds a secret. An unknown user's name is left out, because it may be a password typed in the wrong place.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoginFailure {
    #[error("malformed message: {0}")]
    Malformed(&'static str),
    #[error("the user does not exist or has no credential for this mechanism")]
    UnknownUser,
    #[error("wrong password for user {0:?}")]
    WrongPassword(String),
    #[error("the client asked to act as another user (authzid)")]
    OtherAuthorizationId,
    #[error("the final SCRAM message has the wrong nonce, so it may be a replay")]
    WrongNonce,
    #[error("delegation tokens are not supported")]
    DelegationToken,
    #[error("OAUTHBEARER is not in sasl.enabled.mechanisms")]
    TokensDisabled,
    #[error("invalid token: {0}")]
    Token(#[from] TokenError),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error("it is not a JWT")]
    Malformed,
    #[error("it is too large")]
    TooLarge,
    #[error("it is unsigned")]
    Unsigned,
    #[error("its algorithm is not one of RS256/384/512, PS256/384/512, ES256/384 and EdDSA")]
    UnsupportedAlgorithm,
    #[error("its header lists critical extensions")]
    CriticalExtension,
    #[error("the key set at sasl.oauthbearer.jwks.endpoint.url has no key for its kid and alg")]
    UnknownKey,
    #[error("its signature is wrong")]
    WrongSignature,
    #[error("it has no exp claim")]
    NoExpiry,
    #[error("it has expired")]
    Expired,
    #[error("it is not valid yet (nbf)")]
    NotYetValid,
    #[error("its iss claim differs from sasl.oauthbearer.expected.issuer")]
    WrongIssuer,
    #[error("its aud claim has none of sasl.oauthbearer.expected.audience")]
    WrongAudience,
    #[error("the claim named by sasl.oauthbearer.sub.claim.name is missing or empty")]
    NoSubject,
}
