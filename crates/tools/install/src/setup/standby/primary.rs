//! Finds the primary that a new standby copies.

use pointsman_bundle::ServerPart;
use pointsman_config::{HostPort, PostgresOptions};
use pointsman_io::postgres::{Login, Session};
use pointsman_io::{Clock, Contact, Net};

use super::facts::{FACTS, ServerFacts};
use crate::error::{Result, failure, refusal};
use crate::setup::host::Host;
use crate::setup::server::{LOGIN_WAIT, postgres_target};

pub(super) struct Primary {
    pub address: HostPort,
    pub facts: ServerFacts,
    /// Its `pg_hba.conf` and `pg_ident.conf`, with one character for each byte; `None` if the server
    /// does not show them.
    pub access_files: Option<[String; 2]>,
}

impl Primary {
    /// Asks the other servers of the database.
    pub fn find(host: &Host, own: &ServerPart, options: &PostgresOptions) -> Result<Self> {
        let servers = host.manifest().hosts().flat_map(|it| &it.servers);
        let others = servers.filter(|it| it.cluster == own.cluster && it.address != own.address);

        let mut primaries = Vec::new();
        let mut reasons = String::new();
        for server in others {
            match host.runtime.block_on(Self::ask(host, server, options)) {
                Ok(it) if it.facts.is_standby => {
                    reasons += &format!("\n{} is a standby", server.address);
                }
                Ok(it) => primaries.push(it),
                Err(why) => reasons += &format!("\n{}: {why}", server.address),
            }
        }

        match primaries.pop() {
            Some(only) if primaries.is_empty() => Ok(only),
            Some(_) => Err(refusal!(
                "several servers of `{}` are primaries. Wait until `pointsman status` shows one",
                own.cluster
            )),
            None => Err(refusal!(
                "no primary of `{}` admits this host:{reasons}\nFirst install the newest bundle on \
                 the primary's host",
                own.cluster
            )),
        }
    }

    async fn ask(host: &Host, server: &ServerPart, options: &PostgresOptions) -> Result<Self> {
        let session = open(host, server, options).await?;
        let deadline = Clock.deadline(12 * LOGIN_WAIT);

        let row = session.row(FACTS, &[], deadline).await;
        let answer = row.map_err(|it| it.failure)?.try_get::<_, String>(0);
        let mut facts = ServerFacts::parse(&answer.map_err(|why| failure!("{why}"))?)?;

        let query = "SELECT hba, ident, custom_settings FROM pointsman.access_files()";
        let row = session.row(query, &[], deadline).await.ok();
        if let Some(Ok(custom)) = row.as_ref().map(|it| it.try_get(2)) {
            facts.add_custom_settings(custom)?;
        }

        let file = |column: usize| {
            let bytes: Vec<u8> = row.as_ref()?.try_get(column).ok()?;
            Some(String::from_iter(bytes.into_iter().map(char::from)))
        };
        Ok(Self {
            address: server.address.clone(),
            facts,
            access_files: file(0).zip(file(1)).map(<[String; 2]>::from),
        })
    }
}

/// A session as the user of the workflows.
async fn open(host: &Host, server: &ServerPart, options: &PostgresOptions) -> Result<Session> {
    let target = postgres_target(host, server)
        .ok_or_else(|| refusal!("the configuration lacks this server"))?;
    let login = Login {
        address: &server.address,
        pinned: None,
        user: &target.user,
        database: &target.database,
        tls: target.tls,
        ca: options.ca.as_deref(),
        identity: options.identity.as_ref(),
        password: options.password.as_ref(),
        application_name: "pointsman install",
    };
    let opened = Session::open(&mut Contact::new(LOGIN_WAIT), &Net::new(), &login).await;
    Ok(opened.map_err(|it| it.failure)?)
}
