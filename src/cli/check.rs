//! `check`: prints all errors in the configuration, or else its guarantees.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{listed, show_span};
use pointsman_config::{Config, SwitchedBy};
use pointsman_control as control;
use pointsman_decide::{self as decide, Lookup, Setup, spare_sites};
use pointsman_io::read_secret_now;
use pointsman_region::{Guarantee, JITTER, together_max};
use pointsman_store::Reader;
use pointsman_sys as sys;

use super::args::{CheckArguments, CheckFailOn, Common, Output};
use super::exit::{Done, Exit};
use super::known_guards::KnownGuards;
use super::text::{Paint, colour, complain, count, paint, print, print_json};
use super::{check_guarantees, check_sites, client, promotion};

pub(super) fn run(common: &Common, arguments: &CheckArguments) -> Done {
    let CheckArguments {
        ref file,
        secrets,
        resolve,
        all_services,
        fail_on,
    } = *arguments;
    let file = file.as_ref().unwrap_or(&common.config);
    let loaded = if secrets {
        sys::load(file).map(|(setup, warnings)| (vec![setup], warnings))
    } else {
        sys::ConfigFile::read(file)
            .and_then(|file| check_sites::load(&file, common.site.as_deref()))
    };
    let (setups, mut warnings) = match loaded {
        Ok(loaded) => loaded,
        Err(diagnostics) if diagnostics.is_unreadable() => {
            return Err(Exit::of_configuration(file, diagnostics));
        }
        Err(diagnostics) => {
            let count = count(diagnostics.errors(), "error");
            return Err(Exit::unusable(
                &diagnostics,
                format!("{}: {count}", file.display()),
            ));
        }
    };

    if let Some(setup) = setups.first() {
        pointsman_report::warn_of_slow_failovers(setup, &mut warnings);
    }

    if fail_on == CheckFailOn::Warning && !warnings.is_empty() {
        let count = count(warnings.iter().len(), "warning");
        return Err(Exit::unusable(
            &warnings,
            format!("{}: {count}", file.display()),
        ));
    }

    let setup = &setups[0];
    complain(&warnings.render(colour(true)));
    warn_of_updates(common, setup);
    if secrets {
        read_secrets(&setup.config)?;
        // `serve` also checks their content, for example that a TSIG secret is Base64.
        sys::load_to_serve(file)
            .map_err(|diagnostics| Exit::No(String::new()).caused_by(&diagnostics))?;
    }

    let resolved = if resolve {
        Some(resolve_aliases(setup)?)
    } else {
        None
    };
    let guarantees = setup.guarantees();
    match common.output {
        Output::Json => print_json(&promotion::with_waits(setup, &guarantees)),
        Output::Text => {
            print(&report(
                file,
                &setups,
                &guarantees,
                secrets,
                resolved,
                all_services,
            ));
        }
    }

    Ok(())
}

/// Names the stored updates that conflict with these files. They come from the running daemon, or
/// else from its store.
fn warn_of_updates(common: &Common, setup: &Setup) {
    let config = &setup.config;
    if config.zones.iter().all(|zone| zone.updates.is_empty()) {
        return;
    }

    let control = common
        .control
        .clone()
        .or_else(|| Some(config.listen.control.clone()));
    let asked = client::get(
        &Common {
            control,
            ..common.local()
        },
        "/v1/updates",
        &[],
    )
    .ok();
    let state = asked.or_else(|| {
        Reader::open(config.state_directory())
            .and_then(|store| store.state())
            .ok()
    });
    let updates = match state.as_deref().map(decide::read_updates) {
        Some(Ok(updates)) => updates,
        // This machine is not a site, or the daemon has never run here.
        None if !config.state_directory().exists() => return,
        None => {
            return complain(
                "stored updates were not checked: neither the daemon nor its store can be read\n",
            );
        }
        Some(Err(why)) => return complain(&format!("stored updates were not checked: {why}\n")),
    };

    let image = setup.image.with_updates(&updates);
    for line in (0..config.zones.len() as u16).flat_map(|zone| decide::conflicts(&image, zone)) {
        complain(&format!("warning: {line}\n"));
    }
}

/// Checks that every secret can be read, and keeps none.
fn read_secrets(config: &Config) -> Done {
    let places: BTreeSet<String> = config
        .secrets
        .iter()
        .filter(|place| !pointsman_io::is_withheld(config, place))
        .filter_map(|place| read_secret_now(place).err())
        .map(|failure| format!("{}\n", failure.description))
        .collect();
    match places.len() {
        0 => Ok(()),
        1 => Err(Exit::No(format!(
            "{}1 secret cannot be read",
            String::from_iter(places)
        ))),
        count => Err(Exit::No(format!(
            "{}{count} secrets cannot be read",
            String::from_iter(places)
        ))),
    }
}

/// Asks for the addresses of all alias targets. Fails if one has none.
fn resolve_aliases(setup: &Setup) -> Result<Vec<Lookup>, Exit> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.map_err(|why| Exit::Missing(format!("cannot ask resolvers: {why}")))?;
    let mut lookups = Vec::new();
    runtime.block_on(control::resolve(
        setup.alias_targets(),
        &setup.config,
        &mut lookups,
    ));
    lookups.sort_by(|one, other| one.target.cmp(&other.target));
    let without = lookups.iter().filter_map(|lookup| {
        let target = setup.config.describe_target(&lookup.target);
        Some(format!("{target}: {}\n", lookup.trouble()?))
    });
    let without: Vec<String> = without.collect();
    match without.len() {
        0 => Ok(lookups),
        1 => Err(Exit::No(format!(
            "{}no address was found for 1 alias target",
            without.concat()
        ))),
        count => Err(Exit::No(format!(
            "{}no address was found for {count} alias targets",
            without.concat()
        ))),
    }
}

fn inventory(
    Setup {
        config, workflows, ..
    }: &Setup,
) -> String {
    let pools = match config.pools.len() {
        0 => String::new(),
        pools => format!("{}, ", count(pools, "pool")),
    };
    format!(
        "{}, {pools}{}, {} with {}, {}, {}, {}",
        count(config.regions.len(), "region"),
        count(config.checks.len(), "check"),
        count(config.clusters.len(), "cluster"),
        count(
            config
                .groups
                .values()
                .map(|group| group.members.len())
                .sum(),
            "member"
        ),
        count(config.zones.len(), "zone"),
        count(config.services.len(), "service"),
        count(workflows.len(), "workflow"),
    )
}

/// `resolved`: the addresses of alias targets; `None` if they were not resolved.
fn report(
    path: &Path,
    setups: &[Arc<Setup>],
    guarantees: &[Guarantee],
    secrets_read: bool,
    resolved: Option<Vec<Lookup>>,
    all_services: bool,
) -> String {
    let setup = &*setups[0];
    let config = &setup.config;
    let mut out = format!(
        "{} is {}: {}\n",
        path.display(),
        paint("valid", Paint::Good, colour(false)),
        inventory(setup)
    );
    for other in setups[1..]
        .iter()
        .filter(|it| inventory(it) != inventory(setup) || it.guarantees() != guarantees)
    {
        let site = &other.config.site.name;
        out.push_str(&format!(
            "{site} differs from {} (see `check --site {site}`): {}\n",
            config.site.name,
            inventory(other)
        ));
    }

    let absent = config
        .tls
        .iter()
        .chain(&config.api.tls)
        .filter(|files| !files.key.exists());
    for key in absent.map(|files| files.key.display()) {
        out.push_str(&format!(
            "{key} is not on this machine, so its certificate was not checked\n"
        ));
    }

    if !config.secrets.is_empty() {
        let description = if secrets_read {
            "can be read by the current user"
        } else {
            "named, and not read: `check --secrets` reads them"
        };
        out.push_str(&format!(
            "{} {description}\n",
            count(config.secrets.len(), "secret")
        ));
    }

    match (resolved, setup.alias_targets().len()) {
        (_, 0) => {}
        (None, targets) => {
            let targets = count(targets, "alias target");
            out.push_str(&format!(
                "{targets} named, and not looked up: `check --resolve` does that\n"
            ));
        }
        (Some(lookups), _) => {
            for lookup in lookups {
                let addresses: Vec<_> = lookup.addresses().map(ToString::to_string).collect();
                let target = config.describe_target(&lookup.target);
                out.push_str(&format!("alias target {target}: {}\n", listed(&addresses)));
            }
        }
    }

    if !guarantees.is_empty() {
        let jitter = (JITTER * 100.0).round();
        let together = together_max(config);
        let together = together.map_or(String::new(), |max| {
            format!(", while no more than {max} targets fail together")
        });
        out.push_str(&format!(
            "\nguaranteed times, including {jitter} % jitter{together}\n"
        ));
    }

    out.push_str(&check_guarantees::describe(setup, guarantees, all_services));
    out.push_str(&capacity(setup));

    let guards = KnownGuards::from_inventory(path, config);
    for (id, cluster) in config.clusters.iter() {
        if let Some(failover) = cluster.kind.failover() {
            let description = if cluster.kind.is_spanning_patroni() {
                "a workflow waits until Patroni has replaced it".to_owned()
            } else {
                promotion::describe_unreachable_writer(id, &failover, &guards)
            };
            out.push_str(&format!(
                "  {}: if the old primary cannot be reached, {description}\n",
                config.clusters.name(id)
            ));
        }
    }

    for (id, cluster) in config.clusters.iter() {
        if cluster.kind.is_experimental() {
            let name = config.clusters.name(id);
            let system = cluster.kind.profile().name;
            out.push_str(&format!(
                "  {name}: `{system}` is experimental: it was never tested against the real \
                 system\n"
            ));
        }
        if let Some(description) = cluster.kind.profile().misses_silence {
            let name = config.clusters.name(id);
            out.push_str(&format!(
                "  {name}: members that stop responding are detected later than shown above: \
                 {description}\n"
            ));
        }
    }

    out.push_str(&orders(setup));
    out.push_str(&sites(setup));
    out
}

/// How many sites each trigger can lose, and who compacts etcd.
fn sites(setup: &Setup) -> String {
    let config = &setup.config;
    let Some(etcd) = &config.store.etcd else {
        return String::new();
    };

    let mut workflows: BTreeMap<_, BTreeSet<&str>> = BTreeMap::new();
    for (workflow, use_) in setup.workflows.iter().zip(&config.workflows) {
        for trigger in &use_.when {
            workflows
                .entry(trigger.region)
                .or_default()
                .insert(&workflow.name);
        }
    }

    let mut out = String::new();
    if config.sites.len() > 1 {
        for (region, workflows) in workflows {
            let name = config.regions.name(region);
            let workflows = listed(&Vec::from_iter(workflows));
            let spare = match spare_sites(config, region) {
                None => "too few sites are outside it, so an operator must start it".to_owned(),
                Some(0) => "it can lose no site outside that region".to_owned(),
                Some(spare) => format!("it can lose {spare} of the sites outside that region"),
            };
            out.push_str(&format!(
                "  {workflows}, for {name}: {} sites must agree; {spare}\n",
                config.evidence
            ));
        }
    }

    out.push_str(&match etcd.retain_history {
        Some(retain) => format!(
            "  the leader compacts the whole etcd cluster, and keeps {} of history\n",
            show_span(retain)
        ),
        None => {
            "  Pointsman does not compact etcd. An etcd from `pointsman install` compacts itself; any \
             other needs `--auto-compaction-retention` or `store.etcd.compaction`\n"
                .to_owned()
        }
    });
    out
}

/// Limits on automatic moves and on orders of operators.
fn orders(setup: &Setup) -> String {
    let config = &setup.config;
    let mut out = String::new();
    let mut cooldowns: BTreeMap<(Duration, bool, bool), BTreeMap<&str, BTreeSet<String>>> =
        BTreeMap::new();

    // A workflow that moves neither clients nor a writer has no cooldown.
    let moving = config
        .workflows
        .iter()
        .zip(&setup.workflows)
        .filter(|(_, workflow)| !workflow.services().is_empty() || !workflow.clusters().is_empty());
    for (use_, trigger) in
        moving.flat_map(|(use_, _)| use_.when.iter().map(move |when| (use_, when)))
    {
        let file = use_
            .file
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        cooldowns
            .entry((
                trigger.cooldown,
                trigger.has_own_cooldown,
                trigger.lost_host_skips_cooldown,
            ))
            .or_default()
            .entry(
                config
                    .regions
                    .name(trigger.deactivate.unwrap_or(trigger.region)),
            )
            .or_default()
            .insert(file);
    }

    let differ = cooldowns.len() > 1;
    for ((cooldown, is_own, is_skipped), files_by_region) in cooldowns {
        let exception = match (is_own, is_skipped) {
            (true, false) => "",
            (true, true) => ", except once for a lost host",
            (false, false) => ", except after a planned move",
            (false, true) => ", except after a planned move, and once for a lost host",
        };
        let by = if differ {
            let triggers = files_by_region.into_iter().map(|(region, files)| {
                format!("{}, when leaving {region}", listed(&Vec::from_iter(files)))
            });
            format!("{}: ", Vec::from_iter(triggers).join("; "))
        } else {
            String::new()
        };
        out.push_str(&if cooldown.is_zero() {
            format!("  {by}workflows may move back automatically at any time (`cooldown: 0s`)\n")
        } else {
            format!(
                "  {by}moving back to a region that was left less than {} ago needs an operator \
                 (`cooldown`){exception}\n",
                show_span(cooldown)
            )
        });
    }

    if config
        .services
        .values()
        .any(|service| service.switched_by == SwitchedBy::Workflow)
    {
        out.push_str(
            "  `dial`, `workflow run` and `approve` are refused to a region that is not fit, or to \
             a standby: `--even-if-unfit` and `--even-if-standby` override that\n",
        );
    }

    out
}

/// The capacity that is left if one region fails, for each region.
fn capacity(setup: &Setup) -> String {
    let config = &setup.config;
    let total: u64 = config
        .regions
        .values()
        .filter_map(|region| region.capacity)
        .map(u64::from)
        .sum();
    let all_known = config
        .regions
        .values()
        .all(|region| region.capacity.is_some());
    if total == 0 || !all_known || config.regions.len() < 2 {
        return String::new();
    }

    let each = config.regions.iter().map(|(id, region)| {
        let left = total - u64::from(region.capacity.unwrap_or(0));
        format!(
            "without {}: {left} of {total} ({} %)",
            config.regions.name(id),
            left * 100 / total
        )
    });
    let each: Vec<_> = each.collect();
    format!("  capacity: {}\n", each.join(", "))
}
