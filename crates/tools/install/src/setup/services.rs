//! Sets up the agent and the guard of a database server, with the commands that operators use by
//! hand.

use std::fs;
use std::path::{Path, PathBuf};

use pointsman_agent::ServerProcess;
use pointsman_bundle::{GuardPart, ServerPart};
use pointsman_config::{
    ClusterKind, DEFAULT_STOP_TIME, DatabaseKind, DatabaseOptions, EtcdStore, HostPort,
};
use pointsman_guard::keys_of_sites;
use pointsman_io::etcd::Client;
use pointsman_scaffold::{
    AGENT_CERTIFICATE, AGENT_KEY, CONFIGURATION, REJOIN_PASSWORD, REJOIN_USER,
};

use super::host::{FILES, Host};
use super::network::is_open;
use super::plan::{Applied, Halt, InstallPlan};
use super::server::{kind_of, log_in, process_of};
use super::staging::IN_MEMORY;
use super::system::{is_enabled, is_running};
use crate::agent::{AgentRequest, examine_agent, has_other_port, manages_other_server};
use crate::error::{InstallError, Result, refusal};
use crate::guard::{examine_guard, store_of_guard, unit_name, watches_other_server};
use crate::systemd::{DIRECTORY, is_main_process, systemctl, unit_of};

pub(super) fn agent_unit(name: &str) -> String {
    format!("pointsman-agent-{name}.service")
}

fn is_current(host: &Host, unit: &str, input: &str) -> bool {
    host.is_set_up(unit, input)
        && is_enabled(unit)
        && is_running(unit)
        && !host.program.is_newer_than(unit)
}

/// Where the guard or the agent stands in relation to the running server.
enum Attachment {
    /// It belongs to that server, or no server runs.
    Unchanged,
    /// That server has replaced its own, as after a major upgrade or a restore.
    Outdated,
    /// It belongs to another server, and the running one may not be the configured one.
    Doubtful,
}

impl Attachment {
    /// `belongs_elsewhere`: whether the service is set up for another server than this process.
    fn find(
        host: &Host,
        server: &ServerPart,
        belongs_elsewhere: impl FnOnce(ServerProcess) -> bool,
    ) -> Self {
        let Ok(process) = process_of(host, server) else {
            return Self::Unchanged;
        };
        if !belongs_elsewhere(process) {
            return Self::Unchanged;
        }

        // During a rejoin, the agent runs a server of its own on a copy of the data.
        let is_service = is_under_patroni(host, server)
            || unit_of(&process).is_some_and(|unit| is_main_process(&unit, &process));
        if is_service && !has_other_port(process, &server.address) {
            Self::Outdated
        } else {
            Self::Doubtful
        }
    }
}

fn is_under_patroni(host: &Host, server: &ServerPart) -> bool {
    let kind = host.cluster(&server.cluster).map(|(_, it)| &it.kind);
    matches!(kind, Ok(ClusterKind::Postgres(options)) if options.patroni.is_some())
}

fn note_doubt(plan: &mut InstallPlan<'_>, unit: &str, server: &ServerPart) {
    plan.note(format!(
        "{unit} was left as it is. The running server is not its own, and has another port than \
         {0} or is not the main process of a unit. Start {0} with `systemctl start`, and repeat \
         this command.",
        server.address
    ));
}

fn start_or_restart(unit: &str) -> &'static str {
    if is_running(unit) { "restart" } else { "start" }
}

fn postgres_data(
    host: &Host,
    server: &ServerPart,
    process: ServerProcess,
) -> Result<Option<PathBuf>> {
    Ok(match kind_of(host, server)? {
        DatabaseKind::Postgres => process.directory(),
        DatabaseKind::Mysql | DatabaseKind::Redis => None,
    })
}

/// The unit to name to the guard. Patroni is the main process of its unit, and not the server.
fn unit_of_patroni(host: &Host, server: &ServerPart, process: ServerProcess) -> Option<String> {
    if is_under_patroni(host, server) {
        unit_of(&process)
    } else {
        None
    }
}

/// Refuses a host on which `agent install` would fail. Without a running server, that step waits.
fn ensure_agent_fits(
    plan: &mut InstallPlan<'_>,
    host: &Host,
    server: &ServerPart,
    name: &str,
) -> Result<()> {
    let Ok(process) = process_of(host, server) else {
        return Ok(());
    };

    let request = AgentRequest {
        name: name.to_owned(),
        member: Some(server.address.to_string()),
        data: postgres_data(host, server, process)?,
        unit: None,
        login: REJOIN_USER.to_owned(),
        password_file: REJOIN_PASSWORD.into(),
        certificate: AGENT_CERTIFICATE.into(),
        key: AGENT_KEY.into(),
        no_service: false,
    };

    // An operator may have put the password on the host instead of into the bundle.
    let has_password = host.secret_file(REJOIN_PASSWORD).is_some();
    let secrets = if has_password {
        host.staging.directory()
    } else {
        FILES
    };
    if let Some(remark) =
        examine_agent(&host.config, Path::new(FILES), Path::new(secrets), &request)?
    {
        plan.note(remark);
    }
    Ok(())
}

/// Refuses a host on which `guard --install` would fail. Without a running server, that step waits.
fn ensure_guard_fits(host: &Host, server: &ServerPart) -> Result<()> {
    let Ok(process) = process_of(host, server) else {
        return Ok(());
    };

    let data = postgres_data(host, server, process)?;
    let unit = unit_of_patroni(host, server, process);
    examine_guard(data.as_deref(), unit.as_deref()).map(drop)
}

/// The options that select the running server.
fn server_options(host: &Host, server: &ServerPart, part: &str) -> Result<Vec<String>, Halt> {
    let process = process_of(host, server)
        .map_err(|why| Halt::Waits(format!("{part} is set up later: {why}")))?;
    let data = postgres_data(host, server, process)?;
    Ok(Vec::from_iter(
        data.map(|it| format!("--data={}", it.display())),
    ))
}

pub(super) fn plan_agent<'a>(
    plan: &mut InstallPlan<'a>,
    host: &'a Host,
    server: &'a ServerPart,
    name: &'a str,
) -> Result<()> {
    let unit = agent_unit(name);
    let password = host.manifest().files.get(REJOIN_PASSWORD);
    let url = match host.config.agents.get(name).map(|it| &it.reached) {
        Some(pointsman_config::Reached::Http { url, .. }) => url.as_str(),
        _ => "",
    };
    let mut input = format!(
        "{url} {} {:?}",
        server.address,
        password.map(|it| &it.sha256)
    );

    // The agent loads a new certificate within a minute, but the sites may drop its CA sooner.
    let certificate = host.manifest().files.get(AGENT_CERTIFICATE);
    if let Some(certificate) = certificate
        && host.manifest().is_transitional
    {
        input += &certificate.sha256;
    }

    let attachment = Attachment::find(host, server, |process| {
        manages_other_server(Path::new(FILES), name, process)
    });
    let description = match attachment {
        Attachment::Unchanged if is_current(host, &unit, &input) => return Ok(()),
        Attachment::Unchanged => format!("{} the agent as {unit}", start_or_restart(&unit)),
        Attachment::Outdated if password.is_none() => {
            plan.note(format!(
                "{unit} still manages the former server. Run `pointsman agent install {name}` \
                 again, with its `--login` and `--password-file`."
            ));
            return Ok(());
        }
        Attachment::Outdated => format!("move the agent {unit} to the running server"),
        Attachment::Doubtful => {
            note_doubt(plan, &unit, server);
            return Ok(());
        }
    };

    // An agent that was set up by hand may have a login of its own.
    let only_restarts = password.is_none() && is_enabled(&unit);
    if !only_restarts {
        ensure_agent_fits(plan, host, server, name)?;
    }

    plan.add(description, move || {
        // A rejoin stops the server, and a restart of the agent would interrupt that rejoin.
        let options = server_options(host, server, "the agent")?;

        // After an interruption, the description may fit the server while the units do not.
        host.mark_set_up(&unit, "")?;

        if only_restarts {
            systemctl(&["restart", &unit])?;
        } else {
            let member = format!("--member={}", server.address);
            let command = ["agent", "install", name, &member].map(str::to_owned);
            host.run(&[&command[..], &options].concat())?;
        }
        Ok(host.mark_set_up(&unit, &input)?)
    });
    Ok(())
}

pub(super) fn plan_guard<'a>(
    plan: &mut InstallPlan<'a>,
    host: &'a Host,
    server: &'a ServerPart,
    guard: &'a GuardPart,
) -> Result<()> {
    let (_, cluster) = host.cluster(&server.cluster)?;
    let store = store_of_guard(
        &host.config,
        &host.staged(CONFIGURATION),
        &server.cluster,
        &server.region,
    );
    let store = store.ok_or_else(|| refusal!("the bundle's configuration has no `store.etcd`"))?;

    // A guard reads all of this only when it starts. It reads its certificate at each connection.
    let login = match cluster.kind.database() {
        Some(DatabaseOptions::Mysql(options)) => Some(&options.login),
        Some(DatabaseOptions::Postgres(_) | DatabaseOptions::Redis(_)) | None => None,
    };
    let lease = cluster.guard_lease(DEFAULT_STOP_TIME);
    let input = format!(
        "{guard:?} {store:?} {lease:?} {login:?} {:?} {}",
        host.config.sites, server.address
    );

    // The paths of the staged files must not count as a change.
    let input = input.replace(host.staging.directory(), IN_MEMORY);
    let unit = unit_name(&server.cluster, &guard.name);
    let attachment = Attachment::find(host, server, |process| {
        watches_other_server(&server.cluster, &guard.name, process)
    });
    let description = match attachment {
        Attachment::Unchanged if is_current(host, &unit, &input) => return Ok(()),
        Attachment::Unchanged => format!("{} the guard as {unit}", start_or_restart(&unit)),
        Attachment::Outdated => format!("move the guard {unit} to the running server"),
        Attachment::Doubtful => {
            note_doubt(plan, &unit, server);
            return Ok(());
        }
    };

    ensure_guard_fits(host, server)?;

    plan.add(
        format!("{description}; the server keeps running"),
        move || {
            let mut command = vec![
                "guard".to_owned(),
                server.cluster.clone(),
                server.region.clone(),
                "--install".to_owned(),
                format!("--name={}", guard.name),
            ];
            command.extend(server_options(host, server, "the guard")?);
            command.extend(own_timing(&unit));
            command.extend(guard.asks.iter().map(|url| format!("--ask={url}")));
            if let Some(ca) = &guard.ask_ca {
                command.push(format!("--ask-ca={}", Path::new(FILES).join(ca).display()));
            }
            let patroni = unit_of_patroni(host, server, process_of(host, server)?);
            command.extend(patroni.map(|unit| format!("--unit={unit}")));

            can_register(host, server, guard, &store)?;
            host.run(&command)?;
            Ok(host.mark_set_up(&unit, &input)?)
        },
    );
    Ok(())
}

/// The times in an installed guard's unit, which an operator may have chosen.
fn own_timing(unit: &str) -> Vec<String> {
    let text = fs::read_to_string(Path::new(DIRECTORY).join(unit)).unwrap_or_default();
    let is_timing =
        |word: &&str| word.starts_with("--lease=") || word.starts_with("--stops-within=");
    text.split_whitespace()
        .filter(is_timing)
        .map(str::to_owned)
        .collect()
}

/// An installed guard decides whether its server may start, so it is installed only when it can
/// register at once.
fn can_register(host: &Host, server: &ServerPart, guard: &GuardPart, store: &EtcdStore) -> Applied {
    let waits = |reason: String| Halt::Waits(format!("the guard is set up once {reason}"));

    let sites = guard.asks.iter().filter_map(|url| HostPort::of_url(url));
    let closed = Vec::from_iter(sites.filter(|it| !is_open(it)).map(|it| it.to_string()));
    if !closed.is_empty() {
        return Err(waits(format!(
            "this host reaches the sites at {}",
            closed.join(", ")
        )));
    }

    let has_leader = host.runtime.block_on(async {
        let client = Client::connect(store).await?;
        let mut is_written = false;
        for range in keys_of_sites(&store.prefix, false) {
            is_written |= !client.all(range).await?.pairs.is_empty();
        }
        Ok::<_, InstallError>(is_written)
    });
    if !has_leader.map_err(|why| waits(format!("this host reaches etcd: {why}")))? {
        return Err(waits("a site leads".to_owned()));
    }

    if kind_of(host, server)?.properties().guard_logs_in {
        let login = host.runtime.block_on(log_in(host, server));
        login.map_err(|why| waits(format!("the server has Pointsman's accounts: {why}")))?;
    }
    Ok(())
}
