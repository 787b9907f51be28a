//! Finds the imports between the units of one crate. A unit is a `mod.rs`, or a file `x.rs` with the
//! files in its folder `x/`, which split one type's methods. A re-export is followed to the file
//! that defines the item.

use std::collections::{BTreeMap, BTreeSet};

use super::import_cycles::{Module, cycle_among, module_of};
use super::rules::Source;
use super::scanner::{AllPaths, all_paths, tokens};

/// The crates whose units form no cycle.
pub const CRATES: [&str; 4] = [
    "src/storage/",
    "src/writer/",
    "src/partition/",
    "src/shard/",
];

/// The imports that may close a cycle: the importing unit, the imported one, and the reason.
pub const MUTUAL_RECURSIONS: &[(&str, &str, &str)] = &[(
    "src/shard/call.rs",
    "src/shard/countdown.rs",
    "a joined call holds its countdown, which holds the reply addresses of further calls",
)];

/// The most imports that one path is followed through. The scanner ignores `as`, so they can loop.
const HOPS_MAX: usize = 10;

struct File<'a> {
    path: &'a str,
    paths: AllPaths<'a>,
}

struct Crate<'a>(BTreeMap<Module<'a>, File<'a>>);

impl<'a> Crate<'a> {
    /// The module that defines what `path` names in `module`. `None` for another crate's items.
    fn resolve(
        &self,
        mut module: Module<'a>,
        path: &[&'a str],
        hops_left: usize,
    ) -> Option<Module<'a>> {
        for (index, &word) in path.iter().enumerate() {
            let child = [&module[..], &[word]].concat();
            if word == "crate" {
                module.clear();
            } else if word == "super" {
                module.pop();
            } else if self.0.contains_key(&child) {
                module = child;
            } else if let Some(import) = self.import_of(&module, word) {
                let path = [import, &path[index + 1..]].concat();
                return self.resolve(module, &path, hops_left.checked_sub(1)?);
            } else {
                return (index > 0).then_some(module);
            }
        }
        Some(module)
    }

    fn import_of(&self, module: &[&'a str], name: &str) -> Option<&[&'a str]> {
        let paths = &self.0[module].paths;
        let imports = paths.imported.iter().chain(&paths.reexported);
        imports
            .map(|path| &path.parts[..])
            .find(|parts| parts.last() == Some(&name) && parts[0] != name)
    }

    fn unit_of(&self, module: &[&'a str]) -> &'a str {
        let files = (1..module.len()).map(|end| self.0[&module[..end]].path);
        let mut owners = files.filter(|path| !path.ends_with("/mod.rs"));
        owners.next().unwrap_or(self.0[module].path)
    }
}

/// Each pair of a unit and a unit that it uses. Tests are exempt.
pub fn imports<'a>(sources: &[Source<'a>]) -> BTreeSet<(&'a str, &'a str)> {
    let by_module = |source: &Source<'a>| {
        let (path, paths) = (source.path, all_paths(&tokens(source.product_text())));
        // The first part is the crate's folder.
        (module_of(path).split_off(1), File { path, paths })
    };
    let files = Crate(sources.iter().map(by_module).collect());
    let mut edges = BTreeSet::new();
    for (module, File { paths, .. }) in &files.0 {
        // A lowercase word alone may be a variable that has the name of a module.
        let in_code = paths.in_code.iter().filter(|path| match path.parts[..] {
            [] => false,
            [word] => word.starts_with(char::is_uppercase),
            _ => true,
        });
        for path in paths.imported.iter().chain(in_code) {
            if let Some(used) = files.resolve(module.clone(), &path.parts, HOPS_MAX) {
                edges.insert((files.unit_of(module), files.unit_of(&used)));
            }
        }
    }
    edges
}

#[test]
fn a_cycle_is_found_through_reexports_but_not_within_a_unit() {
    let cycle = |of_parent, of_inner| {
        let files = [
            ("src/c/lib.rs", "mod a; mod b;"),
            ("src/c/a.rs", "mod part; use part::Part;"),
            ("src/c/a/part.rs", "use super::A; use crate::b::Inner;"),
            ("src/c/b/mod.rs", of_parent),
            ("src/c/b/inner.rs", of_inner),
        ];
        cycle_among(imports(&files.map(|(path, text)| Source { path, text })))
    };
    let parent = "mod inner; pub(crate) use inner::Inner;";
    assert_eq!(
        cycle(parent, "use super::B; pub(in crate::a) fn f() {}"),
        None
    );
    for inner in ["use crate::a::A;", "fn f() { super::super::a::f() }"] {
        assert_eq!(
            cycle(parent, inner),
            Some(vec!["src/c/a.rs", "src/c/b/inner.rs"])
        );
    }
    for parent in ["fn f() { inner::f() }", "pub use inner::I; struct B(I);"] {
        let through_parent = vec!["src/c/b/mod.rs", "src/c/b/inner.rs"];
        assert_eq!(cycle(parent, "use super::B;"), Some(through_parent));
    }
}
