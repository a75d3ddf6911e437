//! `doctor`: observes an installation. The crate `doctor` draws the conclusions.

mod addresses;
mod dates;
mod files;
mod installation;
mod queries;
mod show;
mod survey;

use std::time::Duration;

use pointsman_config::EtcdStore;
use pointsman_control::certificate_expiries;
use pointsman_decide::Setup;
use pointsman_doctor::certificates::expiry;
use pointsman_doctor::{
    Area, Diagnosis, Examination, Urgency, clocks, daemon, dns, etcd, survival,
};
use pointsman_install::UserAccount;
use pointsman_io::Clock;
use tokio::runtime::Runtime;

use self::installation::Installation;
use super::args::{Common, DoctorArguments, Output};
use super::exit::{Done, Exit};
use super::text::{print, print_json};
use super::{client, install, runtime};

/// How long to wait for a new readiness test during an incident. A test waits for every server and
/// agent that is lost, which takes half a minute and repeats what the incident says.
const TEST_WAIT_IN_INCIDENT: Duration = Duration::from_secs(6);

/// Examines some areas, and may wait for servers that do not answer.
type Examiner = fn(&Common, &Installation, &Runtime, &mut Examination);

pub(super) fn run(common: &Common, arguments: &DoctorArguments) -> Done {
    let runtime = runtime::new()?;
    let mut report = Examination::skipping(arguments.skip.clone());
    if let Some(steps) = install::waiting_steps(common) {
        let finding =
            daemon::installation_waits(&install::describe_waiting(&steps), steps.has_failed);
        report.examine(Area::Daemon, || vec![finding]);

        // A database host has nothing else to examine.
        if client::no_site_here(common).is_some() {
            return conclude(common, arguments, &report);
        }
    }

    let installation = Installation::load(common, &mut report)?;
    if !common.remote.is_used() {
        let account = match &arguments.user {
            Some(name) => Some(UserAccount::named(name).ok_or_else(|| {
                Exit::Missing(format!("--user: /etc/passwd has no user `{name}`"))
            })?),
            None => runtime.block_on(UserAccount::of_service(&client::socket(common)?)),
        };
        report.examine(Area::Files, || match &account {
            Some(account) => files::examine(&common.config, &installation.setup, account),
            None => vec![Diagnosis::unchecked(
                "the service's user is unknown",
                "name it with `--user`",
            )],
        });
        report.examine(Area::Files, || {
            let ends = runtime.block_on(certificate_expiries(&installation.setup.config));
            let now = Clock.now().wall;
            let each = ends.all().map(|(holder, ends)| expiry(holder, ends, now));
            each.flatten().collect()
        });
    }

    examine_in_parallel(common, &installation, &arguments.skip, &mut report)?;
    report.trace_to_incidents();

    let config = &installation.setup.config;
    let common = &Common {
        site: (config.sites.len() > 1).then(|| config.site.name.clone()),
        ..common.clone()
    };
    conclude(common, arguments, &report)
}

/// Prints the findings, and chooses the exit code.
fn conclude(common: &Common, arguments: &DoctorArguments, report: &Examination) -> Done {
    match common.output {
        Output::Json => print_json(&show::json(common, report)),
        Output::Text => print(&show::text(common, report)),
    }
    if report.count(Urgency::Error) > 0 || report.count(arguments.fail_on) > 0 {
        return Err(Exit::No(String::new()));
    }

    if report.count(Urgency::Unchecked) > 0 {
        Err(Exit::Missing(String::new()))
    } else {
        Ok(())
    }
}

/// Each area would wait for its own timeouts at a lost host, so the areas wait together.
fn examine_in_parallel(
    common: &Common,
    installation: &Installation,
    skipped: &[Area],
    report: &mut Examination,
) -> Done {
    let examiners: [Examiner; 4] = [examine_dns, examine_addresses, examine_sites, examine_etcd];
    std::thread::scope(|scope| {
        let threads = examiners.map(|examine| {
            scope.spawn(move || -> Result<Examination, Exit> {
                let mut part = Examination::skipping(skipped.to_vec());
                examine(common, installation, &runtime::new()?, &mut part);
                Ok(part)
            })
        });
        examine_failover(common, installation, report);

        for thread in threads {
            let part = thread.join();
            report.merge(part.unwrap_or_else(|panic| std::panic::resume_unwind(panic))?);
        }
        Ok(())
    })
}

fn examine_addresses(
    _: &Common,
    Installation { setup, .. }: &Installation,
    runtime: &Runtime,
    report: &mut Examination,
) {
    if !setup.config.services.is_empty() {
        report.examine(Area::Addresses, || {
            runtime.block_on(addresses::examine(setup))
        });
    }
}

fn examine_dns(
    _: &Common,
    Installation { setup, status, .. }: &Installation,
    runtime: &Runtime,
    report: &mut Examination,
) {
    type Rule = fn(&dns::Survey) -> Vec<Diagnosis>;
    const RULES: [(Area, Rule); 4] = [
        (Area::Delegation, dns::delegation),
        (Area::Servers, dns::servers),
        (Area::Consistency, dns::consistency),
        (Area::Dnssec, dns::ds_records),
    ];
    let scope = survey::Scope {
        parent: report.wants(Area::Delegation) || report.wants(Area::Dnssec),
        servers: [Area::Servers, Area::Consistency, Area::Dnssec]
            .into_iter()
            .any(|area| report.wants(area)),
    };
    let mut zones = Vec::new();
    for file in &setup.config.zones {
        match dns::Expected::of(setup, file, status.as_ref()) {
            Some(expected) => zones.push(expected),
            None => {
                let finding = Diagnosis::unchecked(
                    format!("the records of {} are not loaded", file.name),
                    "run `pointsman check` at the site",
                );
                RULES
                    .iter()
                    .for_each(|(area, _)| report.examine(*area, || vec![finding.clone()]));
            }
        }
    }

    for survey in runtime.block_on(survey::all(&setup.config, zones, scope)) {
        RULES
            .iter()
            .for_each(|(area, rule)| report.examine(*area, || rule(&survey)));
    }
}

fn examine_sites(
    common: &Common,
    installation: &Installation,
    runtime: &Runtime,
    report: &mut Examination,
) {
    let config = &installation.setup.config;

    // The status is fetched again each time, because clocks are compared with its time.
    let status = || client::get(common, "/v1/status", &[]);
    if installation.status.is_some() {
        report.examine(Area::Daemon, || {
            installation.ask(|| {
                let executions: Vec<_> = client::get(common, "/v1/executions", &[])?;
                let obligations: Vec<_> = client::get(common, "/v1/obligations", &[])?;
                Ok(daemon::problems(
                    config,
                    &status()?,
                    &executions,
                    &obligations,
                ))
            })
        });
    }

    report.examine(Area::Clocks, || {
        installation.ask(|| {
            let status = status()?;
            Ok(if config.store.etcd.is_some() && config.sites.len() > 1 {
                clocks::of_sites(&status)
            } else {
                clocks::of_single_site(
                    &status.site,
                    &runtime.block_on(dates::of_web_servers(config, status.at)),
                )
            })
        })
    });
}

fn examine_etcd(
    common: &Common,
    installation: &Installation,
    runtime: &Runtime,
    report: &mut Examination,
) {
    let setup = &installation.setup;
    let Some(store) = &setup.config.store.etcd else {
        return;
    };
    let status = || client::get(common, "/v1/status", &[]);

    report.examine(Area::Etcd, || Vec::from_iter(etcd::too_few_members(store)));
    report.examine(Area::Etcd, || {
        runtime.block_on(examine_members(setup, store))
    });
    report.examine(Area::Etcd, || {
        installation.ask(|| Ok(etcd::compaction(store, &status()?)))
    });
}

async fn examine_members(setup: &Setup, store: &EtcdStore) -> Vec<Diagnosis> {
    let password = store
        .user
        .as_ref()
        .and_then(|user| pointsman_io::read_secret_now(&user.password).err());
    let mut files = store
        .access
        .ca
        .iter()
        .chain(store.access.identity.iter().map(|(_, key)| key));
    let file = files.find_map(|path| {
        std::fs::File::open(path)
            .err()
            .map(|why| format!("{}: {why}", path.display()))
    });
    if let Some(why) = password.map(|it| it.description).or(file) {
        let fix = "run `pointsman doctor` at a site, as root and with the service's environment \
                   variables";
        return vec![Diagnosis::unchecked(
            format!("the members of etcd cannot be asked: {why}"),
            fix,
        )];
    }

    etcd::members(setup, &pointsman_io::etcd::Client::census(store).await)
}

/// Has the daemon test its workflows again. The error says why there is no new result.
fn test_readiness(common: &Common, is_in_incident: bool) -> Result<(), String> {
    let began = Clock.mono();
    let has_ended = if is_in_incident {
        client::test_readiness_within(common, None, TEST_WAIT_IN_INCIDENT)
    } else {
        client::test_readiness(common, None)
    };

    let is_cut_short = is_in_incident && Clock.mono().since(began) >= TEST_WAIT_IN_INCIDENT;
    match has_ended {
        Ok(true) => Ok(()),
        Ok(false) => Err("it has not ended in time".to_owned()),
        Err(_) if is_cut_short => Err("it takes too long during the incident".to_owned()),
        Err(exit) => Err(exit.message().to_owned()),
    }
}

fn examine_failover(common: &Common, installation: &Installation, report: &mut Examination) {
    let Installation {
        setup,
        status,
        is_served,
    } = installation;

    // A witness runs no workflow, and the simulation would give its mode to all sites.
    if setup.config.observers.contains(&setup.config.site.name) {
        return;
    }

    if !setup.workflows.is_empty() {
        report.examine(Area::Workflows, || {
            installation.ask(|| {
                let mut incidents = status.iter().flat_map(|it| &it.incidents);
                let is_in_incident = incidents.any(|it| !it.workflows.is_empty());
                let why_stale = test_readiness(common, is_in_incident).err();
                let mut found = daemon::readiness(&client::get(common, "/v1/status", &[])?);
                found.extend(why_stale.map(|why| {
                    Diagnosis::unchecked(
                        format!("there is no new readiness test: {why}"),
                        "run `pointsman workflow ready` at the site",
                    )
                }));
                Ok(found)
            })
        });
    }

    if setup.config.services.ids().next().is_some() {
        report.examine(Area::Survival, || {
            if status.is_some() && *is_served {
                installation.ask(|| {
                    let state = client::get(common, "/v1/present", &[])?;
                    let status = client::get(common, "/v1/status", &[])?;
                    Ok(survival::of_each_outage(
                        setup,
                        Some((&state, &status)),
                        Clock.now().wall,
                    ))
                })
            } else {
                survival::of_each_outage(setup, None, Clock.now().wall)
            }
        });
    }
}
