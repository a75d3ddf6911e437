//! Sends requests to the daemon over its control socket, or over the API with `--server`.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use http_body_util::Full;
use hyper::body::Bytes;
use hyper::{Method, Request, StatusCode};
use pointsman_admin::OrderAnswer;
use pointsman_decide::{OrderKind, OrderRequest};
use pointsman_sys as sys;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::net::UnixStream;

use super::args::{CONFIG, CONFIG_VARIABLE, Common};
use super::exit::Exit;
use super::host_role;
use super::remote::{self, Outgoing, exchange};

/// How long to wait for an answer: a little longer than the daemon's own limit for an order.
const ANSWER_WAIT: Duration = Duration::from_secs(35);
/// How long to wait for an upgrade: a little longer than the daemon's own limits for its
/// successor's preparation and first round of checks together.
const UPGRADE_WAIT: Duration = Duration::from_secs(180);

/// Path of the daemon's control socket, from `--control` or from the configuration.
pub(super) fn socket(common: &Common) -> Result<PathBuf, Exit> {
    if let Some(path) = &common.control {
        return Ok(path.clone());
    }
    sys::control_socket(&common.config).map_err(|diagnostics| {
        if let Some(exit) = Exit::no_configuration(&common.config, &diagnostics) {
            return exit;
        }

        let config = common.config.display();
        Exit::Missing(format!(
            "the control socket is named in {config}, which cannot be read; name another \
             configuration with -c or in {CONFIG_VARIABLE}, or the socket with --control"
        ))
        .caused_by(&diagnostics)
    })
}

/// The exit for a command that needs the daemon, on a host that is not meant to run one.
pub(super) fn no_site_here(common: &Common) -> Option<Exit> {
    if !asks_this_host(common) || !host_role::runs_no_site(Path::new("/")) {
        return None;
    }

    // Somebody may have started a daemon without its unit.
    if socket(common).is_ok_and(|socket| socket.exists()) {
        return None;
    }

    Some(Exit::Missing(
        "this host runs no site, so it has no daemon to ask\nrun the command at a site, or name a \
         site with `--server`"
            .to_owned(),
    ))
}

/// Whether the command is about the installation on this host.
pub(super) fn asks_this_host(common: &Common) -> bool {
    !common.remote.is_used() && common.control.is_none() && common.config == Path::new(CONFIG)
}

/// Fetches a view from the daemon.
pub(super) fn get<T: DeserializeOwned>(
    common: &Common,
    path: &str,
    query: &[(&str, &str)],
) -> Result<T, Exit> {
    ask(common, Method::GET, path, query, None::<&()>)
}

/// Gives an order, and returns the daemon's answer.
pub(super) fn order(common: &Common, request: &OrderRequest) -> Result<OrderAnswer, Exit> {
    if matches!(
        request.order.what,
        OrderKind::Adopt | OrderKind::AdoptCopy { .. } | OrderKind::StartEmpty
    ) {
        remote::ensure_one_site(&common.remote)?;
    }
    ask(common, Method::POST, "/v1/orders", &[], Some(request))
}

/// Fetches a backup of the site.
pub(super) fn backup(common: &Common) -> Result<Vec<u8>, Exit> {
    let request = request(Method::GET, "/v1/backup", &[], None::<&()>).map_err(Exit::Missing)?;
    body_of(deliver(common, request, UPGRADE_WAIT)??)
}

/// Asks what an order would change.
pub(super) fn preview(
    common: &Common,
    request: &OrderRequest,
) -> Result<pointsman_diff::Preview, Exit> {
    ask(
        common,
        Method::POST,
        "/v1/orders/preview",
        &[],
        Some(request),
    )
}

/// Asks the daemon to do something that may take as long as loading its configuration.
pub(super) fn post<T: DeserializeOwned>(
    common: &Common,
    path: &str,
    query: &[(&str, &str)],
) -> Result<T, Exit> {
    remote::ensure_one_site(&common.remote)?;
    ask_for(UPGRADE_WAIT, common, Method::POST, path, query, None::<&()>)
}

/// Has the daemon test a workflow, or all, and waits for that. Returns whether the test has ended
/// in time.
pub(super) fn test_readiness(common: &Common, workflow: Option<&str>) -> Result<bool, Exit> {
    test_readiness_within(common, workflow, ANSWER_WAIT)
}

/// Like [`test_readiness`], but fails once `timeout` is over. The daemon completes the test anyway.
pub(super) fn test_readiness_within(
    common: &Common,
    workflow: Option<&str>,
    timeout: Duration,
) -> Result<bool, Exit> {
    let query: Vec<_> = workflow
        .iter()
        .map(|workflow| ("workflow", *workflow))
        .collect();
    ask_for(
        timeout,
        common,
        Method::POST,
        "/v1/readiness",
        &query,
        None::<&()>,
    )
}

/// Asks the daemon to hand over to a new process, and returns its answer. `wait`: how long the
/// daemon may wait for running stages.
pub(super) fn upgrade(common: &Common, wait: Duration) -> Result<String, Exit> {
    remote::ensure_one_site(&common.remote)?;
    let seconds = wait.as_secs().to_string();
    let query = [("wait", seconds.as_str())];
    let answer: OrderAnswer = ask_for(
        wait + UPGRADE_WAIT,
        common,
        Method::POST,
        "/v1/upgrade",
        &query,
        None::<&()>,
    )?;
    Ok(answer.message)
}

fn ask<T: DeserializeOwned>(
    common: &Common,
    method: Method,
    path: &str,
    query: &[(&str, &str)],
    body: Option<&impl Serialize>,
) -> Result<T, Exit> {
    ask_for(ANSWER_WAIT, common, method, path, query, body)
}

fn ask_for<T: DeserializeOwned>(
    timeout: Duration,
    common: &Common,
    method: Method,
    path: &str,
    query: &[(&str, &str)],
    body: Option<&impl Serialize>,
) -> Result<T, Exit> {
    let request = request(method, path, query, body).map_err(Exit::Missing)?;
    parse(&body_of(deliver(common, request, timeout)??)?)
}

/// The body of a successful response.
fn body_of((status, answer): (StatusCode, Vec<u8>)) -> Result<Vec<u8>, Exit> {
    if !status.is_success() {
        let problem: serde_json::Value = serde_json::from_slice(&answer).unwrap_or_default();
        let detail = match problem["detail"].as_str() {
            Some(detail) => detail.to_owned(),
            None => String::from_utf8_lossy(&answer).into_owned(),
        };
        let exit = if status.is_client_error() {
            Exit::No(detail)
        } else {
            Exit::Missing(detail)
        };
        let fields = ["diagnostics", "kind", "changes", "hazards", "hash"];
        let fields = fields
            .into_iter()
            .filter_map(|name| Some((name, problem.get(name)?.clone())));
        return Err(fields.fold(exit, |exit, (name, value)| exit.with_field(name, value)));
    }
    Ok(answer)
}

/// Fetches a view whose HTTP status is part of the result. The inner error says why the daemon
/// cannot be reached.
pub(super) fn poll<T: DeserializeOwned>(
    common: &Common,
    path: &str,
    timeout: Duration,
) -> Result<Result<T, String>, Exit> {
    let request = request(Method::GET, path, &[], None::<&()>).map_err(Exit::Missing)?;
    match deliver(common, request, timeout) {
        Ok(Ok((_, answer))) => parse(&answer).map(Ok),
        Ok(Err(unreachable)) => Ok(Err(unreachable.message().to_owned())),
        // Exit code 1 belongs to the caller's result.
        Err(Exit::No(why)) => Err(Exit::Missing(why)),
        Err(exit) => Err(exit),
    }
}

/// Returns status and body of the answer. The inner error: the daemon cannot be reached.
fn deliver(
    common: &Common,
    request: Outgoing,
    timeout: Duration,
) -> Result<Result<(StatusCode, Vec<u8>), Exit>, Exit> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|why| Exit::Missing(format!("cannot start the async runtime: {why}")))?;
    if common.remote.is_used() && common.control.is_some() {
        return Err(Exit::No(
            "`--server` and `--control` both name a daemon: leave one out, or unset its variable"
                .to_owned(),
        ));
    }

    let answered = if common.remote.is_used() {
        runtime.block_on(remote::send(&common.remote, &request, timeout))
    } else if let Some(exit) = no_site_here(common) {
        Err(exit)
    } else {
        runtime.block_on(send(&socket(common)?, request, timeout))
    };
    match answered {
        Ok((StatusCode::NOT_FOUND, answer)) if is_unknown_route(&answer) => Err(too_old()),
        answered => Ok(answered),
    }
}

/// Earlier releases answer an unknown route without a body.
fn is_unknown_route(answer: &[u8]) -> bool {
    answer.is_empty()
        || serde_json::from_slice::<serde_json::Value>(answer)
            .is_ok_and(|it| it["kind"] == "unknown_route")
}

pub(super) fn too_old() -> Exit {
    let why = "the daemon is too old for this command or option, so nothing was done; run \
               `pointsman upgrade`";
    Exit::Missing(why.to_owned())
}

fn parse<T: DeserializeOwned>(answer: &[u8]) -> Result<T, Exit> {
    serde_json::from_slice(answer).map_err(|why| {
        Exit::Missing(format!(
            "cannot parse the daemon's response; it may run another version of Pointsman: {why}"
        ))
    })
}

/// Sends one request over the socket, and returns status and body of the answer.
async fn send(
    socket: &Path,
    request: Outgoing,
    timeout: Duration,
) -> Result<(StatusCode, Vec<u8>), Exit> {
    let mut may_have_acted = false;
    let exchanged = async {
        let stream = UnixStream::connect(socket).await.map_err(|why| match why.kind() {
            ErrorKind::PermissionDenied => {
                "permission denied; run the command as root, or as a member of the socket's group".to_owned()
            }
            _ => why.to_string(),
        })?;
        may_have_acted = !request.method().is_safe();
        exchange(stream, request).await
    };

    let exchanged = tokio::time::timeout(timeout, exchanged).await;
    exchanged
        .unwrap_or_else(|_| Err("no answer in time".to_owned()))
        .map_err(|why| {
            if may_have_acted {
                return Exit::outcome_unknown(socket.display(), &why);
            }
            Exit::Missing(format!(
                "the daemon cannot be reached at {}: {why}\nis it running?",
                socket.display()
            ))
        })
}

fn request(
    method: Method,
    path: &str,
    query: &[(&str, &str)],
    body: Option<&impl Serialize>,
) -> Result<Outgoing, String> {
    let mut url = reqwest::Url::parse("http://pointsman").expect("the URL is valid");
    url.set_path(path);
    if !query.is_empty() {
        url.query_pairs_mut().extend_pairs(query);
    }

    let target = match url.query() {
        Some(query) => format!("{}?{query}", url.path()),
        None => url.path().to_owned(),
    };
    let body = match body {
        Some(body) => serde_json::to_vec(body).expect("all keys of an order are strings"),
        None => Vec::new(),
    };
    Request::builder()
        .method(method)
        .uri(target)
        .header("host", "pointsman")
        .header("content-type", "application/json")
        .body(Full::new(Bytes::from(body)))
        .map_err(|why| why.to_string())
}

/// The owner that a request claims. Over the API it is empty unless it was given, because the
/// credential decides.
pub(super) fn owner(common: &Common, given: Option<String>) -> String {
    given.unwrap_or_else(|| {
        if common.remote.is_used() {
            String::new()
        } else {
            whoami()
        }
    })
}

/// Default owner of an order: the user who ran `sudo`, or who is logged in.
fn whoami() -> String {
    ["SUDO_USER", "USER", "LOGNAME"]
        .iter()
        .find_map(|variable| std::env::var(variable).ok().filter(|name| !name.is_empty()))
        .or_else(|| user(rustix::process::getuid().as_raw()))
        .unwrap_or_else(|| "unknown".to_owned())
}

/// The name of a user of this machine.
fn user(uid: u32) -> Option<String> {
    let users = std::fs::read_to_string("/etc/passwd").ok()?;
    users.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        (fields.nth(1)?.parse() == Ok(uid)).then(|| name.to_owned())
    })
}
