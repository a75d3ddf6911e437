//! Prepares a Redis or Valkey server, and a Sentinel. Both write their own configuration files.

use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pointsman_base::SecretRef;
use pointsman_bundle::server_settings::{ReportedSettings, of_redis};
use pointsman_bundle::{SentinelPart, ServerPart};
use pointsman_config::{HostPort, RedisLogin, RedisOptions};
use pointsman_io::redis::{Info, Login, Reply, Session};
use pointsman_io::{Contact, Net, TrustFiles};
use pointsman_scaffold::acl::{AT_SENTINELS, OF_CHECKS, OF_SENTINELS, REDIS};

use super::host::{Host, reveal};
use super::plan::{Halt, InstallPlan};
use super::redis_files::ServerFiles;
use super::server::{ADMINISTRATOR_HINT, LOGIN_WAIT, administrators_password, keep_copy, trust_of};
use super::system::within;
use super::users::{OwnUser, OwnUsers, plan_new_passwords, with_new_password};
use crate::account::UserAccount;
use crate::disk;
use crate::error::{InstallError, Result, failure, refusal};

/// The directories in which packages put the configuration files.
const CONFIGURED_IN: [&str; 3] = ["/etc/redis", "/etc/valkey", "/etc"];

const APPEND_FILE_WITHIN: Duration = Duration::from_secs(600);

/// A command, and how it is shown without its password.
struct RedisCommand {
    words: Vec<String>,
    shown: String,
}

impl RedisCommand {
    fn new(line: &str) -> Self {
        Self {
            words: line.split_whitespace().map(str::to_owned).collect(),
            shown: line.to_owned(),
        }
    }

    /// Adds a word that may have spaces.
    fn with(mut self, word: String, shown: &str) -> Self {
        self.words.push(word);
        self.shown += &format!(" {shown}");
        self
    }
}

/// Logs in to a server or a Sentinel.
#[derive(Clone)]
struct Caller<'a> {
    host: &'a Host,
    address: &'a HostPort,
    login: RedisLogin,
    tls: Option<TrustFiles>,
}

impl<'a> Caller<'a> {
    /// Tries `--password-file`, or else the passwords in this host's configuration files.
    fn administrator(
        host: &'a Host,
        address: &'a HostPort,
        options: &RedisOptions,
    ) -> Result<Self> {
        let kept = host.record().options;
        let mut passwords = vec![kept.password_file.clone().map(SecretRef::File)];

        // The file may end in a blank line.
        let given = administrators_password(host)?;
        for (number, password) in given.iter().chain(&configured_passwords()).enumerate() {
            let path = host.staged(&format!(".requirepass-{number}"));
            disk::write_private(&path, password.as_bytes())?;
            passwords.push(Some(SecretRef::File(path)));
        }

        let mut refusals = Vec::new();
        for password in passwords {
            let caller = Self {
                host,
                address,
                login: RedisLogin {
                    user: password.as_ref().and(kept.login.clone()),
                    password,
                },
                tls: trust_of(options.tls.as_ref()),
            };
            match caller.call(&["ACL", "USERS"]) {
                Ok(_) => return Ok(caller),
                Err(why) => refusals.push(why),
            }
        }
        let why = refusals.swap_remove(0);
        Err(why
            .during(format_args!("cannot ask {address}"))
            .followed_by(ADMINISTRATOR_HINT))
    }

    fn call(&self, command: &[&str]) -> Result<Reply> {
        let login = Login {
            address: self.address,
            user: self.login.user.as_deref(),
            password: self.login.password.as_ref(),
            tls: self.tls.as_ref(),
        };
        let replies = self.host.runtime.block_on(async {
            let mut contact = Contact::new(LOGIN_WAIT);
            let mut session = Session::open(&mut contact, &Net::new(), &login).await?;
            session.send(&contact, &[command]).await
        });

        match replies?.pop() {
            Some(Reply::Error(why)) => Err(InstallError::Failed(why)),
            reply => Ok(reply.unwrap_or(Reply::Nil)),
        }
    }

    /// The command that creates a user; `None` if it exists.
    fn new_user(&self, login: &RedisLogin, permissions: &str) -> Result<Option<RedisCommand>> {
        let (Some(user), Some(password)) = (&login.user, &login.password) else {
            return Ok(None);
        };
        if !matches!(self.call(&["ACL", "GETUSER", user])?, Reply::Nil) {
            return Ok(None);
        }

        let mut command = RedisCommand::new("ACL SETUSER").with(user.clone(), user);
        command = command.with(format!(">{}", reveal(password)?), ">PASSWORD");
        let rules = format!("on {permissions}");
        let rules = rules.split_whitespace();
        Ok(Some(rules.fold(command, |command, rule| {
            command.with(rule.to_owned(), rule)
        })))
    }

    fn plan_passwords(
        &self,
        plan: &mut InstallPlan<'a>,
        users: Vec<OwnUser>,
        saving: Vec<RedisCommand>,
    ) -> Result<()> {
        let mut commands = Vec::new();
        for user in &users {
            let command = RedisCommand::new(&format!("ACL SETUSER {} resetpass", user.name));
            commands.push(command.with(format!(">{}", reveal(&user.password)?), ">PASSWORD"));
        }

        let caller = self.clone();
        plan_new_passwords(plan, self.host, self.address, users, move || {
            caller.run(&commands, &saving)
        });
        Ok(())
    }

    fn settings(&self) -> Result<ReportedSettings> {
        let Reply::Array(texts) = self.call(&["CONFIG", "GET", "*"])? else {
            return Ok(ReportedSettings::new());
        };
        let pairs = texts.chunks(2).filter_map(|pair| match pair {
            [Reply::Text(name), Reply::Text(value)] => Some((name.clone(), value.clone())),
            _ => None,
        });
        Ok(pairs.collect())
    }

    /// Keeps a copy of the configuration file, runs the commands, and then those that save them.
    fn run(&self, commands: &[RedisCommand], saving: &[RedisCommand]) -> Result<()> {
        self.keep_configuration()?;
        self.host.journaled(&unsaved(self.address), || {
            self.call_all(commands)?;
            self.await_append_file()?;
            self.call_all(saving)
        })
    }

    fn call_all(&self, commands: &[RedisCommand]) -> Result<()> {
        for RedisCommand { words, shown } in commands {
            let words = Vec::from_iter(words.iter().map(String::as_str));
            self.call(&words).map_err(|why| why.during(shown))?;
        }
        Ok(())
    }

    fn info(&self, section: &str) -> Result<String> {
        match self.call(&["INFO", section])? {
            Reply::Text(text) => Ok(text),
            _ => Ok(String::new()),
        }
    }

    /// `users`: the value of `aclfile`.
    fn plan_file_access(&self, plan: &mut InstallPlan<'_>, users: Option<&String>) -> Result<()> {
        let text = self.info("server")?;
        let info = Info::new(&text);
        let Some(file) = info.text("config_file").filter(|it| !it.is_empty()) else {
            return Err(refusal!(
                "{} has no configuration file, in which it must save its users and its role: start \
                 it with one",
                self.address
            ));
        };
        let Some(process) = info.text("process_id").and_then(|it| it.parse().ok()) else {
            return Ok(());
        };

        // A relative path starts at the server's working directory, in which it writes its data.
        let users = users.map(PathBuf::from).filter(|it| it.is_absolute());
        let files = ServerFiles {
            process,
            configuration: file.into(),
            users,
        };
        files
            .plan_access(plan)
            .map_err(|why| why.during(self.address))
    }

    /// The server names both the file and the user, so the copy is never made as root.
    fn keep_configuration(&self) -> Result<()> {
        let text = self.info("server")?;
        let info = Info::new(&text);
        let process = info.text("process_id").and_then(|it| it.parse().ok());
        match (
            info.text("config_file"),
            process.and_then(UserAccount::of_process),
        ) {
            (Some(file), Some(account)) if account.uid() != 0 => {
                keep_copy(&account, Path::new(file))
            }
            _ => Ok(()),
        }
    }

    /// A server whose configuration has `appendonly yes` ignores its snapshot when it starts. So it
    /// would start empty, and empty its replicas, if it crashed before its first append-only file
    /// is complete.
    fn await_append_file(&self) -> Result<()> {
        within(APPEND_FILE_WITHIN, || {
            let text = self.info("persistence")?;
            let info = Info::new(&text);
            let is_busy = ["aof_rewrite_in_progress", "aof_rewrite_scheduled"]
                .into_iter()
                .any(|field| info.text(field) == Some("1"));
            if is_busy || info.text("aof_last_bgrewrite_status") == Some("err") {
                return Err(failure!(
                    "the server has not written its append-only file; see its log"
                ));
            }
            Ok(())
        })
    }
}

/// The name of the change whose commands a server may have run, and not saved.
fn unsaved(address: &HostPort) -> String {
    format!("redis {address}")
}

fn configured_passwords() -> Vec<String> {
    let entries = CONFIGURED_IN
        .iter()
        .flat_map(fs::read_dir)
        .flatten()
        .flatten();
    let files = entries.map(|entry| entry.path()).filter(|path: &PathBuf| {
        let path = path.to_string_lossy();
        path.ends_with(".conf") && (path.contains("redis") || path.contains("valkey"))
    });

    let mut passwords = Vec::new();
    for bytes in files.flat_map(fs::read) {
        let text = String::from_utf8_lossy(&bytes);
        let values = text
            .lines()
            .filter_map(|line| line.trim().strip_prefix("requirepass "));
        passwords.extend(values.map(|value| value.trim().trim_matches(['"', '\'']).to_owned()));
    }
    passwords
}

fn describe(what: &str, commands: [&[RedisCommand]; 2]) -> String {
    let lines = Vec::from_iter(commands.into_iter().flatten().map(|it| it.shown.as_str()));
    format!("{what}:\n{}", lines.join("\n"))
}

fn login_of_checks(
    host: &Host,
    server: &ServerPart,
    options: &RedisOptions,
) -> Result<Option<RedisLogin>> {
    if let Some(monitor) = &options.monitor {
        return Ok(Some(RedisLogin {
            user: Some(monitor.user.clone()),
            password: monitor.password.clone(),
        }));
    }

    let prepared = OwnUsers::of(host, &server.cluster)?.monitor;
    Ok(prepared.map(|it| RedisLogin {
        user: Some(it.name.to_owned()),
        password: Some(it.password),
    }))
}

/// Redis does not replicate its users, so every server gets them.
pub(super) fn plan_server<'a>(
    plan: &mut InstallPlan<'a>,
    host: &'a Host,
    server: &'a ServerPart,
    options: &RedisOptions,
) -> Result<()> {
    let address = &server.address;
    let caller = Caller::administrator(host, address, options)?;
    let settings = caller.settings()?;
    let is = |name: &str, value: &str| settings.get(name).is_some_and(|it| it == value);

    // Each region's Sentinels are known only there, so that they cannot undo a failover.
    let group = options
        .sentinels
        .as_ref()
        .and_then(|it| it.groups.get(&server.region));
    let mut commands = Vec::from_iter(caller.new_user(&options.login, REDIS)?);
    if let Some(login) = login_of_checks(host, server, options)? {
        commands.extend(caller.new_user(&login, OF_CHECKS)?);
    }
    if let Some(group) = group {
        commands.extend(caller.new_user(&group.auth, OF_SENTINELS)?);
    }
    for setting in of_redis(&settings) {
        let mut command =
            RedisCommand::new(&format!("CONFIG SET {} {}", setting.name, setting.value));
        command.shown += &format!("  # {}", setting.reason);
        commands.push(command);
    }

    let saving_commands = || {
        let mut saving = vec![RedisCommand::new("CONFIG REWRITE")];
        saving.extend((!is("aclfile", "")).then(|| RedisCommand::new("ACL SAVE")));
        saving
    };
    if !commands.is_empty() || host.is_unfinished(&unsaved(address)) {
        caller.plan_file_access(plan, settings.get("aclfile"))?;

        let saving = saving_commands();
        let caller = caller.clone();
        let description = describe(&format!("prepare {address}"), [&commands, &saving]);
        plan.add(description, move || Ok(caller.run(&commands, &saving)?));
    }

    let users = with_new_password(host, &server.cluster, address)?;
    caller.plan_passwords(plan, users, saving_commands())?;

    if is("enable-protected-configs", "no") {
        plan.note(format!(
            "A rejoin can save lost writes only if {address} starts with `enable-protected-configs \
             yes`. That lets every user with `config|set` choose where the server writes files."
        ));
    }
    if caller.login.password.is_some() && is("masterauth", "") {
        plan.note(format!(
            "{address} has no `masterauth`, which it needs to follow a new primary."
        ));
    }
    if group.is_some() && caller.login.password.is_none() {
        plan.note(format!(
            "Give the default user of {address} a password. Otherwise the Sentinels of another \
             region could undo a failover."
        ));
    }
    Ok(())
}

pub(super) fn plan_sentinel<'a>(
    plan: &mut InstallPlan<'a>,
    host: &'a Host,
    sentinel: &'a SentinelPart,
    options: &RedisOptions,
) -> Result<()> {
    let sentinels = options
        .sentinels
        .as_ref()
        .ok_or_else(|| refusal!("the configuration has no `sentinels`"))?;
    let group = sentinels
        .groups
        .get(&sentinel.region)
        .ok_or_else(|| refusal!("the configuration lacks this Sentinel"))?;
    let caller = Caller::administrator(host, &sentinel.address, options)?;
    let new_user = caller.new_user(&sentinels.login, AT_SENTINELS)?;

    // `init` gives the workflows one login for the servers and the Sentinels.
    if new_user.is_none() && sentinels.login == options.login {
        let mut users = with_new_password(host, &sentinel.cluster, &sentinel.address)?;
        users.retain(|it| sentinels.login.user.as_deref() == Some(it.name));
        caller.plan_passwords(plan, users, vec![RedisCommand::new("SENTINEL FLUSHCONFIG")])?;
    }
    if new_user.is_none() && !host.is_unfinished(&unsaved(&sentinel.address)) {
        return Ok(());
    }

    caller.plan_file_access(plan, None)?;

    let servers = host.manifest().hosts().flat_map(|it| &it.servers);
    let servers = servers.filter(|it| it.cluster == sentinel.cluster);
    let (local, distant): (Vec<_>, Vec<_>) = servers.partition(|it| it.region == sentinel.region);

    let mut commands = Vec::new();
    if local
        .iter()
        .chain(&distant)
        .any(|it| it.address.host.parse::<IpAddr>().is_err())
    {
        commands.push(RedisCommand::new(
            "SENTINEL CONFIG SET resolve-hostnames yes",
        ));
    }
    let name = &sentinels.master;
    if let (Some(user), Some(password)) = (&group.auth.user, &group.auth.password)
        && caller.call(&["SENTINEL", "MASTER", name]).is_ok()
    {
        // The replicas in other regions never respond, and must not hold up the local ones.
        let syncs = (1 + distant.len()).to_string();
        let words = [
            name,
            "parallel-syncs",
            &syncs,
            "auth-user",
            user,
            "auth-pass",
        ];
        let command = words
            .iter()
            .fold(RedisCommand::new("SENTINEL SET"), |it, word| {
                it.with((*word).to_owned(), word)
            });
        commands.push(command.with(reveal(password)?, "PASSWORD"));
    }

    commands.extend(new_user);
    let saving = [RedisCommand::new("SENTINEL FLUSHCONFIG")];
    let login = group.auth.clone();
    let what = format!(
        "prepare the Sentinel {}, once its region's servers know its user",
        sentinel.address
    );
    plan.add(describe(&what, [&commands, &saving]), move || {
        // With a login that a server refuses, the Sentinel would take that server for dead.
        for server in local {
            let as_sentinel = Caller {
                address: &server.address,
                login: login.clone(),
                ..caller.clone()
            };
            as_sentinel.call(&["PING"]).map_err(|_| {
                Halt::Waits(format!(
                    "the Sentinel gets its logins once {} is installed",
                    server.address
                ))
            })?;
        }
        Ok(caller.run(&commands, &saving)?)
    });
    Ok(())
}
