//! Errors in TLS configs and stores. None contains a password or a key.

use std::io;

#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A key store or trust store is unusable. `store` names it for the message: its kind and path, or the config that holds it inline.
    #[error("{store}: {problem}")]
    Store {
        store: String,
        problem: StoreProblem,
    },
    #[error("TLS needs a certificate: set ssl.keystore.location")]
    NoKeyStore,
    #[error(
        "ssl.client.auth needs the CA of the clients' certificates: set ssl.truststore.location"
    )]
    NoTrustStore,
    #[error("the system has no CA certificates: set ssl.truststore.location")]
    NoSystemRoots,
    #[error("ssl.enabled.protocols has neither TLSv1.2 nor TLSv1.3")]
    NoProtocol,
    #[error(
        "ssl.cipher.suites has no supported suite for ssl.enabled.protocols; the supported suites are {0}"
    )]
    NoCipherSuite(String),
    #[error("ssl.principal.mapping.rules: {0}")]
    PrincipalRules(String),
    #[error("the certificate of {0} has expired")]
    Expired(String),
}

#[derive(Debug, thiserror::Error)]
pub enum StoreProblem {
    #[error("cannot read it: {0}")]
    Unreadable(#[from] io::Error),
    #[error(
        "the JCEKS format is not supported; convert the file with: keytool -importkeystore -srckeystore {0} -destkeystore {0}.p12 \
         -deststoretype PKCS12"
    )]
    Jks(String),
    #[error("it is neither PEM nor PKCS12 nor JKS")]
    UnknownFormat,
    #[error(
        "it is a certificate in DER; convert it with: openssl x509 -inform DER -in OLD -out NEW"
    )]
    DerCertificate,
    #[error("invalid PKCS12: {0}")]
    Pkcs12(String),
    #[error("a PEM block is cut short or is not base64")]
    Pem,
    #[error("the password in {0} is wrong or missing")]
    Password(&'static str),
    #[error(
        "the private key has OpenSSL's legacy encryption; convert it with: openssl pkcs8 -topk8 -in OLD -out NEW"
    )]
    LegacyEncryption,
    #[error(
        "the private key is encrypted with an obsolete cipher; convert it with: openssl pkcs8 -topk8 -provider legacy -provider default \
         -in OLD -out NEW"
    )]
    ObsoleteCipher,
    #[error("it has no private key")]
    NoKey,
    #[error("it has {0} private keys, but PEM must have one: remove the others")]
    SeveralKeys(usize),
    #[error("it has no certificate")]
    NoCertificate,
    #[error("the private key does not belong to the first certificate or to any other")]
    KeyMismatch,
    #[error("the private key must be RSA of 2048 bits or more, ECDSA or Ed25519")]
    KeyType,
    #[error("{0}")]
    Certificate(String),
}
