//! The released paths below `corelog::sasl`.

pub use corelog_sasl::{
    Authenticator, ClientLogin, ClientLoginError, Identity, LoginFailure, Mechanism, ScramLookup,
    ServerLogin, SetupError, Step, TokenError,
};

pub mod jaas {
    pub use corelog_sasl::jaas::{JaasError, LoginModule, parse_config, parse_section};
}

pub mod scram {
    pub use corelog_sasl::scram::{
        ITERATIONS_MAX, ITERATIONS_MIN, credential, key_bytes, new_salt, salted_password,
    };
}
