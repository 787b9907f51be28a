//! Reads machines from YAML: a list of mappings, or a mapping by machine name. Either may be under the key `machines`, beside a `title`.

use corelog_perf_engine::input::yaml::{self, Node, Spanned};

use super::sheet::{Cell, Place, Problem, Sheet};

const EXPECTED: &str =
    "expected a list of machines, each with keys such as name, cores and price_per_month";

pub fn parse(text: &str) -> Result<Sheet, Problem> {
    let document: Spanned<Node> =
        yaml::parse(text).map_err(|error| Problem::of_file(error.to_string()))?;
    let top_level = match &document.value {
        Node::Mapping(entries) => entries.as_slice(),
        _ => &[],
    };
    let entry = |name| {
        top_level
            .iter()
            .find(|(key, _)| key.trim().eq_ignore_ascii_case(name))
    };
    let machines = entry("machines").map_or(&document, |(_, machines)| machines);
    let rows: Result<_, Problem> = match &machines.value {
        Node::List(list) => list.iter().map(cells).collect(),
        Node::Mapping(by_name) => by_name
            .iter()
            .map(|(name, machine)| {
                let mut cells = cells(machine)?;
                cells.push(Cell {
                    header: "name".to_owned(),
                    text: name.trim().to_owned(),
                    place: place(machine),
                });
                Ok(cells)
            })
            .collect(),
        _ => Err(Problem::at(place(machines), EXPECTED)),
    };
    let used = [entry("machines"), entry("title")].map(|entry| entry.map(|(key, _)| key));
    let keys = top_level.iter().map(|(key, _)| key);
    Ok(Sheet {
        other_keys: keys
            .filter(|key| entry("machines").is_some() && !used.contains(&Some(key)))
            .cloned()
            .collect(),
        title: entry("title").map(|(_, title)| title.value.to_string()),
        rows: rows?,
        prefers_decimal_point: true,
    })
}

fn cells(machine: &Spanned<Node>) -> Result<Vec<Cell>, Problem> {
    let cell = |(key, value): &(String, Spanned<Node>)| Cell {
        header: key.trim().to_owned(),
        text: value.value.to_string(),
        place: place(value),
    };
    match &machine.value {
        Node::Mapping(entries) if !entries.is_empty() => Ok(entries.iter().map(cell).collect()),
        _ => Err(Problem::at(place(machine), EXPECTED)),
    }
}

fn place(node: &Spanned<Node>) -> Place {
    Place {
        line: node.defined.line() as usize,
        column: node.defined.column() as usize,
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

    #[test]
    fn a_merge_key_includes_what_its_source_has_merged() {
        let sheet = parse("a: &a {cores: 1}\nb: &b {<<: *a}\nmachines: [{<<: *b}]").unwrap();
        assert_eq!(sheet.rows[0][0].header, "cores");
    }

    #[test]
    fn any_number_of_machines_may_share_one_anchor() {
        let machines = "- {<<: *base, name: a}\n".repeat(500);
        let text = format!("base: &base {{cores: 1}}\nmachines:\n{machines}");
        assert_eq!(parse(&text).unwrap().rows[499].len(), 2);
    }
}
