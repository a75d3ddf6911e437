//! Asks Patroni for its members, and tests the login.

use hyper::header::AUTHORIZATION;
use hyper::{Method, StatusCode};
use pointsman_base::{SecretRef, base64};
use pointsman_config::HostPort;
use pointsman_io::http::{Answer, Request, exchange};
use pointsman_io::{Close, Contact, Net, TrustFiles, read_secret_now};
use pointsman_scaffold::{DatabaseServer, ListedMember, PatroniAccess, PatroniLayout};
use serde_json::Value;

use super::detect::WAIT;
use crate::cli::args::InitArguments;
use crate::cli::exit::Exit;

const PORT: u16 = 8008;
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// All members, and how to reach their Patroni. `firsts` has a server of each region.
pub(super) async fn survey(
    given: &InitArguments,
    firsts: [&DatabaseServer; 2],
) -> Result<(Vec<DatabaseServer>, PatroniAccess), Exit> {
    let password = given
        .patroni_password_file
        .clone()
        .map(|path| read_secret_now(&SecretRef::File(path)));
    let password = password
        .transpose()
        .map_err(|why| Exit::Missing(format!("--patroni-password-file: {why}")))?;
    let access = PatroniAccess {
        spans_regions: false,
        port: given.patroni_port.unwrap_or(PORT),
        ca: given.patroni_ca.clone(),
        login: given.patroni_user.clone().zip(password),
    };
    let mut lists = firsts.map(|server| (server.region(), Vec::new()));
    for ((_, list), server) in lists.iter_mut().zip(firsts) {
        let api = HostPort {
            host: server.address().host.clone(),
            port: access.port,
        };
        *list = members(&access, &api).await.map_err(|why| {
            Exit::Missing(format!("Patroni at {api}: {why}. Nothing was written."))
        })?;
    }

    let PatroniLayout {
        servers,
        spans_regions,
    } = PatroniLayout::new(&given.databases, lists).map_err(Exit::No)?;
    Ok((
        servers,
        PatroniAccess {
            spans_regions,
            ..access
        },
    ))
}

async fn members(access: &PatroniAccess, api: &HostPort) -> Result<Vec<ListedMember>, String> {
    let cluster: Value =
        serde_json::from_slice(&ask(access, api, Method::GET, "cluster", "").await?.body)
            .unwrap_or_default();
    let member = |it: &Value| {
        let address = HostPort {
            host: it["host"].as_str()?.to_owned(),
            port: it["port"].as_u64()?.try_into().ok()?,
        };
        Some(ListedMember {
            address,
            never_leads: it["tags"]["nofailover"] == true,
        })
    };

    let members = cluster["members"]
        .as_array()
        .filter(|it| !it.is_empty())
        .and_then(|it| it.iter().map(member).collect());
    let members = members
        .ok_or("it does not list its members; check `patronictl list` and --patroni-port")?;

    // Patroni checks the login, and then rejects the empty change.
    match ask(access, api, Method::PATCH, "config", "{}")
        .await?
        .status
    {
        StatusCode::UNAUTHORIZED if access.login.is_some() => {
            Err("it rejects the login of --patroni-user and --patroni-password-file".to_owned())
        }
        StatusCode::UNAUTHORIZED => Err(
            "give the login of `restapi.authentication` with --patroni-user and \
             --patroni-password-file"
                .to_owned(),
        ),
        _ => Ok(members),
    }
}

async fn ask(
    access: &PatroniAccess,
    api: &HostPort,
    method: Method,
    path: &str,
    body: &'static str,
) -> Result<Answer, String> {
    let scheme = if access.ca.is_some() { "https" } else { "http" };
    let url = format!("{scheme}://{api}/{path}")
        .parse()
        .map_err(|why| format!("invalid address: {why}"))?;
    let trust = TrustFiles::ca(access.ca.as_deref());
    let mut request = Request {
        body: body.into(),
        body_bytes_max: ANSWER_BYTES_MAX,
        close: Close::Gracefully,
        ..Request::new(method, &url, &trust)
    };

    // Reading needs no login, so the password goes only to a server that has answered like Patroni.
    if let Some((user, password)) = access.login.as_ref()
        && request.method != Method::GET
    {
        let login = format!("Basic {}", base64(format!("{user}:{}", password.reveal())));
        request.headers.insert(
            AUTHORIZATION,
            login.parse().expect("Base64 is valid in a header"),
        );
    }

    let answer = exchange(&mut Contact::new(WAIT), &Net::new(), request).await;
    answer
        .map_err(|why| format!("{why}; start it, or set --patroni-port, and --patroni-ca for TLS"))
}
