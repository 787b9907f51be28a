//! Reads machines from YAML: a list of mappings, or a mapping by machine name. Either may be under the key `machines`, beside a `title`.

use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_norway::Value;

use super::sheet::{Cell, Place, Problem, Sheet, Step};

const EXPECTED: &str =
    "expected a list of machines, each with keys such as name, cores and price_per_month";

pub fn parse(text: &str) -> Result<Sheet, Problem> {
    let syntax = |error: serde_norway::Error| Problem::of_file(format!("not valid YAML: {error}"));
    let mut document: Value = serde_norway::from_str(text).map_err(syntax)?;
    document.apply_merge().map_err(syntax)?;
    let entry = |name: &str| {
        let mut entries = document.as_mapping()?.iter();
        entries.find(|(key, _)| scalar(key).eq_ignore_ascii_case(name))
    };
    let (path, machines) = match entry("machines") {
        Some((key, machines)) => (vec![Step::Key(scalar(key))], machines),
        None => (Vec::new(), &document),
    };
    let rows: Result<_, Problem> = match machines {
        Value::Sequence(list) => list
            .iter()
            .enumerate()
            .map(|(index, machine)| cells(machine, &extended(&path, Step::Index(index))))
            .collect(),
        Value::Mapping(by_name) => by_name
            .iter()
            .map(|(name, machine)| {
                let path = extended(&path, Step::Key(scalar(name)));
                let mut cells = cells(machine, &path)?;
                cells.push(Cell {
                    header: "name".to_owned(),
                    text: scalar(name),
                    place: Place::Yaml(path),
                });
                Ok(cells)
            })
            .collect(),
        _ => Err(Problem::at(Place::Yaml(path), EXPECTED)),
    };
    let top_level = document
        .as_mapping()
        .filter(|_| entry("machines").is_some());
    let used = [entry("machines"), entry("title")].map(|entry| entry.map(|(key, _)| key));
    let keys = top_level.into_iter().flat_map(|entries| entries.keys());
    Ok(Sheet {
        other_keys: keys
            .filter(|key| !used.contains(&Some(key)))
            .map(scalar)
            .collect(),
        title: entry("title").map(|(_, title)| scalar(title)),
        rows: rows?,
        prefers_decimal_point: true,
    })
}

fn extended(path: &[Step], step: Step) -> Vec<Step> {
    [path, &[step]].concat()
}

fn cells(machine: &Value, path: &[Step]) -> Result<Vec<Cell>, Problem> {
    let entries = machine.as_mapping().filter(|entries| !entries.is_empty());
    let entries = entries.ok_or_else(|| Problem::at(Place::Yaml(path.to_vec()), EXPECTED))?;
    let cell = |(key, value): (&Value, &Value)| Cell {
        header: scalar(key),
        text: scalar(value),
        place: Place::Yaml(extended(path, Step::Key(scalar(key)))),
    };
    Ok(entries.iter().map(cell).collect())
}

fn scalar(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::Bool(switch) => switch.to_string(),
        Value::Number(number) => number.to_string(),
        Value::String(text) => text.trim().to_owned(),
        Value::Sequence(_) => "[...]".to_owned(),
        Value::Mapping(_) => "{...}".to_owned(),
        Value::Tagged(tagged) => scalar(&tagged.value),
    }
}

/// Finds the line and column of the value at `path`. The YAML parser reports positions only in errors, so this provokes one at that value.
pub fn locate(text: &str, path: &[Step]) -> Option<(usize, usize)> {
    let document = serde_norway::Deserializer::from_str(text);
    let location = FailAt(path).deserialize(document).err()?.location()?;
    Some((location.line(), location.column()))
}

struct FailAt<'a>(&'a [Step]);

impl<'de> DeserializeSeed<'de> for FailAt<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

/// Descends along the path and returns an error at the value that it names, so that the parser reports that value's position. Scalars need no
/// methods here, because the default methods of `Visitor` already fail on them.
impl<'de> Visitor<'de> for FailAt<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list or a mapping")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        if let [Step::Index(index), rest @ ..] = self.0 {
            for _ in 0..*index {
                list.next_element::<IgnoredAny>()?;
            }
            list.next_element_seed(FailAt(rest))?;
        }
        Err(A::Error::custom("here"))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<(), A::Error> {
        if let [Step::Key(wanted), rest @ ..] = self.0 {
            while let Some(key) = entries.next_key::<Value>()? {
                if scalar(&key) == *wanted {
                    entries.next_value_seed(FailAt(rest))?;
                } else {
                    entries.next_value::<IgnoredAny>()?;
                }
            }
        }
        Err(A::Error::custom("here"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_beside_the_machines_are_listed() {
        let other_keys = |text| parse(text).unwrap().other_keys;
        let text = "Title: a\nCurrency: EUR\nMachines: [{name: a}]\nmachines: []";
        assert_eq!(other_keys(text), ["Currency", "machines"]);
        assert!(other_keys("small: {cores: 1}").is_empty());
    }
}
