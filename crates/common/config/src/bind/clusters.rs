//! Clusters and their groups of voters.

use std::path::PathBuf;
use std::time::Duration;

use pointsman_base::{ClusterId, RegionId, SecretRef, SourceSpan, show_span};
use url::Url;

use super::Binder;
use super::schedule::Holding;
use crate::model::{
    Access, Application, Check, CheckKind, Cluster, ClusterKind, DatabaseTarget, Endpoint,
    EtcdOptions, EtcdUser, Group, Heartbeat, HostPort, Lag, LagBound, LagUnit, Layer, MaximumLag,
    Member, PatroniRest, PostgresOptions, PostgresTls, Schedule, SearchDialect, SystemFamily,
    UnreachableWriter,
};
use crate::read::{Beside, Entries, Placed};
use crate::spec;

/// etcd names its leader again within 3 s of losing it at default timings (captured: 1.5 to
/// 2.0 s without quorum, 2.4 s when an old member comes back to a 3.4 cluster).
const ETCD_TIME_TO_TRUTH: Duration = Duration::from_secs(5);
/// etcd gives up on a read that finds no quorum after 7 s.
const ETCD_LINEARIZABLE_TIMEOUT: Duration = Duration::from_secs(8);
/// A login with TLS and the queries of a check take up to 12 round trips, which must fit at a
/// distance of 300 ms.
const SQL_TIMEOUT: Duration = Duration::from_secs(4);
/// The time allowed for a primary to restart.
const POSTGRES_TIME_TO_TRUTH: Duration = Duration::from_secs(10);
/// With Patroni's default `ttl` of 30 s and `loop_wait` of 10 s, the lease expires and another
/// member takes over within this time.
pub(super) const PATRONI_TIME_TO_TRUTH: Duration = Duration::from_secs(45);
/// The port of Patroni's REST API.
const PATRONI_PORT: u16 = 8008;
/// An operator replaces a primary within its region, and restarts servers during a planned move.
const PROVIDER_TIME_TO_TRUTH: Duration = Duration::from_secs(60);
/// A cloud's own failover between zones takes up to two minutes and loses nothing. A promotion
/// cannot be undone.
const CLOUD_TIME_TO_TRUTH: Duration = Duration::from_secs(150);
/// How long the lag must stay within its bound by default, so that a pause between two writes does
/// not count.
const LAG_FOR: Duration = Duration::from_secs(30);
/// The minimum time between two canary writes to one endpoint, which keeps the load negligible.
pub(super) const WRITE_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Voters of one group; etcd itself advises at most seven.
const MEMBERS_MAX: usize = 32;

type Sides = Option<Entries<Vec<Placed<String>>>>;

impl Binder<'_> {
    pub(super) fn add_cluster(&mut self, name: Placed<String>, cluster: Placed<spec::Cluster>) {
        self.validate_name(&name, "a cluster");
        let place = name.place.clone();
        match cluster.value {
            spec::Cluster::Etcd(Beside { shared, own }) => self.etcd(&name, shared, own, place),
            spec::Cluster::Consul(Beside { shared, own }) => self.consul(&name, shared, own, place),
            spec::Cluster::Nomad(Beside { shared, own }) => self.nomad(&name, shared, own, place),
            spec::Cluster::ZooKeeper(Beside { shared, own }) => {
                self.zookeeper(&name, shared, own, place);
            }
            spec::Cluster::Nats(Beside { shared, own }) => self.nats(&name, shared, own, place),
            spec::Cluster::RaftHttp(Beside { shared, own }) => {
                self.raft_http(&name, shared, own, place);
            }
            spec::Cluster::Postgres(Beside { shared, own }) => {
                self.postgres(&name, shared, own, place);
            }
            spec::Cluster::Canary(Beside { shared, own }) => self.canary(&name, shared, own, place),
            spec::Cluster::Dynamodb(Beside { shared, own }) => {
                self.dynamodb(&name, shared, own, place);
            }
            spec::Cluster::CanaryExec(Beside { shared, own }) => {
                self.canary_exec(&name, shared, own, place);
            }
            spec::Cluster::CanaryPostgres(Beside { shared, own }) => {
                self.canary_postgres(&name, shared, own, place);
            }
            spec::Cluster::CanaryMysql(Beside { shared, own }) => {
                self.canary_mysql(&name, shared, own, place);
            }
            spec::Cluster::CanaryRedis(Beside { shared, own }) => {
                self.canary_redis(&name, shared, own, place);
            }
            spec::Cluster::Spanner(Beside { shared, own }) => {
                self.spanner(&name, shared, own, place);
            }
            spec::Cluster::CanaryEtcd(Beside { shared, own }) => {
                self.canary_etcd(&name, shared, own, place);
            }
            spec::Cluster::Kafka(Beside { shared, own }) => self.kafka(&name, shared, own, place),
            spec::Cluster::Rabbitmq(Beside { shared, own }) => {
                self.rabbitmq(&name, shared, own, place);
            }
            spec::Cluster::Galera(Beside { shared, own }) => self.galera(&name, shared, own, place),
            spec::Cluster::Patroni(Beside { shared, own }) => {
                self.patroni(&name, shared, own, place);
            }
            spec::Cluster::RedisCluster(Beside { shared, own }) => {
                self.redis_cluster(&name, shared, own, place);
            }
            spec::Cluster::RedisSentinel(Beside { shared, own }) => {
                self.redis_sentinel(&name, shared, own, place);
            }
            spec::Cluster::Cassandra(Beside { shared, own }) => {
                self.cassandra(&name, shared, own, place);
            }
            spec::Cluster::Vault(Beside { shared, own }) => self.vault(&name, shared, own, place),
            spec::Cluster::Elasticsearch(Beside { shared, own }) => {
                self.search(SearchDialect::Elasticsearch, &name, shared, own, place);
            }
            spec::Cluster::Opensearch(Beside { shared, own }) => {
                self.search(SearchDialect::Opensearch, &name, shared, own, place);
            }
            spec::Cluster::Cockroachdb(Beside { shared, own }) => {
                self.cockroachdb(&name, shared, own, place);
            }
            spec::Cluster::Yugabytedb(Beside { shared, own }) => {
                self.yugabytedb(&name, shared, own, place);
            }
            spec::Cluster::Tikv(Beside { shared, own }) => self.tikv(&name, shared, own, place),
            spec::Cluster::Mongodb(Beside { shared, own }) => {
                self.mongodb(&name, shared, own, place);
            }
            spec::Cluster::MysqlGr(Beside { shared, own }) => {
                self.mysql_gr(&name, shared, own, place);
            }
            spec::Cluster::Mysql(Beside { shared, own }) => self.mysql(&name, shared, own, place),
            spec::Cluster::Redis(Beside { shared, own }) => self.redis(&name, shared, own, place),
        }
    }

    fn etcd(
        &mut self,
        name: &Placed<String>,
        frame: spec::Frame,
        etcd: spec::Etcd,
        place: SourceSpan,
    ) {
        let linearizable_timeout = self.linearizable_timeout(
            etcd.linearizable_timeout,
            &frame,
            &place,
            ETCD_LINEARIZABLE_TIMEOUT,
            "etcd takes up to 7s to give up on a read without quorum; leave it at 8s",
        );
        let user = self.etcd_user(etcd.username, etcd.password);
        let options = EtcdOptions {
            access: self.access(etcd.tls),
            linearizable_timeout,
            user,
        };
        self.declare(
            name,
            ClusterKind::Etcd(options),
            ETCD_TIME_TO_TRUTH,
            frame,
            place,
            |binder, text| binder.base_url(text).map(Endpoint::Http),
        );
    }

    /// Reads etcd's `username` and `password`, which must be set together.
    pub(super) fn etcd_user(
        &mut self,
        name: Option<Placed<String>>,
        password: Option<Placed<SecretRef>>,
    ) -> Option<EtcdUser> {
        let lone = match (name, password) {
            (Some(name), Some(password)) => {
                return Some(EtcdUser {
                    name: name.value,
                    password: self.secret(password.value),
                });
            }
            (None, None) => return None,
            (Some(Placed { place, .. }), None) | (None, Some(Placed { place, .. })) => place,
        };

        self.diagnostics
            .error(&lone, "an etcd login needs both `username` and `password`")
            .help(
                "omit both if the common name of a client certificate (`tls`) identifies the user",
            );
        None
    }

    fn postgres(
        &mut self,
        name: &Placed<String>,
        frame: spec::Frame,
        own: spec::Postgres,
        place: SourceSpan,
    ) {
        let spans = own
            .patroni
            .as_ref()
            .and_then(|rest| rest.spans_regions.as_ref());
        let sets_risks = own.unreachable_writer != Default::default()
            || own.maximum_lag_on_failover.is_some()
            || own.maximum_lag_time_on_failover.is_some();
        if let Some(spans) = spans.filter(|spans| spans.value && sets_risks) {
            self.diagnostics
                .error(
                    &spans.place,
                    "in a cluster that spans regions, only Patroni replaces a lost primary",
                )
                .help(
                    "leave out `unreachable_writer` and the `maximum_lag_…` keys; set \
                     `maximum_lag_on_failover` by `patronictl edit-config`",
                );
        }

        if own.patroni.is_some()
            && let Some(key) = own.without_synchronous_standby.as_ref()
        {
            self.diagnostics
                .error(
                    &key.place,
                    "Patroni manages the synchronous standbys of this cluster",
                )
                .help(
                    "leave out `without_synchronous_standby`, and use Patroni's `synchronous_mode`",
                );
        }

        let roles = &own.application.roles;
        if let Some(Placed {
            value: spec::Proof { user, .. },
            place,
        }) = &own.heartbeat
            && !roles.is_empty()
            && !roles.iter().any(|role| role.value == *user)
        {
            self.diagnostics
                .error(place, "a fence would not stop the heartbeat")
                .help(format!("add `{user}` to `application.roles`"));
        }

        self.check_monitor_is_unfenced(&own);
        self.check_readers(&own.application, own.heartbeat.as_ref().map(|it| &it.value));

        let elects_locally = own
            .patroni
            .as_ref()
            .is_some_and(|patroni| !patroni.spans_regions.as_ref().is_some_and(|it| it.value))
            && frame
                .across
                .iter()
                .flat_map(Entries::iter)
                .any(|(_, servers)| servers.len() > 1);
        let options = PostgresOptions {
            local_election: (elects_locally && frame.time_to_truth.is_none())
                .then_some(PATRONI_TIME_TO_TRUTH),
            provider: self.cloudnative_pg(&frame, &own),
            cloud: self.cloud_service(&frame, &own),
            ignore_operator: own.ignore_operator,
            replication: self.replication_mode(&frame, &own),
            without_synchronous_standby: own
                .without_synchronous_standby
                .map(|key| key.value)
                .unwrap_or_default(),
            password: own.password.map(|secret| self.secret(secret)),
            ca: own.ca.map(|path| self.path(&path)),
            identity: self.client_certificate(own.cert, own.key),
            patroni: own.patroni.map(|rest| self.patroni_rest(rest)),
            unreachable_writer: own.unreachable_writer,
            crashing_writer: own.crashing_writer,
            monitor: own.monitor.map(|login| self.monitor(login)),
            heartbeat: own.heartbeat.map(|login| self.heartbeat(login.value)),
            maximum_lag: self.maximum_lag(
                own.maximum_lag_on_failover.as_ref(),
                own.maximum_lag_time_on_failover,
                (MaximumLag::default(), LagUnit::Bytes),
            ),
            application: Application {
                roles: own
                    .application
                    .roles
                    .into_iter()
                    .map(|role| role.value)
                    .collect(),
                readers: own
                    .application
                    .readers
                    .into_iter()
                    .map(|role| role.value)
                    .collect(),
                proof: own
                    .application
                    .proof
                    .map(|proof| (proof.user, proof.password.map(|secret| self.secret(secret)))),
                database: own.application.database,
            },
        };
        let truth = match (&options.provider, &options.cloud) {
            (Some(_), _) => PROVIDER_TIME_TO_TRUTH,
            (None, Some(_)) => CLOUD_TIME_TO_TRUTH,
            (None, None) => POSTGRES_TIME_TO_TRUTH,
        };
        self.declare(
            name,
            ClusterKind::Postgres(Box::new(options)),
            truth,
            frame,
            place,
            Self::postgres_target,
        );
    }

    pub(super) fn heartbeat(&mut self, spec::Proof { user, password }: spec::Proof) -> Heartbeat {
        Heartbeat {
            user,
            password: password.map(|secret| self.secret(secret)),
        }
    }

    fn patroni_rest(&mut self, rest: spec::PatroniRest) -> PatroniRest {
        let login = match (rest.user, rest.password) {
            (Some(user), Some(password)) => Some((user.value, self.secret(password.value))),
            (None, None) => None,
            (Some(Placed { place, .. }), None) | (None, Some(Placed { place, .. })) => {
                self.diagnostics.error(
                    &place,
                    "Patroni's REST API needs both `user` and `password`, or neither",
                );
                None
            }
        };

        let tls = rest.tls.is_some();
        let Access { ca, identity, .. } = self.access(rest.tls);
        let spans_regions = rest.spans_regions.is_some_and(|spans| spans.value);
        PatroniRest {
            port: rest.port.unwrap_or(PATRONI_PORT),
            tls,
            ca,
            identity,
            login,
            spans_regions,
        }
    }

    /// Reads how much data a promotion may lose without approval. A bare number means bytes, as in
    /// Patroni, or transactions.
    pub(super) fn maximum_lag(
        &mut self,
        log: Option<&Placed<Lag>>,
        time: Option<spec::Span>,
        (default, unit): (MaximumLag, LagUnit),
    ) -> MaximumLag {
        let log = log.map_or(default.log, |given| match given.value {
            Lag::Entries(number) => number,
            Lag::Bytes(bytes) if unit == LagUnit::Bytes => bytes,
            _ => {
                let what = match unit {
                    LagUnit::Bytes => "a size: write it like 1MiB",
                    _ => "a number of transactions: write it like 1000",
                };
                self.diagnostics
                    .error(
                        &given.place,
                        format!("`maximum_lag_on_failover` must be {what}"),
                    )
                    .help("`maximum_lag_time_on_failover` takes a time");
                default.log
            }
        });
        MaximumLag {
            log,
            time: time.map_or(default.time, |span| span.0),
        }
    }

    /// Reads the timeout of the quorum probe. `help` says how long the system itself takes.
    pub(super) fn linearizable_timeout(
        &mut self,
        given: Option<Placed<spec::Span>>,
        frame: &spec::Frame,
        place: &SourceSpan,
        default: Duration,
        help: &'static str,
    ) -> Duration {
        let timeout = self.times(frame, place).timeout;
        match given {
            None => default,
            Some(span) if span.value.0 < timeout => {
                let message = format!(
                    "`linearizable_timeout` is shorter than the local probe's {}",
                    show_span(timeout)
                );
                self.diagnostics.error(&span.place, message).help(help);
                default
            }
            Some(span) => span.value.0,
        }
    }

    /// Reads the trusted CAs and the client certificate.
    pub(super) fn access(&mut self, tls: Option<spec::Tls>) -> Access {
        let Some(tls) = tls else {
            return Access::default();
        };

        let identity = self.client_certificate(tls.cert, tls.key);
        Access {
            ca: tls.ca.map(|path| self.path(&path)),
            identity,
            credential: None,
        }
    }

    /// Reads a client certificate and its key, which must be set together.
    pub(super) fn client_certificate(
        &mut self,
        cert: Option<Placed<PathBuf>>,
        key: Option<Placed<PathBuf>>,
    ) -> Option<(PathBuf, PathBuf)> {
        match (cert, key) {
            (Some(cert), Some(key)) => Some((self.path(&cert.value), self.path(&key.value))),
            (None, None) => None,
            (Some(lone), None) | (None, Some(lone)) => {
                self.diagnostics.error(
                    &lone.place,
                    "a client certificate needs both `cert` and `key`",
                );
                None
            }
        }
    }

    /// Like `client_certificate`, but also requires an `https` URL.
    pub(super) fn client_certificate_for(
        &mut self,
        url: Option<&Url>,
        cert: Option<Placed<PathBuf>>,
        key: Option<Placed<PathBuf>>,
    ) -> Option<(PathBuf, PathBuf)> {
        if let (Some(cert), Some("http")) = (&cert, url.map(Url::scheme)) {
            self.diagnostics
                .error(
                    &cert.place,
                    "a client certificate needs TLS, but this URL is not https",
                )
                .help("write the URL with https, or leave `cert` and `key` out");
        }
        self.client_certificate(cert, key)
    }

    /// Reads a URL without a path; probes append their own.
    pub(super) fn base_url(&mut self, text: &Placed<String>) -> Option<Url> {
        let url = self.url(text)?;
        if url.path() != "/" || url.query().is_some() {
            self.diagnostics.error(
                &text.place,
                "a cluster endpoint must be a base URL, without a path",
            );
        }
        Some(url)
    }

    /// Reads the probe schedule of a cluster.
    pub(super) fn times(&mut self, frame: &spec::Frame, place: &SourceSpan) -> Schedule {
        let given = spec::Schedule {
            interval: frame.interval,
            timeout: frame.timeout,
            rise: frame.rise,
            fall: frame.fall,
            retry_interval: frame.retry_interval.clone(),
            hold_connection: frame.hold_connection.clone(),
            jitter: frame.jitter.clone(),
            source: frame.source.clone(),
            ..spec::Schedule::default()
        };
        let defaults = Schedule {
            error_limit: None,
            ..self.defaults
        };
        self.schedule(&given, place, defaults)
    }

    /// Adds a cluster and its groups. `truth` is the default time to truth, and `endpoint` parses
    /// one member.
    pub(super) fn declare(
        &mut self,
        name: &Placed<String>,
        kind: ClusterKind,
        truth: Duration,
        frame: spec::Frame,
        place: SourceSpan,
        endpoint: impl FnMut(&mut Self, &Placed<String>) -> Option<Endpoint>,
    ) {
        let mut schedule = self.times(&frame, &place);
        let has_slow_login = kind.product().is_some_and(|it| it.has_slow_login);
        if has_slow_login
            && frame.timeout.is_none()
            && self.defaults.timeout == Schedule::DEFAULT.timeout
        {
            schedule.timeout = SQL_TIMEOUT.min(schedule.interval);
        }

        // The timeout stays, because a distant server needs it. Two rounds may overlap instead.
        let failover_after = self.failover_after(&kind, &frame);
        if let Some(setting) = failover_after
            && frame.interval.is_none()
        {
            schedule.interval = schedule.interval.min(setting.probe_interval());
        }

        if matches!(kind.profile().family, SystemFamily::Canary) {
            schedule.retry = schedule.retry.at_least(WRITE_INTERVAL_MIN);
        }

        schedule.hold = self.hold(
            frame.hold_connection.as_ref(),
            &schedule,
            Holding::of_cluster(&kind),
            kind.as_str(),
        );
        let unattended = kind
            .failover()
            .filter(|failover| failover.unreachable_writer == UnreachableWriter::Promote);
        if let Some(bound) = unattended
            .map(|failover| failover.maximum_lag.time)
            .filter(|bound| schedule.interval >= *bound)
        {
            let interval = show_span(schedule.interval);
            let bound = show_span(bound);
            self.diagnostics
                .warn(
                    &place,
                    format!(
                        "checks every {interval} cannot show that at most {bound} of \
                     writes are lost, so an operator may be asked despite `unreachable_writer: \
                     promote`"
                    ),
                )
                .help("make `interval` shorter than `maximum_lag_time_on_failover`");
        }

        let lag = frame.lag.and_then(|lag| self.lag(&kind, &lag));
        let time_to_truth = match failover_after {
            Some(setting) => setting.time_to_loss(),
            None => frame.time_to_truth.map_or(truth, |span| span.0),
        };
        let cluster = Cluster {
            kind,
            groups: Vec::new(),
            schedule,
            lag,
            time_to_truth,
            failover_after,
            silent_means: frame.silent_means,
            place,
        };
        match self.clusters.push(name, cluster) {
            Ok(id) => self.sides(name, id, frame.inside, frame.across, endpoint),
            Err(_) => drop(self.diagnostics.error(&name.place, "too many clusters")),
        }
    }

    /// Reads the lag bound, which must be in the system's own unit.
    fn lag(&mut self, kind: &ClusterKind, bound: &spec::LagBound) -> Option<LagBound> {
        let max = &bound.max;
        match kind.lag() {
            None => {
                self.diagnostics
                    .error(
                        &max.place,
                        format!(
                            "`{}` does not report how far its members are behind",
                            kind.as_str()
                        ),
                    )
                    .help(
                        "remove `lag`; a `prometheus` check in the `replication` layer can query \
                         the system's exporter instead",
                    );
                None
            }
            Some(unit) if unit != max.value.unit() => {
                self.diagnostics
                    .error(
                        &max.place,
                        format!("`{}` does not count its lag in that unit", kind.as_str()),
                    )
                    .help(format!("it counts {}", unit.example()));
                None
            }
            Some(_) => {
                let lasting = bound.lasting.map_or(LAG_FOR, |span| span.0);
                Some(LagBound {
                    max: max.value,
                    lasting,
                })
            }
        }
    }

    /// Warns of lag bounds that no check uses.
    pub(super) fn warn_of_unused_lag_bounds(&mut self) {
        let idle = self.clusters.iter().filter(|(id, cluster)| {
            let holds = |check: &Check| {
                check.layer == Layer::Replication
                    && matches!(check.kind, CheckKind::Cluster(of) if of == *id)
            };
            cluster.lag.is_some() && !self.checks.values().any(holds)
        });
        let idle: Vec<_> = idle
            .map(|(id, cluster)| (self.clusters.name(id).to_string(), cluster.place.clone()))
            .collect();
        for (name, place) in idle {
            self.diagnostics
                .warn(
                    &place,
                    format!(
                        "`lag` of cluster `{name}` has no effect: no `replication` layer names it"
                    ),
                )
                .help(format!(
                    "write `replication: [{name}]` into the layers of its regions"
                ));
        }
    }

    /// The groups of a cluster, from the members listed `inside` each region or `across` regions.
    fn sides(
        &mut self,
        name: &Placed<String>,
        cluster: ClusterId,
        inside: Sides,
        across: Sides,
        mut endpoint: impl FnMut(&mut Self, &Placed<String>) -> Option<Endpoint>,
    ) {
        let mut members_of = |binder: &mut Self, region: RegionId, texts: &[Placed<String>]| {
            let endpoints = texts.iter().filter_map(|text| endpoint(binder, text));
            endpoints
                .map(|endpoint| Member { region, endpoint })
                .collect::<Vec<_>>()
        };
        match (inside, across) {
            (Some(inside), None) => {
                for (region_name, texts) in &inside.0 {
                    let Some(region) = self.region(region_name) else {
                        continue;
                    };
                    let members = members_of(self, region, texts);
                    let group = format!("{}/{}", name.value, region_name.value);
                    self.group(&group, cluster, Some(region), members, &region_name.place);
                }
            }
            (None, Some(across)) => {
                let mut members = Vec::new();
                for (region_name, texts) in &across.0 {
                    let Some(region) = self.region(region_name) else {
                        continue;
                    };
                    members.extend(members_of(self, region, texts));
                }
                self.group(&name.value, cluster, None, members, &name.place);
            }
            (None, None) => {
                self.diagnostics
                    .error(
                        &name.place,
                        format!("cluster `{}` has no members", name.value),
                    )
                    .help(
                        "list them under `inside` (a group of voters in each region) or `across` \
                         (one group over regions)",
                    );
            }
            (Some(_), Some(_)) => {
                self.diagnostics
                    .error(
                        &name.place,
                        format!(
                            "cluster `{}` lists members both `inside` and `across`",
                            name.value
                        ),
                    )
                    .help(
                        "a system has either a group of voters in each region or one group over \
                         regions",
                    );
            }
        }
    }

    fn group(
        &mut self,
        name: &str,
        cluster: ClusterId,
        inside: Option<RegionId>,
        members: Vec<Member>,
        place: &SourceSpan,
    ) {
        let profile = self.clusters[cluster].kind.profile();
        for (n, member) in members.iter().enumerate() {
            let same = |other: &Member| {
                other.endpoint == member.endpoint
                    && !(profile.has_one_endpoint && other.region != member.region)
            };
            if members[..n].iter().any(same) {
                self.diagnostics.error(
                    place,
                    format!("{} is listed twice in `{name}`", member.endpoint),
                );
            }
        }

        match profile.voters.count(&members) {
            _ if members.is_empty() => {
                self.diagnostics
                    .error(place, format!("`{name}` has no members"));
                return;
            }
            _ if members.len() > MEMBERS_MAX => {
                let n = members.len();
                self.diagnostics.error(
                    place,
                    format!("`{name}` has {n} members; at most {MEMBERS_MAX}"),
                );
                return;
            }
            Some(n) if n < 3 => {
                self.diagnostics
                    .warn(
                        place,
                        format!("`{name}` has {n} voters: it cannot tolerate the loss of one"),
                    )
                    .help(
                        "the group is `degraded` even when all voters are up; list every voter, \
                         three or more",
                    );
            }
            Some(n) if n % 2 == 0 => {
                self.diagnostics.warn(
                    place,
                    format!("`{name}` has {n} voters: no safer than {}", n - 1),
                );
            }
            _ => {}
        }

        if let Ok(id) = self.groups.push(
            name,
            Group {
                cluster,
                inside,
                members,
            },
        ) {
            self.clusters[cluster].groups.push(id);
        } else {
            self.diagnostics
                .error(place, format!("there is already a group named `{name}`"));
        }
    }

    /// A libpq connection string (PostgreSQL, "Connection Strings"): `host=… port=… user=…`.
    pub(super) fn postgres_target(&mut self, text: &Placed<String>) -> Option<Endpoint> {
        let problem = |binder: &mut Self, message: String, help: &str| {
            binder.diagnostics.error(&text.place, message).help(help);
        };
        const FORM: &str =
            "write it like \"host=db1.example.com port=5432 user=pointsman dbname=postgres\"";
        let mut host = None;
        let mut port = 5432;
        let mut user = None;
        let mut database = None;
        let mut tls = PostgresTls::Disable;
        for part in text.value.split_whitespace() {
            let Some((key, value)) = part.split_once('=') else {
                problem(self, format!("`{part}` is not of the form key=value"), FORM);
                return None;
            };
            match (key, value) {
                ("host", host_name) if !host_name.is_empty() => host = Some(host_name.to_owned()),
                ("port", number) => match number.parse() {
                    Ok(number) if number != 0 => port = number,
                    _ => problem(self, format!("`{number}` is not a port"), FORM),
                },
                ("user", name) => user = Some(name.to_owned()),
                ("dbname", name) => database = Some(name.to_owned()),
                ("sslmode", mode) => match postgres_tls(mode) {
                    Some(mode) => tls = mode,
                    None => {
                        let help =
                            "one of disable, allow, prefer, require, verify-ca and verify-full";
                        problem(self, format!("`{mode}` is not an sslmode"), help);
                    }
                },
                ("password", _) => problem(
                    self,
                    "a connection string must not carry a password".to_owned(),
                    "write `password: {file: …}` next to the members",
                ),
                (key, _) => problem(self, format!("unknown connection parameter `{key}`"), FORM),
            }
        }

        let (Some(host), Some(user)) = (host, user) else {
            problem(
                self,
                "a PostgreSQL server needs `host` and `user`".to_owned(),
                FORM,
            );
            return None;
        };

        let database = database.unwrap_or_else(|| "postgres".to_owned());
        Some(Endpoint::Postgres(DatabaseTarget {
            address: HostPort { host, port },
            user,
            database,
            tls,
        }))
    }
}

fn postgres_tls(mode: &str) -> Option<PostgresTls> {
    Some(match mode {
        "disable" => PostgresTls::Disable,
        "allow" => PostgresTls::Allow,
        "prefer" => PostgresTls::Prefer,
        "require" => PostgresTls::Require,
        "verify-ca" => PostgresTls::VerifyCa,
        "verify-full" => PostgresTls::VerifyFull,
        _ => return None,
    })
}
