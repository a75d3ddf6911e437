//! The options that send a command to the API instead of the control socket.

use std::ffi::OsString;
use std::fmt;
use std::path::PathBuf;

use clap::Args;
use pointsman_config::{HostPort, parse_host_port};

/// The environment variable that holds a token. There is no option for it, because other users can
/// read arguments.
pub const TOKEN_VARIABLE: &str = "POINTSMAN_TOKEN";
const SERVER: &str = "POINTSMAN_SERVER";
const CA: &str = "POINTSMAN_SERVER_CA";
const NAME: &str = "POINTSMAN_SERVER_NAME";
const TOKEN_FILE: &str = "POINTSMAN_TOKEN_FILE";
const CERTIFICATE: &str = "POINTSMAN_CLIENT_CERTIFICATE";
const KEY: &str = "POINTSMAN_CLIENT_KEY";
pub(super) const HEADING: &str = "Remote options";

#[derive(Args, Debug, Clone, Default)]
pub struct Remote {
    /// Uses the API at this address instead of the control socket. Several addresses, separated by
    /// commas, are tried in order.
    #[arg(long = "server", global = true, env = SERVER, help_heading = HEADING)]
    #[arg(value_name = "HOST:PORT", value_delimiter = ',', value_parser = parse_server)]
    pub servers: Vec<Server>,
    /// The CA certificates that verify the server; by default those of the system.
    #[arg(long, global = true, value_name = "FILE", env = CA, help_heading = HEADING)]
    pub server_ca: Option<PathBuf>,
    /// The name that the server's certificate must have; by default the host in `--server`.
    #[arg(long, global = true, value_name = "NAME", env = NAME, help_heading = HEADING)]
    pub server_name: Option<String>,
    /// The file with the API token; by default the token is read from `POINTSMAN_TOKEN`.
    #[arg(long, global = true, value_name = "FILE", env = TOKEN_FILE, help_heading = HEADING)]
    pub token_file: Option<PathBuf>,
    /// A client certificate to log in with, instead of a token.
    #[arg(long, global = true, value_name = "FILE", env = CERTIFICATE, help_heading = HEADING)]
    pub client_certificate: Option<PathBuf>,
    /// The key of the client certificate; by default it is read from the certificate's file.
    #[arg(long, global = true, value_name = "FILE", env = KEY, help_heading = HEADING)]
    pub client_key: Option<PathBuf>,
}

/// The address of a site's API.
#[derive(Clone, Debug)]
pub struct Server(pub HostPort);

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

fn parse_server(text: &str) -> Result<Server, String> {
    let address = text
        .trim()
        .trim_start_matches("https://")
        .trim_end_matches('/');
    parse_host_port(address).map(Server).map_err(|_| {
        "write it like 192.0.2.1:8443 or [2001:db8::1]:8443; the API always uses TLS".to_owned()
    })
}

impl Remote {
    /// Whether commands go to the API.
    pub fn is_used(&self) -> bool {
        !self.servers.is_empty()
    }

    /// The options as arguments of another command, without those that a variable supplies.
    pub fn words(&self) -> Vec<String> {
        if !self.is_used() {
            return Vec::new();
        }

        let servers: Vec<_> = self.servers.iter().map(ToString::to_string).collect();
        let path = |path: &Option<PathBuf>| path.clone().map(OsString::from);
        let options = [
            ("--server", SERVER, Some(servers.join(",").into())),
            ("--server-ca", CA, path(&self.server_ca)),
            (
                "--server-name",
                NAME,
                self.server_name.clone().map(OsString::from),
            ),
            ("--token-file", TOKEN_FILE, path(&self.token_file)),
            (
                "--client-certificate",
                CERTIFICATE,
                path(&self.client_certificate),
            ),
            ("--client-key", KEY, path(&self.client_key)),
        ];
        let needed = options.into_iter().filter_map(|(option, variable, value)| {
            let value = value.filter(|value| std::env::var_os(variable).as_ref() != Some(value))?;
            Some([option.to_owned(), value.to_string_lossy().into_owned()])
        });
        needed.flatten().collect()
    }
}
