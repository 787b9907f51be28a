//! The broker configs for the authorizer.

use super::broker::BrokerConfig;
use super::check::Check;
use super::error::ConfigError;
use super::overrides::Overrides;
use super::setting::Setting;

const AUTHORIZER_CLASS: &str = "authorizer.class.name";
const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";
const SUPER_USERS: &str = "super.users";

pub(super) const ACL_SETTINGS: &[Setting] = &[
    Setting::boolean("allow.everyone.if.no.acl.found", "false")
        .doc("Whether everyone may use a resource to which no ACL applies. Otherwise only super.users may. It holds only \
             while every broker with an authorizer has it."),
    Setting::string("authorizer.class.name", "")
        .high()
        .check(Check::Form(check_class_name))
        .doc("Set it to org.apache.kafka.metadata.authorizer.StandardAuthorizer on every broker to enforce ACLs. Once one \
             broker has it, all enforce them, until every broker has started with an explicitly empty value."),
    Setting::string("super.users", "")
        .check(Check::Form(check_super_users))
        .doc("Principals that may do everything, whatever the ACLs say, separated by semicolons: User:admin;User:CN=ops,O=example. \
             Needs authorizer.class.name."),
];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuthorizerConfig {
    pub is_enabled: bool,
    /// `super.users`: principals in the form `User:NAME`.
    pub super_users: Vec<String>,
    /// `allow.everyone.if.no.acl.found`
    pub allows_without_acl: bool,
}

impl AuthorizerConfig {
    /// The only supported value of `authorizer.class.name`.
    pub const CLASS: &str = STANDARD_AUTHORIZER;

    pub(super) fn new(
        class_name: &str,
        super_users: &str,
        allows_without_acl: bool,
    ) -> Result<Self, ConfigError> {
        let config = Self {
            is_enabled: !class_name.trim().is_empty(),
            super_users: principals(super_users).map(str::to_owned).collect(),
            allows_without_acl,
        };
        if !config.is_enabled && !config.super_users.is_empty() {
            let reason = format!(
                "without an authorizer every client has full access; set authorizer.class.name={STANDARD_AUTHORIZER}"
            );
            return Err(ConfigError::invalid("super.users", super_users, reason));
        }
        Ok(config)
    }

    /// Reads the result of [`BrokerConfig::authorizer_declaration`].
    pub fn from_declaration(configs: &Overrides) -> Option<Self> {
        let super_users = principals(configs.get(SUPER_USERS).unwrap_or_default());
        Some(Self {
            is_enabled: !configs.get(AUTHORIZER_CLASS)?.is_empty(),
            super_users: super_users.map(str::to_owned).collect(),
            allows_without_acl: configs.get(ALLOW_EVERYONE) == Some("true"),
        })
    }
}

impl BrokerConfig {
    /// The authorizer configs that this broker reports to the cluster. `None` if it does not
    /// mention `authorizer.class.name`, because a missing line must not turn ACLs off.
    pub fn authorizer_declaration(&self) -> Option<Overrides> {
        let own = &self.authorizer;
        let class = if own.is_enabled {
            STANDARD_AUTHORIZER
        } else {
            ""
        };
        let configs = [
            (AUTHORIZER_CLASS, class.to_owned()),
            (SUPER_USERS, own.super_users.join(";")),
            (ALLOW_EVERYONE, own.allows_without_acl.to_string()),
        ];
        (own.is_enabled || self.is_set_at_start(AUTHORIZER_CLASS))
            .then(|| configs.into_iter().collect())
    }
}

fn principals(list: &str) -> impl Iterator<Item = &str> {
    let entries = list.split(';').map(str::trim);
    entries.filter(|entry| !entry.is_empty())
}

fn check_class_name(name: &str) -> Result<(), String> {
    if name.is_empty() || name == STANDARD_AUTHORIZER {
        return Ok(());
    }
    Err(format!(
        "the only supported authorizer is {STANDARD_AUTHORIZER}"
    ))
}

fn check_super_users(list: &str) -> Result<(), String> {
    match principals(list).find(|principal| !principal.starts_with("User:")) {
        Some(principal) => Err(format!("{principal:?} does not have the form User:NAME")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(class_name: &str, super_users: &str) -> Result<AuthorizerConfig, String> {
        let settings = [
            ("authorizer.class.name", class_name),
            ("super.users", super_users),
        ];
        let config = BrokerConfig::from_file_settings(settings.into_iter().collect());
        config
            .map(|config| config.authorizer)
            .map_err(|error| error.to_string())
    }

    #[test]
    fn super_users_are_separated_by_semicolons_and_need_the_authorizer() {
        let config = read(STANDARD_AUTHORIZER, "User:a; User:CN=b,O=c;").unwrap();
        assert_eq!(config.super_users, ["User:a", "User:CN=b,O=c"]);
        assert!(config.is_enabled && !read("", "").unwrap().is_enabled);
        assert!(read("", "User:a").unwrap_err().contains("full access"));
        assert!(
            read(STANDARD_AUTHORIZER, "admin")
                .unwrap_err()
                .contains("User:NAME")
        );
        assert!(
            read("kafka.security.authorizer.AclAuthorizer", "")
                .unwrap_err()
                .contains(STANDARD_AUTHORIZER)
        );
    }
}
