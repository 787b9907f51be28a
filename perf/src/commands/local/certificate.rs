//! The self-signed TLS certificate of the temporary brokers. The brokers present it, and both they and the load generator trust it.

use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};

pub fn path_in(directory: &Path) -> PathBuf {
    directory.join("certificate.pem")
}

/// Writes the certificate and key store into `directory`, which only its owner can read. Returns the broker configs that use them for TLS
/// on the client and peer ports.
pub fn create_in(directory: &Path) -> Result<Vec<String>, Box<dyn Error>> {
    let issued = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
    let (certificate, key_store) = (path_in(directory), directory.join("key-store.pem"));
    fs::write(&certificate, issued.cert.pem())?;
    fs::write(
        &key_store,
        issued.signing_key.serialize_pem() + &issued.cert.pem(),
    )?;
    Ok(vec![
        "security.inter.broker.protocol=SSL".to_owned(),
        "ssl.keystore.type=PEM".to_owned(),
        format!("ssl.keystore.location={}", key_store.display()),
        "ssl.truststore.type=PEM".to_owned(),
        format!("ssl.truststore.location={}", certificate.display()),
    ])
}
