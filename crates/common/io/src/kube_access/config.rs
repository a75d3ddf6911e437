//! How to reach a Kubernetes API: from a kubeconfig file, as `kubectl` reads it, or as the pod that
//! this process runs in.
//!
//! Files are read each time, so that rotated tokens and certificates need no restart.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use hyper::header::{AUTHORIZATION, HeaderMap, HeaderName, HeaderValue};
use pointsman_base::{Mono, Secret, SecretRef, Timestamp, base64, from_base64};
use pointsman_config::HostPort;
use reqwest::Url;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::api::Api;
use crate::authority::authority;
use crate::program::{self, NotRun};
use crate::{Clock, Deadline, Failure, Trust, Verification, read_secret};

/// Where a pod finds its service account.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// Size limit of a credential plugin's output: a token, or a certificate and its key.
const CREDENTIAL_BYTES_MAX: usize = 64 * 1024;
/// A credential is renewed this long before it expires, or after half of its life if that is later.
const RENEW_BEFORE: Duration = Duration::from_secs(120);

#[derive(Deserialize, Default)]
#[serde(rename_all = "kebab-case", default)]
struct File {
    current_context: String,
    clusters: Vec<BTreeMap<String, serde_json::Value>>,
    users: Vec<BTreeMap<String, serde_json::Value>>,
    contexts: Vec<BTreeMap<String, serde_json::Value>>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct Context {
    cluster: String,
    user: String,
    namespace: Option<String>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "kebab-case", default)]
struct Cluster {
    server: String,
    certificate_authority: Option<PathBuf>,
    certificate_authority_data: Option<String>,
    insecure_skip_tls_verify: bool,
    tls_server_name: Option<String>,
    proxy_url: Option<String>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "kebab-case", default)]
struct User {
    token: Option<String>,
    #[serde(rename = "tokenFile")]
    token_file: Option<PathBuf>,
    client_certificate: Option<PathBuf>,
    client_certificate_data: Option<String>,
    client_key: Option<PathBuf>,
    client_key_data: Option<String>,
    username: Option<String>,
    password: Option<String>,
    auth_provider: Option<serde_json::Value>,
    exec: Option<Exec>,
    /// The user to impersonate.
    r#as: Option<String>,
    as_uid: Option<String>,
    as_groups: Option<Vec<String>>,
    as_user_extra: Option<BTreeMap<String, Vec<String>>>,
}

/// A credential plugin, as cloud providers use.
#[derive(Deserialize, Clone, PartialEq)]
#[serde(rename_all = "camelCase")]
struct Exec {
    api_version: String,
    command: String,
    args: Option<Vec<String>>,
    env: Option<Vec<Variable>>,
    #[serde(default)]
    provide_cluster_info: bool,
}

#[derive(Deserialize, Clone, PartialEq)]
struct Variable {
    name: String,
    value: String,
}

/// The output of a credential plugin.
#[derive(Deserialize)]
struct Credential {
    status: Issued,
}

#[derive(Deserialize, Clone, Default)]
#[serde(rename_all = "camelCase", default)]
struct Issued {
    expiration_timestamp: Option<String>,
    token: Option<String>,
    client_certificate_data: Option<String>,
    client_key_data: Option<String>,
}

/// What a credential plugin has issued, and for which settings.
#[derive(Clone)]
pub(crate) struct Grant {
    exec: Exec,
    server: String,
    issued: Issued,
    at: Mono,
    /// `None`: it is valid until the server refuses it.
    life: Option<Duration>,
}

impl Grant {
    fn new(exec: &Exec, cluster: &Cluster, issued: Issued) -> Self {
        let now = Clock.now();
        let end = issued
            .expiration_timestamp
            .as_ref()
            .and_then(|it| it.parse::<Timestamp>().ok());

        // An end in the past means that a clock is wrong, so the server decides.
        let life = end.and_then(|end| Duration::try_from(end.duration_since(now.wall)).ok());
        Self {
            exec: exec.clone(),
            server: cluster.server.clone(),
            issued,
            at: now.mono,
            life,
        }
    }

    pub fn expires(&self) -> Option<Mono> {
        self.life.map(|life| self.at + life)
    }

    pub fn renewal(&self) -> Option<Mono> {
        self.life
            .map(|life| self.at + (life - RENEW_BEFORE.min(life / 2)))
    }

    fn serves(&self, exec: &Exec, cluster: &Cluster) -> bool {
        self.exec == *exec
            && self.server == cluster.server
            && self.renewal().is_none_or(|at| Clock.mono() < at)
    }
}

/// Omits the secrets.
impl std::fmt::Debug for Grant {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Grant")
            .field("life", &self.life)
            .finish_non_exhaustive()
    }
}

/// See [`Api::open`]. A plugin runs only if `grant` is not good enough, which is then replaced.
pub(crate) async fn load(
    kubeconfig: Option<&SecretRef>,
    context: Option<&str>,
    grant: &mut Option<Grant>,
    deadline: Deadline,
) -> Result<Api, Failure> {
    match kubeconfig {
        Some(place) => by_file(place, context, grant, deadline).await,
        None => by_pod(deadline).await,
    }
}

/// Loads credentials from a context of a kubeconfig file; `None` selects the current context.
async fn by_file(
    place: &SecretRef,
    context: Option<&str>,
    grant: &mut Option<Grant>,
    deadline: Deadline,
) -> Result<Api, Failure> {
    let wrong = |why: String| Failure::unmeasured(format!("the kubeconfig in {place}: {why}"));
    let text = read_secret(place, deadline).await?;

    let options = serde_yaml::options! { coerce_quoted_scalars: true };

    // The parser's own error could quote a secret, so it is not shown.
    let file: File = serde_yaml::from_str_with_options(text.reveal(), options)
        .map_err(|_| wrong("it is not a valid kubeconfig file".to_owned()))?;
    let context = context.unwrap_or(&file.current_context);
    if context.is_empty() {
        return Err(wrong(
            "it has no current context: name one with `context`".to_owned(),
        ));
    }

    let Context {
        cluster,
        user,
        namespace,
    } = entry(&file.contexts, "context", context).map_err(wrong)?;
    let cluster: Cluster = entry(&file.clusters, "cluster", &cluster).map_err(wrong)?;
    let user: User = match user.as_str() {
        "" => User::default(),
        user => entry(&file.users, "user", user).map_err(wrong)?,
    };
    if cluster.proxy_url.is_some() {
        return Err(wrong(
            "it asks for a proxy (`proxy-url`), which Pointsman does not use".to_owned(),
        ));
    }

    if user.auth_provider.is_some() {
        return Err(wrong(
            "`auth-provider` was removed from Kubernetes: use `exec`".to_owned(),
        ));
    }

    let home = match place {
        SecretRef::File(path) => path.parent().unwrap_or(Path::new("/")).to_owned(),
        SecretRef::Env(_) | SecretRef::Credential(_) => PathBuf::from("/"),
    };
    let pem = |data: &Option<String>, path: &Option<PathBuf>| match (data, path) {
        (Some(data), _) => from_base64(data)
            .ok_or_else(|| wrong("certificate data are damaged".to_owned()))
            .map(Some),
        (None, Some(path)) => {
            let path = home.join(path);
            std::fs::read(&path)
                .map(Some)
                .map_err(|why| wrong(format!("{}: {why}", path.display())))
        }
        (None, None) => Ok(None),
    };

    let ca = pem(
        &cluster.certificate_authority_data,
        &cluster.certificate_authority,
    )?;
    *grant = match (&user.exec, grant.take()) {
        (Some(exec), Some(grant)) if grant.serves(exec, &cluster) => Some(grant),
        (Some(exec), _) => Some(Grant::new(
            exec,
            &cluster,
            issue(exec, &cluster, ca.as_deref(), &home, deadline).await?,
        )),
        (None, _) => None,
    };
    let issued = grant
        .as_ref()
        .map(|grant| grant.issued.clone())
        .unwrap_or_default();
    let certificate = match &issued.client_certificate_data {
        Some(text) => Some(text.clone().into_bytes()),
        None => pem(&user.client_certificate_data, &user.client_certificate)?,
    };
    let key = match &issued.client_key_data {
        Some(text) => Some(text.clone().into_bytes()),
        None => pem(&user.client_key_data, &user.client_key)?,
    };
    let identity = certificate.as_deref().zip(key.as_deref());
    let verification = if cluster.insecure_skip_tls_verify {
        Verification::Nothing
    } else {
        Verification::Name
    };
    let trust = Trust::of_pem(ca.as_deref(), identity, verification).map_err(wrong)?;
    let impersonation = impersonation(&user).map_err(wrong)?;
    let token = match (issued.token, user.token_file) {
        // As with kubectl the file wins, because it is the one that is rotated.
        (None, Some(path)) => {
            match read_secret(&SecretRef::File(home.join(path)), deadline).await {
                Err(_) if user.token.is_some() => user.token.map(Secret::new),
                read => Some(read?),
            }
        }
        (issued, _) => issued.or(user.token).map(Secret::new),
    };

    let authorization = match (token, user.username, user.password) {
        (Some(token), ..) => Some(format!("Bearer {}", token.reveal())),
        (None, Some(name), Some(password)) => {
            Some(format!("Basic {}", base64(format!("{name}:{password}"))))
        }
        _ => None,
    };

    let server = Url::parse(&cluster.server)
        .map_err(|_| wrong(format!("`{}` is not a valid server URL", cluster.server)))?;
    let (server, connect) = match cluster.tls_server_name {
        Some(name) => renamed(&server, &name)
            .ok_or_else(|| wrong(format!("`{name}` is not a valid server name")))?,
        None => (server, None),
    };
    let mut headers = headers(authorization.as_deref()).map_err(wrong)?;
    headers.extend(impersonation);
    Ok(Api {
        server,
        connect,
        trust: Arc::new(trust),
        headers,
        namespace: namespace.unwrap_or_else(|| "default".to_owned()),
    })
}

/// Loads the credentials of the service account of this pod.
async fn by_pod(deadline: Deadline) -> Result<Api, Failure> {
    let wrong = |why: &str| Failure::unmeasured(format!("no access to Kubernetes as a pod: {why}"));
    let [Ok(host), Ok(port)] =
        ["KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT"].map(std::env::var)
    else {
        return Err(wrong(
            "this process does not run in a pod; name a `kubeconfig`",
        ));
    };

    let host = if host.contains(':') {
        format!("[{host}]")
    } else {
        host
    };
    let server = Url::parse(&format!("https://{host}:{port}"))
        .map_err(|_| wrong("KUBERNETES_SERVICE_HOST is not an address"))?;
    let read = |name: &str| SecretRef::File(Path::new(ACCOUNT).join(name));
    let ca = read_secret(&read("ca.crt"), deadline).await?;
    let trust = Trust::of_pem(Some(ca.reveal().as_bytes()), None, Verification::Name)
        .map_err(|why| wrong(&why))?;
    let token = read_secret(&read("token"), deadline).await?;
    let namespace = read_secret(&read("namespace"), deadline).await?;
    Ok(Api {
        server,
        connect: None,
        trust: Arc::new(trust),
        headers: headers(Some(&format!("Bearer {}", token.reveal()))).map_err(|why| wrong(&why))?,
        namespace: namespace.reveal().to_owned(),
    })
}

/// The entry of this name in one of the file's lists: `{name: …, cluster: {…}}`.
fn entry<T: DeserializeOwned>(
    list: &[BTreeMap<String, serde_json::Value>],
    kind: &str,
    name: &str,
) -> Result<T, String> {
    let named = list
        .iter()
        .find(|entry| entry.get("name").and_then(|name| name.as_str()) == Some(name));
    let value = named
        .and_then(|entry| entry.get(kind))
        .ok_or_else(|| format!("it has no {kind} `{name}`"))?;
    serde_json::from_value(value.clone()).map_err(|_| format!("its {kind} `{name}` cannot be read"))
}

fn headers(authorization: Option<&str>) -> Result<HeaderMap, String> {
    let mut headers = HeaderMap::new();
    if let Some(text) = authorization {
        let mut value = HeaderValue::from_bytes(text.trim().as_bytes())
            .map_err(|_| "its token cannot be sent".to_owned())?;
        value.set_sensitive(true);
        headers.insert(AUTHORIZATION, value);
    }
    Ok(headers)
}

/// The impersonation headers of a user.
fn impersonation(user: &User) -> Result<HeaderMap, String> {
    let mut pairs: Vec<(String, &String)> = Vec::new();
    pairs.extend(user.r#as.iter().map(|name| ("user".to_owned(), name)));
    pairs.extend(user.as_uid.iter().map(|uid| ("uid".to_owned(), uid)));
    pairs.extend(
        user.as_groups
            .iter()
            .flatten()
            .map(|group| ("group".to_owned(), group)),
    );
    for (key, values) in user.as_user_extra.iter().flatten() {
        pairs.extend(
            values
                .iter()
                .map(|value| (format!("extra-{}", key.replace('/', "%2F")), value)),
        );
    }

    let header = |(name, value): (String, &String)| {
        Some((
            HeaderName::try_from(format!("impersonate-{name}")).ok()?,
            HeaderValue::from_bytes(value.as_bytes()).ok()?,
        ))
    };
    let headers: Option<_> = pairs
        .into_iter()
        .filter(|(_, value)| !value.is_empty())
        .map(header)
        .collect();
    headers.ok_or_else(|| {
        "`as`, `as-uid`, `as-groups` or `as-user-extra` cannot be sent in a header".to_owned()
    })
}

/// The URL with the name that the server's certificate has, and the address to connect to.
fn renamed(server: &Url, name: &str) -> Option<(Url, Option<HostPort>)> {
    let connect = authority(server)?;
    let mut server = server.clone();
    // The port has to be written out, or that of the scheme would count for the other name as well.
    server.set_host(Some(name)).ok()?;
    Some((server, Some(connect)))
}

/// Runs a credential plugin
/// (<https://kubernetes.io/docs/reference/access-authn-authz/authentication/#client-go-credential-plugins>).
async fn issue(
    exec: &Exec,
    cluster: &Cluster,
    ca: Option<&[u8]>,
    home: &Path,
    deadline: Deadline,
) -> Result<Issued, Failure> {
    let command = if exec.command.contains('/') {
        home.join(&exec.command).display().to_string()
    } else {
        exec.command.clone()
    };
    let wrong = |why: String| Failure::unmeasured(format!("no credentials for Kubernetes: {why}"));
    let mut about = serde_json::json!({
        "apiVersion": exec.api_version, "kind": "ExecCredential", "spec": {"interactive": false},
    });
    if exec.provide_cluster_info {
        let encoded = base64(ca.unwrap_or_default());
        about["spec"]["cluster"] = serde_json::json!({
            "server": cluster.server,
            "tls-server-name": cluster.tls_server_name,
            "insecure-skip-tls-verify": cluster.insecure_skip_tls_verify,
            "certificate-authority-data": encoded,
        });
    }

    // Like kubectl, pass on the whole environment: it holds the identity on AWS, Azure and Google
    // Cloud. Only systemd's variables are meant for this process alone.
    let inherited = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .filter(|(name, _)| {
            !["NOTIFY_SOCKET", "LISTEN_", "WATCHDOG_"]
                .iter()
                .any(|own| name.starts_with(own))
        });
    let inherited: Vec<(String, String)> = inherited.collect();
    let given = exec
        .env
        .iter()
        .flatten()
        .map(|variable| (variable.name.clone(), variable.value.clone()));
    let environment = inherited
        .into_iter()
        .chain(given)
        .chain([("KUBERNETES_EXEC_INFO".to_owned(), about.to_string())]);
    let arguments = exec.args.clone().unwrap_or_default();
    let ended = program::run_for(
        CREDENTIAL_BYTES_MAX,
        &command,
        &arguments,
        environment,
        deadline,
    );
    let ended = ended.await.map_err(|why| match why {
        NotRun::Start(why) | NotRun::Wait(why) => wrong(format!("`{command}`: {why}")),
    })?;
    if !ended.status.is_some_and(|status| status.success()) {
        // Standard output may contain a secret, so only standard error is shown.
        let stderr = ended.stderr.chars().take(300).collect::<String>();
        return Err(wrong(format!("`{command}` has failed: {stderr}")));
    }

    let message: Credential = serde_json::from_str(&ended.stdout).map_err(|_| {
        wrong(format!(
            "`{command}` did not print an ExecCredential with a status"
        ))
    })?;
    Ok(message.status)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The headers that a kubeconfig with this user gives.
    async fn headers_of(user: &str) -> Vec<String> {
        let directory =
            std::env::temp_dir().join(format!("pointsman-kubeconfig-{:x}", fastrand::u64(..)));
        std::fs::create_dir(&directory).unwrap();
        let text = format!(
            "current-context: c\ncontexts: [{{name: c, context: {{cluster: k, user: u}}}}]\n\
             clusters: [{{name: k, cluster: {{server: 'https://127.0.0.1:1', \
             insecure-skip-tls-verify: true}}}}]\n\
             users: [{{name: u, user: {user}}}]\n"
        );
        let plugin = r#"case $KUBERNETES_EXEC_INFO in *127.0.0.1:1*) echo "{\"status\": {\"token\": \"$CARGO_MANIFEST_DIR\"}}"; esac"#;
        for (name, text) in [
            ("config", text.as_str()),
            ("token", "rotated"),
            ("plugin", plugin),
        ] {
            std::fs::write(
                directory.join(name),
                text.replace("HERE", directory.to_str().unwrap()),
            )
            .unwrap();
        }

        let place = SecretRef::File(directory.join("config"));
        let api = by_file(
            &place,
            None,
            &mut None,
            Clock.deadline(Duration::from_secs(30)),
        )
        .await;
        std::fs::remove_dir_all(directory).unwrap();
        api.unwrap()
            .headers
            .iter()
            .map(|(name, value)| format!("{name}: {}", value.to_str().unwrap()))
            .collect()
    }

    #[tokio::test]
    async fn the_identity_is_the_one_that_kubectl_would_use() {
        assert_eq!(
            headers_of("{token: old, tokenFile: token}").await,
            ["authorization: Bearer rotated"]
        );
        assert_eq!(
            headers_of("{token: old, tokenFile: gone}").await,
            ["authorization: Bearer old"]
        );
        assert_eq!(
            headers_of("{as: ops, as-groups: [a, b]}").await,
            [
                "impersonate-user: ops",
                "impersonate-group: a",
                "impersonate-group: b"
            ]
        );

        // Any variable of this process that programs do not get by default will do.
        let inherited = std::env::var("CARGO_MANIFEST_DIR").unwrap();
        let exec =
            "{exec: {apiVersion: v1, command: sh, args: [HERE/plugin], provideClusterInfo: true}}";
        assert_eq!(
            headers_of(exec).await,
            [format!("authorization: Bearer {inherited}")]
        );
    }
}
