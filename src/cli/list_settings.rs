//! `corelog config list`: prints the config definitions.

use std::fmt::Write;

use serde::Serialize;

use corelog_base::config::{
    BROKER_SETTINGS, GROUP_SETTINGS, Setting, TOPIC_SETTINGS, Unit, Update,
};

/// One config, as `corelog config --json` prints it.
#[derive(Debug, Serialize)]
struct Listed {
    name: &'static str,
    scope: &'static str,
    #[serde(rename = "type")]
    value_type: &'static str,
    /// `null` if the config has no default. `doc` then describes the behaviour.
    default: Option<&'static str>,
    /// `null` if the value has no unit.
    unit: Option<&'static str>,
    /// Whether the config can be changed while the broker runs.
    online: bool,
    /// The broker configs that supply the value if this config is unset, in order of precedence.
    synonyms: Vec<&'static str>,
    doc: &'static str,
}

impl Listed {
    fn of(scope: &'static str, setting: &'static Setting) -> Self {
        Self {
            name: setting.name,
            scope,
            value_type: setting.value_type.name(),
            default: setting.default,
            unit: (setting.unit != Unit::None).then(|| setting.unit.name()),
            online: setting.update == Update::Online,
            synonyms: setting
                .synonyms
                .iter()
                .map(|synonym| synonym.name)
                .collect(),
            doc: setting.doc,
        }
    }
}

fn all() -> impl Iterator<Item = Listed> {
    let tables = [
        ("broker", BROKER_SETTINGS),
        ("topic", TOPIC_SETTINGS),
        ("group", GROUP_SETTINGS),
    ];
    tables
        .into_iter()
        .flat_map(|(scope, table)| table.iter().map(move |setting| Listed::of(scope, setting)))
}

pub(super) fn json() -> String {
    super::to_json(&all().collect::<Vec<_>>())
}

pub(super) fn text() -> String {
    let mut text = String::new();
    let mut scope = "";
    for listed in all() {
        if listed.scope != scope {
            scope = listed.scope;
            writeln!(text, "# {scope} configs\n").expect("writing to a String does not fail");
        }
        write_setting(&mut text, &listed).expect("writing to a String does not fail");
    }
    text.truncate(text.trim_end().len());
    text
}

fn write_setting(text: &mut String, listed: &Listed) -> std::fmt::Result {
    let default = match listed.default {
        None => "unset",
        Some("") => "empty",
        Some(value) => value,
    };
    write!(text, "{} = {default}", listed.name)?;
    if let Some(unit) = listed.unit {
        write!(text, " {unit}")?;
    }
    let change = if listed.online {
        "dynamic"
    } else {
        "needs a restart"
    };
    write!(text, "\n    {}; {change}", listed.value_type)?;
    if !listed.synonyms.is_empty() {
        write!(text, "; if unset: {}", listed.synonyms.join(", "))?;
    }
    writeln!(text, "\n    {}\n", listed.doc)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_setting_is_listed_with_what_it_does() {
        let listed: Vec<Listed> = all().collect();
        assert_eq!(
            listed.len(),
            BROKER_SETTINGS.len() + TOPIC_SETTINGS.len() + GROUP_SETTINGS.len()
        );
        for setting in &listed {
            assert!(!setting.doc.is_empty(), "{} has no doc", setting.name);
        }
        let text = text();
        for setting in &listed {
            assert!(
                text.contains(&format!("{} = ", setting.name)),
                "{}",
                setting.name
            );
        }
        let json: serde_json::Value = serde_json::from_str(&json()).unwrap();
        assert_eq!(json.as_array().map(Vec::len), Some(listed.len()));
    }
}
