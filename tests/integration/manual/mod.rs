//! Every command and configuration that the manual shows is accepted by the program. The submodules
//! generate the reference pages that come from the code, and check the rules of
//! docs/development/manual.md.
#![allow(clippy::unwrap_used, reason = "tests")]

mod examples;
mod generated;
mod keys;
mod limits;
mod rules;
mod runbooks;
mod telemetry;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use pointsman_sys as sys;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// The text of a file of the repository.
fn read(file: impl AsRef<Path>) -> String {
    let path = root().join(file);
    std::fs::read_to_string(&path).unwrap_or_else(|why| panic!("{}: {why}", path.display()))
}

/// The files with this extension in a directory and its subdirectories, sorted.
fn files_below(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(files_below(&path, extension));
        } else if path.extension().is_some_and(|it| it == extension) {
            files.push(path);
        }
    }

    files.sort();
    files
}

/// The text of the README and of every page under `docs/`, by path from the repository's root.
pub(crate) fn pages() -> BTreeMap<String, String> {
    let mut files = files_below(&root().join("docs"), "md");
    files.push(root().join("README.md"));
    let name = |file: &Path| file.strip_prefix(root()).unwrap().display().to_string();
    files
        .iter()
        .map(|file| (name(file), std::fs::read_to_string(file).unwrap()))
        .collect()
}

/// The commands of a page: inline code, and lines of code blocks.
fn commands(page: &str) -> BTreeSet<String> {
    let within = page.split('`').filter(|part| !part.contains('\n'));
    let own = page
        .lines()
        .map(|line| line.trim_start().trim_start_matches("$ "));
    let all = within
        .chain(own)
        .filter(|text| text.starts_with("pointsman ") && !text.ends_with(':'));

    // Drop trailing comments, and commands that continue on the next line.
    let bare = all.map(|text| text.split(" #").next().unwrap().trim().to_owned());
    bare.filter(|text| !text.ends_with('\\')).collect()
}

/// Splits a command into arguments as a shell does. Optional arguments in brackets are dropped.
fn words(command: &str) -> Vec<String> {
    let command = command.split(" [").next().unwrap();
    let mut words = Vec::new();
    let mut word = String::new();
    let mut quote = None;
    for letter in command.chars() {
        match (letter, quote) {
            ('"' | '\'', None) => quote = Some(letter),
            (_, Some(open)) if letter == open => quote = None,
            (' ', None) => words.push(std::mem::take(&mut word)),
            _ => word.push(letter),
        }
    }

    words.push(word);

    // The placeholder `ADDRESS` must parse as an address.
    let filled = words.into_iter().map(|word| {
        if word == "ADDRESS" {
            "192.0.2.7".to_owned()
        } else {
            word
        }
    });
    filled.filter(|word| !word.is_empty()).collect()
}

/// Runs the program where there is neither a configuration nor a daemon.
fn run(arguments: &[String]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_pointsman"));
    command
        .env("POINTSMAN_CONFIG", "/nowhere/pointsman.yaml")
        .env("POINTSMAN_CONTROL", "/nowhere/control.sock");
    command
        .args(arguments)
        .current_dir(std::env::temp_dir())
        .output()
        .unwrap()
}

#[test]
fn commands_are_accepted() {
    let mut tried = 0;
    let mut wrong = String::new();
    for (page, text) in pages() {
        // This page is generated from the parser, and its usage lines are not commands.
        if page == "docs/reference/cli.md" {
            continue;
        }
        for command in commands(&text) {
            let words = words(&command);

            // The demo needs no configuration, so it would really run.
            if words.get(1).is_some_and(|word| word == "demo") {
                continue;
            }

            tried += 1;
            let output = run(&words[1..]);
            let stderr = String::from_utf8_lossy(&output.stderr).into_owned();

            // A command may be mentioned without its required arguments.
            let mentioned = [
                "required arguments were not provided",
                "a value is required",
                "Usage: ",
            ]
            .into_iter()
            .any(|phrase| stderr.contains(phrase));
            let unknown = stderr.contains("unexpected argument")
                || stderr.contains("unrecognized subcommand");
            if output.status.code() == Some(2) && (unknown || !mentioned) {
                writeln!(wrong, "{page}: {command}\n{stderr}").unwrap();
            }
        }
    }

    assert!(
        tried > 40,
        "only {tried} commands found: does this test still read the manual?"
    );
    assert!(wrong.is_empty(), "{wrong}");
}

/// The blocks of a page in this language.
fn blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    let begin = format!("```{language}\n");
    page.split(begin.as_str())
        .skip(1)
        .map(|rest| rest.split("```").next().unwrap())
        .collect()
}

/// A block in a list is indented like the list's text.
fn without_indentation(block: &str) -> String {
    let indentation = &block[..block.len() - block.trim_start_matches(' ').len()];
    let lines = block.split_inclusive('\n');
    lines
        .map(|line| line.strip_prefix(indentation).unwrap_or(line))
        .collect()
}

/// The top-level keys that complete a partial example.
const REST: &str = "\
version: 1
mode: answer
site: {name: fra1}
listen: {dns: [\"127.0.0.1:0\"], control: control.sock}
dns: {resolvers: [\"127.0.0.1:53\"]}
geo: {databases: [city.mmdb], networks: [networks.txt]}
zones:
  - {name: gtm.example.com, file: gtm.example.com.zone}
  - {name: example.com, file: example.com.zone}
";

/// The regions that an example names.
fn regions(example: &str) -> Vec<&'static str> {
    const KNOWN: [&str; 8] = [
        "eu-west", "eu-north", "us-east", "us-west", "eu", "us", "fra", "ams",
    ];
    let words: BTreeSet<&str> = example
        .split(|c: char| !c.is_ascii_alphanumeric() && c != '-')
        .collect();
    let named: Vec<_> = KNOWN
        .into_iter()
        .filter(|region| words.contains(region))
        .collect();
    if named.len() > 1 {
        named
    } else {
        vec!["eu-west", "us-east"]
    }
}

/// The top-level parts of a YAML file, by their keys.
fn parts(yaml: &str) -> Vec<(String, String)> {
    let mut parts: Vec<(String, String)> = Vec::new();
    for line in yaml.lines() {
        match (
            line.starts_with([' ', '#', '-']) || line.is_empty(),
            parts.last_mut(),
        ) {
            (false, _) => parts.push((
                line.split(':').next().unwrap().to_owned(),
                format!("{line}\n"),
            )),
            (true, Some((_, text))) => text.extend([line, "\n"]),
            (true, None) => {}
        }
    }

    parts
}

/// A whole configuration with this example in it.
fn completed(example: &str) -> String {
    let indent = |spaces: usize, text: &str| {
        text.lines().fold(String::new(), |all, line| {
            all + &" ".repeat(spaces) + line + "\n"
        })
    };
    let example = match parts(example)[0].0.as_str() {
        "policy" => {
            let answers = regions(example)
                .into_iter()
                .map(|region| format!("{region}: {{a: [192.0.2.1]}}"));
            let answers = answers.collect::<Vec<_>>().join(", ");
            format!(
                "services:\n  shop:\n    names: [storefront.gtm.example.com]\n    \
                 answers: {{{answers}}}\n{}",
                indent(4, example)
            )
        }
        // A kind of cluster, without its members.
        "raft_http" => {
            let members = "  inside: {eu-west: [\"https://one.example.com:2379\"]}\n";
            format!(
                "clusters:\n  store:\n{}{}",
                indent(4, example),
                indent(4, members)
            )
        }
        _ => example.to_owned(),
    };

    let given = parts(&example);
    let rest = parts(REST)
        .into_iter()
        .filter(|(key, _)| given.iter().all(|(other, _)| other != key));
    let mut whole: String = rest.map(|(_, text)| text).collect();
    if example.starts_with("regions:") {
        return whole + &example;
    }

    whole += "regions:\n";
    for region in regions(&example) {
        let place = "location: {latitude: 50.1, longitude: 8.6}";
        writeln!(
            whole,
            "  {region}: {{{place}, layers: {{reach: [{{tcp: {{address: \"192.0.2.1:80\"}}}}]}}}}"
        )
        .unwrap();
    }

    whole + &example
}

#[test]
fn configurations_load() {
    let directory = std::env::temp_dir().join(format!("pointsman-manual-{}", std::process::id()));
    std::fs::create_dir_all(&directory).unwrap();
    std::fs::copy(
        root().join("tests/geoip/GeoLite2-City-Test.mmdb"),
        directory.join("city.mmdb"),
    )
    .unwrap();
    let zone = "@ 60 SOA ns1 host 1 60 60 60 60\n@ 60 NS ns1\nns1 60 A 192.0.2.53\n";
    let view = "intranet 60 A 10.0.0.1\n";
    let workflow = "version: 1\nstages: {settle: {agent: wait, spec: {for: 5s}}}\n";
    let api = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    for (name, text) in [
        ("gtm.example.com.zone", zone),
        ("example.com.zone", zone),
        ("example.com.office.zone", view),
        ("networks.txt", "10.0.0.0/8 office\n"),
        ("api.pem", &api.cert.pem()),
        ("api.key", &api.signing_key.serialize_pem()),
    ] {
        std::fs::write(directory.join(name), text).unwrap();
    }

    let mut tried = 0;
    let mut wrong = String::new();
    for (page, text) in pages() {
        std::fs::write(directory.join("failover.yaml"), workflow).unwrap();

        // A page can give the workflow files of its configurations, each with its name in the first
        // line.
        for name in ["failover.yaml", "rejoin.yaml"] {
            let first_line = format!("# {name}\n");
            if let Some(own) = blocks(&text, "yaml")
                .into_iter()
                .find(|it| it.starts_with(&first_line))
            {
                std::fs::write(directory.join(name), own).unwrap();
            }
        }

        for example in blocks(&text, "yaml") {
            let example = &without_indentation(example);

            // The outage suite follows these examples.
            if example.starts_with("# hosts.yaml\n") {
                continue;
            }

            // The configuration of Alertmanager; other tests run it.
            if example.starts_with("route:") {
                continue;
            }

            // `the_example_for_teams_loads` loads the whole file.
            if let Some(rest) = example.strip_prefix("# conf.d/") {
                let (file, part) = rest.split_once('\n').unwrap();
                assert!(
                    read(format!("config/teams/conf.d/{file}")).contains(part),
                    "{page}"
                );
                continue;
            }

            // A Kubernetes object.
            if example.starts_with("apiVersion:") {
                continue;
            }

            // A scenario file; `tests/system/what_if.rs` runs it.
            if example.contains("\nscenarios:") {
                continue;
            }

            // A workflow file; the page's configuration or `tests/system/guides` loads it.
            if example.lines().any(|line| line == "stages:") {
                continue;
            }

            tried += 1;
            let whole = if example.contains("version: 1") {
                example.to_owned()
            } else {
                completed(example)
            };
            let file = directory.join("pointsman.yaml");
            std::fs::write(&file, whole).unwrap();

            // Readers copy complete configurations, so these must have no warnings.
            let copied = example.contains("version: 1");
            match sys::load(&file) {
                Err(diagnostics) => {
                    writeln!(wrong, "{page}:\n{}", diagnostics.render(false)).unwrap();
                }
                Ok((_, warnings)) if copied && !warnings.is_empty() => {
                    writeln!(wrong, "{page}:\n{}", warnings.render(false)).unwrap();
                }
                Ok(_) => {}
            }
        }
    }

    std::fs::remove_dir_all(&directory).unwrap();
    assert!(
        tried >= 8,
        "only {tried} examples found: does this test still read the manual?"
    );
    assert!(wrong.is_empty(), "{wrong}");
}
