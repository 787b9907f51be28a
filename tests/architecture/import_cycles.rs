//! Finds import cycles between the files of one crate. A module depends on the modules inside it, so they must not import from it.

use std::collections::{BTreeMap, BTreeSet};

use super::rules::Source;
use super::scanner::{named_paths, tokens};

pub type Module<'a> = Vec<&'a str>;

/// The module of a file, from its crate's root.
pub fn module_of(path: &str) -> Module<'_> {
    let (_, inside) = path.rsplit_once("src/").expect("a crate has a src folder");
    let mut module: Module<'_> = inside.trim_end_matches(".rs").split('/').collect();
    if matches!(module.last(), Some(&("mod" | "lib" | "main"))) {
        module.pop();
    }
    module
}

/// The paths that a file names through `crate::` or `super::`, from the crate's root. Tests are exempt.
fn imports<'a>(source: &Source<'a>) -> Vec<Module<'a>> {
    let tokens = tokens(source.product_text());
    let paths = ["crate", "super"].map(|root| named_paths(&tokens, root));
    let resolved = paths.into_iter().flatten().map(|path| {
        let mut module = module_of(source.path);
        for part in path.parts {
            match part {
                "crate" => module.clear(),
                "super" => drop(module.pop()),
                name => module.push(name),
            }
        }
        module
    });
    resolved.collect()
}

/// The files of one cycle, each of which depends on the next.
pub fn find<'a>(sources: &[Source<'a>]) -> Option<Vec<&'a str>> {
    let by_module = |source: &Source<'a>| (module_of(source.path), source.path);
    let files: BTreeMap<_, _> = sources.iter().map(by_module).collect();
    let file_of = |path: &[&'a str]| {
        (0..=path.len())
            .rev()
            .find_map(|end| files.get(&path[..end]))
    };
    let mut edges = BTreeSet::new();
    for source in sources {
        let imported = imports(source);
        let imported = imported.iter().filter_map(|path| file_of(path));
        edges.extend(imported.map(|file| (source.path, *file)));
        if let Some((_, parent)) = module_of(source.path).split_last() {
            edges.extend(file_of(parent).map(|file| (*file, source.path)));
        }
    }
    cycle_among(edges)
}

/// The files of one cycle among `edges`, each of which leads from a file to one that it depends on.
pub fn cycle_among<'a>(mut edges: BTreeSet<(&'a str, &'a str)>) -> Option<Vec<&'a str>> {
    edges.retain(|(from, to)| from != to);
    // An edge to a file that depends on nothing is in no cycle.
    loop {
        let dependents: BTreeSet<_> = edges.iter().map(|(from, _)| *from).collect();
        let count = edges.len();
        edges.retain(|(_, to)| dependents.contains(to));
        if edges.len() == count {
            break;
        }
    }
    let next: BTreeMap<_, _> = edges.into_iter().collect();
    let mut walk = vec![*next.keys().next()?];
    loop {
        let file = next[walk[walk.len() - 1]];
        if let Some(start) = walk.iter().position(|seen| *seen == file) {
            return Some(walk.split_off(start));
        }
        walk.push(file);
    }
}

#[test]
fn a_cycle_is_found_through_siblings_and_through_the_parent() {
    let cycle = |text| {
        find(&[
            Source {
                path: "src/a.rs",
                text: "use crate::b::inner::Item;",
            },
            Source {
                path: "src/b/mod.rs",
                text: "mod inner;",
            },
            Source {
                path: "src/b/inner.rs",
                text,
            },
            Source {
                path: "src/c.rs",
                text: "",
            },
        ])
    };
    assert_eq!(cycle("use crate::c::Item;"), None);
    for text in ["use crate::{a, c};", "fn f() { super::super::a::f() }"] {
        assert_eq!(cycle(text), Some(vec!["src/a.rs", "src/b/inner.rs"]));
    }
    let through_parent = Some(vec!["src/b/inner.rs", "src/b/mod.rs"]);
    assert_eq!(cycle("use super::Item;"), through_parent);
}
