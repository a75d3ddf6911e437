//! Reads a scenario file, and resolves its names. The format is a public interface: see
//! docs/how-to/test-a-failover.md.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{
    Diagnostics, Health, Prefix, ServiceId, SourceSpan, SourceText, no_such, show_span,
};
use pointsman_config::read::{self, Placed};
use pointsman_config::{AllDown, Span, yaml};
use pointsman_decide::Setup;
use pointsman_wire::Name;
use serde::Deserialize;

use super::assertion::{Answers, Assertion, Fact, Progress, addresses};
use crate::predict::{AssumedGuards, HORIZON, Loss};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FileSpec {
    version: Placed<u32>,
    scenarios: Placed<Vec<ScenarioSpec>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ScenarioSpec {
    name: Placed<String>,
    guards: Option<Placed<bool>>,
    lose: Placed<Vec<Placed<String>>>,
    expect: Placed<Vec<Placed<AssertionSpec>>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AssertionSpec {
    service: Option<Placed<String>>,
    client: Option<Placed<String>>,
    answers: Option<Placed<Vec<Placed<String>>>>,
    region: Option<Placed<String>>,
    workflow: Option<Placed<String>>,
    is: Option<Placed<String>>,
    within: Option<Placed<Span>>,
    until: Option<Placed<Span>>,
}

pub(super) struct Scenario {
    pub name: Placed<String>,
    pub guards: AssumedGuards,
    pub losses: Vec<Loss>,
    pub assertions: Vec<Assertion>,
}

/// An error and its place.
type Bound<T> = Result<T, (SourceSpan, String)>;

fn wrong<T>(place: &SourceSpan, message: impl Into<String>) -> Bound<T> {
    Err((place.clone(), message.into()))
}

fn reported<T>(bound: Bound<T>, diagnostics: &mut Diagnostics) -> Option<T> {
    if let Err((place, message)) = &bound {
        diagnostics.error(place, message);
    }
    bound.ok()
}

pub(super) fn read(source: &Arc<SourceText>, setup: &Setup) -> Result<Vec<Scenario>, Diagnostics> {
    let tree = yaml::parse(source)?;
    let mut diagnostics = Diagnostics::default();
    let file = read::read::<FileSpec>(&tree, &mut diagnostics);

    // Values with errors were cut out, and what is left of their assertions would cause misleading
    // errors.
    let (file, mut diagnostics) = diagnostics.unless_fatal(file)?;
    if file.version.value != 1 {
        diagnostics.error(&file.version.place, "this release reads only `version: 1`");
    }

    if file.scenarios.is_empty() {
        diagnostics.error(
            &file.scenarios.place,
            "the file has no scenario, so it tests nothing",
        );
    }

    let mut scenarios = Vec::new();
    let mut names = BTreeSet::new();
    for ScenarioSpec {
        name,
        guards,
        lose,
        expect,
    } in file.scenarios.value
    {
        if !names.insert(name.value.clone()) {
            diagnostics.error(&name.place, "another scenario has this name");
        }

        if lose.is_empty() {
            diagnostics
                .error(&lose.place, "the scenario loses nothing")
                .help("name a region, for example");
        }

        if expect.is_empty() {
            diagnostics.error(
                &expect.place,
                "the scenario has no assertion, so it cannot fail",
            );
        }

        let guards = assumed_guards(setup, guards, &mut diagnostics);
        let losses = lose
            .iter()
            .map(|it| Loss::parse(&setup.config, it).map_err(|why| (it.place.clone(), why)));
        let losses = losses
            .filter_map(|loss| reported(loss, &mut diagnostics))
            .collect();
        let assertions = expect
            .iter()
            .filter_map(|spec| reported(assertion(setup, spec), &mut diagnostics));
        scenarios.push(Scenario {
            name,
            guards,
            losses,
            assertions: assertions.collect(),
        });
    }

    diagnostics
        .sorted()
        .unless_fatal(Some(scenarios))
        .map(|(scenarios, _)| scenarios)
}

fn assumed_guards(
    setup: &Setup,
    key: Option<Placed<bool>>,
    diagnostics: &mut Diagnostics,
) -> AssumedGuards {
    let Some(key) = key.filter(|it| it.value) else {
        return AssumedGuards::default();
    };

    let guards = AssumedGuards::everywhere(&setup.config);
    if guards.is_empty() {
        diagnostics
            .error(
                &key.place,
                "no database of this configuration can have guards",
            )
            .help("guards need `store.etcd`, and self-hosted PostgreSQL, MySQL or MariaDB");
    }
    guards
}

fn assertion(setup: &Setup, spec: &Placed<AssertionSpec>) -> Bound<Assertion> {
    let AssertionSpec {
        service,
        client,
        answers,
        region,
        workflow,
        is,
        within,
        until,
    } = &spec.value;
    let fact = match (service, answers, region, workflow, is) {
        (Some(service), Some(answers), None, None, None) => {
            answers_fact(setup, service, client.as_ref(), answers)?
        }
        (None, None, Some(region), None, Some(is)) if client.is_none() => {
            region_fact(setup, region, is)?
        }
        (None, None, None, Some(workflow), Some(is)) if client.is_none() => {
            workflow_fact(setup, workflow, is)?
        }
        _ => {
            let forms = "`service` with `answers` and perhaps `client`, `region` with `is`, or \
                         `workflow` with `is`";
            return wrong(&spec.place, format!("an assertion has {forms}"));
        }
    };

    if let Some(late) = within
        .iter()
        .chain(until)
        .find(|time| time.value.0 > HORIZON)
    {
        return wrong(
            &late.place,
            format!("a simulation lasts at most {}", show_span(HORIZON)),
        );
    }

    let from = within
        .as_ref()
        .map_or(Duration::ZERO, |within| within.value.0);
    match (within, until) {
        (None, None) => wrong(&spec.place, "an assertion needs `within`, `until` or both"),
        (_, Some(until)) if until.value.0 <= from => wrong(
            &until.place,
            format!(
                "`until` must be later than {}, or nothing is checked",
                show_span(from)
            ),
        ),
        _ => Ok(Assertion {
            fact,
            from,
            until: until.as_ref().map(|it| it.value.0),
            place: spec.place.clone(),
        }),
    }
}

fn answers_fact(
    setup: &Setup,
    name: &Placed<String>,
    client: Option<&Placed<String>>,
    answers: &Placed<Vec<Placed<String>>>,
) -> Bound<Fact> {
    let services = &setup.config.services;
    let Some(id) = services
        .id(name)
        .or_else(|| setup.service_of(&Name::parse(name).ok()?))
    else {
        return wrong(
            &name.place,
            no_such("service", name, &services.names().collect::<Vec<_>>()),
        );
    };

    let client = client.map(|it| {
        it.parse::<Prefix>()
            .map_err(|why| (it.place.clone(), why.to_string()))
    });
    let service = &services[id];
    let expected = expected_answers(setup, id, answers)?;
    let is_never_empty = matches!(service.all_down, AllDown::ServeAll | AllDown::ServeFirst);
    let can_shrink = !service.pools.is_empty() && matches!(expected, Answers::Addresses(_));
    let is_expected = |region| expected.like(service, &[region], &Default::default()) == expected;
    if is_never_empty && !can_shrink && service.regions.iter().copied().all(is_expected) {
        return wrong(
            &answers.place,
            format!("{} has no other answer, so this cannot fail", name.value),
        );
    }

    Ok(Fact::Answers {
        service: id,
        client: client.transpose()?,
        expected,
    })
}

fn expected_answers(setup: &Setup, id: ServiceId, answers: &[Placed<String>]) -> Bound<Answers> {
    let config = &setup.config;
    let name = config.services.name(id);
    let service = &config.services[id];
    let mut regions = BTreeSet::new();
    let mut expected = BTreeSet::new();
    for answer in answers {
        match (
            answer.parse::<IpAddr>(),
            config
                .regions
                .id(answer)
                .filter(|it| service.regions.contains(it)),
        ) {
            (Ok(_), _) if !service.aliases.is_empty() => {
                return wrong(
                    &answer.place,
                    format!("{name} has alias targets, which are not resolved: name regions"),
                );
            }
            (Ok(address), _) if addresses(service, &service.regions).any(|it| it == address) => {
                expected.insert(address);
            }
            (Ok(address), _) => {
                return wrong(
                    &answer.place,
                    format!("no region of {name} has the address {address}"),
                );
            }
            (Err(_), Some(region)) => {
                regions.insert(region);
            }
            (Err(_), None) => {
                let names: Vec<_> = service
                    .regions
                    .iter()
                    .map(|it| &**config.regions.name(*it))
                    .collect();
                return wrong(
                    &answer.place,
                    format!(
                        "in the policy of {name} {}",
                        no_such("region", answer, &names)
                    ),
                );
            }
        }
        if !regions.is_empty() && !expected.is_empty() {
            return wrong(&answer.place, "list either regions or addresses");
        }
    }

    Ok(if expected.is_empty() {
        Answers::Regions(regions)
    } else {
        Answers::Addresses(expected)
    })
}

fn region_fact(setup: &Setup, name: &Placed<String>, is: &Placed<String>) -> Bound<Fact> {
    let regions = &setup.config.regions;
    let Some(id) = regions.id(name) else {
        return wrong(
            &name.place,
            no_such("region", name, &regions.names().collect::<Vec<_>>()),
        );
    };

    let health = one_of(is, &Health::ALL, Health::as_str)?;
    if health == Health::Unknown && regions[id].layers.is_empty() {
        return wrong(
            &name.place,
            format!("{} has no checks, so this cannot fail", name.value),
        );
    }

    Ok(Fact::Region(id, health))
}

fn workflow_fact(setup: &Setup, name: &Placed<String>, is: &Placed<String>) -> Bound<Fact> {
    let names: Vec<_> = setup
        .workflows
        .iter()
        .map(|workflow| workflow.name.as_str())
        .collect();
    let Some(position) = names.iter().position(|known| *known == name.value) else {
        return wrong(&name.place, no_such("workflow", name, &names));
    };

    let progress = one_of(is, &Progress::ALL, Progress::as_str)?;
    let workflow_entry = &setup.config.workflows[position];
    if progress == Progress::NotStarted
        && workflow_entry.when.is_empty()
        && workflow_entry.returns.is_empty()
    {
        return wrong(
            &name.place,
            format!("{} has no `when`, so this cannot fail", name.value),
        );
    }

    Ok(Fact::Workflow(position, progress))
}

fn one_of<T: Copy>(text: &Placed<String>, all: &[T], name: fn(T) -> &'static str) -> Bound<T> {
    all.iter()
        .copied()
        .find(|it| name(*it) == text.value)
        .ok_or_else(|| {
            let names: Vec<_> = all.iter().copied().map(name).collect();
            (
                text.place.clone(),
                format!("`{}` is not one of {}", text.value, names.join(", ")),
            )
        })
}
