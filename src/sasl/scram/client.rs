//! The client's side of a SCRAM exchange.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::NO_CHANNEL_BINDING;
use super::keys::{
    ITERATIONS_MAX, ITERATIONS_MIN, client_key, credential, new_nonce, salted_password, sign, xor,
};
use crate::client_login::ClientLoginError;
use corelog_base::model::ScramMechanism;

/// An exchange that waits for the server's first message.
pub struct Started {
    mechanism: ScramMechanism,
    password: String,
    nonce: String,
    /// The client's first message without its GS2 header (`client-first-message-bare` in RFC 5802).
    bare: String,
}

/// An exchange that waits for the server's signature.
pub struct Proved {
    server_signature: Vec<u8>,
}

impl Started {
    pub fn new(mechanism: ScramMechanism, user: &str, password: &str) -> (Self, Vec<u8>) {
        Self::with_nonce(mechanism, user, password, new_nonce())
    }

    fn with_nonce(
        mechanism: ScramMechanism,
        user: &str,
        password: &str,
        nonce: String,
    ) -> (Self, Vec<u8>) {
        let user = user.replace('=', "=3D").replace(',', "=2C");
        let bare = format!("n={user},r={nonce}");
        let message = format!("n,,{bare}").into_bytes();
        let exchange = Self {
            mechanism,
            password: password.to_owned(),
            nonce,
            bare,
        };
        (exchange, message)
    }

    pub fn prove(self, challenge: &[u8]) -> Result<(Proved, Vec<u8>), ClientLoginError> {
        let challenge = str::from_utf8(challenge).map_err(|_| ClientLoginError::Malformed)?;
        let (nonce, salt, iterations) = parse(challenge).ok_or(ClientLoginError::Malformed)?;
        if !nonce.starts_with(&self.nonce) || nonce == self.nonce {
            return Err(ClientLoginError::Malformed);
        }
        // Few iterations would make the proof cheap to crack, and very many would stall the client.
        if !(ITERATIONS_MIN..=ITERATIONS_MAX).contains(&iterations) {
            return Err(ClientLoginError::Iterations(iterations));
        }
        let mechanism = self.mechanism;
        let salted = salted_password(mechanism, &self.password, &salt, iterations);
        let keys = credential(mechanism, &salted, &salt, iterations);
        let signed = format!("c={NO_CHANNEL_BINDING},r={nonce}");
        let transcript = format!("{},{challenge},{signed}", self.bare).into_bytes();
        let signature = sign(mechanism, &keys.stored_key, &transcript);
        let proof = BASE64_STANDARD.encode(xor(&client_key(mechanism, &salted), &signature));
        let server_signature = sign(mechanism, &keys.server_key, &transcript);
        let message = format!("{signed},p={proof}").into_bytes();
        Ok((Proved { server_signature }, message))
    }
}

impl Proved {
    pub fn verify(self, message: &[u8]) -> Result<(), ClientLoginError> {
        let first_field = message.split(|byte| *byte == b',').next();
        let signature = first_field
            .and_then(|field| BASE64_STANDARD.decode(field.strip_prefix(b"v=")?).ok())
            .ok_or(ClientLoginError::Malformed)?;
        verify_slices_are_equal(&signature, &self.server_signature)
            .map_err(|_| ClientLoginError::WrongServerSignature)
    }
}

/// Parses the server's first message into the nonce, the salt and the iteration count.
fn parse(challenge: &str) -> Option<(&str, Vec<u8>, u32)> {
    let mut fields = challenge.split(',');
    let mut field = |prefix: &str| fields.next()?.strip_prefix(prefix);
    let nonce = field("r=")?;
    let salt = BASE64_STANDARD.decode(field("s=")?).ok()?;
    Some((nonce, salt, field("i=")?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONCE: &str = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";

    fn prove(nonce: &str, iterations: u32) -> Result<(Proved, Vec<u8>), ClientLoginError> {
        let own_nonce = NONCE[..20].to_owned();
        let (started, _) = Started::with_nonce(ScramMechanism::Sha256, "user", "pencil", own_nonce);
        started.prove(format!("r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i={iterations}").as_bytes())
    }

    #[test]
    fn the_example_of_rfc_7677_gives_its_proof_and_signature() {
        let (proved, message) = prove(NONCE, 4096).unwrap();
        let expected = format!("c=biws,r={NONCE},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
        assert_eq!(message, expected.as_bytes());
        let signature = b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";
        assert_eq!(proved.verify(signature), Ok(()));
    }

    #[test]
    fn a_server_that_cannot_sign_or_weakens_the_exchange_is_refused() {
        let (proved, _) = prove(NONCE, 4096).unwrap();
        let refusal = proved.verify(b"v=AAAA");
        assert_eq!(refusal, Err(ClientLoginError::WrongServerSignature));
        assert_eq!(prove(NONCE, 1).err(), Some(ClientLoginError::Iterations(1)));
        assert_eq!(
            prove("other", 4096).err(),
            Some(ClientLoginError::Malformed)
        );
    }
}
