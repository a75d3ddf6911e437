//! The rules for the modules of a crate, and for the names that it exports.
//!
//! A dependency is a path that begins with `crate` or `super`. A call of a method that another
//! module has added to a type has no path, and is not found.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::{fs, iter};

use regex::Regex;

use super::{code, crates, source_files};

/// The code of a crate by the path of each module. The root has the empty path.
type Sources = BTreeMap<Vec<String>, String>;

fn sources(directory: &Path) -> Sources {
    let directory = directory.join("src");
    let files = source_files(&directory).into_iter().map(|file| {
        let relative = file.strip_prefix(&directory).unwrap().with_extension("");
        let names = relative
            .iter()
            .map(|name| name.to_string_lossy().into_owned());
        let path = Vec::from_iter(names.filter(|name| name != "mod" && name != "lib"));
        let text = fs::read_to_string(&file).unwrap();
        (
            path,
            Vec::from_iter(code(&text).into_iter().map(|(_, line)| line)).join("\n"),
        )
    });
    files
        .filter(|(path, _)| !path.iter().any(|name| name == "tests"))
        .collect()
}

/// Expands the path at the start of `text`: `a::{b, c}` is `a::b` and `a::c`. An alias is appended
/// to its path.
fn expand<'a>(text: &mut &'a str) -> Vec<Vec<&'a str>> {
    fn eat(text: &mut &str, token: &str) -> bool {
        text.trim_start()
            .strip_prefix(token)
            .inspect(|rest| *text = rest)
            .is_some()
    }

    if eat(text, "{") {
        let mut paths = expand(text);
        while eat(text, ",") {
            paths.extend(expand(text));
        }
        eat(text, "}");
        return paths;
    }

    let rest = text.trim_start();
    let (name, rest) = rest.split_at(
        rest.find(|c: char| !c.is_alphanumeric() && !"_*".contains(c))
            .unwrap_or(rest.len()),
    );
    *text = rest;
    if eat(text, "::") || eat(text, "as ") {
        expand(text)
            .into_iter()
            .map(|tail| iter::once(name).chain(tail).collect())
            .collect()
    } else {
        vec![vec![name]]
    }
}

/// The names that other modules can take from the root, each with the top-level module that has it.
fn root_names(sources: &Sources) -> BTreeMap<&str, &str> {
    let modules = BTreeSet::from_iter(
        sources
            .keys()
            .filter_map(|path| path.first())
            .map(String::as_str),
    );
    let item = Regex::new(r"(?m)^pub (?:struct|enum|type|trait|fn|const) (\w+)").unwrap();
    let mut names = BTreeMap::new();
    for mut path in sources[&Vec::new()]
        .split("use ")
        .skip(1)
        .flat_map(|mut text| expand(&mut text))
    {
        path.retain(|name| !["self", "crate"].contains(name));
        match path[..] {
            [module, .., "*"] => {
                let files = sources
                    .iter()
                    .filter(|(path, _)| path.first().is_some_and(|it| it == module));
                let items = files.flat_map(|(_, text)| item.captures_iter(text));
                names.extend(items.map(|found| (found.get(1).unwrap().as_str(), module)));
            }
            [module, .., name] if modules.contains(module) && !name.is_empty() => {
                names.extend([(name, module)]);
            }
            _ => {}
        }
    }

    names.extend(modules.into_iter().map(|module| (module, module)));
    names
}

/// The dependencies between top-level modules that lie on or between cycles.
fn cycles(sources: &Sources) -> BTreeSet<(&str, &str)> {
    let names = root_names(sources);
    let start = Regex::new(r"(?-u:\b)(?:crate::|(?:super::)+)").unwrap();
    let mut edges = BTreeSet::new();
    for (module, text) in sources.iter().filter(|(module, _)| !module.is_empty()) {
        let reaches_root =
            |prefix: &str| prefix == "crate::" || prefix.matches("super").count() == module.len();
        let starts = start
            .find_iter(text)
            .filter(|found| reaches_root(found.as_str()));
        let used = starts
            .flat_map(|found| expand(&mut &text[found.end()..]))
            .filter_map(|path| names.get(path[0]));
        edges.extend(
            used.map(|to| (module[0].as_str(), *to))
                .filter(|(from, to)| from != to),
        );
    }

    loop {
        let before = edges.clone();
        edges.retain(|(from, to)| {
            before.iter().any(|it| it.1 == *from) && before.iter().any(|it| it.0 == *to)
        });
        if edges == before {
            return edges;
        }
    }
}

#[test]
fn the_modules_of_a_crate_form_no_cycle() {
    for (name, directory) in crates() {
        let sources = sources(&directory);
        let found = cycles(&sources);
        assert!(
            found.is_empty(),
            "move what these modules of `{name}` share into a module below them: {found:?}"
        );
    }
}

#[test]
fn a_cycle_is_found_through_a_re_export() {
    for (root, inner, edges) in [
        ("pub use a::{x::Y, A};", "use crate::{c::{C, D}, A};", 2),
        ("pub use self::a::*;", "fn f(_: super::super::A) {}", 2),
        ("use a::A as Z;", "use crate::Z;", 2),
        ("", "use crate::a as z;", 2),
        ("pub use a::A;", "use super::A;", 0),
    ] {
        let files = [
            ("", root),
            ("a", "use super::b::B;\npub struct A;"),
            ("b inner", inner),
        ];
        let sources = files.map(|(path, text)| {
            (
                path.split_whitespace().map(String::from).collect(),
                text.to_owned(),
            )
        });
        assert_eq!(cycles(&sources.into()).len(), edges, "{root} {inner}");
    }
}

#[test]
fn no_two_crates_export_different_types_under_one_name() {
    let definition = Regex::new(r"(?m)^pub (?:struct|enum|type|trait) (\w+)").unwrap();
    let mut owners = BTreeMap::<String, BTreeSet<String>>::new();
    for (owner, directory) in crates()
        .into_iter()
        .filter(|(name, _)| !name.starts_with("test"))
    {
        let sources = sources(&directory);
        let exported = root_names(&sources);
        for (path, text) in &sources {
            for name in definition
                .captures_iter(text)
                .map(|found| found[1].to_owned())
            {
                if path
                    .first()
                    .is_none_or(|module| exported.get(&*name) == Some(&&**module))
                {
                    owners.entry(name).or_default().insert(owner.clone());
                }
            }
        }
    }

    assert!(owners.len() > 500, "only {} types were found", owners.len());
    owners.retain(|_, crates| crates.len() > 1);
    assert!(owners.is_empty(), "rename all but one of each: {owners:?}");
}
