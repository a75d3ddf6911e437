//! Turns the types of `spec` into a [`Config`]: names resolve to ids, texts become values, limits
//! apply.
//!
//! Binding records each error and continues. A name that was declared but could not be read is not
//! reported again where it is used.

mod agents;
mod api;
mod calendars;
mod channels;
mod checks;
mod clusters;
mod confirm;
mod countries;
mod database_host;
mod digests;
mod dns_options;
mod dnssec;
mod environment;
mod failover_after;
mod geo;
mod global_services;
mod include;
mod layers;
mod listen;
mod load;
mod outbound_proxy;
mod pgbouncer;
mod policies;
mod pools;
mod records;
mod reload_guard;
mod replication_mode;
mod returns;
mod salvage;
mod schedule;
mod services;
mod sites;
mod steering;
mod systems;
mod unmeasured_regions;
mod values;
mod workflows;
mod zone_sources;
mod zones;

pub use agents::parse_bus;
pub use confirm::{CurrentFiles, parse_confirmed};
pub use database_host::{
    CopyMethod, DatabaseHost, HostProduct, MysqlHost, PostgresHost, parse_database_host,
};
pub use environment::Environment;
pub use global_services::declared_service;
pub(crate) use include::INCLUDED_KEYS;
pub use include::ReadDirectory;
pub use pgbouncer::{PgBouncer, parse_pgbouncer};
pub use salvage::{StateLocation, control_socket, readable_part, state_location};
pub use sites::SiteList;
pub(crate) use sites::{OF_THE_SITE, SAME_AT_ALL_SITES};
pub use values::{InvalidValue, parse_host_port, parse_status, parse_url};

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::PoolId;
use pointsman_base::{
    CheckId, ClusterId, Diagnostics, GroupId, Index, Named, RegionId, SecretRef, ServiceId,
    SourceSpan, SourceText, nearest,
};
use pointsman_wire::Name;

use self::include::Included;
use super::BlankKey;
use super::read::{Entries, Placed, read};
use super::spec;
use super::yaml::{self, Node, Value};
use crate::location::Location;
use crate::model::Pool;
use crate::model::{
    Alertmanager, Check, Cluster, Config, DnsLimits, Exposed, Group, Kubernetes, Layers, Mode,
    Region, Schedule, Service, ServiceDigest, is_workload,
};

/// Reads a configuration file that includes no directories.
///
/// # Errors
/// All errors in the file. On success, warnings are returned with the configuration.
pub fn parse(
    source: &Arc<SourceText>,
    environment: &Environment,
) -> Result<(Config, Diagnostics), Diagnostics> {
    parse_with(source, environment, &mut |_| {
        Err("`include` is not available here".to_owned())
    })
}

/// Reads a configuration file and the directories that it includes.
///
/// # Errors
/// All errors in the files. On success, warnings are returned with the configuration.
pub fn parse_with(
    source: &Arc<SourceText>,
    environment: &Environment,
    read_directory: &mut ReadDirectory<'_>,
) -> Result<(Config, Diagnostics), Diagnostics> {
    parse_edited(source, environment, read_directory, |_| {})
}

/// [`parse_with`], where `edit` may change this site's complete tree before it is read.
fn parse_edited(
    source: &Arc<SourceText>,
    environment: &Environment,
    read_directory: &mut ReadDirectory<'_>,
    edit: impl FnOnce(&mut Node),
) -> Result<(Config, Diagnostics), Diagnostics> {
    let mut tree = yaml::parse(source)?;
    let mut diagnostics = yaml::tag_warnings(source);
    let mut blank_keys = BlankKey::all(&tree);
    let Some(mut included) =
        include::merge(&mut tree, environment, read_directory, &mut diagnostics)
    else {
        return Err(diagnostics.sorted());
    };

    blank_keys.append(&mut included.blank_keys);
    let observers = sites::observers(&tree);
    sites::choose(&mut tree, environment.site.as_deref(), &mut diagnostics);
    edit(&mut tree);
    let file: Option<spec::File> = read(&tree, &mut diagnostics);
    let config = file.map(|file| {
        for (required, example) in REQUIRED {
            if tree.get(required).is_none() {
                diagnostics
                    .error(&tree.place, format!("`{required}` is missing"))
                    .help(example);
            }
        }

        let mut binder = Binder::new(&tree, environment, &mut diagnostics);
        binder.digest = included.digest(source);
        binder.service_digests = digests::of_services(&tree);
        binder.included = included;
        Config {
            observers,
            blank_keys,
            ..binder.file(file)
        }
    });
    let (config, mut warnings) = diagnostics.unless_fatal(config)?;
    config
        .blank_keys
        .iter()
        .for_each(|key| key.warn(&mut warnings));
    Ok((config, warnings))
}

/// Required keys, each with an example. None of them has a safe default.
pub(crate) const REQUIRED: [(&str, &str); 4] = [
    ("version", "write `version: 1`"),
    (
        "mode",
        "write `mode: observe` (check and report), `answer` (serve DNS as well) or `act` (run \
         workflows as well)",
    ),
    (
        "site",
        "give this daemon's site a name, as in `site: {name: fra1}`, or with `--site fra1`",
    ),
    (
        "listen",
        "say where to serve, as in `listen: {dns: [\"0.0.0.0:53\"]}`",
    ),
];

/// Builds a configuration, part by part.
struct Binder<'a> {
    environment: &'a Environment,
    diagnostics: &'a mut Diagnostics,
    /// Names that the file declares, whether or not they could be read: (section, name).
    declared: HashSet<(&'static str, String)>,
    defaults: Schedule,
    /// The length of the sites' leases; `None` if they share no store.
    site_lease: Option<Duration>,
    /// The name of this site.
    site: String,
    /// What this site does.
    mode: Mode,
    /// Digest of the files.
    digest: u64,
    service_digests: HashMap<String, ServiceDigest>,
    included: Included,
    /// Where relative paths start, in the file whose part is being bound.
    directory: PathBuf,
    clusters: Named<ClusterId, Cluster>,
    groups: Named<GroupId, Group>,
    regions: Named<RegionId, Region>,
    checks: Named<CheckId, Check>,
    /// The highest number that was appended to each name of a check.
    check_numbers: HashMap<String, u32>,
    services: Named<ServiceId, Service>,
    pools: Named<PoolId, Arc<Pool>>,
    /// The pools that no service has used yet.
    unused_pools: BTreeMap<String, Placed<spec::Pool>>,
    alertmanagers: BTreeMap<String, Alertmanager>,
    /// The references to secrets that were found so far.
    secrets: RefCell<Vec<SecretRef>>,
    /// Zones that allow transfers but do not set `dynamic_names`.
    zones_without_dynamic_names: Vec<Name>,
    /// Regions that have neither checks nor pools.
    unchecked_regions: Vec<(RegionId, SourceSpan)>,
    /// The host names to which the checks of regions connect.
    checked_hosts: Vec<(Name, SourceSpan)>,
    /// See [`Config::disabled`].
    disabled: BTreeSet<(ServiceId, RegionId)>,
    /// See [`Config::team_only_channels`].
    team_only_channels: BTreeSet<String>,
    /// Kubernetes objects whose addresses services return.
    exposed: BTreeMap<Name, Exposed>,
}

impl<'a> Binder<'a> {
    fn new(tree: &Node, environment: &'a Environment, diagnostics: &'a mut Diagnostics) -> Self {
        let mut declared = HashSet::new();
        for section in [
            "clusters",
            "regions",
            "services",
            "pools",
            "keys",
            "alertmanagers",
        ] {
            for key in tree.get(section).into_iter().flat_map(Node::keys) {
                declared.insert((section, key.text.clone()));
            }
        }

        if let Some(Node {
            value: Value::Map(regions),
            ..
        }) = tree.get("regions")
        {
            let has_value = |node: &Node| !matches!(node.value, Value::Null);
            let sized = regions
                .iter()
                .filter(|(_, region)| region.get("capacity").is_some_and(has_value));
            declared.extend(sized.map(|(key, _)| ("regions.capacity", key.text.clone())));
        }

        let roles = tree.get("api").and_then(|api| api.get("roles"));
        declared.extend(
            roles
                .into_iter()
                .flat_map(Node::keys)
                .map(|key| ("api.roles", key.text.clone())),
        );
        Self {
            environment,
            diagnostics,
            declared,
            defaults: Schedule::DEFAULT,
            site_lease: None,
            site: String::new(),
            mode: Mode::Observe,
            digest: 0,
            service_digests: HashMap::new(),
            unchecked_regions: Vec::new(),
            checked_hosts: Vec::new(),
            disabled: BTreeSet::new(),
            team_only_channels: BTreeSet::new(),
            included: Included::default(),
            directory: environment.directory.clone(),
            clusters: Named::default(),
            groups: Named::default(),
            regions: Named::default(),
            checks: Named::default(),
            check_numbers: HashMap::new(),
            services: Named::default(),
            pools: Named::default(),
            unused_pools: BTreeMap::new(),
            alertmanagers: BTreeMap::new(),
            secrets: RefCell::default(),
            zones_without_dynamic_names: Vec::new(),
            exposed: BTreeMap::new(),
        }
    }

    fn file(&mut self, file: spec::File) -> Config {
        if let Some(version) = file.version.filter(|version| version.value != 1) {
            self.diagnostics
                .error(
                    &version.place,
                    format!("this program reads version 1, not {}", version.value),
                )
                .help("write `version: 1`");
        }

        let site_place = file.site.as_ref().map(|site| site.name.place.clone());
        let sites = file.sites.map(|sites| self.site_list(sites));
        let (site, sites) = file
            .site
            .map_or_else(Default::default, |site| self.site(site, sites));
        self.site.clone_from(&site.name);
        let tls = file.tls.map(|tls| self.certificate(tls));
        let listen = file
            .listen
            .as_ref()
            .map_or_else(Default::default, |listen| self.listen(listen, tls.as_ref()));
        let dns = self.dns(&file.dns);
        let dns_options = self.dns_options(&file.dns);
        let resolvers = self.resolvers(&file.dns);
        let geo = self.geo(file.geo);
        let store = self.store(file.store);
        self.mode = file.mode.unwrap_or(Mode::Observe);
        self.site_lease = store.etcd.as_ref().map(|etcd| etcd.lease);
        let keys = self.keys(file.keys);
        let names: Vec<String> = sites.iter().map(|site| site.name.value.clone()).collect();
        let zones = self.zones(file.zones, &keys, &names, &store);
        self.dnssec_on_many_sites(&zones, &names, &store);
        self.reject_per_check_keys(&file.defaults.check);
        self.defaults = self.schedule(
            &file.defaults.check,
            &file.defaults.check.place,
            Schedule::DEFAULT,
        );

        // Regions first, by name alone: clusters and regions refer to each other.
        self.region_names(&file.regions);
        let (sites, located) = self.located(sites);
        let evidence = self.evidence(file.evidence, &sites, &located, &store);
        for (name, cluster) in file.clusters.0 {
            self.in_file_of(&cluster.place.clone(), |binder| {
                binder.add_cluster(name, cluster);
            });
        }

        let alertmanagers = self.alertmanagers(file.alertmanagers);
        self.region_layers(file.regions, &file.services);
        let self_check = file.self_check.and_then(|spec| self.self_check(spec));
        let reload_guard = self.reload_guard(&file.reload_guard);
        self.declare_pools(file.pools);
        self.services(file.services, &zones);
        self.warn_of_unused_pools();
        self.warn_of_unchecked_regions();
        self.warn_of_steered_targets();
        if let Some(listen) = &file.listen {
            self.warn_of_unused_serving(listen, sites.len());
        }

        let global_services = file
            .global_services
            .map(|spec| self.global_services(&spec, &zones));
        self.check_counted_services(&file.dns);
        self.warn_of_unused_lag_bounds();
        self.refuse_checks_of_stopped_sentinels();
        self.warn_of_unused_alertmanagers(&alertmanagers);
        self.dynamic_names(&zones);
        if let Some(place) = site_place {
            self.warn_of_probe_overload(&place, site.probes_max);
        }

        let declared_channels = Vec::from_iter(file.channels.iter().map(|(name, _)| name.clone()));
        self.team_only_channels = self.find_team_only_channels(&file.channels);
        let workflows = self.workflows(file.workflows, &declared_channels);
        let api = self.api(file.api, file.listen.as_ref());
        let agents = self.agents(file.agents, &store);
        let aliases = self.aliases(file.aliases);
        let subscriptions = file
            .channels
            .iter()
            .filter_map(|(name, channel)| Some((name.value.clone(), channel.subscription()?)))
            .collect();
        let channels = self.channels(file.channels);
        let traces = file.traces.as_ref().and_then(|traces| self.hook(traces));
        let outbound_proxy = file
            .outbound_proxy
            .and_then(|proxy| self.outbound_proxy(proxy));
        let console_url = file
            .console_url
            .as_ref()
            .and_then(|url| self.console_url(url));
        Config {
            // The key is required, but may be blank.
            mode: self.mode,
            site,
            sites,
            site_regions: located,
            observers: Vec::new(),
            evidence,
            listen,
            tls,
            api,
            dns,
            dns_options,
            resolvers,
            missing_name: file.dns.missing_name,
            exposed: std::mem::take(&mut self.exposed),
            zones,
            keys,
            geo,
            clusters: std::mem::take(&mut self.clusters),
            groups: std::mem::take(&mut self.groups),
            alertmanagers: std::mem::take(&mut self.alertmanagers),
            regions: std::mem::take(&mut self.regions),
            checks: std::mem::take(&mut self.checks),
            self_check,
            follow: file.follow,
            reload_guard,
            services: std::mem::take(&mut self.services),
            pools: std::mem::take(&mut self.pools),
            disabled: std::mem::take(&mut self.disabled),
            global_services,
            workflows,
            scopes: Default::default(),
            teams: self.included.teams(),
            channel_teams: self.channel_teams(&declared_channels),
            general_channels: self.default_channels(&declared_channels, None),
            agents,
            aliases,
            channels,
            subscriptions,
            team_only_channels: std::mem::take(&mut self.team_only_channels),
            traces,
            console_url,
            outbound_proxy,
            secrets: self.secrets.take(),
            blank_keys: Vec::new(),
            suspended: Vec::new(),
            store,
            digest: self.digest,
        }
    }

    fn dns(&mut self, dns: &spec::Dns) -> DnsLimits {
        DnsLimits {
            udp_threads: self.within(
                &dns.udp_threads,
                1..=256,
                self.environment.processors.clamp(1, 256),
            ),
            tcp_connections_max: self.within(&dns.tcp_connections_max, 1..=100_000, 1000),
            tcp_connections_per_client_max: self.within(
                &dns.tcp_connections_per_client_max,
                1..=100_000,
                20,
            ),
            tcp_idle: dns.tcp_idle.map_or(Duration::from_secs(10), |span| span.0),
            open_after: dns
                .open_after
                .map_or(Duration::from_secs(10), |span| span.0),
        }
    }

    fn within(
        &mut self,
        value: &Option<Placed<usize>>,
        allowed: std::ops::RangeInclusive<usize>,
        default: usize,
    ) -> usize {
        let Some(value) = value else { return default };
        if !allowed.contains(&value.value) {
            let low = allowed.start();
            let high = allowed.end();
            self.diagnostics.error(
                &value.place,
                format!("{} is not between {low} and {high}", value.value),
            );
            return default;
        }

        value.value
    }

    fn region_names(&mut self, regions: &Entries<spec::Region>) {
        for (name, region) in regions.iter() {
            self.validate_name(name, "a region");
            let region = Region {
                location: region
                    .location
                    .as_ref()
                    .map(|location| self.location(location)),
                capacity: region.capacity,
                load: None,
                capacity_hook: region
                    .capacity_hook
                    .as_ref()
                    .and_then(|hook| self.hook(hook)),
                kubernetes: region
                    .kubernetes
                    .as_ref()
                    .map(|cluster| self.kubernetes(cluster, region)),
                layers: Layers::new(),
                place: name.place.clone(),
            };
            if self.regions.push(name, region).is_err() {
                self.diagnostics.error(&name.place, "too many regions");
            }
        }
    }

    fn kubernetes(
        &mut self,
        cluster: &Placed<spec::Kubernetes>,
        region: &spec::Region,
    ) -> Kubernetes {
        if region.capacity_hook.is_some() {
            self.diagnostics
                .error(
                    &cluster.place,
                    "capacity comes from `kubernetes` or from a `capacity_hook`, not from both",
                )
                .help("drop one of them; a stage can have a `hook` of its own");
        }

        for (name, _) in cluster
            .replicas
            .iter()
            .filter(|(name, _)| !is_workload(&name.value))
        {
            self.diagnostics
                .error(
                    &name.place,
                    format!("`{}` is not a workload that can be scaled", name.value),
                )
                .help("write it like `deployment/web`, `statefulset/cart` or `rollout/api`");
        }

        let fits = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        if let Some(name) = cluster
            .namespace
            .as_ref()
            .filter(|name| !name.value.bytes().all(fits))
        {
            self.diagnostics
                .error(
                    &name.place,
                    format!("`{}` cannot name a namespace", name.value),
                )
                .help("it consists of lower-case letters, digits and `-`");
        }

        Kubernetes {
            kubeconfig: cluster.kubeconfig.clone().map(|place| self.secret(place)),
            context: cluster.context.clone(),
            namespace: cluster.namespace.as_ref().map(|name| name.value.clone()),
            replicas: cluster
                .replicas
                .iter()
                .map(|(name, count)| (name.value.clone(), *count))
                .collect(),
        }
    }

    fn region_layers(&mut self, regions: Entries<spec::Region>, services: &Entries<spec::Service>) {
        let answers = services
            .iter()
            .flat_map(|(_, service)| service.answers.iter());
        let pooled: HashSet<_> = answers
            .filter(|(_, it)| it.pool.is_some())
            .map(|(region, _)| &region.value)
            .collect();
        for (name, region) in regions.0 {
            let Some(id) = self.regions.id(&name) else {
                continue;
            };

            let errors_before = self.diagnostics.errors();
            self.regions[id].layers = self.layers(None, id, region.layers);

            // If a check had an error, a warning about missing checks would be misleading.
            if self.diagnostics.errors() == errors_before
                && !pooled.contains(&name.value)
                && !self.regions[id]
                    .layers
                    .values()
                    .any(|layer| !layer.votes.is_empty())
            {
                self.unchecked_regions.push((id, name.place.clone()));
            }

            self.regions[id].load = region.load.and_then(|load| self.load(id, load));
        }
    }

    fn location(&mut self, location: &Placed<spec::Location>) -> Location {
        let spec::Location {
            latitude,
            longitude,
        } = location.value;
        if !(-90.0..=90.0).contains(&latitude) {
            self.diagnostics.error(
                &location.place,
                format!("latitude {latitude} is not between -90 and 90"),
            );
        }

        if !(-180.0..=180.0).contains(&longitude) {
            self.diagnostics.error(
                &location.place,
                format!("longitude {longitude} is not between -180 and 180"),
            );
        }

        Location {
            latitude,
            longitude,
        }
    }

    // ── names ──

    fn region(&mut self, name: &Placed<String>) -> Option<RegionId> {
        let found = self.regions.id(&name.value);
        self.known(found, "regions", "region", name)
    }

    fn cluster(&mut self, name: &Placed<String>) -> Option<ClusterId> {
        let found = self.clusters.id(&name.value);
        self.known(found, "clusters", "cluster", name)
    }

    fn service(&mut self, name: &Placed<String>) -> Option<ServiceId> {
        let found = self.services.id(&name.value);
        self.known(found, "services", "service", name)
    }

    fn known<I: Index>(
        &mut self,
        found: Option<I>,
        section: &'static str,
        kind: &str,
        name: &Placed<String>,
    ) -> Option<I> {
        if found.is_none() && !self.declared.contains(&(section, name.value.clone())) {
            let names = self
                .declared
                .iter()
                .filter(|(in_section, _)| *in_section == section);
            let near = nearest(&name.value, names.map(|(_, name)| name.as_str()));
            let help = match near {
                Some(near) => format!("did you mean `{near}`?"),
                None => format!("declare it under `{section}:`"),
            };
            self.diagnostics
                .error(&name.place, format!("there is no {kind} `{}`", name.value))
                .help(help);
        }
        found
    }

    /// Names end up in metric labels, paths and commands: letters, digits, `-`, `_` and `.` only.
    fn validate_name(&mut self, name: &Placed<String>, what: &str) {
        let fine = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
        if name.value.is_empty() || name.value.len() > 63 || !name.value.bytes().all(fine) {
            self.diagnostics
                .error(&name.place, format!("`{}` cannot name {what}", name.value))
                .help("up to 63 letters, digits, `-`, `_` and `.`");
        }
    }

    fn path(&self, path: &Path) -> PathBuf {
        environment::normal(&self.directory.join(path))
    }

    /// Binds the part at `place`, whose relative paths start at the directory of its own file.
    fn in_file_of<T>(&mut self, place: &SourceSpan, bind: impl FnOnce(&mut Self) -> T) -> T {
        let own = self
            .included
            .directory_of(place)
            .unwrap_or(&self.environment.directory)
            .to_owned();
        let outer = std::mem::replace(&mut self.directory, own);
        let bound = bind(self);
        self.directory = outer;
        bound
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Failback, Policy, SwitchedBy};

    fn load(text: &str) -> Result<(Config, Diagnostics), Diagnostics> {
        let environment = Environment {
            directory: "/etc/pointsman".into(),
            state: None,
            runtime: None,
            processors: 2,
            site: None,
        };
        parse(&SourceText::new("pointsman.yaml", text), &environment)
    }

    fn example() -> String {
        std::fs::read_to_string(pointsman_test_support::repository().join("config/pointsman.yaml"))
            .unwrap()
    }

    fn messages(result: Result<(Config, Diagnostics), Diagnostics>) -> Vec<String> {
        result
            .map_or_else(|diagnostics| diagnostics, |(_, warnings)| warnings)
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    #[test]
    fn the_timers_of_a_database_follow_from_failover_after_if_it_is_valid() {
        let text = |system: &str, members: &str, keys: &str| {
            format!(
                "version: 1\nmode: observe\nsite: {{name: fra1}}\nlisten: {{dns: ['127.0.0.1:53']}}\n\
                 store: {{etcd: {{endpoints: ['http://127.0.0.1:2379']}}}}\n\
                 regions: {{eu: {{layers: {{quorum: [db]}}}}}}\n\
                 clusters: {{db: {{{system}: {{across: {{eu: [{members}]}}, {keys}}}}}}}"
            )
        };
        let postgres = |keys| load(&text("postgres", "host=a user=u", keys));

        let (config, _) = postgres("failover_after: 10s").unwrap();
        let database = config.clusters.get("db").unwrap();
        let timers = [
            database.schedule.interval,
            database.time_to_truth,
            database.guard_lease(crate::DEFAULT_STOP_TIME),
        ];
        assert_eq!(timers.map(|it| it.as_secs()), [2, 12, 18]);
        assert!(postgres("failover_after: 7s").is_ok());

        let refusals = [
            (postgres("failover_after: 6s"), "must be at least 7"),
            (postgres("failover_after: 2h"), "between 1s and 1h"),
            (
                postgres("failover_after: 10s, time_to_truth: 5s"),
                "replaces",
            ),
            (
                load(&text("etcd", "'http://a:2379'", "failover_after: 10s")),
                "does not apply",
            ),
        ];
        for (result, expected) in refusals {
            let printed = result.map(drop).unwrap_err().render(false);
            assert!(printed.contains(expected), "{printed}");
        }
    }

    #[test]
    fn patroni_gets_the_time_for_an_election_within_a_region() {
        for (second, patroni, seconds) in [
            (", host=c user=u", ", patroni: {}", 45),
            (", host=c user=u", ", patroni: {}, time_to_truth: 20s", 20),
            ("", ", patroni: {}", 10),
            (", host=c user=u", ", patroni: {spans_regions: true}", 10),
            (", host=c user=u", "", 10),
        ] {
            let text = format!(
                "version: 1\nmode: observe\nsite: {{name: fra1}}\n\
                 listen: {{dns: ['127.0.0.1:53']}}\n\
                 regions: {{eu: {{layers: {{quorum: [db]}}}}, us: {{layers: {{quorum: [db]}}}}}}\n\
                 clusters: {{db: {{postgres: {{across: {{eu: [host=a user=u], us: [host=b \
                 user=u{second}]}}{patroni}}}}}}}"
            );
            let (config, _) = load(&text).unwrap();
            assert_eq!(
                config
                    .clusters
                    .get("db")
                    .unwrap()
                    .time_to_truth_max()
                    .as_secs(),
                seconds,
                "{text}"
            );
        }
    }

    #[test]
    fn the_example_loads_unchanged() {
        let (config, warnings) =
            load(&example()).unwrap_or_else(|diagnostics| panic!("{}", diagnostics.render(false)));
        assert!(warnings.is_empty(), "{}", warnings.render(false));
        let names: Vec<_> = config.groups.names().collect();
        assert_eq!(
            names,
            ["sessions/eu-west", "sessions/us-east", "petstore-db"]
        );
        let checks: Vec<_> = config.checks.names().collect();
        assert_eq!(
            checks[..3],
            [
                "eu-west/reach/tcp",
                "eu-west/service/http",
                "eu-west/quorum/sessions"
            ]
        );
        let petstore = config.services.get("petstore").unwrap();
        assert_eq!(
            (petstore.switched_by, petstore.failback),
            (SwitchedBy::Workflow, Failback::Manual)
        );
        assert!(matches!(&petstore.policy, Policy::Failover(parts) if parts.len() == 2));
        assert_eq!(config.state_directory(), Path::new("/etc/pointsman/state"));
    }

    #[test]
    fn the_control_socket_is_found_in_a_file_with_errors() {
        let environment = Environment {
            directory: "/etc/pointsman".into(),
            state: None,
            runtime: None,
            processors: 2,
            site: None,
        };
        for (text, found) in [
            (
                "a: [\nlisten:\n  dns: []\n\n# here\n  control: x.sock\nregions: {{{\n",
                Some("x.sock"),
            ),
            ("listen: {control: x.sock}", Some("x.sock")),
            (
                "listen:\n  dns: []\nb: {control: y.sock}\nc: [\n",
                Some("control.sock"),
            ),
            ("{listen: {control: x.sock}}", Some("x.sock")),
            (
                "base: &base {control: x.sock}\nlisten: *base\n",
                Some("x.sock"),
            ),
            ("listen: {control: [\nb: 1\n", None),
        ] {
            let socket = control_socket(&SourceText::new("c.yaml", text), &environment).ok();
            assert_eq!(
                socket,
                found.map(|found| Path::new("/etc/pointsman").join(found)),
                "{text}"
            );
        }
    }

    /// With `ProtectSystem=strict` in the systemd unit, the daemon can write nowhere else.
    #[test]
    fn the_example_keeps_its_state_where_the_unit_has_a_directory_for_it() {
        let state = Path::new("/var/lib/pointsman");
        let runtime = Path::new("/run/pointsman");
        let environment = Environment {
            directory: "/etc/pointsman".into(),
            state: Some(state.into()),
            runtime: Some(runtime.into()),
            processors: 2,
            site: None,
        };
        let (config, _) =
            parse(&SourceText::new("pointsman.yaml", example()), &environment).unwrap();
        assert_eq!(config.state_directory(), state);
        assert_eq!(config.listen.control, runtime.join("control.sock"));
    }

    #[test]
    fn https_records_alone_leave_most_clients_without_an_address() {
        let addresses = "us-east: {a: [198.51.100.10], aaaa: [\"2001:db8:1::10\"]}";
        let with = |records: &str| {
            messages(load(
                &example().replace(addresses, &format!("us-east: {{{records}}}")),
            ))
        };
        let warned = |records: &str| {
            with(records)
                .iter()
                .any(|one| one.contains("A and AAAA queries get an empty answer"))
        };
        assert!(warned(r#"https: ["0 shop.cdn.example."]"#));
        assert!(!warned(r#"https: ["1 . alpn=h2"], a: [198.51.100.10]"#));
    }

    #[test]
    fn all_errors_are_reported_together_without_duplicates() {
        let text = example()
            .replace("mode: act ", "mode: acting ")
            .replace(
                "reach:   [{tcp: {address: \"127.0.0.1:9001\"}}]",
                "reach: [{tpc: {address: \"127.0.0.1:9001\"}}]",
            )
            .replace(
                "[200]}}]\n      quorum:  [sessions]\n  us-east",
                "[20]}}]\n      quorum:  [session]\n  us-east",
            )
            .replace("a: [198.51.100.10]", "a: [198.51.100.300]")
            .replace("interval: 5s", "interval: 5")
            .replace("turns: [no_quorum, unreachable]", "turns: [unknown]")
            .replace(
                "failover: [eu-west, us-east]}\n    switched_by",
                "failover: [eu-west, us-esat]}\n    switched_by",
            );
        let found = messages(load(&text));
        let expected = [
            ("unknown kind `acting`", "`observe`, `answer`, `act`"),
            ("`5` has no unit", "write 5s"),
            ("unknown kind `tpc`", "did you mean `tcp`?"),
            ("`20` is not a status code", "200-299"),
            ("there is no cluster `session`", "did you mean `sessions`?"),
            ("`198.51.100.300` is not an IPv4 address", ""),
            ("there is no region `us-esat`", "did you mean `us-east`?"),
            ("region `us-east` is not in the policy", ""),
            ("cannot start on `unknown`", "no_quorum"),
        ];
        for (what, hint) in &expected {
            let hits: Vec<_> = found
                .iter()
                .filter(|message| message.contains(what))
                .collect();
            assert_eq!(hits.len(), 1, "{what}: {found:#?}");
            assert!(hits[0].contains(hint), "{hits:?}");
            assert!(hits[0].starts_with("pointsman.yaml:"), "{hits:?}");
        }

        assert_eq!(found.len(), expected.len(), "{found:#?}");
    }

    #[test]
    fn takes_every_sslmode_and_keeps_what_was_stored() {
        use crate::PostgresTls::{self, Allow, Disable, Prefer, Require, VerifyCa, VerifyFull};
        use crate::{Endpoint, Member};
        for (mode, tls, stored) in [
            ("disable", Disable, "\"disable\""),
            ("allow", Allow, "\"allow\""),
            ("prefer", Prefer, "\"prefer\""),
            ("require", Require, "\"encrypt\""),
            ("verify-ca", VerifyCa, "\"verify_ca\""),
            // As the first release stored it.
            ("verify-full", VerifyFull, "\"require\""),
        ] {
            let text = example().replace(
                "user=pointsman\"]",
                &format!("user=pointsman sslmode={mode}\"]"),
            );
            let (config, _) = load(&text).unwrap_or_else(|wrong| panic!("{wrong}"));
            let mut members = config.groups.values().flat_map(|group| &group.members);
            let is_so = |member: &Member| matches!(&member.endpoint, Endpoint::Postgres(target) if target.tls == tls);
            assert!(members.any(is_so), "{mode}");
            assert_eq!(serde_json::to_string(&tls).unwrap(), stored);
            assert_eq!(serde_json::from_str::<PostgresTls>(stored).unwrap(), tls);
        }
    }

    #[test]
    fn refuses_what_would_be_dangerous() {
        for (from, to, complaint) in [
            (
                "failback: manual",
                "failback: {auto: {after: 1m}}",
                "cannot fail back automatically",
            ),
            (
                "user=pointsman\"], us",
                "user=pointsman password=x\"], us",
                "must not carry a password",
            ),
            (
                "user=pointsman\"], us",
                "user=pointsman sslmode=verify\"], us",
                "`verify` is not an sslmode",
            ),
            (
                "timeout: 2s",
                "timeout: 7s",
                "does not fit into an interval",
            ),
            (
                "turns: [no_quorum, ",
                "turns: [healthy, ",
                "both on a loss and on a return",
            ),
            ("sites: [fra1]", "sites: [ams1]", "does not list `fra1`"),
            ("aaaa: [\"2001:db8::10\"]}", "aaaa: []}", ""),
            (
                "{a: [192.0.2.10], aaaa: [\"2001:db8::10\"]}",
                "{}",
                "gives no records",
            ),
            (
                "ttl: {max: 60s}\n    all",
                "ttl: {min: 90s, max: 60s}\n    all",
                "`max` is below `min`",
            ),
            (
                "names: [petstore.gtm.example.com]",
                "names: [petstore.example.com]",
                "is in none of the zones",
            ),
            (
                "names: [petstore.gtm.example.com]",
                "names: [storefront.gtm.example.com]",
                "already belongs",
            ),
        ] {
            let text = example().replacen(from, to, 1);
            assert_ne!(text, example(), "{from}");
            let found = messages(load(&text));
            let hit = found
                .iter()
                .any(|message| !complaint.is_empty() && message.contains(complaint));
            assert_eq!(hit, !complaint.is_empty(), "{to}: {found:#?}");
        }
    }
}
