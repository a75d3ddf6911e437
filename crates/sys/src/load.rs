//! Reads the configuration and all files that it names into a [`Setup`], or reports all their errors at once.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use pointsman_base::{Diagnostics, SourceText};
use pointsman_config::yaml::{self, Value};
use pointsman_config::{self as config, Bus, CertificateFiles, Config, DatabaseHost, Environment, ZoneFile};
use pointsman_decide::{Conditions, Setup};
use pointsman_io::{Clock, Identity, PemFiles, Unusable, is_open_to_everybody};
use pointsman_region::{idle_fastest, idle_rules, late_domains};
use pointsman_table::{CookieSecret, DnsRuntime, Image};
use pointsman_wire::{Name, RecordType};
use pointsman_workflow::{self as workflow, Workflow};
use pointsman_zone::{self as zone, Zone};

use super::aliases::check_aliases;
use super::cuts::check_cuts;
use super::declared::with_objects;
use super::files::{CONFIG_BYTES_MAX, Files};
use super::geo::read_world;
use super::guard::Guard;
use super::keys::{check_dropped, load_keys, prepare_keys, zones_without_keys};
use super::older::Older;
use super::read::{ZONE_BYTES_MAX, read};
use super::saved::{LostSecret, Saved};
use super::secrets::cookie_secrets;
use super::signing::check_signing;
use super::targets::check_targets;
use super::tsig::load_transfer_keys;
use super::zone_files::{parse_zone, read_zone};
use super::zones::{Refused, all_of, load_image};

/// A setup and its warnings.
pub(super) type Loaded = (Arc<Setup>, Diagnostics);

/// What a configuration is read for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// To be served, or checked, on this machine.
    Use,
    /// To be analysed anywhere: without keys, certificates and this machine's directories.
    Analyse,
}

/// This process's site, if the command line or the environment names it.
static SITE: OnceLock<String> = OnceLock::new();

/// Sets this process's site for every configuration that is read afterwards.
pub fn name_site(site: String) {
    // The command line is read once.
    let _ = SITE.set(site);
}

/// Reads a configuration with all files that it names, and changes nothing.
///
/// # Errors
/// Every error in the configuration, its zones, keys and workflows. Warnings are returned with the setup.
pub fn load(path: &Path) -> Result<(Arc<Setup>, Diagnostics), Diagnostics> {
    load_with(&Files::on_disk(path), Purpose::Use, &mut Guard::listing(Older::Nowhere), |_, _| Vec::new())
}

/// Reads a configuration in order to serve it, and changes nothing either. Unlike [`load`] it also reads
/// secrets, which need not exist where a configuration is only checked. [`make_keys`] has to follow.
///
/// A zone whose file has errors keeps the version that was served last,
/// and [`Setup::refused`] says why. Without such a version it becomes vacant, so that its queries get
/// SERVFAIL, but only if that loses no answers: when the daemon starts, or if the zone is vacant already.
/// Otherwise the whole configuration is refused, as it is if all zones would be vacant.
/// # Errors
/// As for [`load`]; also secrets that cannot be read or are invalid.
pub fn load_to_serve(path: &Path) -> Result<Loaded, Diagnostics> {
    serve_with(&Files::on_disk(path), &mut Guard::new(Older::Kept, None, &[]))
}

/// [`load_to_serve`] for a running daemon, with the reload guard. `accepted`: hashes that the guard has printed.
///
/// # Errors
/// As for [`load_to_serve`]; also what the guard refuses.
pub fn load_to_reload(
    path: &Path,
    served: &Setup,
    conditions: &Conditions,
    accepted: &[String],
) -> Result<Loaded, Diagnostics> {
    let mut guard = Guard::after(served, accepted);
    let (setup, mut warnings) = serve_with(&Files::on_disk(path), &mut guard)?;
    warnings.extend(guard.admit_config((served.into(), &served.world), &setup, conditions)?);
    Ok((guard.mark(setup), warnings))
}

/// [`load_to_serve`] for the copy of an earlier configuration. Secrets and followed zones are read from their files.
///
/// # Errors
/// As for [`load_to_serve`].
pub fn load_to_roll_back(previous: &Saved, served: &Setup) -> Result<Loaded, Diagnostics> {
    let mut guard = Guard::after(served, &[]);
    let (setup, warnings) =
        serve_with(&Files::of_copy(previous, &served.sources, LostSecret::Fail)?, &mut guard)?;
    Ok((guard.mark(setup), warnings))
}

pub(super) fn serve_with(files: &Files<'_>, guard: &mut Guard<'_>) -> Result<Loaded, Diagnostics> {
    let mut transfer_keys = Arc::default();
    let secrets = |config: &Config, diagnostics: &mut Diagnostics| {
        match load_transfer_keys(config) {
            Ok(keys) => transfer_keys = keys,
            Err(more) => diagnostics.extend(more),
        }
        cookie_secrets(config, diagnostics)
    };
    let (setup, warnings) = load_with(files, Purpose::Use, guard, secrets)?;
    Ok((setup.armed(transfer_keys, guard.older().served()), warnings))
}

/// Lets a starting daemon wait for keys that the shared store may provide later. `is_store_read`: the store was just
/// read, so only another site could still have any.
pub fn expect_shared_keys(mut setup: Arc<Setup>, is_store_read: bool) -> Arc<Setup> {
    let config = Arc::clone(&setup.config);
    if config.store.shares_keys() && (config.sites.len() > 1 || !is_store_read) {
        Arc::make_mut(&mut setup).awaits_keys = zones_without_keys(&config).cloned().collect();
    }
    setup
}

/// Makes the keys that signed zones lack, and advances rollovers that are due. Call it last, when nothing
/// else can refuse the setup: later configurations have to use the keys that exist. Warnings say which keys
/// were made.
///
/// A signed zone without usable keys becomes vacant under the same conditions as one without a usable file:
/// validators would take its answers for forged, both without signatures and with those of other keys.
///
/// # Errors
/// Keys cannot be made, advanced or read.
pub fn make_keys(setup: &Setup, before: Option<&Setup>) -> Result<(Arc<Setup>, Diagnostics), Diagnostics> {
    let (config, now) = (&*setup.config, Clock.now().wall);
    let older = Older::for_successor_of(before);
    let awaited = &before.unwrap_or(setup).awaits_keys;
    let awaited: BTreeSet<Name> =
        zones_without_keys(config).filter(|zone| awaited.contains(zone)).cloned().collect();
    let (mut keyless, warnings) = prepare_keys(config, older, &awaited, now)?;
    let (keys, more) = load_keys(config, now);
    keyless.extend(more);
    keyless.retain(|zone, _| !awaited.contains(zone));
    let mut setup = setup.with_keys(keys);
    Arc::make_mut(&mut setup).awaits_keys = awaited;
    if keyless.is_empty() {
        return Ok((setup, warnings));
    }
    match keyless.keys().all(|name| older.may_vacate(name)) {
        true => Ok((vacate(&setup, keyless, before)?, warnings)),
        false => Err(all_of(keyless).sorted()),
    }
}

/// A copy of the setup in which these zones are vacant. Fails if no zone with content would be left.
fn vacate(setup: &Setup, zones: Refused, before: Option<&Setup>) -> Result<Arc<Setup>, Diagnostics> {
    let config = &setup.config;
    let contents = config.zones.iter().map(|ZoneFile { name, .. }| match zones.contains_key(name) {
        true => zone::vacant(name),
        false => setup.image.restored(name),
    });
    let contents: Vec<_> = contents.collect();
    if contents.iter().all(Zone::is_empty) {
        let mut diagnostics = all_of(zones);
        diagnostics.extend(all_of(setup.refused.clone()));
        return Err(diagnostics.sorted());
    }
    // Warnings about the other zones were reported when their files were read.
    let (image, _) = Image::build(&contents, config).map_err(Diagnostics::sorted)?;
    let mut setup = setup.with_image(image);
    for (name, why) in zones {
        setup.refused.entry(name).or_default().extend(why);
    }
    Ok(setup.armed(Arc::clone(&setup.tsig), before))
}

pub(super) fn load_with(
    files: &Files<'_>,
    purpose: Purpose,
    guard: &mut Guard<'_>,
    secrets: impl FnOnce(&Config, &mut Diagnostics) -> Vec<CookieSecret>,
) -> Result<Loaded, Diagnostics> {
    let (mut config, mut diagnostics) = parse_config(files, purpose)?;
    config.digest = files.copy().map_or(config.digest, |saved| saved.digest);
    let (older, is_used) = (guard.older(), purpose == Purpose::Use);
    if is_used {
        for files in config.tls.iter().chain(&config.api.tls) {
            check_certificate(files, &mut diagnostics);
        }
        super::api::check_client_ca(&config.api, &mut diagnostics);
        check_dropped(&config, older, Clock.now().wall, &mut diagnostics);
    }
    let cookie_secrets = secrets(&config, &mut diagnostics);
    let read = |file: &ZoneFile| {
        let copy = match purpose {
            // The daemon would load a followed file anyway.
            Purpose::Use if file.follow => None,
            Purpose::Use => files.zone(&config, file),
            Purpose::Analyse => {
                files.zone(&config, file).or_else(|| files.copy().map(|_| zone::vacant(&file.name)))
            }
        };
        match copy {
            Some(zone) => Ok((zone, Diagnostics::default())),
            None => guard.admit_zone(&config, file, read_zone(file)?),
        }
    };
    let image = load_image(&config, older, read, &mut diagnostics);
    let workflows = load_workflows(&config, files, &mut diagnostics);
    let world = read_world(&config.geo, files, older.served().map(|served| &*served.world)).map(
        |(world, warnings)| {
            diagnostics.extend(warnings);
            world
        },
    );
    let world = world.unwrap_or_else(|more| {
        diagnostics.extend(more);
        Arc::default()
    });
    match image {
        Some((_, refused)) if diagnostics.fatal() => {
            diagnostics.extend(all_of(refused));
            Err(diagnostics.sorted())
        }
        Some((image, refused)) => {
            let (keys, mut keyless) =
                if is_used { load_keys(&config, Clock.now().wall) } else { Default::default() };
            // Zones that may become vacant are left to `make_keys`, which finds the same errors and acts on
            // them.
            let is_awaited =
                |name: &Name| older.served().is_some_and(|served| served.awaits_keys.contains(name));
            keyless.retain(|name, _| !older.may_vacate(name) && !is_awaited(name));
            if !keyless.is_empty() {
                diagnostics.extend(all_of(keyless));
                return Err(diagnostics.sorted());
            }
            let dns_runtime = DnsRuntime::new(&config, cookie_secrets);
            diagnostics.extend(idle_rules(&config, &world));
            diagnostics.extend(idle_fastest(&config, &world));
            diagnostics.extend(late_domains(&config));
            let setup = Setup::new(Arc::new(config), image, workflows, keys, pointsman_rfc2136::evaluate)
                .with_world(world);
            let setup = setup.map_err(|more| {
                diagnostics.extend(more);
                std::mem::take(&mut diagnostics).sorted()
            })?;
            let mut setup = setup.with_dns_runtime(dns_runtime);
            let unshared = Arc::make_mut(&mut setup);
            (unshared.refused, unshared.sources) = (refused, Arc::new(files.sources()));
            diagnostics.extend(setup.broken_objectives());
            diagnostics.extend(setup.starts_without_promotion());
            let setup = with_objects(setup, older, &mut diagnostics);
            diagnostics.unless_fatal(Some(setup)).map(|(setup, warnings)| (setup, warnings.sorted()))
        }
        None => Err(diagnostics.sorted()),
    }
}

/// Reads only the configuration file itself, and the directories that it includes.
///
/// # Errors
/// Every error in the file.
pub fn load_config(path: &Path) -> Result<(Config, Diagnostics), Diagnostics> {
    parse_config(&Files::on_disk(path), Purpose::Use)
}

pub(super) fn parse_config(
    files: &Files<'_>,
    purpose: Purpose,
) -> Result<(Config, Diagnostics), Diagnostics> {
    let source = files.config()?;
    let parse = |environment: &Environment| {
        config::parse_with(&source, environment, &mut |directory| files.directory(directory))
    };
    let environment = environment(files.path());
    if purpose == Purpose::Use {
        return parse(&environment);
    }
    let environment = Environment { state: None, runtime: None, ..environment };
    parse(&environment).or_else(|errors| match any_site(&source).filter(|_| environment.site.is_none()) {
        Some(site) => parse(&Environment { site: Some(site), ..environment }),
        None => Err(errors),
    })
}

/// A site to analyse a configuration for; `None` if the file names its own.
fn any_site(source: &Arc<SourceText>) -> Option<String> {
    let tree =
        yaml::parse(source).ok().filter(|tree| tree.get("site").and_then(|it| it.get("name")).is_none())?;
    let first = tree.get("sites").and_then(|sites| match &sites.value {
        Value::List(names) => Some(names.first()?.place.text().trim_matches(['"', '\'']).to_owned()),
        _ => Some(sites.keys().next()?.text.clone()),
    });
    Some(first.unwrap_or_else(|| "any".to_owned()))
}

/// Reads where an agent gets its calls, if that is over Kafka.
///
/// # Errors
/// Every error in the file.
pub fn load_bus(path: &Path) -> Result<(Bus, Diagnostics), Diagnostics> {
    config::parse_bus(&read(path, CONFIG_BYTES_MAX)?, &environment(path))
}

/// Reads the file that describes an agent's database server.
///
/// # Errors
/// Every error in the file.
pub fn load_database_host(path: &Path) -> Result<(DatabaseHost, Diagnostics), Diagnostics> {
    config::parse_database_host(&read(path, CONFIG_BYTES_MAX)?, &environment(path))
}

/// Path of the control socket that a configuration names, even if the file has errors elsewhere.
///
/// # Errors
/// The file cannot be read, or is not YAML.
pub fn control_socket(path: &Path) -> Result<PathBuf, Diagnostics> {
    config::control_socket(&read(path, CONFIG_BYTES_MAX)?, &environment(path))
}

/// Reads one zone file.
///
/// # Errors
/// Every error in the file and in those that it includes.
pub fn load_zone(path: &Path, origin: &Name) -> Result<(Zone, Diagnostics), Diagnostics> {
    parse_zone(&read(path, ZONE_BYTES_MAX)?, path, origin)
}

/// Reads the file of one zone of a setup, and compiles it with the other zones as they are served. Errors
/// and changes in the files of the others do not matter.
///
/// # Errors
/// There is no such zone, or every error in its file.
pub fn reload_zone(setup: &Setup, name: &Name, accepted: &[String]) -> Result<Loaded, Diagnostics> {
    let config = setup.file_config();
    let Some(file) = config.zones.iter().find(|zone| zone.name == *name) else {
        return Ok((Arc::new(setup.clone()), Diagnostics::default()));
    };
    let mut guard = Guard::after(setup, accepted);
    let (zone, mut diagnostics) =
        read_zone(file).and_then(|read| guard.admit_zone(config, file, read)).map_err(Diagnostics::sorted)?;
    let mut zones = vec![zone];
    check_signing(&zones, config, &mut diagnostics);
    check_targets(&zones, &setup.config, &mut diagnostics);
    check_aliases(&zones, config, &mut diagnostics);
    zones.extend(outlines(&setup.image, name));
    check_cuts(&zones, config, &mut diagnostics);
    if diagnostics.fatal() {
        return Err(diagnostics.sorted());
    }
    // The file may take a name from an object, or release one.
    let bare = setup.with_declared(Arc::default(), None);
    let (image, more) = bare.image.with_zone(&zones[0], &config.services).map_err(Diagnostics::sorted)?;
    diagnostics.extend(more);
    let mut next = bare.with_image(image);
    next.refused.remove(name);
    let next = with_objects(Arc::new(next), Older::Served(setup), &mut diagnostics);
    Ok((guard.mark(next.armed(Arc::clone(&setup.tsig), Some(setup))), diagnostics.sorted()))
}

/// Reads the geo files of a setup again, with the reload guard.
///
/// # Errors
/// Every error in the files, and what the guard refuses.
pub fn reload_world(served: &Setup) -> Result<Loaded, Diagnostics> {
    let (files, mut guard) = (Files::on_disk(&served.sources.path), Guard::after(served, &[]));
    let (world, mut warnings) = read_world(&served.config.geo, &files, Some(&served.world))?;
    // An unusable latency map must not hold back the other files. If those are unchanged, there is nothing to apply.
    if let Some((file, why)) =
        served.config.geo.latency.as_ref().zip(world.latency().and_then(|it| it.trouble.as_ref()))
        && world.layers() == served.world.layers()
    {
        let mut errors = Diagnostics::default();
        errors.error(&file.place, why);
        return Err(errors);
    }
    warnings.extend(guard.admit_world(served, &world)?);
    let mut setup = guard.mark(served.with_world(world)?);
    Arc::make_mut(&mut Arc::make_mut(&mut setup).sources).texts.extend(files.sources().texts);
    Ok((setup, warnings))
}

/// The zones above and below one, with only their SOA records and their delegations of each other.
fn outlines(image: &Image, apex: &Name) -> Vec<Zone> {
    let related = image.apexes().filter_map(|other| Name::from_wire(other).ok());
    let related: Vec<Name> =
        related.filter(|other| other.is_at_or_under(apex) || apex.is_at_or_under(other)).collect();
    let outline = |zone: &Name| {
        let number = image.zone(zone.as_wire())?;
        let names = related.iter().filter(|name| name.is_at_or_under(zone)).map(Name::as_wire);
        let sets: Vec<_> = names
            .flat_map(|name| image.file_sets(number, name).into_iter().map(move |set| (name, set)))
            .collect();
        let sets = sets.iter().filter(|(_, set)| matches!(set.rtype, RecordType::SOA | RecordType::NS));
        let records = sets
            .flat_map(|(name, set)| set.records.iter().map(|rdata| (*name, set.rtype, set.ttl, &rdata[..])));
        Some(zone::restore(zone, records))
    };
    related.iter().filter(|zone| *zone != apex).filter_map(outline).collect()
}

/// Checks that the configured certificate can be shown to clients.
fn check_certificate(files: &CertificateFiles, diagnostics: &mut Diagnostics) {
    match Identity::read(&PemFiles::from(files)) {
        Ok(identity) if identity.ends() <= Clock.now().wall => {
            diagnostics
                .warn(&files.certificate_place, format!("the certificate expired at {}", identity.ends()))
                .help("clients that verify certificates will not connect; a renewed certificate is loaded automatically");
        }
        Ok(_) => {}
        Err(Unusable::Certificate(why)) => drop(diagnostics.error(&files.certificate_place, why)),
        Err(Unusable::Key(why)) => drop(diagnostics.error(&files.key_place, why)),
    }
    if is_open_to_everybody(&files.key) {
        diagnostics
            .warn(&files.key_place, format!("everybody on this machine can read {}", files.key.display()))
            .help("`chmod o-rw` it; a group that the daemon is in may read it");
    }
}

fn load_workflows(config: &Config, files: &Files<'_>, diagnostics: &mut Diagnostics) -> Vec<Workflow> {
    let mut workflows: Vec<Workflow> = Vec::new();
    for use_ in &config.workflows {
        let read =
            files.named(&use_.file, &use_.place).and_then(|source| workflow::parse(&source, use_, config));
        match read {
            Ok((workflow, warnings)) => {
                diagnostics.extend(warnings);
                if workflows.iter().any(|other| other.name == workflow.name) {
                    diagnostics
                        .error(&use_.place, format!("there are two workflows named `{}`", workflow.name))
                        .help("a workflow is named by its `name:`, or by its file");
                }
                workflows.push(workflow);
            }
            Err(more) => diagnostics.extend(more),
        }
    }
    // A workflow whose file has errors has no name yet.
    if workflows.len() == config.workflows.len() {
        super::api::check_roles(&config.api, &workflows, diagnostics);
    }
    workflows
}

fn environment(path: &Path) -> Environment {
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    let first = |variable: &str| {
        let value = std::env::var(variable).ok()?;
        value.split(':').next().filter(|path| !path.is_empty()).map(PathBuf::from)
    };
    // The systemd unit's configuration implies the unit's directories, even for a command that is run from a
    // shell.
    let the_units =
        |path: &str| (directory == Some(Path::new("/etc/pointsman"))).then(|| PathBuf::from(path));
    Environment {
        directory: directory.map_or_else(|| PathBuf::from("."), Path::to_path_buf),
        state: first("STATE_DIRECTORY").or_else(|| the_units("/var/lib/pointsman")),
        runtime: first("RUNTIME_DIRECTORY").or_else(|| the_units("/run/pointsman")),
        processors: std::thread::available_parallelism().map_or(1, usize::from),
        site: SITE.get().cloned(),
    }
}
