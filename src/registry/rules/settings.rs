//! Configs and modes. A subject's own value wins over that of its context, and that over the global one.

use serde_json::{Map, Value, json};

use super::{Plan, Store, annotations};
use crate::error::{ApiError, Code};
use crate::state::State;
use crate::state::record::Key;
use crate::state::subject::{self, GLOBAL, GLOBAL_CONTEXT};
use corelog_schema::{Direction, Policy};

const LEVEL: &str = "compatibilityLevel";

/// A config field other than `compatibilityLevel`: its name, and the function that validates its value.
type Field = (&'static str, fn(&Value) -> bool);
const FIELDS: [Field; 11] = [
    ("alias", Value::is_string),
    ("compatibilityGroup", Value::is_string),
    ("compatibilityPolicy", |value| {
        matches!(value.as_str(), Some("STRICT" | "LENIENT"))
    }),
    ("defaultMetadata", Value::is_object),
    ("defaultRuleSet", Value::is_object),
    ("normalize", Value::is_boolean),
    ("overrideMetadata", Value::is_object),
    ("overrideRuleSet", Value::is_object),
    ("validateFields", Value::is_boolean),
    ("validateNewSchemas", Value::is_boolean),
    ("validateRules", Value::is_boolean),
];

#[derive(Clone, Copy, Debug)]
pub(crate) struct Level {
    pub name: &'static str,
    /// `None` for the level NONE, which checks nothing.
    pub direction: Option<Direction>,
    pub is_transitive: bool,
}

impl Level {
    /// All compatibility levels. The first one is the default.
    const ALL: [Self; 7] = [
        Self::new("BACKWARD", Some(Direction::Backward), false),
        Self::new("BACKWARD_TRANSITIVE", Some(Direction::Backward), true),
        Self::new("FORWARD", Some(Direction::Forward), false),
        Self::new("FORWARD_TRANSITIVE", Some(Direction::Forward), true),
        Self::new("FULL", Some(Direction::Full), false),
        Self::new("FULL_TRANSITIVE", Some(Direction::Full), true),
        Self::new("NONE", None, false),
    ];

    const fn new(name: &'static str, direction: Option<Direction>, is_transitive: bool) -> Self {
        Self {
            name,
            direction,
            is_transitive,
        }
    }

    fn parse(value: &Value) -> Option<Self> {
        let name = value.as_str()?;
        Self::ALL
            .into_iter()
            .find(|level| level.name.eq_ignore_ascii_case(name))
    }
}

/// The scopes whose config and mode apply to `scope`, from the widest to `scope` itself.
fn scopes(scope: &str) -> [String; 4] {
    let context = subject::qualified(subject::context_of(scope), "");
    [
        GLOBAL_CONTEXT.to_owned(),
        GLOBAL.to_owned(),
        context,
        scope.to_owned(),
    ]
}

fn config_key(scope: &str) -> Key {
    Key::Config {
        scope: scope.to_owned(),
    }
}

fn mode_key(scope: &str) -> Key {
    Key::Mode {
        scope: scope.to_owned(),
    }
}

#[derive(Debug)]
pub(crate) struct Config(Map<String, Value>);

impl Config {
    pub(crate) fn effective(state: &State, scope: &str) -> Self {
        let set = scopes(scope)
            .into_iter()
            .filter_map(|scope| state.setting(&config_key(&scope)));
        Self(set.flatten().collect())
    }

    /// The config that is set on exactly this scope, with the effective compatibility level added.
    pub(crate) fn own(state: &State, scope: &str) -> Result<Self, ApiError> {
        let own = state
            .setting(&config_key(scope))
            .or_else(|| (scope == GLOBAL).then(Map::new));
        let mut own = own.ok_or_else(|| {
            Code::NoConfig.with(format!(
                "Subject '{scope}' does not have subject-level compatibility configured"
            ))
        })?;
        own.insert(
            LEVEL.into(),
            Self::effective(state, scope).level().name.into(),
        );
        Ok(Self(own))
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Value> {
        self.0.get(name)
    }

    pub(crate) fn level(&self) -> Level {
        self.get(LEVEL)
            .and_then(Level::parse)
            .unwrap_or(Level::ALL[0])
    }

    pub(crate) fn policy(&self) -> Policy {
        match self.get("compatibilityPolicy").and_then(Value::as_str) {
            Some("LENIENT") => Policy::Lenient,
            _ => Policy::Strict,
        }
    }

    pub(crate) fn into_json(mut self) -> Value {
        self.0.insert(LEVEL.into(), self.level().name.into());
        Value::Object(self.0)
    }
}

/// Resolves `subject` if it is an alias, and otherwise returns it unchanged. An alias of an alias is not followed.
pub(crate) fn follow_alias(state: &State, subject: &str) -> String {
    let own = state.setting(&config_key(subject)).unwrap_or_default();
    alias_target(subject, &own).unwrap_or_else(|| subject.to_owned())
}

/// Returns the subject that the `alias` field names, if any. `fields` are the config of `subject`, or a request to change it.
pub(crate) fn alias_target(subject: &str, fields: &Map<String, Value>) -> Option<String> {
    let alias = fields
        .get("alias")?
        .as_str()
        .filter(|alias| !alias.is_empty())?;
    Some(subject::qualified(subject::context_of(subject), alias))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    ReadWrite,
    ReadOnly,
    /// Read-only, even where a narrower scope has its own mode.
    ReadOnlyOverride,
    Import,
}

impl Mode {
    const ALL: [Self; 4] = [
        Self::ReadWrite,
        Self::ReadOnly,
        Self::ReadOnlyOverride,
        Self::Import,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::ReadWrite => "READWRITE",
            Self::ReadOnly => "READONLY",
            Self::ReadOnlyOverride => "READONLY_OVERRIDE",
            Self::Import => "IMPORT",
        }
    }

    /// Parses the `mode` field of a request body or of a MODE record.
    pub(crate) fn parse(fields: &Map<String, Value>) -> Result<Self, ApiError> {
        let name = fields
            .get("mode")
            .and_then(Value::as_str)
            .unwrap_or_default();
        let found = Self::ALL
            .into_iter()
            .find(|mode| mode.name().eq_ignore_ascii_case(name));
        found.ok_or_else(|| {
            Code::InvalidMode.with(
                "Invalid mode. Valid values are READWRITE, READONLY, READONLY_OVERRIDE and IMPORT.",
            )
        })
    }

    /// The mode that is set on exactly this scope. An unknown mode, which another registry may have written, counts as READONLY.
    fn stored(state: &State, scope: &str) -> Option<Self> {
        Some(Self::parse(&state.setting(&mode_key(scope))?).unwrap_or(Self::ReadOnly))
    }

    pub(crate) fn own(state: &State, scope: &str) -> Result<Self, ApiError> {
        let own = Self::stored(state, scope)
            .or_else(|| (scope == GLOBAL).then(|| Self::effective(state, scope)));
        own.ok_or_else(|| {
            Code::NoMode.with(format!(
                "Subject '{scope}' does not have subject-level mode configured"
            ))
        })
    }

    pub(crate) fn effective(state: &State, scope: &str) -> Self {
        let set = scopes(scope)
            .into_iter()
            .filter_map(|scope| Self::stored(state, &scope));
        set.fold(Self::ReadWrite, |wider, own| {
            if wider == Self::ReadOnlyOverride {
                wider
            } else {
                own
            }
        })
    }

    pub(crate) fn into_json(self) -> Value {
        json!({"mode": self.name()})
    }
}

pub(super) fn check_writable(state: &State, scope: &str) -> Result<Mode, ApiError> {
    match Mode::effective(state, scope) {
        Mode::ReadOnly | Mode::ReadOnlyOverride if scope == GLOBAL => {
            Err(Code::NotPermitted.with("The registry is in read-only mode"))
        }
        Mode::ReadOnly | Mode::ReadOnlyOverride => {
            Err(Code::NotPermitted.with(format!("Subject {scope} is in read-only mode")))
        }
        mode => Ok(mode),
    }
}

/// Plans a change of a config. Fields that the request lacks keep their values.
pub(crate) fn set_config(
    store: &Store,
    scope: &str,
    request: &Map<String, Value>,
) -> Result<Plan, ApiError> {
    subject::check_scope(scope)?;
    let given = |name: &str| request.get(name).filter(|value| !value.is_null());
    let mut answer = Map::new();
    for (name, is_valid) in FIELDS {
        match given(name) {
            Some(value) if is_valid(value) => drop(answer.insert(name.into(), value.clone())),
            Some(_) => return Err(Code::InvalidLevel.with(format!("Invalid value of {name}."))),
            None => {}
        }
    }
    for (name, value) in &answer {
        let checked = match name.as_str() {
            "defaultMetadata" | "overrideMetadata" => annotations::check_metadata(value),
            "defaultRuleSet" | "overrideRuleSet" => annotations::check_rule_set(value),
            _ => Ok(()),
        };
        checked.map_err(|reason| {
            Code::InvalidLevel.with(format!("Invalid value of {name}: {reason}."))
        })?;
    }
    let state = store.read()?;
    let mut fields = state.setting(&config_key(scope)).unwrap_or_default();
    fields.extend(answer.clone());
    let level = given("compatibility").or(given(LEVEL));
    if level.is_some() || answer.is_empty() {
        let level = level.and_then(Level::parse).ok_or_else(|| {
            let names = Level::ALL.map(|level| level.name).join(", ");
            Code::InvalidLevel.with(format!(
                "Invalid compatibility level. Valid values are {names}."
            ))
        })?;
        fields.insert(LEVEL.into(), level.name.into());
        answer.insert("compatibility".into(), level.name.into());
    }
    check_writable(&state, scope)?;
    put(
        store,
        &state,
        config_key(scope),
        scope,
        fields,
        Value::Object(answer),
    )
}

pub(crate) fn set_mode(
    store: &Store,
    scope: &str,
    mode: Mode,
    force: bool,
) -> Result<Plan, ApiError> {
    subject::check_scope(scope)?;
    let state = store.read()?;
    let covered = if scope == GLOBAL_CONTEXT {
        GLOBAL
    } else {
        scope
    };
    if mode == Mode::Import
        && !force
        && Mode::effective(&state, scope) != Mode::Import
        && (state.versions_under(covered))
            .any(|(subject, version)| !version.is_deleted && subject::is_within(subject, covered))
    {
        return Err(Code::NotPermitted
            .with("Cannot import since found existing subjects. Use force=true to keep them."));
    }
    let fields = Map::from_iter([("mode".to_owned(), mode.name().into())]);
    put(
        store,
        &state,
        mode_key(scope),
        scope,
        fields,
        mode.into_json(),
    )
}

fn put(
    store: &Store,
    state: &State,
    key: Key,
    scope: &str,
    mut fields: Map<String, Value>,
    answer: Value,
) -> Result<Plan, ApiError> {
    if scope != GLOBAL {
        fields.insert("subject".into(), scope.into());
    }
    let record = key.with_value(&fields);
    // Global settings and changes of an existing mode skip the memory limit, so that a full registry can still leave a read-only mode.
    if scope != GLOBAL && !(matches!(key, Key::Mode { .. }) && state.setting(&key).is_some()) {
        store.check_room(state, &record)?;
    }
    Ok(Plan {
        records: vec![record],
        answer,
    })
}

pub(crate) fn delete_config(state: &State, scope: &str) -> Result<Plan, ApiError> {
    let answer = Config::own(state, scope)?.into_json();
    check_writable(state, scope)?;
    Ok(Plan {
        records: state.tombstones(&config_key(scope)),
        answer,
    })
}

pub(crate) fn delete_mode(state: &State, scope: &str) -> Result<Plan, ApiError> {
    let answer = Mode::own(state, scope)?.into_json();
    Ok(Plan {
        records: state.tombstones(&mode_key(scope)),
        answer,
    })
}
