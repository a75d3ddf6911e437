//! `pointsman schema` agrees with the parser. The validator is Python's jsonschema.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use pointsman_base::{Diagnostics, SourceText};
use pointsman_config::yaml::{self, Node};
use pointsman_config::{self as config, Config, Environment, WorkflowUse};
use pointsman_test_support::repository;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::common::daemon::{complete, pointsman};
use crate::common::{Scratch, lacks};

const UNKNOWN: &str = "zzz";

#[derive(Deserialize)]
struct Verdicts {
    /// For each document.
    errors: Vec<Option<String>>,
    /// JSON pointers to mappings of the first document, with the keys that the schema allows there.
    allowed: Vec<(String, Vec<String>)>,
}

fn schema(kind: &str) -> Value {
    let output = pointsman(Path::new("/nowhere"), &["schema", kind]);
    assert!(output.succeeded(), "{output}");
    serde_json::from_str(&output.out).unwrap()
}

fn validate(kind: &str, documents: &[Value]) -> Verdicts {
    if !Path::new("/usr/lib/python3/dist-packages/jsonschema").exists() {
        lacks("python3-jsonschema");
    }

    let scratch = Scratch::new("schema");
    let request = scratch.path().join("request");
    fs::write(
        &request,
        json!({"schema": schema(kind), "documents": documents}).to_string(),
    )
    .unwrap();
    let mut python = Command::new("/usr/bin/python3");
    let output = python
        .args(["-c", include_str!("schema.py")])
        .stdin(fs::File::open(request).unwrap())
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    serde_json::from_slice(&output.stdout).unwrap()
}

/// A YAML text as JSON, with anchors and merge keys resolved.
fn document(text: &str) -> Value {
    fn convert(node: Node) -> Value {
        match node.value {
            yaml::Value::Null => Value::Null,
            yaml::Value::Bool(value) => value.into(),
            yaml::Value::Int(value) => value.into(),
            yaml::Value::Float(value) => value.into(),
            yaml::Value::Text(value) => value.into(),
            yaml::Value::List(items) => items.into_iter().map(convert).collect(),
            yaml::Value::Map(entries) => entries
                .into_iter()
                .map(|(key, node)| (key.text, convert(node)))
                .collect(),
        }
    }
    yaml::parse(&SourceText::new("document", text)).map_or(Value::Null, convert)
}

fn reference(kind: &str) -> String {
    let path = if kind == "workflow" {
        "config/workflows/reference.yaml"
    } else {
        "config/reference.yaml"
    };
    fs::read_to_string(repository().join(path)).unwrap()
}

fn parse_config(text: &str, site: Option<String>) -> Result<(Config, Diagnostics), Diagnostics> {
    let around = Environment {
        directory: "/etc".into(),
        state: None,
        runtime: None,
        processors: 1,
        site,
    };
    config::parse(&SourceText::new("c.yaml", text), &around)
}

/// The parser's errors. A workflow is read as part of the reference configuration.
fn parser_errors(kind: &str, text: &str) -> Option<String> {
    static REFERENCE: LazyLock<Config> =
        LazyLock::new(|| parse_config(&reference("config"), None).unwrap().0);

    let errors = if kind == "workflow" {
        let use_ = WorkflowUse {
            parameters: BTreeMap::new(),
            ..REFERENCE.workflows[0].clone()
        };
        pointsman_workflow::parse(&SourceText::new("w.yaml", text), &use_, &REFERENCE).err()
    } else {
        parse_config(text, None).err()
    };

    errors.map(|errors| errors.to_string())
}

fn yaml_files(path: &Path) -> Vec<PathBuf> {
    match fs::read_dir(path) {
        Ok(entries) => entries
            .flat_map(|entry| yaml_files(&entry.unwrap().path()))
            .collect(),
        Err(_)
            if path
                .extension()
                .is_some_and(|extension| extension == "yaml") =>
        {
            vec![path.to_owned()]
        }
        Err(_) => Vec::new(),
    }
}

#[test]
fn every_file_of_the_repository_validates() {
    let mut configs = Vec::new();
    let mut workflows = Vec::new();
    let mut included = Vec::new();
    for path in ["config", "debian", "tests"]
        .iter()
        .flat_map(|name| yaml_files(&repository().join(name)))
    {
        let text = fs::read_to_string(&path).unwrap();
        let file = document(&text);
        let site = file["sites"]
            .as_object()
            .and_then(|sites| sites.keys().next().cloned());
        if file.get("stages").is_some() {
            workflows.push((path, file));
        } else if parse_config(&text, site).is_ok() {
            included.push((
                path.clone(),
                json!({"services": file["services"], "workflows": file["workflows"]}),
            ));
            configs.push((path, file));
        }
    }

    for (kind, files) in [
        ("config", configs),
        ("workflow", workflows),
        ("include", included),
    ] {
        assert!(files.len() >= 35, "only {} files for `{kind}`", files.len());
        let (paths, documents): (Vec<_>, Vec<_>) = files.into_iter().unzip();
        let verdicts = validate(kind, &documents);
        let wrong: Vec<_> = paths
            .iter()
            .zip(verdicts.errors)
            .filter(|(_, error)| error.is_some())
            .collect();
        assert!(wrong.is_empty(), "{wrong:#?}");
    }
}

/// JSON pointers to mappings. Of those with the same keys under the same key, only the first is
/// listed.
fn mappings(value: &Value, pointer: &str, key: &str, seen: &mut BTreeSet<String>) -> Vec<String> {
    let mut found = Vec::new();
    if let Value::Object(entries) = value {
        if seen.insert(format!("{key} {:?}", entries.keys().collect::<Vec<_>>())) {
            found.push(pointer.to_owned());
        }
        for (key, value) in entries {
            let pointer = format!("{pointer}/{}", key.replace('~', "~0").replace('/', "~1"));
            found.extend(mappings(value, &pointer, key, seen));
        }
    }

    for (nth, item) in value.as_array().into_iter().flatten().enumerate() {
        found.extend(mappings(item, &format!("{pointer}/{nth}"), key, seen));
    }

    found
}

/// A copy of a reference with only the section that `pointer` leads into, and in it only one
/// cluster, region, service or stage. Reading the whole file for each mapping would take minutes.
fn excerpt(file: &Value, pointer: &str) -> Value {
    let keys: Vec<&str> = pointer.split('/').skip(1).chain(["", ""]).collect();
    let mut excerpt = file.clone();
    let sections = excerpt.as_object_mut().unwrap();
    sections.retain(|key, _| {
        [
            "version",
            "mode",
            "site",
            "listen",
            "parameters",
            "stages",
            keys[0],
        ]
        .contains(&&**key)
    });
    for name in ["clusters", "regions", "services", "stages"] {
        if let Some(Value::Object(entries)) = sections.get_mut(name) {
            let kept = if entries.contains_key(keys[1]) {
                Some(keys[1].to_owned())
            } else {
                entries.keys().next().cloned()
            };
            entries.retain(|key, _| Some(key) == kept.as_ref());
        }
    }

    // A pool's check is read when a service uses the pool.
    if keys[0] == "pools" {
        excerpt["services"] = json!({"downloads": file["services"]["downloads"]});
    }
    if ["services", "pools"].contains(&keys[0]) {
        excerpt["regions"] = json!({"eu-west": {}, "us-east": {}});
    }

    excerpt
}

#[test]
fn both_refuse_an_unknown_key_in_every_mapping() {
    for (kind, least) in [("config", 200), ("workflow", 50)] {
        let file = document(&reference(kind));
        let pointers = mappings(&file, "", "", &mut BTreeSet::new());
        let changed = pointers.iter().map(|pointer| {
            let mut changed = excerpt(&file, pointer);
            let mapping = changed
                .pointer_mut(pointer)
                .unwrap()
                .as_object_mut()
                .unwrap();

            // In a mapping from names, a copy of another entry is valid.
            let value = mapping.values().next().cloned().unwrap_or_default();
            mapping.insert(UNKNOWN.to_owned(), value);
            changed
        });
        let changed: Vec<Value> = changed.collect();
        let verdicts = validate(kind, &changed);
        let mut refused = 0;
        let mut wrong = Vec::new();
        for ((pointer, changed), error) in pointers.iter().zip(&changed).zip(verdicts.errors) {
            let errors = parser_errors(kind, &changed.to_string()).unwrap_or_default();
            let is_refused = errors.contains(&format!("unknown key `{UNKNOWN}`"))
                || errors.contains("exactly one kind");
            refused += usize::from(is_refused);
            if is_refused != error.is_some() {
                wrong.push(format!("{pointer}: schema: {error:?}; parser: {errors}"));
            }
        }

        assert!(wrong.is_empty(), "{wrong:#?}");
        assert!(
            refused >= least,
            "only {refused} mappings of `{kind}` refuse an unknown key"
        );
    }
}

#[test]
fn the_parser_knows_every_key_of_the_schema() {
    let rest = "sites: {fra1: {}}\ntls: {certificate: a, key: b}\nevidence: {sites: 2}\n";
    for (kind, text, least) in [
        ("config", reference("config"), 120),
        ("config", complete(rest), 5),
        ("workflow", reference("workflow"), 20),
    ] {
        let file = document(&text);
        let verdicts = validate(kind, std::slice::from_ref(&file));
        assert!(
            verdicts.allowed.len() >= least,
            "only {} mappings of `{kind}`",
            verdicts.allowed.len()
        );
        for (pointer, keys) in verdicts.allowed {
            let mut changed = excerpt(&file, &pointer);
            let mapping = changed
                .pointer_mut(&pointer)
                .unwrap()
                .as_object_mut()
                .unwrap();
            for key in keys {
                mapping.entry(key).or_insert(Value::Null);
            }

            let errors = parser_errors(kind, &changed.to_string()).unwrap_or_default();
            assert!(!errors.contains("unknown key"), "{pointer}: {errors}");
        }
    }
}

/// Asserts that the schema and the parser both accept the first texts, and both refuse the others.
fn assert_agree(kind: &str, valid: &[String], invalid: &[String]) {
    let documents: Vec<Value> = valid
        .iter()
        .chain(invalid)
        .map(|text| document(text))
        .collect();
    let verdicts = validate(kind, &documents);
    let cases = valid
        .iter()
        .map(|text| (text, true))
        .chain(invalid.iter().map(|text| (text, false)));
    let wrong = cases
        .zip(verdicts.errors)
        .filter_map(|((text, is_valid), schema)| {
            let parser = parser_errors(kind, text);
            let agree = schema.is_none() == is_valid && parser.is_none() == is_valid;
            (!agree).then(|| format!("{text}\nschema: {schema:?}\nparser: {parser:?}\n"))
        });
    let wrong: String = wrong.collect();
    assert!(wrong.is_empty(), "{wrong}");
}

#[test]
fn both_agree_on_short_forms_and_values() {
    let check = |check: &str| {
        complete(&format!(
            "regions: {{eu: {{layers: {{reach: [{check}]}}}}}}"
        ))
    };
    let service = |keys: &str| {
        let usual = "names: s.gtm.example.com, answers: {eu: 192.0.2.1, us: [192.0.2.2, \"::1\"]}";
        complete(&format!(
            "regions: {{eu: , us: }}\nservices: {{s: {{{usual}, {keys}}}}}"
        ))
    };
    let valid = [
        check("{tcp: \"a:1\"}, {http: \"http://a/\"}, {icmp: a}"),
        check("{tcp: &a {address: \"a:1\", rise: \"3\"}}, {tcp: {<<: *a, fall: 2}}, {tcp: *a}"),
        check(
            "{http: {url: \"http://a/\", status: 200, version: 1.1, body: 5, method: POST, \
             headers: }}",
        ),
        check(
            "{exec: {argv: x, interval: 1m 30s, timeout: 1.5 seconds, jitter: 2.5%, \
             monitoring_only: \"true\"}}",
        ),
        service("policy: {weighted: {eu: 70%, us: 30}}, ttl: 30s, failback: auto"),
        service("policy: {sticky: {among: [eu, {weight: 2, to: us}]}}, failback: {auto: 5m}"),
        service("policy: {failover: [eu, {all: us}]}, failback: {manual: }, all_down: {nodata: }"),
        complete("traces: http://a/\ninclude:\ndns: {cookies: {handling: off}}"),
        complete("listen: {control: a}\nsites: {fra1: {listen: {dns: []}, probes_max: 5}, ams1: }"),
    ];
    let invalid = [
        "version: 1\nsite: {name: a}\nmode: act".to_owned(),
        complete("listen: {control: a}"),
        complete("mode: acting"),
        complete("self_check:"),
        complete("sites: {fra1: {version: 1}}"),
        complete("sites: {fra1: {listen: {htp: a}}}"),
        complete("keys: {k: {algorithm: hmac-sha256, secret: hunter2}}"),
        check("{tpc: \"a:1\"}"),
        check("{tcp: {}}"),
        check("{tcp: {address: \"a:1\", interval: 5}}"),
        check("{tcp: {address: \"a:1\", interval: 5 weeks}}"),
        check("{tcp: {address: \"a:1\", rise: -1}}"),
        check("{tcp: {address: \"a:1\", monitoring_only: yes}}"),
        check("{http: {url: \"http://a/\", status: [20]}}"),
        check("{exec: {argv: ls -l}}"),
        service("policy: {weighted: [eu, us]}"),
        service("policy: {failover: [eu, us]}, ttl: {min: 5s}"),
    ];
    assert_agree("config", &valid, &invalid);
}

#[test]
fn both_agree_on_parameters_and_the_forms_of_workflows() {
    let parameters = "{percent: 1, time: 5s, then: pause, safe: true, code: 200, kind: notify}";
    let full = |stages: &str| format!("version: 1\nparameters: {parameters}\nstages: {stages}");
    let valid = [
        full(
            "{a: {agent: wait, timeout: \"${percent}h\", on_failure: \"${then}\", spec: {for: \
             \"${time}\"}}}",
        ),
        full(
            "[{name: a, agent: http, spec: {url: \"http://a/\", expect: \"${code}\", idempotent: \
             \"${safe}\"}}]",
        ),
        full("{a: {agent: \"${kind}\", spec: {channel: chat, message: hello}}}"),
        "stages: [{name: a, agent: wait, spec: {for: 5s}}]".to_owned(),
        full("{a: &a {agent: capacity}, b: {<<: *a, retry: {max_attempts: \"${percent}\"}}}"),
    ];
    let invalid = [
        full("{a: {agent: sleep}}"),
        full("{a: {agent: exec}}"),
        full("{a: {agent: wait, spec: {for: 5}}}"),
        full("{a: {agent: wait, spec: {command: [x]}}}"),
        full("{a: {name: b, agent: capacity}}"),
        full("[{agent: capacity}]"),
        full("{a: {agent: capacity}}\ntimeout: ${time}"),
        "name: a\nstages: {a: {agent: capacity}}".to_owned(),
        "stages: {a: {agent: capacity, timeout: 5m}}".to_owned(),
    ];
    assert_agree("workflow", &valid, &invalid);
}

#[test]
fn an_included_file_has_only_services_and_workflows() {
    let documents = ["", "services:\nworkflows: {file: a}", "regions: {}"].map(document);
    let verdicts = validate("include", &documents);
    assert_eq!(
        verdicts
            .errors
            .iter()
            .map(Option::is_none)
            .collect::<Vec<_>>(),
        [true, true, false]
    );
}

#[test]
fn keys_are_described_by_the_comments_of_the_references() {
    let config = schema("config");
    let workflow = schema("workflow");
    let described = |schema: &Value, pointer: &str| {
        schema
            .pointer(&format!("{pointer}/description"))
            .and_then(Value::as_str)
            .unwrap_or_default()
            .to_owned()
    };

    for key in config["properties"].as_object().unwrap().keys() {
        assert_ne!(
            described(&config, &format!("/properties/{key}")),
            "",
            "{key}"
        );
    }

    assert!(described(&config, "/properties/mode").ends_with("act: also run workflows"));
    assert!(described(&config, "/properties/tls/properties/key").starts_with("required; PEM"));
    assert!(
        described(&workflow, "/definitions/exec/properties/idempotent")
            .starts_with("safe to repeat")
    );
    assert_eq!(
        schema("include")["properties"]["services"],
        config["properties"]["services"]
    );
}
