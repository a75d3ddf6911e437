//! The set of files.

use pointsman_base::hex;

use crate::blueprint::Blueprint;
use crate::database::{DatabaseServers, System};
use crate::file_names::{
    AGENT_CERTIFICATE, AGENT_KEY, AGENT_TOKEN, API_CERTIFICATE, API_KEY, CHANNEL_SECRET,
    CONFIGURATION, CONSOLE_TOKEN, DELEGATION, HEARTBEAT_PASSWORD, INVENTORY, MONITOR_PASSWORD,
    PASSWORD, PATRONI_PASSWORD, REJOIN, REJOIN_PASSWORD, SCENARIOS, SENTINEL_PASSWORD, WORKFLOW,
};
use crate::grants::Password;
use crate::values::ConsoleLogin;
use crate::{configuration, grants, inventory, workflow, zone};

/// A file to create. It has no `Debug`, because it may hold a password.
pub struct File {
    /// Its name, without a directory.
    pub name: String,
    /// What it is for.
    pub purpose: &'static str,
    /// Its content.
    pub text: String,
    /// Whether only its owner may read it.
    pub is_secret: bool,
    /// The services that need access to a secret.
    readers: &'static [Reader],
}

/// A service that reads secrets.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reader {
    Daemon,
    /// The agent and the guard, which run as the server's user.
    DatabaseHost,
}

const BOTH: &[Reader] = &[Reader::Daemon, Reader::DatabaseHost];

impl File {
    /// A copy of a certificate or a key that an option names.
    pub fn copy(name: &str, text: String) -> Self {
        Self {
            is_secret: text.contains("PRIVATE KEY"),
            ..Self::public(name, "a copy, for the bundles", text)
        }
    }

    fn public(name: &str, purpose: &'static str, text: String) -> Self {
        Self {
            name: name.to_owned(),
            purpose,
            text,
            is_secret: false,
            readers: &[],
        }
    }

    fn secret(name: &str, purpose: &'static str, text: &str, readers: &'static [Reader]) -> Self {
        let text = format!("{}\n", text.trim_end_matches('\n'));
        Self {
            is_secret: true,
            readers,
            ..Self::public(name, purpose, text)
        }
    }
}

/// The names of a service's secret files, for a shell.
pub(crate) fn secrets_of(files: &[File], reader: Reader) -> String {
    Vec::from_iter(
        files
            .iter()
            .filter(|it| it.readers.contains(&reader))
            .map(|it| it.name.as_str()),
    )
    .join(" ")
}

/// Makes new secrets.
#[allow(
    clippy::missing_errors_doc,
    reason = "the errors depend on the implementation"
)]
pub trait SecretSource {
    /// Random bytes.
    fn random(&self) -> Result<[u8; 32], String>;

    /// A self-signed certificate for these names and addresses, and its key, as PEM.
    fn certificate(&self, hosts: Vec<String>) -> Result<[String; 2], String>;

    /// What PostgreSQL stores for a password, with a new salt.
    fn scram_verifier(&self, password: &str) -> String;

    /// A credential for the console.
    fn console_login(&self) -> Result<ConsoleLogin, String>;
}

/// MySQL's usual policy needs the prefix, and its replicas accept at most 32 characters.
fn password(source: &impl SecretSource) -> Result<String, String> {
    Ok(format!("Pm-{}", hex(&source.random()?[..14])))
}

impl Blueprint {
    /// All files.
    ///
    /// # Errors
    /// Those of `source`.
    pub fn files(&self, source: &impl SecretSource) -> Result<Vec<File>, String> {
        let login = self.has_bundles().then(|| source.console_login());
        let login = login.transpose()?;
        let mut files = vec![
            File::public(
                CONFIGURATION,
                "the configuration",
                configuration::write(self, login.as_ref()),
            ),
            File::public(
                &self.zone_file(),
                "the zone's static records",
                zone::own(self),
            ),
            File::public(
                WORKFLOW,
                "the workflow that fails over and back",
                workflow::failover(self),
            ),
            File::public(
                SCENARIOS,
                "losses for `pointsman test`",
                workflow::scenarios(self),
            ),
            File::public(
                DELEGATION,
                "the records for the parent zone",
                zone::delegation(self),
            ),
        ];
        if self.rejoins() {
            files.push(File::public(
                REJOIN,
                "the workflow that makes an old primary a standby",
                workflow::rejoin(self),
            ));
        }

        if let Some(channel) = &self.answers.channel {
            files.push(File::secret(
                CHANNEL_SECRET,
                "where notifications go",
                channel.secret.reveal(),
                &[Reader::Daemon],
            ));
        }

        if let Some(database) = self.database() {
            files.extend(self.logins(database, source)?);
        }

        match login {
            Some(login) => files.extend(self.for_bundles(&login, source)?),
            None => files.extend(self.shared_credentials(source)?),
        }
        Ok(files)
    }

    /// The certificates are missing, because they are issued with the bundles.
    fn for_bundles(
        &self,
        login: &ConsoleLogin,
        source: &impl SecretSource,
    ) -> Result<Vec<File>, String> {
        let mut files = Vec::new();
        for agent in self.agents() {
            files.push(File::secret(
                &self.token_file(&agent.name),
                "the sites' login at that agent",
                &hex(&source.random()?),
                BOTH,
            ));
        }

        let installation = hex(&source.random()?[..6]);
        files.extend([
            File::secret(
                CONSOLE_TOKEN,
                "your login for the console",
                &login.token,
                &[],
            ),
            File::public(
                INVENTORY,
                "the addresses of the sites",
                inventory::write(self, &installation),
            ),
        ]);
        Ok(files)
    }

    /// For the manual steps, in which all hosts get the same files.
    fn shared_credentials(&self, source: &impl SecretSource) -> Result<Vec<File>, String> {
        let mut files = Vec::new();
        if self.has_agents() {
            let hosts = self
                .agents()
                .iter()
                .map(|it| it.address.host.clone())
                .collect();
            let [certificate, key] = source.certificate(hosts)?;
            files.extend([
                File::secret(
                    AGENT_TOKEN,
                    "the sites' login at the agents",
                    &hex(&source.random()?),
                    BOTH,
                ),
                File::public(AGENT_CERTIFICATE, "the agents' certificate", certificate),
                File::secret(AGENT_KEY, "its key", &key, &[Reader::DatabaseHost]),
            ]);
        }

        if self.has_guards() {
            let [certificate, key] = source.certificate(self.answers.site_hosts().collect())?;
            files.extend([
                File::public(
                    API_CERTIFICATE,
                    "the sites' certificate, which the guards trust",
                    certificate,
                ),
                File::secret(API_KEY, "its key", &key, &[Reader::Daemon]),
            ]);
        }

        Ok(files)
    }

    fn logins(
        &self,
        database: &DatabaseServers,
        source: &impl SecretSource,
    ) -> Result<Vec<File>, String> {
        let creates = if self.has_bundles() {
            "creates users, if you do not use `pointsman install`"
        } else {
            "creates users; delete it after use"
        };
        let own = password(source)?;
        let monitor = password(source)?;
        let heartbeat = password(source)?;
        let mut files = vec![
            File::secret(PASSWORD, "a new password for failovers", &own, BOTH),
            File::secret(
                MONITOR_PASSWORD,
                "a new password for checks",
                &monitor,
                &[Reader::Daemon],
            ),
        ];
        if database.system.properties().supports_heartbeat {
            files.push(File::secret(
                HEARTBEAT_PASSWORD,
                "a new password for test commits",
                &heartbeat,
                &[Reader::Daemon],
            ));
        }

        let mut statements = String::new();
        if database.system == System::Postgres {
            statements += grants::SUPERUSER_SESSION;
        }
        let credential = |password: &str| match database.system {
            System::Postgres => source.scram_verifier(password),
            System::Mysql | System::Mariadb | System::Redis => password.to_owned(),
        };
        statements += &grants::statements(
            database.system,
            Password::Is(&credential(&own)),
            Password::Is(&credential(&heartbeat)),
        );
        statements += &grants::monitor(database.system, Password::Is(&credential(&monitor)));
        if self.has_agents() {
            let rejoin = password(source)?;
            let readers = if database.system == System::Postgres {
                &[]
            } else {
                BOTH
            };
            files.push(File::secret(
                REJOIN_PASSWORD,
                "a new password for replication",
                &rejoin,
                readers,
            ));
            statements += &grants::rejoin(database.system, Password::Is(&credential(&rejoin)));
        }

        files.push(File::secret(
            grants::file_name(database.system),
            creates,
            &statements,
            &[],
        ));
        if let Some((_, secret)) = database.patroni.as_ref().and_then(|it| it.login.as_ref()) {
            files.push(File::secret(
                PATRONI_PASSWORD,
                "the password of Patroni's REST API",
                secret.reveal(),
                BOTH,
            ));
        }

        if let Some(sentinels) = &database.sentinels {
            let theirs = password(source)?;
            files.push(File::secret(
                SENTINEL_PASSWORD,
                "a new password for the Sentinels",
                &theirs,
                &[Reader::Daemon],
            ));
            let scripts =
                sentinels.scripts(&database.servers, &database.writer.region, &own, &theirs);
            files.extend(
                scripts
                    .iter()
                    .map(|it| File::secret(&it.file, creates, &it.commands, &[])),
            );
        }

        Ok(files)
    }
}
