//! The steps on the database servers and their hosts.

use pointsman_config::HostPort;

use super::UserStep;
use crate::blueprint::{API_PORT, Agent, Blueprint};
use crate::configuration::CLUSTER;
use crate::database::{DatabaseServers, System};
use crate::file_names::{
    API_CERTIFICATE, HEARTBEAT_PASSWORD, MONITOR_PASSWORD, PASSWORD, REJOIN_PASSWORD,
};
use crate::files::{File, Reader, secrets_of};
use crate::grants::{self, Password, REJOIN_USER};
use crate::values::DatabaseServer;

const POSTGRES: &str = "\
# In postgresql.conf of every server, before the first failover:
wal_receiver_timeout = '10s'        # a promotion can wait this long
wal_retrieve_retry_interval = '1s'  # a standby follows a restarted primary this soon
wal_log_hints = on                  # for a rewind, unless data checksums are on; it takes a restart
wal_keep_size = '2GB'               # for a rewind; in version 12: wal_keep_segments = 128
";

const PATRONI: &str = "\
# With `patronictl edit-config` in each Patroni cluster. A promotion can wait as long as the timeout.
postgresql:
  parameters: {wal_receiver_timeout: 10s, wal_retrieve_retry_interval: 1s, wal_keep_size: 2GB}
";

const PATRONI_REWIND: &str = "  use_pg_rewind: true   # otherwise a rejoin copies all data; \
                              Patroni's own rewinds save no lost commits\n";

const PATRONI_KEEP: &str =
    "  # Otherwise Patroni discards the commits of a former leader before the rejoin can save them.
  use_pg_rewind: false
  remove_data_directory_on_diverged_timelines: false
";

const MYSQL: &str = "\
# In the option file of every server. A promotion can wait as long as the timeout.
read_only = ON
log_slave_updates = ON
slave_net_timeout = 10
";

const MYSQL_TIMEOUT: &str = "\
# A running server needs the timeout too, and a replica must then ask for more frequent heartbeats:
#   on every server: SET GLOBAL slave_net_timeout = 10;
#   on each replica: STOP REPLICA; CHANGE REPLICATION SOURCE TO SOURCE_HEARTBEAT_PERIOD = 5; START REPLICA;
";

const MARIADB_TIMEOUT: &str = "\
# A running server needs the timeout too, and a replica must then ask for more frequent heartbeats:
#   on every server: SET GLOBAL slave_net_timeout = 10;
#   on each replica: STOP REPLICA; CHANGE MASTER TO MASTER_HEARTBEAT_PERIOD = 5; START REPLICA;
";

const MYSQL_DATA: &str = "\
# A rejoin cannot replace a data directory that is a mount point. In that case, move the data to:
# datadir = /var/lib/mysql/data
";

const MARIADB_BACKUP: &str = "\
# A rejoin also needs mariadb-backup on every host, and this must work as `mysql` between them:
#   ssh -o BatchMode=yes HOST mariadb-backup --backup --stream=xbstream --user=mysql >/dev/null
";

const REDIS: &str = "\
# In the configuration file of every server. The primary also needs the replicas' `masterauth`.
appendonly yes
# A promotion can wait as long as the timeout.
repl-timeout 10
repl-ping-replica-period 1
";

const REDIS_REJOIN: &str = "\
# Lets a rejoin save lost writes, and lets every user with `config|set` choose where the server writes files:
enable-protected-configs yes
";

/// The lines below `postgresql` in Patroni's configuration that suit a rejoin.
pub fn rewind_under_patroni(spans_regions: bool) -> &'static str {
    if spans_regions {
        PATRONI_KEEP
    } else {
        PATRONI_REWIND
    }
}

impl Blueprint {
    pub(super) fn prepare_database(&self, database: &DatabaseServers) -> Vec<UserStep> {
        let mut text = "Create the database users.".to_owned();
        let mut content = grants::statements(
            database.system,
            Password::InFile(PASSWORD),
            Password::InFile(HEARTBEAT_PASSWORD),
        );
        content += &grants::monitor(database.system, Password::InFile(MONITOR_PASSWORD));
        match database.system {
            System::Postgres => {
                text += " On every server, pg_hba.conf must admit pointsman, pointsman_monitor and \
                         pointsman_heartbeat from all sites.";
            }
            System::Mysql | System::Mariadb => {}
            System::Redis => {
                text += " Set REDISCLI_AUTH if the servers need a password, and run ACL SAVE \
                         afterwards if they have an ACL file.";
            }
        }

        if database.is_synchronous {
            content += grants::SYNCHRONOUS;
            text += " `pointsman workflow ready` later prints the application_name that each \
                     standby needs.";
        }

        if self.has_agents() {
            content += &grants::rejoin(database.system, Password::InFile(REJOIN_PASSWORD));
            if database.system == System::Postgres {
                text += &format!(
                    " From all database hosts it must admit pointsman and {REJOIN_USER}, the \
                     latter also for `replication`."
                );
            }
        }

        let users = UserStep {
            content: Some(content),
            settings: Some(self.server_settings(database)),
            ..UserStep::run(text, grants::command(database))
        };
        [users]
            .into_iter()
            .chain(prepare_sentinels(database))
            .collect()
    }

    fn server_settings(&self, database: &DatabaseServers) -> String {
        let (always, for_rejoin): (_, &[_]) = match (database.system, &database.patroni) {
            (System::Postgres, None) => (POSTGRES, &[]),
            (System::Postgres, Some(patroni)) => {
                (PATRONI, &[rewind_under_patroni(patroni.spans_regions)])
            }
            (System::Mysql, _) => (MYSQL, &["plugin_load_add = mysql_clone.so\n", MYSQL_DATA]),
            (System::Mariadb, _) => (MYSQL, &[MYSQL_DATA, MARIADB_BACKUP]),
            (System::Redis, _) => (REDIS, &[REDIS_REJOIN]),
        };
        let for_running = match database.system {
            System::Mysql => MYSQL_TIMEOUT,
            System::Mariadb => MARIADB_TIMEOUT,
            System::Postgres | System::Redis => "",
        };

        let for_rejoin = if self.rejoins() { for_rejoin } else { &[] };
        [always, for_running, &for_rejoin.concat()].concat()
    }

    /// The agents come before the sites, which would otherwise report them as missing.
    pub(super) fn prepare_hosts(
        &self,
        database: &DatabaseServers,
        files: &[File],
    ) -> Vec<UserStep> {
        let agents = self.agents();
        let mut steps = Vec::new();
        let user = match database.system {
            System::Postgres => "postgres",
            // The hosts of Redis get neither an agent nor a guard.
            System::Mysql | System::Mariadb | System::Redis => "mysql",
        };
        for server in &database.servers {
            let agent = agents.iter().find(|it| it.server.address == server.address);
            if agent.is_none() && !self.has_guards() {
                continue;
            }

            let mut text = "install the package, and copy this directory to the same path. \
                            Unless the host is a site, run `systemctl disable --now pointsman`."
                .to_owned();
            let mut command = format!("chown {user} {}", secrets_of(files, Reader::DatabaseHost));
            if let Some(Agent { name, address, .. }) = agent {
                text += &format!(" The sites must reach the agent at port {}.", address.port);

                command += &format!(
                    " &&\n  {} agent install {name}{}",
                    self.program(),
                    self.site_option()
                );
                if database
                    .servers
                    .iter()
                    .filter(|it| it.address.host == address.host)
                    .count()
                    > 1
                {
                    command += &format!(" --member '{}'", server.address);
                }
            }

            steps.push(UserStep::on(
                server,
                &(text + " Then run this as root."),
                command,
            ));
        }

        steps
    }

    pub(super) fn install_guard(
        &self,
        database: &DatabaseServers,
        server: &DatabaseServer,
    ) -> UserStep {
        let DatabaseServer { region, address } = server;
        let mut command = format!(
            "pointsman guard {CLUSTER} {region} --install{}",
            self.site_option()
        );
        if database
            .servers
            .iter()
            .filter(|it| it.region == *region)
            .count()
            > 1
        {
            command += &format!(" --name '{address}'");
        }

        if database.patroni.is_some() {
            command += " --unit patroni";
        }

        command += &format!(" --ask-ca {API_CERTIFICATE} \\\n ");
        let sites = self.answers.site_hosts().map(|host| HostPort {
            host,
            port: API_PORT,
        });
        command.extend(sites.map(|site| format!(" --ask 'https://{site}'")));
        let mut text =
            "install the guard as root, so that a failover needs no approval.".to_owned();
        if !self.answers.has_several_sites() {
            text += " The guard stops a working primary if it reaches neither etcd nor the site; \
                     three sites avoid that.";
        }
        if self.answers.etcd.identity.is_some() {
            text += " The server's user must be able to read etcd's client certificate and key.";
        }

        UserStep::on(server, &text, command)
    }

    /// A host that is no site reads the configuration as the first site does.
    fn site_option(&self) -> String {
        let first = &self.answers.name_servers[0].site;
        if self.answers.has_several_sites() {
            format!(" --site {first}")
        } else {
            String::new()
        }
    }
}

fn prepare_sentinels(database: &DatabaseServers) -> Vec<UserStep> {
    let Some(sentinels) = &database.sentinels else {
        return Vec::new();
    };

    let scripts = sentinels.scripts(&database.servers, &database.writer.region, "", "");
    let command = |is_for_sentinels| {
        let scripts = scripts
            .iter()
            .filter(|it| it.is_for_sentinels == is_for_sentinels);
        grants::redis_command(
            database,
            scripts.flat_map(|it| it.targets.iter().map(|target| (*target, &*it.file))),
        )
    };

    vec![
        UserStep::run(
            "Give each region's Sentinels a user on that region's servers only, so that they \
             cannot undo a failover. For the same reason, the servers' default user needs a \
             password.",
            command(false),
        ),
        UserStep::run(
            "Once every server has answered OK, make the Sentinels use that user, and create \
             Pointsman's user on them. Set REDISCLI_AUTH to the Sentinels' password.",
            command(true),
        ),
    ]
}
