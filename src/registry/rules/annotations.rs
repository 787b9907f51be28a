//! A schema's metadata and rules, which Confluent calls its data contract. Clients run the rules.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::settings::Config;
use crate::state::State;
use crate::state::definition::{Definition, SchemaId, essence, scalar_text};

/// The metadata property that holds a version's own number. It makes a schema that is registered again distinct, so that it gets a new id.
const VERSION_PROPERTY: &str = "confluent:version";

/// The valid rule kinds, and below the modes of rules that run on records. The first entry of each is the default if a rule lacks the field.
const KINDS: [&str; 2] = ["TRANSFORM", "CONDITION"];
const RECORD_MODES: [&str; 3] = ["WRITEREAD", "WRITE", "READ"];

/// The lists of a rule set, each with the modes that its rules may have.
const RULE_LISTS: [(&str, [&str; 3]); 3] = [
    ("domainRules", RECORD_MODES),
    ("encodingRules", RECORD_MODES),
    ("migrationRules", ["UPGRADE", "DOWNGRADE", "UPDOWN"]),
];

/// A schema's metadata and rules, normalized for comparison. It omits `confluent:version`, and the differences that arise when a client sends
/// them back, such as order and default values.
#[derive(Default, PartialEq)]
pub(super) struct Contract([Option<Value>; 2]);

impl Contract {
    pub(super) fn of_stored(state: &State, subject: &str, id: SchemaId) -> Option<Self> {
        Some(Self::of(&state.schema(subject, id).ok()?.without_text()))
    }

    pub(super) fn of(definition: &Definition) -> Self {
        let mut copy = Definition {
            metadata: definition.metadata.clone(),
            rule_set: definition.rule_set.clone(),
            ..Definition::default()
        };
        stringify(&mut copy);
        if let Some(Value::Object(properties)) = member(&mut copy.metadata, "properties") {
            properties.remove(VERSION_PROPERTY);
        }
        for rule in rules(&mut copy.rule_set).filter_map(Value::as_object_mut) {
            rule.retain(|name, value| {
                !matches!(
                    (name.as_str(), value.as_str()),
                    ("kind", Some("TRANSFORM")) | ("mode", Some("WRITEREAD"))
                )
            });
        }
        let mut parts = [copy.metadata, copy.rule_set].map(|part| essence(&part?));
        parts.iter_mut().flatten().for_each(sort_sets);
        Self(parts)
    }
}

/// Sorts and deduplicates every list of strings in `value`, because such lists are sets.
fn sort_sets(value: &mut Value) {
    match value {
        Value::Array(items) if items.iter().all(Value::is_string) => {
            items.sort_by(|one, other| one.as_str().cmp(&other.as_str()));
            items.dedup();
        }
        Value::Array(items) => items.iter_mut().for_each(sort_sets),
        Value::Object(members) => members.values_mut().for_each(sort_sets),
        _ => {}
    }
}

fn member<'a>(object: &'a mut Option<Value>, name: &str) -> Option<&'a mut Value> {
    object.as_mut()?.get_mut(name)
}

fn rules(rule_set: &mut Option<Value>) -> impl Iterator<Item = &mut Value> {
    let lists = rule_set
        .iter_mut()
        .filter_map(Value::as_object_mut)
        .flatten();
    lists.filter_map(|(_, list)| list.as_array_mut()).flatten()
}

/// Converts numbers and booleans in metadata properties and rule parameters to strings, because clients read both as maps of strings.
fn stringify(definition: &mut Definition) {
    let parameters = rules(&mut definition.rule_set).filter_map(|rule| rule.get_mut("params"));
    let maps = parameters.chain(member(&mut definition.metadata, "properties"));
    for (_, value) in maps.filter_map(Value::as_object_mut).flatten() {
        if let Some(text) = scalar_text(value) {
            *value = text.into();
        }
    }
}

/// Corrects the mistakes that release 0.2.0 accepted and whose meaning is clear.
pub(super) fn repair(definition: &mut Definition) {
    if let Some(Value::Object(properties)) = member(&mut definition.metadata, "properties") {
        properties.retain(|_, value| !value.is_null());
    }
    for rule in rules(&mut definition.rule_set).filter(|rule| rule["mode"] == "READWRITE") {
        rule["mode"] = "WRITEREAD".into();
    }
}

pub(super) fn has_migration_rules(definition: &Definition) -> bool {
    definition
        .rule_set
        .as_ref()
        .is_some_and(|rule_set| rule_set["migrationRules"].get(0).is_some())
}

pub(super) fn version_property(definition: &Definition) -> Option<i32> {
    definition.property(VERSION_PROPERTY)?.parse().ok()
}

pub(super) fn set_version_property(definition: &mut Definition, number: i32) {
    let numbered = json!({"properties": {VERSION_PROPERTY: number.to_string()}});
    definition.metadata = Some(merged(
        definition.metadata.take().unwrap_or_default(),
        numbered,
    ));
}

/// Fills in the metadata and rules that `definition` lacks from `inherited`. Then merges in the config's defaults, which have the lowest
/// precedence, and its overrides, which have the highest.
pub(super) fn complete(definition: &mut Definition, inherited: Definition, config: &Config) {
    for (own, inherited, [below, above]) in [
        (
            &mut definition.metadata,
            inherited.metadata,
            ["defaultMetadata", "overrideMetadata"],
        ),
        (
            &mut definition.rule_set,
            inherited.rule_set,
            ["defaultRuleSet", "overrideRuleSet"],
        ),
    ] {
        let layers = [
            config.get(below).cloned(),
            own.take().or(inherited),
            config.get(above).cloned(),
        ];
        *own = layers.into_iter().flatten().reduce(merged);
    }
    stringify(definition);
    repair(definition);
}

/// Whether a stored schema already has the config's default and override metadata and rules. Only the latest version needs `defaultMetadata`.
pub(super) fn follows(mut stored: Definition, config: &Config, is_latest: bool) -> bool {
    if !is_latest {
        let layers = [
            config.get("defaultMetadata").cloned(),
            stored.metadata.take(),
        ];
        stored.metadata = layers.into_iter().flatten().reduce(merged);
    }
    let before = Contract::of(&stored);
    complete(&mut stored, Definition::default(), config);
    Contract::of(&stored) == before
}

/// Like [`follows`], but the schema may lack the config's defaults.
pub(super) fn has_overrides(mut stored: Definition, config: &Config) -> bool {
    let layers = [
        config.get("defaultRuleSet").cloned(),
        stored.rule_set.take(),
    ];
    stored.rule_set = layers.into_iter().flatten().reduce(merged);
    follows(stored, config, false)
}

/// Merges two JSON values, where `above` wins. Objects are merged by key, and lists of rules by the rules' names.
fn merged(below: Value, above: Value) -> Value {
    match (below, above) {
        (Value::Object(mut members), Value::Object(others)) => {
            for (name, other) in others {
                let member = members.entry(name).or_insert(Value::Null);
                *member = merged(member.take(), other);
            }
            Value::Object(members)
        }
        (Value::Array(mut items), Value::Array(others)) => {
            let name = |item: &Value| item.get("name").unwrap_or(item).to_string();
            let replaced: BTreeSet<_> = others.iter().map(name).collect();
            items.retain(|item| !replaced.contains(&name(item)));
            items.extend(others);
            Value::Array(items)
        }
        (below, Value::Null) => below,
        (_, above) => above,
    }
}

/// Rejects metadata and rules that clients could not read or would never run.
pub(super) fn check(definition: &Definition) -> Result<(), String> {
    definition.metadata.iter().try_for_each(check_metadata)?;
    definition.rule_set.iter().try_for_each(check_rule_set)
}

pub(super) fn check_metadata(metadata: &Value) -> Result<(), String> {
    check_member(metadata, "properties", "an object of strings", |value| {
        is_map(value, is_text)
    })?;
    check_member(metadata, "tags", "an object of lists of strings", |value| {
        is_map(value, is_list)
    })?;
    check_member(metadata, "sensitive", "a list of strings", is_list)
}

pub(super) fn check_rule_set(rule_set: &Value) -> Result<(), String> {
    for (list, modes) in RULE_LISTS {
        check_member(rule_set, list, "a list of rules", Value::is_array)?;
        let mut names = BTreeSet::new();
        for rule in rule_set[list].as_array().into_iter().flatten() {
            let name = rule["name"]
                .as_str()
                .filter(|name| !name.is_empty() && names.insert(*name));
            let name =
                name.ok_or_else(|| format!("each rule in {list} needs a name of its own"))?;
            check_rule(rule, &modes)
                .map_err(|reason| format!("in the rule '{name}' of {list}, {reason}"))?;
        }
    }
    Ok(())
}

fn check_rule(rule: &Value, modes: &[&str]) -> Result<(), String> {
    let choice = |name: &str, default: &str, choices: &[&str]| {
        let given = &rule[name];
        let chosen = if given.is_null() {
            Some(default)
        } else {
            given.as_str()
        };
        let chosen = chosen
            .filter(|chosen| choices.contains(chosen))
            .map(str::to_owned);
        chosen.ok_or_else(|| format!("{name} must be one of {}", choices.join(", ")))
    };
    choice("kind", KINDS[0], &KINDS)?;
    let has_two_directions = matches!(
        choice("mode", RECORD_MODES[0], modes)?.as_str(),
        "WRITEREAD" | "UPDOWN"
    );
    for name in ["doc", "type", "expr"] {
        check_member(rule, name, "a string", is_text)?;
    }
    for name in ["onSuccess", "onFailure"] {
        check_member(
            rule,
            name,
            "one action for each direction of the mode",
            |value| {
                value
                    .as_str()
                    .is_some_and(|actions| has_two_directions || !actions.contains(','))
            },
        )?;
    }
    check_member(rule, "tags", "a list of strings", is_list)?;
    check_member(rule, "params", "an object of strings", |value| {
        is_map(value, is_text)
    })?;
    check_member(rule, "disabled", "true or false", Value::is_boolean)
}

fn check_member(
    object: &Value,
    name: &str,
    expected: &str,
    is_valid: impl Fn(&Value) -> bool,
) -> Result<(), String> {
    if object[name].is_null() || is_valid(&object[name]) {
        return Ok(());
    }
    Err(format!("{name} must be {expected}"))
}

fn is_text(value: &Value) -> bool {
    scalar_text(value).is_some()
}

fn is_list(value: &Value) -> bool {
    value
        .as_array()
        .is_some_and(|items| items.iter().all(Value::is_string))
}

fn is_map(value: &Value, is_valid: fn(&Value) -> bool) -> bool {
    value
        .as_object()
        .is_some_and(|members| members.values().all(is_valid))
}
