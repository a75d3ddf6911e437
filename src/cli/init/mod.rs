//! `init`: writes the files of a first installation.

mod copies;
mod detect;
mod interview;
mod new_files;
mod patroni;
mod secrets;
mod sentinel;
mod summary;

use std::io::{IsTerminal as _, stderr, stdin};
use std::net::UdpSocket;
use std::path::{Path, PathBuf};

use pointsman_config::ReplicationMode;
use pointsman_scaffold::{
    ApplicationKind, Blueprint, CONFIGURATION, DaemonRunner, DatabaseServers, DnsListen, ETCD_CA,
    ETCD_CERTIFICATE, ETCD_KEY, Etcd, InitAnswers, Manager, PatroniAccess,
};
use pointsman_sys::ConfigFile;
use pointsman_workflow::quoted;

use self::copies::Copies;
use self::interview::Interview;
use self::new_files::NewFiles;
use self::summary::Summary;
use super::args::{Common, InitArguments, Output, Template};
use super::exit::{Done, Exit};
use super::text::{colour, complain, print, print_json};
use super::{bundle, check_sites, host_role, runtime};

pub(super) fn run(common: &Common, arguments: InitArguments) -> Done {
    new_files::ensure_absent(&arguments.to.join(CONFIGURATION))?;
    if !stdin().is_terminal() || interview::missing(&arguments).is_empty() {
        return write(common, arguments);
    }

    let mut interview = Interview::new(stdin().lock(), stderr(), arguments);
    let result = interview.complete().and_then(|()| {
        interview.complete_for(manager(interview.arguments())?)?;
        write(common, interview.arguments().clone())
    });
    let answers = interview.answers_as_options();
    if result.is_err() && !answers.is_empty() {
        let command = Vec::from_iter(
            std::env::args_os().map(|it| quoted(&it.to_string_lossy()).into_owned()),
        )
        .join(" ");
        complain(&format!(
            "This command has your answers, so that you can correct one:\n  {command} {answers}"
        ));
    }

    result
}

fn manager(given: &InitArguments) -> Result<Option<Manager>, Exit> {
    if given.offline || given.template != Some(Template::Database) {
        return Ok(None);
    }
    Ok(detect::manager(
        given,
        &runtime::new()?.block_on(detect::servers(given, &given.databases))?,
    ))
}

fn write(common: &Common, arguments: InitArguments) -> Done {
    let (template, mut answers) = answers(&arguments)?;
    let runner = arguments.runner();
    let mut copies = Copies::for_directory(&arguments);
    answers.etcd.ca = copies.add(answers.etcd.ca, ETCD_CA);
    answers.etcd.identity = copies
        .add(arguments.etcd_cert.clone(), ETCD_CERTIFICATE)
        .zip(copies.add(arguments.etcd_key.clone(), ETCD_KEY));
    if runner == DaemonRunner::Installer {
        answers.add_own_etcd();
    }
    answers
        .validate(&arguments.databases, &arguments.sentinels)
        .map_err(refused)?;
    let runtime = runtime::new()?;
    let application = match template {
        Template::Website => ApplicationKind::Website,
        Template::Kubernetes => ApplicationKind::Kubernetes {
            namespace: arguments.namespace.clone(),
        },
        Template::Database => {
            let ca = copies.add(arguments.database_ca.clone(), "database-ca.pem");
            let patroni_ca = copies.add(arguments.patroni_ca.clone(), "patroni-ca.pem");
            let mut found = runtime.block_on(database(&arguments, &answers, ca, patroni_ca))?;
            if !arguments.offline {
                let addresses = runtime.block_on(detect::addresses(found.host_names()));
                found = found.with_addresses(addresses);
            }
            if arguments.replication == Some(ReplicationMode::Synchronous) {
                found = found.with_synchronous_replication().map_err(refused)?;
            }
            ApplicationKind::Database(found.into())
        }
    };

    let replication_cost = match &application {
        ApplicationKind::Database(it) => it.cost_of_replication(),
        _ => None,
    };
    let (database, patroni_members) = match &application {
        ApplicationKind::Database(it) if !arguments.offline => (
            Some((it.system(), it.writer().clone())),
            it.patroni_members(),
        ),
        _ => (None, Vec::new()),
    };

    let has_address = !arguments.offline
        && answers
            .name_servers
            .iter()
            .any(|it| UdpSocket::bind((it.address(), 0)).is_ok());
    // On all addresses, port 53 collides with systemd-resolved. But a site can listen only on an
    // address of its own, so that address must be known to be untranslated.
    let has_own_etcd = answers.etcd.is_own;
    let listen = if has_address || has_own_etcd || !answers.private_addresses.is_empty() {
        DnsListen::PublicAddress
    } else {
        DnsListen::AllAddresses
    };
    let directory = arguments.directory();
    let blueprint = Blueprint::new(answers, application, listen, runner).map_err(refused)?;

    let mut files = blueprint
        .files(&secrets::SystemSecrets)
        .map_err(Exit::Missing)?;
    files.extend(copies.into_files());
    let mut written = NewFiles::create(&arguments.to, &files)?;
    let mut bundles = None;
    if runner == DaemonRunner::Installer {
        written.expect(&arguments.to, &bundle::created_names(has_own_etcd))?;
        bundles = Some(bundle::create(&directory)?);
    }

    let config = ConfigFile::read(&arguments.to.join(CONFIGURATION))?;
    let (setups, warnings) = check_sites::load(&config, None).map_err(|errors| {
        refused("these options lead to invalid files, so none was written").caused_by(&errors)
    })?;
    written.keep();
    if let Some(bundles) = &bundles {
        bundles.protect_secrets(&directory);
    }
    let bundles = bundles.map(|it| it.targets).unwrap_or_default();
    complain(&warnings.render(colour(true)));

    let failing_checks = if arguments.offline {
        Vec::new()
    } else {
        runtime.block_on(detect::failing_checks(&setups[0].config))
    };
    let missing_on_host = if runner == DaemonRunner::Systemd {
        host_role::missing_for_service(Path::new("/"))
    } else {
        Vec::new()
    };
    let steps = blueprint.steps(&files, &bundles);
    let summary = Summary {
        directory,
        database,
        patroni_members,
        replication_cost,
        failing_checks,
        missing_on_host,
        files,
        steps,
        bundles,
        console: blueprint.console_url(),
        applications: blueprint.application_setup(),
    };
    match common.output {
        Output::Json => print_json(&summary.json()),
        Output::Text => print(&summary.to_string()),
    }

    Ok(())
}

fn refused(why: impl ToString) -> Exit {
    Exit::No(why.to_string())
}

fn answers(given: &InitArguments) -> Result<(Template, InitAnswers), Exit> {
    let missing = interview::missing(given);
    let (Some(template), Some(name), []) = (given.template, given.name.clone(), &missing[..])
    else {
        return Err(refused(format!(
            "init asks questions only in a terminal. Add:\n  {}",
            missing.join("\n  ")
        )));
    };

    let of_database = [
        ("--database", !given.databases.is_empty()),
        ("--system", given.system.is_some()),
        ("--login", given.login.is_some()),
        ("--password-file", given.password_file.is_some()),
        ("--database-ca", given.database_ca.is_some()),
        ("--primary-name", given.primary_name.is_some()),
        ("--replication", given.replication.is_some()),
        ("--failback", given.failback.is_some()),
        ("--no-rejoin", given.no_rejoin),
        ("each --patroni option", given.names_patroni()),
        ("--sentinel", !given.sentinels.is_empty()),
    ];
    if let Some((option, _)) = of_database
        .iter()
        .find(|(_, is_given)| *is_given && template != Template::Database)
    {
        return Err(refused(format!("{option} needs `pointsman init database`")));
    }

    if given.namespace.is_some() && template != Template::Kubernetes {
        return Err(refused("--namespace needs `pointsman init kubernetes`"));
    }

    let regions = given.regions.clone().try_into();
    let answers = InitAnswers {
        name,
        zone: given.zone.clone(),
        regions: regions.map_err(|_| {
            refused("--region: give two regions, and add more to the files afterwards")
        })?,
        check: given.check.clone(),
        is_website: given.template == Some(Template::Website),
        name_servers: given.name_servers.clone(),
        witness: given.witness.clone(),
        private_addresses: given.private_addresses.clone(),
        etcd: Etcd {
            is_own: false,
            endpoints: given.etcd.clone(),
            ca: given.etcd_ca.clone(),
            identity: given.etcd_cert.clone().zip(given.etcd_key.clone()),
        },
        resolver: given.resolver,
        http: given.http,
        channel: given.channel.clone(),
        primary_name: given.primary_name.clone(),
        rejoins: !given.no_rejoin,
        failback: given.failback.unwrap_or_default(),
    };
    Ok((template, answers))
}

/// `ca` and `patroni_ca` are the paths for the configuration.
async fn database(
    given: &InitArguments,
    answers: &InitAnswers,
    ca: Option<PathBuf>,
    patroni_ca: Option<PathBuf>,
) -> Result<DatabaseServers, Exit> {
    if given.offline
        && let Some(system) = given.system
    {
        return DatabaseServers::assumed(
            system,
            given.databases.clone(),
            answers.regions[0].name(),
            ca,
        )
        .map_err(refused);
    }

    let mut found = detect::servers(given, &given.databases).await?;
    let mut expected = None;
    let mut patroni = None;
    if detect::manager(given, &found) == Some(Manager::Patroni) {
        let firsts = answers.regions.each_ref().map(|region| {
            given
                .databases
                .iter()
                .find(|it| it.region() == region.name())
                .expect("the answers are validated")
        });
        let (members, access) = patroni::survey(given, firsts).await?;
        found = detect::servers(given, &members).await?;
        expected = Some(Manager::Patroni);
        patroni = Some(PatroniAccess {
            ca: patroni_ca,
            ..access
        });
    }

    if given.sentinels.is_empty() {
        return Ok(DatabaseServers::detected(&found, expected, ca)
            .map_err(refused)?
            .with_patroni(patroni));
    }

    let run_id = found
        .iter()
        .filter(|(_, it)| it.is_writer)
        .find_map(|(_, it)| it.run_id.as_deref());
    let run_id = run_id.ok_or_else(|| refused("--sentinel needs a Redis primary in --database"))?;
    let database =
        DatabaseServers::detected(&found, Some(Manager::Sentinel), ca).map_err(refused)?;
    database
        .with_sentinels(sentinel::survey(given, run_id).await?)
        .map_err(refused)
}
