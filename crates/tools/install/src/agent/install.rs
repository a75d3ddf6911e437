//! `agent install`: sets up the agent of the database server on this host. The server keeps
//! running.

use std::fs::File;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use pointsman_base::{SecretRef, no_such};
use pointsman_config::{Config, DatabaseHost, HostPort, Reached};
use pointsman_sys as sys;

use super::local_server::{ConfiguredServer, LocalServer, default_work, has_other_port};
use super::restarts::{ServerRestarts, systemctl_keys};
use super::work::Creator;
use super::writable::{read_write_paths, unit_stem};
use super::{description, passfile};
use crate::disk::{self, FileAccess, write_public};
use crate::error::{FileOperation, InstallError, Result, failure, refusal};
use crate::password::read_password;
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
    installer.examine(&installer.directory)?;
    installer.ensure_readable_credentials()?;
    installer.write_files(tell)?;

    let (host, _) = sys::load_database_host(&installer.description())?;
    installer.create_work_directory(&host)?;
    if given.no_service {
        installer.instructions(&host)
    } else {
        installer.start_service(&host)
    }
}

/// Refuses a host on which [`install_agent`] would fail, and changes nothing. The configuration is
/// still in `staged`, and will be in `directory`. Returns what the operator should know.
pub(crate) fn examine_agent(
    config: &Config,
    directory: &Path,
    staged: &Path,
    given: &AgentRequest,
) -> Result<Option<String>> {
    let installer = Installer::new(config, directory.to_owned(), given)?;
    installer.examine(staged)?;

    let data = &installer.server.data;
    let device = |path: &Path| path.metadata().map(|it| it.dev()).ok();
    let is_mount_point = data.parent().is_some_and(|it| device(it) != device(data));
    Ok(is_mount_point.then(|| format!(
            "{} is a mount point, so a rejoin has no place for a copy on that volume. Move the data \
             into a subdirectory, and repeat this command.", data.display())))
}

struct Installer<'a> {
    config: &'a Config,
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

        Ok(Self {
            config,
            given,
            directory,
            server,
            listen: listen_address(&address),
            credentials,
        })
    }

    /// Tests the conditions of all steps, so that none fails halfway. `secrets` is the directory
    /// that has the password now.
    fn examine(&self, secrets: &Path) -> Result<()> {
        let server = &self.server;
        if server.configured.postgres.is_some() {
            self.password(secrets)?;
        }

        let described = self.existing_description()?;
        let work = match &described {
            Some(described) => description::corrected_work(described, server.process),
            None => default_work(&server.data),
        };
        Creator::choose(server, &work)?;
        if self.given.no_service {
            return Ok(());
        }

        if let Some(unit) = &server.unit {
            let start = described.as_ref().map(|it| it.start.as_slice());
            ServerRestarts::of_agent(&self.given.name).examine(&property(unit, "Id")?, start)?;
        }
        self.ensure_free_port()
    }

    /// The description, if there is one. It must be about this server, or able to follow it.
    fn existing_description(&self) -> Result<Option<DatabaseHost>> {
        let path = self.description();
        if !path.exists() {
            return Ok(None);
        }

        let (described, _) = sys::load_database_host(&path)?;

        // An address that the configuration no longer has is the former one of this host.
        let address = described.server.to_string();
        if described.server != *self.server.configured.address
            && ConfiguredServer::find(self.config, "", Some(&address)).is_ok()
        {
            return Err(self.describes_other_server());
        }

        description::corrected(&path, &described, &self.server)?;
        Ok(Some(described))
    }

    fn describes_other_server(&self) -> InstallError {
        refusal!(
            "{} does not describe {} in {}: correct or delete that file, and repeat this command",
            self.description().display(),
            self.server.configured.address,
            self.server.data.display()
        )
    }

    fn ensure_free_port(&self) -> Result<()> {
        let unit = format!("{}.service", unit_stem(&self.given.name));
        let is_taken = TcpListener::bind(self.listen)
            .is_err_and(|why| why.kind() == std::io::ErrorKind::AddrInUse);

        // An agent that has been renamed has the port until `install` removes it.
        let agents = systemctl(&[
            "list-units",
            "--plain",
            "--no-legend",
            "--state=running",
            "pointsman-agent-*.service",
        ])?;
        if is_taken && agents.is_empty() {
            return Err(refusal!(
                "another program uses the port of {}, which {unit} needs: stop it, or choose another \
                 port in the agent's `url`",
                self.listen
            ));
        }
        Ok(())
    }

    fn ensure_readable_credentials(&self) -> Result<()> {
        let account = &self.server.account;
        for (what, path) in &self.credentials {
            account.run(|| File::open(path)).flatten().map_err(|why| {
                refusal!(
                    "{} cannot read the agent's {what} {}: {why}. Copy it from a site, and give \
                     that user access",
                    account.user(),
                    path.display()
                )
            })?;
        }
        Ok(())
    }

    fn password(&self, directory: &Path) -> Result<String> {
        let file = SecretRef::File(directory.join(&self.given.password_file));
        read_password(&file).map_err(|why| why.during("`--password-file`"))
    }

    fn description(&self) -> PathBuf {
        description::path_of(&self.directory, &self.given.name)
    }

    fn write_files(&self, tell: &dyn Fn(&str)) -> Result<()> {
        let mut password = self.directory.join(&self.given.password_file);
        if self.server.configured.postgres.is_some() {
            password = self.write_passfile()?;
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

    /// Follows a server that was upgraded, moved or restored. A file that still has another data
    /// directory is reported later.
    fn update_description(&self, path: &Path, tell: &dyn Fn(&str)) -> Result<()> {
        let LocalServer {
            configured,
            process,
            ..
        } = &self.server;
        let (described, _) = sys::load_database_host(path)?;
        let is_chosen = self.given.data.is_some() || !has_other_port(*process, configured.address);
        if !is_chosen {
            return Ok(());
        }

        let shown = path.display();
        let Some(text) = description::corrected(path, &described, &self.server)? else {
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

    fn write_passfile(&self) -> Result<PathBuf> {
        let password = self.password(&self.directory)?;
        let path = passfile::path_of(&self.directory, &self.given.name);
        let LocalServer { account, data, .. } = &self.server;
        passfile::write(&path, account, data, &self.given.login, &password)?;
        Ok(path)
    }

    fn create_work_directory(&self, host: &DatabaseHost) -> Result<()> {
        if host.data.canonicalize().ok().as_ref() != Some(&self.server.data) {
            return Err(self.describes_other_server());
        }
        Creator::choose(&self.server, &host.work)?.create(&self.server, &host.work)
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
