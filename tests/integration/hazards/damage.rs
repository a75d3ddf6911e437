//! Cuts each file at every line, and blanks each value. What passes the guard must be small, and
//! `diff` must show it.
#![allow(clippy::print_stdout, reason = "`--no-capture` shows the counts")]

use std::collections::BTreeSet;

use pointsman_base::SourceText;
use pointsman_config::yaml::{self, Node, Value};
use pointsman_decide::Setup;

use super::{Checkout, MAIN, MANY, TEAM, ZONE};

fn cuts(text: &str) -> Vec<String> {
    // A cut before a comment equals the next cut.
    let has_content = |at: &usize| {
        !text[*at..]
            .trim_start_matches(' ')
            .starts_with(['#', ';', '\n'])
    };
    let starts = [0]
        .into_iter()
        .chain(text.match_indices('\n').map(|(at, _)| at + 1));
    starts
        .filter(has_content)
        .map(|at| text[..at].to_owned())
        .collect()
}

/// The text without each scalar, and without each list or mapping that is the value of a key on its
/// own line.
fn blanks(text: &str) -> Vec<String> {
    fn visit(node: &Node, text: &str, found: &mut BTreeSet<String>) {
        let without = |start: usize, end: usize| format!("{}{}", &text[..start], &text[end..]);
        match &node.value {
            Value::List(items) => items.iter().for_each(|item| visit(item, text, found)),
            Value::Map(entries) => {
                for (key, value) in entries {
                    visit(value, text, found);
                    let span = key.place.span();
                    let indent = text[..span.start].rsplit('\n').next().unwrap();
                    if indent.trim().is_empty()
                        && matches!(value.value, Value::List(_) | Value::Map(_))
                    {
                        let mut lines = text[span.end..].split_inclusive('\n');
                        let first = lines.next().unwrap().len();
                        let is_inner = |line: &&str| {
                            line.starts_with(&format!("{indent} ")) || line.trim().is_empty()
                        };
                        let rest: usize = lines.take_while(is_inner).map(str::len).sum();
                        found.insert(without(span.end + 1, span.end + first + rest - 1));
                    }
                }
            }
            _ => drop(found.insert(without(node.place.span().start, node.place.span().end))),
        }
    }

    let mut found = BTreeSet::new();
    visit(
        &yaml::parse(&SourceText::new("", text)).unwrap(),
        text,
        &mut found,
    );
    found.into_iter().collect()
}

/// The zone file without the last field of each line.
fn blank_records(text: &str) -> Vec<String> {
    let records = text
        .lines()
        .filter_map(|line| Some((line, line.split(';').next()?.trim_end().rsplit_once(' ')?.0)));
    records
        .map(|(line, rest)| text.replacen(line, rest, 1))
        .collect()
}

/// What the manual's table of hazards is about, read from a setup without the guard's code.
#[derive(PartialEq, Debug)]
struct Facts {
    /// The names of all services, and those of each zone.
    names: Vec<BTreeSet<String>>,
    /// What must never be lost.
    protection: BTreeSet<String>,
}

impl Facts {
    fn of(Setup { config, image, .. }: &Setup) -> Self {
        let services = config
            .services
            .values()
            .flat_map(|it| &it.names)
            .map(|(name, _)| name.to_string());
        let zones = config.zones.iter().map(|zone| {
            image
                .restored(&zone.name)
                .text()
                .lines()
                .map(|line| line.split(' ').next().unwrap().to_owned())
                .collect()
        });
        let names: Vec<BTreeSet<_>> = [services.collect()].into_iter().chain(zones).collect();
        let mut protection =
            BTreeSet::from([format!("{:?} {:?}", config.mode, config.reload_guard)]);
        protection.extend(
            names
                .iter()
                .flatten()
                .filter(|name| name.starts_with('*'))
                .cloned(),
        );
        protection.extend(
            config
                .zones
                .iter()
                .map(|zone| format!("{} {}", zone.name, zone.dnssec.is_some())),
        );
        let triggers = config
            .workflows
            .iter()
            .flat_map(|it| &it.when)
            .filter(|it| it.leaves());
        protection.extend(
            triggers.map(|trigger| format!("trigger {}", config.regions.name(trigger.region))),
        );
        for id in config
            .services
            .values()
            .flat_map(|service| &service.regions)
        {
            let layers = config.regions[*id].layers.keys();
            protection
                .extend(layers.map(|layer| format!("{} {layer:?}", config.regions.name(*id))));
        }

        Self { names, protection }
    }

    fn is_within_limits_of(&self, old: &Self) -> bool {
        let is_small = |(old, new): (&BTreeSet<_>, &BTreeSet<_>)| {
            !new.is_empty()
                && (old.len() < 10 || old.difference(new).count() * 100 <= old.len() * 30)
        };
        old.protection.is_subset(&self.protection)
            && old.names.iter().zip(&self.names).all(is_small)
    }
}

/// `step`: only every such damage is tried, except in `make test-long`.
fn damage(mut checkout: Checkout, files: &[&str], step: usize) {
    let step = if std::env::var_os("POINTSMAN_TEST_TIMES").is_some() {
        1
    } else {
        step
    };
    let old = Facts::of(checkout.old.as_ref().unwrap());
    let [mut invalid, mut stopped, mut shown, mut without_effect] = [0; 4];
    for file in files {
        let text = checkout.read(file);
        let blanks = if file.ends_with(".yaml") {
            blanks(&text)
        } else {
            blank_records(&text)
        };
        for damaged in cuts(&text).into_iter().chain(blanks).step_by(step) {
            checkout = checkout.write(file, &damaged);
            let line = text
                .lines()
                .zip(damaged.lines())
                .take_while(|(old, new)| old == new)
                .count()
                + 1;
            match checkout.compare() {
                Err(_) => invalid += 1,
                Ok(result) if result.hazards.iter().any(|it| !it.is_advisory) => stopped += 1,
                Ok(result) if result.changes.is_empty() => {
                    assert_eq!(Facts::of(&result.setup), old, "{file}:{line}");
                    without_effect += 1;
                }
                Ok(result) => {
                    assert!(
                        Facts::of(&result.setup).is_within_limits_of(&old),
                        "{file}:{line}"
                    );
                    let is_site = |key: &pointsman_config::BlankKey| {
                        key.path.len() == 2 && key.path[0] == "sites"
                    };
                    assert!(
                        result.setup.config.blank_keys.iter().all(is_site),
                        "{file}:{line}"
                    );
                    shown += 1;
                }
            }
        }

        checkout = checkout.write(file, &text);
    }

    println!(
        "{invalid} invalid, {stopped} hazards, {shown} small effects, {without_effect} without \
         effect"
    );
    assert!(invalid > 0 && stopped > 0);
}

#[test]
fn the_example() {
    let files = [
        "pointsman.yaml",
        "zones/gtm.example.com.zone",
        "workflows/petstore-failover.yaml",
    ];
    damage(Checkout::shipped("pointsman.yaml"), &files, 3);
}

#[test]
fn the_shop() {
    damage(
        Checkout::shipped("shop.yaml"),
        &["shop.yaml", "workflows/shop-failover.yaml"],
        3,
    );
}

#[test]
fn the_reference() {
    let files = [
        "reference.yaml",
        "zones/example.net.zone",
        "zones/gtm.example.com.office.zone",
        "networks.txt",
    ];
    damage(Checkout::shipped("reference.yaml"), &files, 97);
}

#[test]
fn included_files() {
    damage(Checkout::company(), &[MAIN, TEAM, MANY, ZONE], 3);
}

#[test]
fn a_workflow_with_an_empty_required_key_is_left_out_with_its_triggers_and_a_warning() {
    let checkout = Checkout::shipped("pointsman.yaml");
    let before = checkout.old.as_ref().unwrap().workflows.len();
    for stage in [
        "{agent: dial, spec: {service: }}",
        "{agent: wait, spec: {until: }}",
    ] {
        let file = checkout.directory.join("workflows/petstore-failover.yaml");
        std::fs::write(file, format!("version: 1\nstages: {{only: {stage}}}\n")).unwrap();
        let (setup, warnings) =
            pointsman_sys::load_for_analysis(&checkout.directory.join("pointsman.yaml")).unwrap();
        assert_eq!(
            [setup.workflows.len(), setup.config.workflows.len()],
            [before - 1; 2]
        );
        let warnings = warnings.render(false);
        assert!(
            warnings.contains("never runs") && warnings.contains("has no value"),
            "{warnings}"
        );
        assert!(
            checkout
                .compare()
                .unwrap()
                .hazards
                .iter()
                .any(|it| !it.is_advisory)
        );
    }
}
