//! SASL logins, and the APIs of ACLs, credentials and quotas.

pub(crate) mod acls;
pub(crate) mod authorized_operations;
pub(crate) mod client_quotas;
pub mod sasl_session;
pub mod scram_credentials;
pub mod scram_login;
