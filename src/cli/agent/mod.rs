//! `agent`: runs workflow stages on the machine that they change.

mod test;

use std::net::SocketAddr;
use std::path::{Path, absolute};
use std::sync::Arc;
use std::time::Duration;

use pointsman_admin as admin;
use pointsman_agent::{Pooler, Taker, Worker};
use pointsman_base::{Diagnostics, SecretRef};
use pointsman_config::{Bus, DatabaseHost, PgBouncer, Reached};
use pointsman_install::{AgentRequest, install_agent, request_restart};
use pointsman_io::{Certificate, PemFiles, read_secret_now};
use pointsman_log::info;
use pointsman_sys::{self as sys, LogFormat};
use rustls::ServerConfig;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

use super::args::{AgentCommand, AgentInstallation, Common};
use super::exit::{Done, Exit};
use super::install::ensure_no_second_site;
use super::text::{colour, complain, print, print_message};

pub(super) fn run(common: &Common, command: AgentCommand) -> Done {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .thread_stack_size(super::WORKER_STACK)
        .build()
        .map_err(|why| Exit::Missing(format!("cannot start the async runtime: {why}")))?;
    match command {
        AgentCommand::Run {
            bus: Some(bus),
            state,
            log,
            ..
        } => runtime.block_on(serve_bus(&bus, &state, log)),
        AgentCommand::Run {
            listen,
            token,
            state,
            certificate,
            key,
            database,
            pgbouncer,
            log,
            ..
        } => {
            let (listen, token) = listen
                .zip(token)
                .expect("they are required unless there is a bus");
            let files = certificate
                .zip(key)
                .map(|(certificate, key)| PemFiles { certificate, key });
            let host = database
                .map(|path| loaded(sys::load_database_host(&path)))
                .transpose()?;
            let pgbouncer = pgbouncer
                .map(|path| loaded(sys::load_pgbouncer(&path)))
                .transpose()?;
            runtime.block_on(serve(
                listen,
                SecretRef::File(token),
                &state,
                files,
                host,
                pgbouncer,
                log,
            ))
        }
        AgentCommand::Install(given) => install(common, given),
        AgentCommand::Request { socket, action } => Ok(request_restart(&socket, &action)?),
        AgentCommand::Discard { directory } => {
            pointsman_agent::discard(&directory).map_err(|why| Exit::No(why.to_string()))?;
            print(&format!("Removed {}.\n", directory.display()));
            Ok(())
        }
        AgentCommand::Test {
            url,
            token,
            ca,
            bus,
            op,
            restart,
        } => {
            let reached = match url.zip(token) {
                Some((url, token)) => Reached::Http {
                    url,
                    token: SecretRef::File(token),
                    ca,
                },
                None => Reached::Bus {
                    bus: Box::new(load(&bus.expect("it is required unless there is a URL"))?),
                },
            };
            runtime.block_on(test::run(
                common.output,
                reached,
                op.as_deref(),
                restart.as_deref(),
            ))
        }
    }
}

fn install(common: &Common, given: AgentInstallation) -> Done {
    let path =
        absolute(&common.config).map_err(|why| Exit::Missing(format!("`--config`: {why}")))?;
    let (config, _) = sys::load_config(&path)?;
    if !given.no_service {
        if !Path::new("/run/systemd/system").exists() {
            return Err(Exit::No(
                "systemd does not run here: add `--no-service`".to_owned(),
            ));
        }
        ensure_no_second_site(common, &config)?;
    }

    let request = AgentRequest {
        name: given.name,
        member: given.member,
        data: given.data,
        unit: given.unit,
        login: given.login,
        password_file: given.password_file,
        certificate: given.certificate,
        key: given.key,
        no_service: given.no_service,
    };
    let done = install_agent(&config, path.with_file_name(""), &request, &complain)?;
    print_message(common.output, &done);
    Ok(())
}

async fn serve(
    listen: SocketAddr,
    token: SecretRef,
    state: &Path,
    files: Option<PemFiles>,
    host: Option<DatabaseHost>,
    pgbouncer: Option<PgBouncer>,
    log: LogFormat,
) -> Done {
    let missing = |why: String| Exit::Missing(why);
    read_secret_now(&token).map_err(|failure| missing(failure.description))?;
    if files.is_none() && !listen.ip().is_loopback() {
        return Err(Exit::No(format!(
            "{listen} is reachable from other machines, and anyone who intercepts the token can \
             run programs here: add `--certificate` and `--key`"
        )));
    }

    let tls = files.map(|files| tls(files).map_err(missing)).transpose()?;
    let (pooler, keeper) = pgbouncer.map(|it| Pooler::new(it, state)).unzip();
    let worker = Worker::open_with(state, host, pooler.clone());
    let worker =
        worker.map_err(|why| missing(format!("{} cannot be used: {why}", state.display())))?;
    let listener = TcpListener::bind(listen).await;
    let listener = listener.map_err(|why| missing(format!("cannot listen on {listen}: {why}")))?;
    let address = listener.local_addr().unwrap_or(listen);
    sys::start_logging(log).map_err(Exit::Missing)?;
    info!(event = "agent.ready", %address, "the agent listens on {address}");
    tokio::spawn(Arc::clone(&worker).tend());
    let serving = admin::serve_agent(listener, tls, worker, token);
    let Some((pooler, keeper)) = pooler.zip(keeper) else {
        serving.await;
        return Ok(());
    };

    let listen =
        |kind| signal(kind).map_err(|why| missing(format!("cannot listen for signals: {why}")));
    let mut terminate = listen(SignalKind::terminate())?;
    let mut interrupt = listen(SignalKind::interrupt())?;
    let mut keeper = tokio::spawn(keeper);
    tokio::select! {
        () = serving => {}
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
        _ = &mut keeper => return Err(missing("a task of the agent ended unexpectedly".to_owned())),
    }
    pooler.stop().await;
    Ok(())
}

fn load(bus: &Path) -> Result<Bus, Exit> {
    loaded(sys::load_bus(bus))
}

fn loaded<T>(file: Result<(T, Diagnostics), Diagnostics>) -> Result<T, Exit> {
    let (content, warnings) = file?;
    complain(&warnings.render(colour(true)));
    Ok(content)
}

/// Runs the calls that arrive over Kafka.
async fn serve_bus(bus: &Path, state: &Path, log: LogFormat) -> Done {
    let bus = load(bus)?;
    let topic = bus.kafka.topic.clone();
    let taker = Taker::open(state, bus).map_err(Exit::Missing)?;
    sys::start_logging(log).map_err(Exit::Missing)?;
    let name = taker.name();
    info!(
        event = "agent.ready",
        name, topic, "agent {name} receives calls from topic {topic}"
    );
    taker.run().await;
    Err(Exit::Missing(
        "a task of the agent ended unexpectedly".to_owned(),
    ))
}

fn tls(files: PemFiles) -> Result<Arc<ServerConfig>, String> {
    let certificate = Certificate::open(files).map_err(|why| why.to_string())?;
    let again = Arc::clone(&certificate);
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(Duration::from_secs(60)).await;
            pointsman_serve::renew(Arc::clone(&again)).await;
        }
    });
    let provider = Arc::new(pointsman_io::crypto_provider());
    let builder = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|why| format!("cannot set up TLS: {why}"))?;
    Ok(Arc::new(
        builder
            .with_no_client_auth()
            .with_cert_resolver(certificate),
    ))
}
