//! `bundle`: writes an archive for each host, from the files in the operator's directory.

mod archives;
mod authority;
mod certificates;
mod commands;
mod console_ca;
mod directory;
mod lost_guards;
mod recovery;
mod rollout;
mod sharing;
mod tokens;
mod transition;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, absolute};
use std::{fs, io};

use pointsman_base::{Diagnostics, Timestamp, plain_text};
use pointsman_bundle::{
    Bundle, FileReader, HostInventory, HostPlan, Manifest, PackedFile, Revision, free_agents,
    plan_hosts, self_hosted_database, sha256,
};
use pointsman_config::Config;
use pointsman_io::Clock;
use pointsman_scaffold::{
    AGENT_CERTIFICATE, AGENT_KEY, API_CERTIFICATE, API_KEY, BUNDLES, Blueprint, BundleTarget, CA,
    CONSOLE_TOKEN, ETCD_CA, ETCD_CERTIFICATE, ETCD_KEY, INVENTORY,
};
use serde_json::json;

use self::archives::{pack_all, pack_steps, replace_archives};
pub(super) use self::authority::LIFETIME;
use self::authority::{AUTHORITY, Authority, Ca, write_private};
use self::certificates::HostCertificates;
use self::console_ca::ConsoleCa;
use self::directory::{HostFile, OperatorDirectory};
use self::recovery::RECOVERED;
use self::rollout::Rollout;
use self::transition::STEPS;
use super::args::{BundleArguments, Common, Output};
use super::exit::{Done, Exit};
use super::public_file::write_public;
use super::text::{colour, complain, print, print_json};

/// The file with the history of the directory; see [`Revision`].
const REVISIONS: &str = "pointsman-revisions.txt";

const INVENTORY_EXAMPLE: &str = "\
For an installation that was set up by hand, write that file like this:

    installation: production    # any name
    guards: true                # whether the database servers have guards
    sites:                      # where the other hosts reach each site
      fra1: [192.0.2.53]";

/// The bundles that were written.
pub(super) struct WrittenBundles {
    pub targets: Vec<BundleTarget>,
    /// The hosts that are not known to have their bundle.
    outdated: BTreeSet<String>,
    /// The hosts first need the bundles of [`STEPS`].
    changes_cas: bool,
    warnings: Diagnostics,
    /// The earliest expiry of the certificates that were issued.
    certificates_end: Option<Timestamp>,
    /// The directory had no CA for the console, or one for other addresses.
    has_new_console_ca: bool,
    /// The files of the directory that the configuration names as secrets.
    secrets: BTreeSet<String>,
}

impl WrittenBundles {
    /// Keeps the secrets out of Git, and warns of those that other users can read.
    pub fn protect_secrets(&self, directory: &Path) {
        sharing::protect(directory, &self.secrets);
    }
}

pub(super) fn run(common: &Common, arguments: &BundleArguments) -> Done {
    let path = absolute(&arguments.directory)
        .map_err(|why| Exit::Missing(format!("{}: {why}", arguments.directory.display())))?;
    if arguments.mark_installed {
        return mark_installed(&path.join(BUNDLES), common.output);
    }
    if arguments.recover {
        recover(&path)?;
    }

    let inventory = read_inventory(&path)?;
    if arguments.renew && !inventory.issue_certificates {
        return Err(Exit::No(format!(
            "--renew: {INVENTORY} has no `issue_certificates: true`, so the certificates are your \
             own. Replace their files, and run `pointsman bundle`"
        )));
    }

    let written = write(&path, &inventory, arguments.renew)?;
    written.protect_secrets(&path);

    complain(&written.warnings.render(colour(true)));

    match common.output {
        Output::Json => print_json(&commands::as_json(&written, arguments.all)),
        Output::Text => print(&commands::as_text(&written, arguments.all, &path)),
    }
    Ok(())
}

fn mark_installed(bundles: &Path, output: Output) -> Done {
    let rollout = Rollout::of_bundles(bundles);
    if rollout.is_empty() {
        return Err(Exit::Missing(format!(
            "{} has no bundles: run this command in the directory of `pointsman init`",
            bundles.display()
        )));
    }
    rollout.save().map_err(Exit::Missing)?;

    // A change of the CAs is complete, and these bundles have the earlier keys.
    for path in [RECOVERED, STEPS[0], STEPS[1]].map(|it| bundles.join(it)) {
        if path.exists() {
            fs::remove_dir_all(&path)
                .map_err(|why| Exit::Missing(format!("cannot remove {}: {why}", path.display())))?;
        }
    }

    match output {
        Output::Json => print_json(&json!({"installed": true})),
        Output::Text => print("All hosts have their bundles. Run `pointsman doctor` at a site.\n"),
    }
    Ok(())
}

fn recover(path: &Path) -> Done {
    let restored = recovery::restore(path, REVISIONS).map_err(Exit::Missing)?;
    if !restored.is_empty() {
        complain(&format!("Restored {}.", restored.join(", ")));
    }

    let inventory = read_inventory(path)?;
    let authority = Authority::open(path, &inventory.installation, false);
    let mut needed = cas_of(&inventory).into_iter();
    if inventory.issue_certificates && !needed.all(|(ca, _)| authority.has(ca)) {
        authority.set_aside().map_err(Exit::Missing)?;
        create_cas(path, &inventory)?;
        complain("Created new CAs, because the keys of the earlier ones are lost.");
    }

    if !path.join(CONSOLE_TOKEN).exists() {
        complain(&format!(
            "No host has {CONSOLE_TOKEN}. If you have lost it too, `pointsman api token` makes a new \
             login."
        ));
    }
    Ok(())
}

/// What [`create`] adds to a directory.
pub(super) fn created_names(has_own_etcd: bool) -> Vec<&'static str> {
    let mut names = vec![AUTHORITY, BUNDLES, REVISIONS, CA, Blueprint::CONSOLE_CA];
    names.extend([API_CERTIFICATE, API_KEY, AGENT_CERTIFICATE, AGENT_KEY]);
    if has_own_etcd {
        names.extend([ETCD_CA, ETCD_CERTIFICATE, ETCD_KEY]);
    }
    names
}

/// Creates the CAs and the first bundles of a new installation.
pub(super) fn create(path: &Path) -> Result<WrittenBundles, Exit> {
    let inventory = read_inventory(path)?;
    create_cas(path, &inventory)?;
    write(path, &inventory, false)
}

/// The CAs of an installation, each with the file that the configuration names for it.
fn cas_of(inventory: &HostInventory) -> Vec<(Ca, Option<&'static str>)> {
    let mut cas = vec![(Ca::Hosts, Some(CA))];
    if inventory.has_own_etcd() {
        cas.extend([(Ca::Etcd, Some(ETCD_CA)), (Ca::EtcdPeers, None)]);
    }
    cas
}

fn create_cas(path: &Path, inventory: &HostInventory) -> Done {
    let authority = Authority::open(path, &inventory.installation, false);
    let create = |ca, public: Option<&str>| {
        authority.create(ca)?;
        match public {
            Some(name) => write_beside(path, name, &authority.certificate_of(ca)?, true),
            None => Ok(()),
        }
    };

    for (ca, public) in cas_of(inventory) {
        create(ca, public).map_err(Exit::Missing)?;
    }
    Ok(())
}

fn read_inventory(directory: &Path) -> Result<HostInventory, Exit> {
    let path = directory.join(INVENTORY);
    let octets = fs::read(&path).map_err(|why| {
        Exit::Missing(format!(
            "cannot read {}: {why}\nRun this command in the directory that `pointsman init` has \
             written. {INVENTORY_EXAMPLE}",
            path.display()
        ))
    })?;
    HostInventory::parse(&String::from_utf8_lossy(&plain_text(&octets)))
        .map_err(|why| Exit::No(format!("{}: {why}", path.display())))
}

fn write(path: &Path, inventory: &HostInventory, renews: bool) -> Result<WrittenBundles, Exit> {
    let mut directory = OperatorDirectory::read(path)?;
    let configs = Vec::from_iter(directory.sites.iter().map(|setup| &*setup.config));
    let api = directory.config().api.tls.as_ref();
    let api = api.and_then(|tls| directory.name_of(&tls.certificate));
    let hosts = plan_hosts(inventory, &configs, api.as_deref())
        .map_err(Exit::No)?
        .0;
    lost_guards::check(inventory, directory.config(), &path.join(BUNDLES)).map_err(Exit::No)?;

    directory.warn_of_unusable_passwords();

    let authority = Authority::open(path, &inventory.installation, renews);
    let has_own_etcd = inventory.has_own_etcd();
    let mut console = None;
    if inventory.issue_certificates {
        let own = certificates::of_directory(&authority, &hosts, has_own_etcd);
        for (name, (text, reader)) in own.map_err(Exit::Missing)?.files {
            write_beside(path, &name, &text, reader == FileReader::Everyone)
                .map_err(Exit::Missing)?;
        }
        directory = OperatorDirectory::read(path)?;

        let sites = hosts.iter().filter(|it| it.site.is_some());
        let addresses = sites.flat_map(|it| it.addresses.clone()).collect();
        console = Some(ConsoleCa::ensure(&authority, addresses).map_err(Exit::Missing)?);
    }

    let history = read_history(path).map_err(Exit::Missing)?;
    let revision = Revision::of(directory.config(), &history, Clock.now().wall);

    let mut bundles = Vec::new();
    let mut certificates_end = None;
    for host in &hosts {
        let issued = match &console {
            Some(console) => certificates::of_host(&authority, console, host, has_own_etcd)
                .map_err(Exit::Missing)?,
            None => HostCertificates::default(),
        };
        certificates_end = certificates_end.into_iter().chain(issued.ends).min();

        let files = directory
            .files_of(host, issued.files)
            .map_err(Exit::Missing)?;
        warn_of_shared_login(host, &files);
        warn_of_unused_agents(directory.config(), host);
        bundles.push(assemble(
            inventory, &directory, &revision, host, &hosts, files,
        ));
    }

    // All bundles are packed before the first is written, so that an error leaves the earlier set.
    let archives = pack_all(&bundles).map_err(Exit::No)?;
    let installed = recovery::installed_bundles(path).map_err(Exit::Missing)?;
    let steps = pack_steps(&installed, &bundles).map_err(Exit::No)?;

    let place = path.join(BUNDLES);
    let mut rollout = Rollout::read(&place);
    let manifests = bundles.iter().map(|it| &it.manifest);
    let outdated = manifests.filter(|it| rollout.offer(it));
    let outdated = outdated.map(|it| it.host.name.clone()).collect();
    bundles.sort_by_key(|it| rollout.rank(&it.manifest));

    if !rollout.is_empty() {
        rollout.save().map_err(Exit::Missing)?;
    }
    write_beside(path, REVISIONS, &revision.history(), true).map_err(Exit::Missing)?;
    for (name, archives) in STEPS.iter().zip(&steps) {
        replace_archives(&place.join(name), archives).map_err(Exit::Missing)?;
    }
    replace_archives(&place, &archives).map_err(Exit::Missing)?;

    let has_new_console_ca = match &console {
        Some(console) => publish_console_ca(path, console).map_err(Exit::Missing)?,
        None => false,
    };

    let in_order = bundles.iter().map(|it| &it.manifest.host);
    let targets = in_order.map(|host| BundleTarget {
        name: host.name.clone(),
        address: host.address().to_owned(),
        contents: host.describe(),
    });
    Ok(WrittenBundles {
        targets: targets.collect(),
        outdated,
        changes_cas: !steps.is_empty(),
        certificates_end,
        has_new_console_ca,
        secrets: directory.secrets(),
        warnings: directory.warnings,
    })
}

fn read_history(directory: &Path) -> Result<String, String> {
    let path = directory.join(REVISIONS);
    match fs::read(&path) {
        Ok(octets) => Ok(String::from_utf8_lossy(&plain_text(&octets)).into_owned()),
        Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        Err(why) => Err(format!("cannot read {}: {why}", path.display())),
    }
}

/// Writes the file that operators import, and returns whether it has changed.
fn publish_console_ca(directory: &Path, console: &ConsoleCa) -> Result<bool, String> {
    let earlier = fs::read_to_string(directory.join(Blueprint::CONSOLE_CA)).ok();
    write_beside(directory, Blueprint::CONSOLE_CA, &console.certificate, true)?;
    Ok(earlier.as_ref() != Some(&console.certificate))
}

fn assemble(
    inventory: &HostInventory,
    directory: &OperatorDirectory,
    revision: &Revision,
    host: &HostPlan,
    all: &[HostPlan],
    files: BTreeMap<String, HostFile>,
) -> Bundle {
    let mut withheld = directory.secrets();
    withheld.extend([API_KEY, AGENT_KEY, CONSOLE_TOKEN, "create-user.sql"].map(str::to_owned));
    withheld.retain(|name| !files.contains_key(name));

    let listed = files.iter().map(|(name, file)| {
        let packed = PackedFile {
            sha256: sha256(&file.content),
            reader: file.reader,
            is_executable: file.is_executable,
        };
        (name.clone(), packed)
    });
    let manifest = Manifest {
        installation: inventory.installation.clone(),
        written_at: Clock.now().wall,
        revision: Some(revision.clone()),
        is_transitional: false,
        host: host.clone(),
        others: all.iter().filter(|it| *it != host).cloned().collect(),
        files: listed.collect(),
        directories: directory.included_directories.clone(),
        withheld: withheld.into_iter().collect(),
    };

    let contents = files.into_iter().map(|(name, file)| (name, file.content));
    Bundle {
        manifest,
        contents: contents.collect(),
    }
}

fn warn_of_shared_login(host: &HostPlan, files: &BTreeMap<String, HostFile>) {
    for server in host.servers.iter().filter(|it| it.guard.is_some()) {
        let [certificate, key] = server.guard_identity();
        if !files.contains_key(&certificate) {
            complain(&format!(
                "warning: the guard of {} reaches etcd as the sites do, so its host can control \
                 every site. Give it a user of its own, with {certificate} and {key}",
                server.address
            ));
        }
    }
}

/// A server without an agent cannot rejoin after a failover.
fn warn_of_unused_agents(config: &Config, host: &HostPlan) {
    let needs_agent = |cluster: &str| {
        let id = config.clusters.id(cluster);
        let kind = id.and_then(|id| self_hosted_database(&config.clusters[id].kind));
        kind.is_some_and(|it| !it.properties().rejoins_by_region)
    };
    let mut servers = host.servers.iter();
    let Some(server) = servers.find(|it| it.agent.is_none() && needs_agent(&it.cluster)) else {
        return;
    };

    for agent in free_agents(config, host) {
        complain(&format!(
            "warning: the agent `{agent}` is not in the bundle of {}, and {} has no agent. If it is \
             that server's agent, name it `{}-{}`",
            host.name, server.address, server.cluster, server.region
        ));
    }
}

/// Writes a file into the operator's directory, unless it has that text already.
fn write_beside(directory: &Path, name: &str, text: &str, is_public: bool) -> Result<(), String> {
    let path = directory.join(name);
    if fs::read_to_string(&path).is_ok_and(|it| it == text) {
        return Ok(());
    }

    if is_public {
        write_public(&path, text)
    } else {
        write_private(&path, text.as_bytes())
    }
}
