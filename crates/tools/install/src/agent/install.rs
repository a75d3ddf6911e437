//! `agent install`: sets up the agent of the database server on this host. The server keeps
//! running.

use std::fs::File;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use pointsman_base::{SecretRef, no_such};
use pointsman_config::{Config, DatabaseHost, HostPort, Reached};
use pointsman_io::read_secret_now;
use pointsman_sys as sys;

use super::description;
use super::local_server::{ConfiguredServer, LocalServer, has_other_port};
use super::restarts::{ServerRestarts, systemctl_keys};
use super::writable::{read_write_paths, unit_stem};
use crate::disk::{self, FileAccess, PRIVATE_DIRECTORY, write_public};
use crate::error::{FileOperation, InstallError, Result, failure, refusal};
use crate::programs::own_program;
use crate::systemd::{DIRECTORY, property, quoted, systemctl};

/// By then an agent has opened its files and its port, or has failed.
const STARTS_WITHIN: Duration = Duration::from_secs(3);

/// What `agent install` was asked for. Relative paths start at the directory of the configuration.
#[derive(Debug)]
pub struct AgentRequest {
    /// The agent's name in the configuration.
    pub name: String,
    /// The server's address in the configuration.
    pub member: Option<String>,
    /// The server's data directory, if several servers run on this host.
    pub data: Option<PathBuf>,
    /// The server's unit.
    pub unit: Option<String>,
    /// The user that copies the primary's data.
    pub login: String,
    /// The file with that user's password.
    pub password_file: PathBuf,
    /// The agent's certificate, if its URL has `https`.
    pub certificate: PathBuf,
    /// The key of that certificate.
    pub key: PathBuf,
    /// Writes no unit.
    pub no_service: bool,
}

/// Returns the message for the operator. `directory` is that of the configuration, and `tell` gets
/// remarks on the way.
///
/// # Errors
/// The host does not suit the agent, or the agent does not start.
pub fn install_agent(
    config: &Config,
    directory: PathBuf,
    given: &AgentRequest,
    tell: &dyn Fn(&str),
) -> Result<String> {
    let installer = Installer::new(config, directory, given)?;
    installer.write_files(tell)?;

    let (host, _) = sys::load_database_host(&installer.description())?;
    installer.create_work_directory(&host)?;
    if given.no_service {
        installer.instructions(&host)
    } else {
        installer.start_service(&host)
    }
}

struct Installer<'a> {
    given: &'a AgentRequest,
    /// The directory of the configuration.
    directory: PathBuf,
    server: LocalServer<'a>,
    listen: SocketAddr,
    /// The options of `agent run` that name existing files.
    credentials: Vec<(&'static str, PathBuf)>,
}

impl<'a> Installer<'a> {
    fn new(config: &'a Config, directory: PathBuf, given: &'a AgentRequest) -> Result<Self> {
        let name = &given.name;
        let agent = config.agents.get(name).ok_or_else(|| {
            InstallError::Refused(no_such(
                "agent",
                name,
                &Vec::from_iter(config.agents.keys()),
            ))
        })?;
        let Reached::Http {
            url,
            token: SecretRef::File(token),
            ..
        } = &agent.reached
        else {
            return Err(refusal!(
                "give the agent `{name}` a `url` and `token: {{file: …}}` in the configuration"
            ));
        };

        let address =
            HostPort::of_url(url).ok_or_else(|| refusal!("the `url` of `{name}` has no host"))?;
        let server = LocalServer::find(
            ConfiguredServer::find(config, &address.host, given.member.as_deref())?,
            given,
        )?;
        let mut credentials = vec![("token", token.clone())];
        if url.starts_with("https:") {
            credentials.extend([
                ("certificate", directory.join(&given.certificate)),
                ("key", directory.join(&given.key)),
            ]);
        }

        for (what, path) in &credentials {
            server.account.run(|| File::open(path)).flatten().map_err(|why| {
                let user = server.account.user();
                let path = path.display();
                refusal!("{user} cannot read the agent's {what} {path}: {why}. Copy it from a site, and \
                     give that user access"
                )
            })?;
        }

        Ok(Self {
            given,
            directory,
            server,
            listen: listen_address(&address),
            credentials,
        })
    }

    fn description(&self) -> PathBuf {
        description::path_of(&self.directory, &self.given.name)
    }

    fn write_files(&self, tell: &dyn Fn(&str)) -> Result<()> {
        let mut password = self.directory.join(&self.given.password_file);
        if self.server.configured.postgres.is_some() {
            password = self.write_passfile(password)?;
        }

        let path = self.description();
        if path.exists() {
            return self.update_description(&path, tell);
        }

        let restarts = match &self.server.unit {
            None => String::new(),
            Some(unit) if self.given.no_service => systemctl_keys(unit),
            Some(_) => ServerRestarts::of_agent(&self.given.name).keys(&own_program()?),
        };
        let server = self.server.describe(&self.given.login, &password);
        write_public(&path, &(server + &restarts))
    }

    /// Follows a server that was upgraded, moved or restored. A file that is invalid, or is about
    /// another server, is reported later.
    fn update_description(&self, path: &Path, tell: &dyn Fn(&str)) -> Result<()> {
        let LocalServer {
            configured,
            process,
            unit,
            ..
        } = &self.server;
        let Ok((described, _)) = sys::load_database_host(path) else {
            return Ok(());
        };
        let is_chosen = self.given.data.is_some() || !has_other_port(*process, configured.address);
        if described.server != *configured.address || !is_chosen {
            return Ok(());
        }

        let shown = path.display();
        let Some(text) = description::corrected(path, &described, *process, unit.as_deref())?
        else {
            tell(&format!(
                "keeping {shown}; delete it to have it written again\n"
            ));
            return Ok(());
        };

        // The file may have a password, so it keeps its owner and its mode.
        tell(&format!("updating {shown} for the running server\n"));
        let earlier = path
            .metadata()
            .map_err(FileOperation::Read.failed_on(path))?;
        let access = FileAccess {
            uid: Some(earlier.uid()),
            gid: Some(earlier.gid()),
            mode: earlier.mode() & 0o666,
        };
        disk::write(path, access, text.as_bytes())
    }

    fn write_passfile(&self, password: PathBuf) -> Result<PathBuf> {
        let password = read_secret_now(&SecretRef::File(password))
            .map_err(|why| InstallError::from(why).during("`--password-file`"))?;
        let [user, password] = [&self.given.login, password.reveal()]
            .map(|it| it.replace('\\', r"\\").replace(':', r"\:"));

        let account = &self.server.account;
        let access = FileAccess {
            uid: Some(account.uid()),
            gid: Some(account.gid()),
            mode: 0o600,
        };
        let path = self
            .directory
            .join(format!("agent-{}.pgpass", self.given.name));
        disk::write(
            &path,
            access,
            format!("*:*:*:{user}:{password}\n").as_bytes(),
        )?;
        Ok(path)
    }

    /// The server's user creates it, because root must not follow that user's links.
    fn create_work_directory(&self, host: &DatabaseHost) -> Result<()> {
        let LocalServer {
            account,
            data,
            configured,
            ..
        } = &self.server;
        if host.data.canonicalize().ok().as_ref() != Some(data)
            || host.server != *configured.address
        {
            return Err(refusal!(
                "{} does not describe {} in {}: correct or delete that file, and repeat this \
                 command",
                self.description().display(),
                configured.address,
                data.display()
            ));
        }

        account.act(|| disk::create_directory(&host.work, PRIVATE_DIRECTORY)).map_err(|why| why.followed_by("A rejoin renames the data directory, so move the data to a directory whose parent \
                 that user can write"))
    }

    /// The command line without `--state`.
    fn command(&self, quote: impl Fn(&str) -> String) -> Result<String> {
        let program = own_program()?;
        let mut line = format!(
            "{} agent run --listen {}",
            quote(&program.to_string_lossy()),
            quote(&self.listen.to_string())
        );
        for (option, path) in self
            .credentials
            .iter()
            .chain([&("database", self.description())])
        {
            line += &format!(" --{option} {}", quote(&path.to_string_lossy()));
        }

        Ok(line)
    }

    fn instructions(&self, host: &DatabaseHost) -> Result<String> {
        let quote = |word: &str| pointsman_workflow::quoted(word).into_owned();
        let account = &self.server.account;
        let state = quote(&format!("{}-state", host.work.display()));
        Ok(format!(
            "keep this running as {}:{}: env -C {} {} --state {state}",
            account.user(),
            account.group(),
            quote(&self.directory.to_string_lossy()),
            self.command(quote)?
        ))
    }

    fn start_service(&self, host: &DatabaseHost) -> Result<String> {
        let account = &self.server.account;
        let state = unit_stem(&self.given.name);
        let mut wants = "network-online.target".to_owned();
        if let Some(unit) = &self.server.unit {
            let restarts = ServerRestarts::of_agent(&self.given.name);
            let socket = restarts.allow(account, &property(unit, "Id")?, &host.start)?;
            wants.extend(socket.map(|socket| format!(" {socket}")));
        }

        let text = format!(
            include_str!("agent.service"),
            name = self.given.name,
            command = self.command(quoted)?,
            state = state,
            wants = wants,
            directory = self.directory.to_string_lossy().replace('%', "%%"),
            user = account.user(),
            group = account.group(),
            writable = read_write_paths(host),
        );
        let unit = format!("{state}.service");
        write_public(&Path::new(DIRECTORY).join(&unit), &text)?;
        systemctl(&["enable", &unit])?;
        systemctl(&["restart", &unit])?;
        let first = property(&unit, "MainPID")?;
        thread::sleep(STARTS_WITHIN);
        if first == "0" || property(&unit, "MainPID")? != first {
            return Err(failure!(
                "the agent has failed, and `journalctl -u {unit}` says why"
            ));
        }

        Ok(format!(
            "{unit} listens on {}; `pointsman workflow ready` at a site tests it",
            self.listen
        ))
    }
}

/// A name may resolve to loopback on its own host, and an address may be translated.
fn listen_address(url: &HostPort) -> SocketAddr {
    let candidates = url
        .host
        .parse()
        .into_iter()
        .chain([Ipv6Addr::UNSPECIFIED.into()]);
    let usable = candidates
        .into_iter()
        .find(|address| UdpSocket::bind(SocketAddr::new(*address, 0)).is_ok());
    SocketAddr::new(usable.unwrap_or(Ipv4Addr::UNSPECIFIED.into()), url.port)
}
