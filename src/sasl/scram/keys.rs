//! Derives SCRAM's keys, proofs and signatures (RFC 5802, section 3).

use std::num::NonZeroU32;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::{digest, hmac, pbkdf2};

use corelog_base::model::{ScramCredential, ScramMechanism};
use corelog_io::random;

/// Kafka's range for the iteration count.
pub const ITERATIONS_MIN: u32 = 4096;
pub const ITERATIONS_MAX: u32 = 16_384;

/// Salts and nonces have the form that Kafka's tools give them: base-36 digits with about 130 random bits.
const RANDOM_DIGIT_COUNT: usize = 26;

fn hmac_algorithm(mechanism: ScramMechanism) -> hmac::Algorithm {
    match mechanism {
        ScramMechanism::Sha256 => hmac::HMAC_SHA256,
        ScramMechanism::Sha512 => hmac::HMAC_SHA512,
    }
}

/// The length of a salted password and of each key.
pub fn key_bytes(mechanism: ScramMechanism) -> usize {
    hmac_algorithm(mechanism).digest_algorithm().output_len()
}

pub(super) fn sign(mechanism: ScramMechanism, key: &[u8], message: &[u8]) -> Vec<u8> {
    let key = hmac::Key::new(hmac_algorithm(mechanism), key);
    hmac::sign(&key, message).as_ref().to_vec()
}

pub(super) fn hash(mechanism: ScramMechanism, bytes: &[u8]) -> Vec<u8> {
    let algorithm = hmac_algorithm(mechanism).digest_algorithm();
    digest::digest(algorithm, bytes).as_ref().to_vec()
}

pub(super) fn xor(left: &[u8], right: &[u8]) -> Vec<u8> {
    left.iter().zip(right).map(|(a, b)| a ^ b).collect()
}

pub(super) fn client_key(mechanism: ScramMechanism, salted_password: &[u8]) -> Vec<u8> {
    sign(mechanism, salted_password, b"Client Key")
}

/// Hashes a password with PBKDF2. Panics if `iterations` is 0.
pub fn salted_password(
    mechanism: ScramMechanism,
    password: &str,
    salt: &[u8],
    iterations: u32,
) -> Vec<u8> {
    let algorithm = match mechanism {
        ScramMechanism::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
        ScramMechanism::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
    };
    let iterations = NonZeroU32::new(iterations).expect("callers check the iteration count");
    let mut hashed = vec![0; key_bytes(mechanism)];
    let secret = password.as_bytes();
    pbkdf2::derive(algorithm, iterations, salt, secret, &mut hashed);
    hashed
}

/// Derives the credential that a server stores. The credential alone is not enough to log in.
pub fn credential(
    mechanism: ScramMechanism,
    salted_password: &[u8],
    salt: &[u8],
    iterations: u32,
) -> ScramCredential {
    ScramCredential {
        salt: salt.to_vec(),
        stored_key: hash(mechanism, &client_key(mechanism, salted_password)),
        server_key: sign(mechanism, salted_password, b"Server Key"),
        iterations,
    }
}

pub fn is_password_of(stored: &ScramCredential, mechanism: ScramMechanism, password: &str) -> bool {
    let salted = salted_password(mechanism, password, &stored.salt, stored.iterations);
    let stored_key = hash(mechanism, &client_key(mechanism, &salted));
    verify_slices_are_equal(&stored_key, &stored.stored_key).is_ok()
}

/// Builds a fake credential for an unknown user, so that neither the server's challenge nor the time of a check reveals which users exist.
/// The salt is the same for the same `seed` and user. No password matches the keys.
pub fn decoy_credential(mechanism: ScramMechanism, seed: &[u8], user: &str) -> ScramCredential {
    let salt = sign(mechanism, seed, user.as_bytes());
    ScramCredential {
        salt: base36(&salt[..RANDOM_DIGIT_COUNT]).into_bytes(),
        stored_key: vec![0; key_bytes(mechanism)],
        server_key: vec![0; key_bytes(mechanism)],
        iterations: ITERATIONS_MIN,
    }
}

pub fn new_salt() -> Vec<u8> {
    new_nonce().into_bytes()
}

pub(super) fn new_nonce() -> String {
    base36(&random::secret_bytes::<RANDOM_DIGIT_COUNT>())
}

fn base36(bytes: &[u8]) -> String {
    let digit = |byte: &u8| char::from_digit(u32::from(byte % 36), 36);
    bytes.iter().filter_map(digit).collect()
}
