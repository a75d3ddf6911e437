//! The set of files.

use pointsman_base::hex;

use crate::blueprint::Blueprint;
use crate::database::{DatabaseServers, System};
use crate::file_names::{
    AGENT_CERTIFICATE, AGENT_KEY, AGENT_TOKEN, API_CERTIFICATE, API_KEY, CHANNEL_SECRET,
    CONFIGURATION, DELEGATION, PASSWORD, PATRONI_PASSWORD, REJOIN, REJOIN_PASSWORD, SCENARIOS,
    SENTINEL_PASSWORD, WORKFLOW,
};
use crate::{configuration, grants, workflow, zone};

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
        let mut files = vec![
            File::public(
                CONFIGURATION,
                "the configuration",
                configuration::write(self),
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
                "the workflow that makes an old writer a standby",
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
        const CREATES: &str = "creates users; delete it after use";
        let own = password(source)?;
        let mut files = vec![File::secret(
            PASSWORD,
            "a new password for the database user",
            &own,
            BOTH,
        )];
        let mut statements = grants::statements(database.system, Some(&own));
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
            statements += &grants::rejoin(database.system, Some(&rejoin));
        }

        files.push(File::secret(
            grants::file_name(database.system),
            CREATES,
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
                    .map(|it| File::secret(&it.file, CREATES, &it.commands, &[])),
            );
        }

        Ok(files)
    }
}
