//! Canaries that use a program, SQL, or a key-value store.
//!
//! A canary writes to each of its members in every round. Members are therefore entry points, one
//! or a few per region, and not a list of all servers.

use std::time::Duration;

use pointsman_base::SourceSpan;

use super::canary::TIME_TO_TRUTH;
use crate::bind::Binder;
use crate::bind::clusters::WRITE_INTERVAL_MIN;
use crate::model::{
    Canary, ClusterKind, Endpoint, EtcdCanary, EtcdOptions, MysqlCanary, PostgresCanary,
    RedisCanary, Row, SpannerCanary, SpannerIdentity,
};
use crate::read::Placed;
use crate::spec;

/// The maximum number of entry points in one group.
const ENTRY_POINTS_MAX: usize = 8;
/// The default table, with one row per site.
const TABLE: &str = "pointsman_canary";
/// What keys begin with; the name of the site follows.
const KEY: &str = "pointsman/canary/";
/// Spanner's own clients retry for several seconds.
const SPANNER_TIME_TO_TRUTH: Duration = Duration::from_secs(20);
/// The metadata server that provides credentials on Google Cloud.
const METADATA_SERVER: &str = "http://metadata.google.internal";
/// The maximum number of replicas that a write can wait for.
const REPLICAS_MAX: u32 = 16;

impl Binder<'_> {
    pub(in crate::bind) fn canary_exec(
        &mut self,
        name: &Placed<String>,
        frame: spec::Frame,
        own: spec::CanaryExec,
        place: SourceSpan,
    ) {
        let spec::CanaryExec { argv, env, codes } = own;
        let Some(check) = self.exec(spec::ExecCheck { argv, env, codes }) else {
            return;
        };

        self.writes(
            name,
            Canary::Exec(check),
            TIME_TO_TRUTH,
            frame,
            place,
            |binder, text| {
                let fine = !text.value.is_empty() && !text.value.chars().any(char::is_control);
                if !fine {
                    binder
                        .diagnostics
                        .error(&text.place, "a member of `canary_exec` needs a name");
                }
                fine.then(|| Endpoint::Named(text.value.clone()))
            },
        );
    }

    pub(in crate::bind) fn canary_postgres(
        &mut self,
        name: &Placed<String>,
        frame: spec::Frame,
        own: spec::CanaryPostgres,
        place: SourceSpan,
    ) {
        let canary = PostgresCanary {
            password: own.password.map(|secret| self.secret(secret)),
            ca: own.ca.map(|path| self.path(&path)),
            identity: self.client_certificate(own.cert, own.key),
            row: self.row(own.table),
        };
        self.writes(
            name,
            Canary::Postgres(canary),
            TIME_TO_TRUTH,
            frame,
            place,
            Self::postgres_target,
        );
    }

    pub(in crate::bind) fn canary_mysql(
        &mut self,
        name: &Placed<String>,
        frame: spec::Frame,
        own: spec::CanaryMysql,
        place: SourceSpan,
    ) {
        if !own.table.value.contains('.') {
            self.diagnostics
                .error(&own.table.place, "the table needs its database")
                .help("write it like `pointsman.canary`");
        }

        let login = self.mysql_login(own.user, own.password, own.tls);
        let canary = MysqlCanary {
            login,
            row: self.row(Some(own.table)),
        };
        self.writes(
            name,
            Canary::Mysql(canary),
            TIME_TO_TRUTH,
            frame,
            place,
            Self::host,
        );
    }

    pub(in crate::bind) fn canary_redis(
        &mut self,
        name: &Placed<String>,
        frame: spec::Frame,
        own: spec::CanaryRedis,
        place: SourceSpan,
    ) {
        if own.replicas.value > REPLICAS_MAX {
            self.diagnostics.error(
                &own.replicas.place,
                format!("at most {REPLICAS_MAX} replicas can be waited for"),
            );
        }

        let canary = RedisCanary {
            login: self.redis_login(spec::RedisLogin {
                user: own.user,
                password: own.password,
            }),
            tls: own.tls.map(|tls| self.access(Some(tls))),
            key: self.canary_key(own.key),
            replicas: own.replicas.value,
        };
        self.writes(
            name,
            Canary::Redis(canary),
            TIME_TO_TRUTH,
            frame,
            place,
            Self::host,
        );
    }

    pub(in crate::bind) fn canary_etcd(
        &mut self,
        name: &Placed<String>,
        frame: spec::Frame,
        own: spec::CanaryEtcd,
        place: SourceSpan,
    ) {
        let user = self.etcd_user(own.username, own.password);
        let options = EtcdOptions {
            access: self.access(own.tls),
            user,
            ..EtcdOptions::default()
        };
        let canary = EtcdCanary {
            options,
            key: self.canary_key(own.key),
        };
        self.writes(
            name,
            Canary::Etcd(canary),
            TIME_TO_TRUTH,
            frame,
            place,
            |binder, text| binder.base_url(text).map(Endpoint::Http),
        );
    }

    pub(in crate::bind) fn spanner(
        &mut self,
        name: &Placed<String>,
        frame: spec::Frame,
        own: spec::Spanner,
        place: SourceSpan,
    ) {
        let parts: Vec<&str> = own.database.value.split('/').collect();
        let plain = |part: &&&str| {
            let fine = |c: char| c.is_ascii_alphanumeric() || "-_.:".contains(c);
            !part.is_empty() && part.chars().all(fine)
        };
        let named = matches!(*parts, ["projects", _, "instances", _, "databases", _]);
        if !named || !parts.iter().all(|part| plain(&part)) {
            self.diagnostics
                .error(
                    &own.database.place,
                    format!("`{}` is not a Spanner database name", own.database.value),
                )
                .help("write it like `projects/shop/instances/prod/databases/orders`");
        }

        let metadata_server = own
            .metadata_server
            .as_ref()
            .and_then(|text| self.base_url(text));
        let identity = match (own.service_account, metadata_server, own.anonymous) {
            (Some(account), None, false) => SpannerIdentity::Account(self.secret(account)),
            (None, None, true) => SpannerIdentity::Nobody,
            (None, server, false) => SpannerIdentity::Machine(
                server.unwrap_or_else(|| METADATA_SERVER.parse().expect("it is a URL")),
            ),
            _ => {
                self.diagnostics
                    .error(
                        &name.place,
                        "set only one of `service_account`, `metadata_server` and `anonymous`",
                    )
                    .help("without any of them the machine's own account is used");
                SpannerIdentity::Nobody
            }
        };

        let canary = SpannerCanary {
            access: self.access(own.tls),
            database: own.database.value,
            row: self.row(own.table),
            identity,
        };
        let canary = Canary::Spanner(canary);
        self.writes(
            name,
            canary,
            SPANNER_TIME_TO_TRUTH,
            frame,
            place,
            |binder, text| binder.base_url(text).map(Endpoint::Http),
        );
    }

    /// Adds a canary, and limits its write rate.
    fn writes(
        &mut self,
        name: &Placed<String>,
        canary: Canary,
        truth: Duration,
        frame: spec::Frame,
        place: SourceSpan,
        endpoint: impl FnMut(&mut Self, &Placed<String>) -> Option<Endpoint>,
    ) {
        if self.times(&frame, &place).interval < WRITE_INTERVAL_MIN {
            self.diagnostics
                .error(
                    &place,
                    "a canary writes in every round, so its `interval` must be at least 1s",
                )
                .help("give it an `interval` of its own, such as 5s");
        }

        if let Some(retry) = frame
            .retry_interval
            .as_ref()
            .filter(|retry| retry.value.0 < WRITE_INTERVAL_MIN)
        {
            self.diagnostics.error(
                &retry.place,
                "a canary writes in every round, so its `retry_interval` must be at least 1s",
            );
        }

        let group_place = place.clone();
        let kind = ClusterKind::Canary(Box::new(canary));
        self.declare(name, kind, truth, frame, place, endpoint);
        let Some(cluster) = self.clusters.id(&name.value) else {
            return;
        };

        for group in self.clusters[cluster].groups.clone() {
            let entry_points = self.groups[group].members.len();
            if entry_points > ENTRY_POINTS_MAX {
                let group = self.groups.name(group).to_string();
                self.diagnostics
                    .error(
                        &group_place,
                        format!(
                            "`{group}` writes through {entry_points} members in every round; at \
                             most {ENTRY_POINTS_MAX}"
                        ),
                    )
                    .help("list one address for each region, or a few, rather than every server");
            }
        }
    }

    /// This site's row. The table name is inserted into SQL statements unquoted, so it is validated
    /// here.
    fn row(&mut self, table: Option<Placed<String>>) -> Row {
        let plain = |name: &str| {
            let mut letters = name.bytes();
            letters
                .next()
                .is_some_and(|first| first.is_ascii_alphabetic() || first == b'_')
                && letters.all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
        };

        if let Some(table) = &table
            && (table.value.split('.').count() > 2 || !table.value.split('.').all(plain))
        {
            self.diagnostics
                .error(
                    &table.place,
                    format!("`{}` is not a valid unquoted table name", table.value),
                )
                .help(
                    "letters, digits and `_`, perhaps with a schema before it: \
                     `ops.pointsman_canary`",
                );
        }

        let table = table.map_or_else(|| TABLE.to_owned(), |table| table.value);
        Row {
            table,
            site: self.site.clone(),
        }
    }

    /// The key of this site.
    fn canary_key(&mut self, beginning: Option<Placed<String>>) -> String {
        if let Some(beginning) = &beginning
            && (beginning.value.is_empty()
                || beginning.value.chars().any(|c| c.is_control() || c == ' '))
        {
            self.diagnostics.error(
                &beginning.place,
                "a key must not be empty or contain spaces",
            );
        }

        let beginning = beginning.map_or_else(|| KEY.to_owned(), |key| key.value);
        format!("{beginning}{}", self.site)
    }
}

#[cfg(test)]
mod tests {
    use pointsman_base::SourceText;

    use super::*;
    use crate::{Config, Environment, parse};

    fn load(cluster: &str) -> Result<Config, String> {
        let text = format!(
            "version: 1\nmode: observe\nsite: {{name: fra1}}\nlisten: {{dns: [\"127.0.0.1:53\"]}}\n\
             clusters:\n  watched:\n{cluster}\n\
             regions: {{eu: {{layers: {{quorum: [watched]}}}}}}\n"
        );
        let environment = Environment {
            directory: "/etc".into(),
            state: None,
            runtime: None,
            processors: 2,
            site: None,
        };
        let loaded = parse(
            &SourceText::new("pointsman.yaml", text.as_str()),
            &environment,
        );
        loaded
            .map(|(config, _)| config)
            .map_err(|diagnostics| diagnostics.render(false))
    }

    fn canary(cluster: &str) -> Canary {
        let config = load(cluster).unwrap_or_else(|diagnostics| panic!("{diagnostics}"));
        match &config.clusters.values().next().unwrap().kind {
            ClusterKind::Canary(canary) => (**canary).clone(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn each_site_has_a_row_and_a_key_of_its_own() {
        let Canary::Postgres(of) =
            canary("    canary_postgres: {inside: {eu: [\"host=a user=b\"]}}")
        else {
            panic!()
        };

        assert_eq!(
            of.row,
            Row {
                table: "pointsman_canary".to_owned(),
                site: "fra1".to_owned()
            }
        );
        let Canary::Redis(of) = canary("    canary_redis: {inside: {eu: [\"a:1\"]}, replicas: 2}")
        else {
            panic!()
        };

        assert_eq!((of.key.as_str(), of.replicas), ("pointsman/canary/fra1", 2));
    }

    #[test]
    fn excessive_load_and_unsafe_names_are_rejected() {
        let many: Vec<String> = (0..9).map(|n| format!("\"a{n}:1\"")).collect();
        for (cluster, complaint) in [
            (
                "canary_redis: {inside: {eu: [\"a:1\"]}, replicas: 1, interval: 500ms, timeout: \
                 400ms}",
                "must be at least 1s",
            ),
            (
                &*format!(
                    "canary_redis: {{inside: {{eu: [{}]}}, replicas: 1}}",
                    many.join(", ")
                ),
                "at most 8",
            ),
            ("canary_redis: {inside: {eu: [\"a:1\"]}}", "replicas"),
            (
                "canary_redis: {inside: {eu: [\"a:1\"]}, replicas: 17}",
                "at most 16",
            ),
            (
                "canary_redis: {inside: {eu: [\"a:1\"]}, replicas: 1, key: \"a b\"}",
                "or contain spaces",
            ),
            (
                "canary_postgres: {inside: {eu: [\"host=a user=b\"]}, table: \"a; drop table b\"}",
                "not a valid unquoted table name",
            ),
            (
                "canary_postgres: {inside: {eu: [\"host=a user=b\"]}, table: a.b.c}",
                "not a valid unquoted table name",
            ),
            (
                "canary_mysql: {inside: {eu: [\"a:1\"]}, user: b, table: canary}",
                "needs its database",
            ),
            (
                "canary_exec: {inside: {eu: [a]}, argv: []}",
                "no program to run",
            ),
            (
                "canary_exec: {inside: {eu: [\"\"]}, argv: [a]}",
                "needs a name",
            ),
            (
                "spanner: {inside: {eu: [\"http://a\"]}, database: orders}",
                "not a Spanner database name",
            ),
            (
                "spanner: {inside: {eu: [\"http://a\"]}, database: \
                 projects/a/instances/b/databases/..%2fc}",
                "not a Spanner database name",
            ),
            (
                "spanner: {inside: {eu: [\"http://a\"]}, database: \
                 projects/a/instances/b/databases/c, anonymous: true, service_account: {env: A}}",
                "only one of `service_account`",
            ),
            (
                "canary_etcd: {inside: {eu: [\"http://a:1\"]}, username: b}",
                "both `username` and `password`",
            ),
        ] {
            let diagnostics = load(&format!("    {cluster}")).map(|_| ()).unwrap_err();
            assert!(diagnostics.contains(complaint), "{cluster}: {diagnostics}");
        }
    }
}
