//! The layout that a seed chooses, and the configuration files for it.

use std::fmt;

pub const REGIONS: [&str; 3] = ["east", "west", "north"];
/// The name that clients ask for.
pub const SERVICE_NAME: &str = "shop.gtm.example.com";
/// `maximum_lag_time_on_failover`, in seconds.
pub const MAXIMUM_LAG_TIME: f64 = 4.0;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Product {
    Postgres,
    Mariadb,
    Valkey,
    /// A Patroni cluster in each region.
    RegionalPatroni,
    /// One Patroni cluster over all regions.
    SpanningPatroni,
}

impl Product {
    pub fn has_patroni(self) -> bool {
        matches!(self, Self::RegionalPatroni | Self::SpanningPatroni)
    }

    pub fn is_postgres(self) -> bool {
        self == Self::Postgres || self.has_patroni()
    }

    /// Whether its servers are repaired by a `role: standby` stage. The test rebuilds the others
    /// itself.
    pub fn rejoins(self) -> bool {
        self != Self::SpanningPatroni
    }

    /// Whether that stage needs an agent on each server's host. `agent::Kit` describes each of
    /// these products.
    pub fn has_agents(self) -> bool {
        matches!(self, Self::Postgres | Self::Mariadb | Self::RegionalPatroni)
    }
}

/// Position of the workflow's stage with `role: reader`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReaderStage {
    Absent,
    First,
    Last,
}

/// A cluster with one database server in each region.
#[derive(Clone, Copy, Debug)]
pub struct Layout {
    pub product: Product,
    pub regions: usize,
    pub sites: usize,
    pub guards: bool,
    /// `unreachable_writer: promote` instead of `ask`.
    pub unattended: bool,
    pub reader: ReaderStage,
    /// `lost_commits: save` instead of `ask`.
    pub waives_approval: bool,
    /// Each region has a Sentinel for its Valkey server.
    pub sentinels: bool,
    /// PostgreSQL's standbys use slots, with `hot_standby_feedback`.
    pub slots: bool,
    /// MariaDB's first writer has semi-synchronous replication.
    pub semi_sync: bool,
}

impl Layout {
    pub fn of(seed: u64) -> Self {
        let mut random = fastrand::Rng::with_seed(seed);

        // Twelve consecutive seeds have every product. Patroni is rarer, because it needs several
        // times the CPU.
        let product = match seed % 12 {
            3 => Product::RegionalPatroni,
            8 => Product::SpanningPatroni,
            2 | 5 | 7 | 10 => Product::Mariadb,
            4 | 11 => Product::Valkey,
            _ => Product::Postgres,
        };

        let reader = match (product, random.u8(..5)) {
            (Product::SpanningPatroni, _) | (_, 0 | 1) => ReaderStage::Last,
            (_, 2) => ReaderStage::First,
            _ => ReaderStage::Absent,
        };
        Self {
            product,
            regions: random.usize(2..=3),
            sites: if random.u8(..5) == 0 { 3 } else { 1 },
            guards: random.u8(..4) == 0 && matches!(product, Product::Postgres | Product::Mariadb),
            unattended: random.bool() && product != Product::SpanningPatroni,
            reader,
            waives_approval: random.bool(),
            sentinels: seed % 12 == 11,
            slots: matches!(seed % 12, 1 | 6),
            semi_sync: matches!(seed % 12, 2 | 7),
        }
    }

    /// Whether the sites keep their state in etcd.
    pub fn shares_store(self) -> bool {
        self.sites > 1 || self.guards
    }

    /// Whether a replaced writer rejoins as soon as it is back, while the faults continue.
    /// Otherwise the operator starts every rejoin.
    pub fn triggers_rejoins(self) -> bool {
        self.product.rejoins() && self.unattended && self.waives_approval
    }

    // The hosts of the network are, in this order: the regions, the sites, etcd, and the test
    // itself.

    pub fn site_host(self, site: usize) -> usize {
        self.regions + site
    }

    pub fn store_host(self) -> usize {
        self.regions + self.sites
    }

    pub fn test_host(self) -> usize {
        self.store_host() + 1
    }

    /// The properties by which rounds are counted.
    pub fn properties(self) -> Vec<String> {
        vec![
            format!("product: {:?}", self.product),
            format!("regions: {}", self.regions),
            format!("sites: {}", self.sites),
            format!("guards: {}", self.guards),
            format!("sentinels: {}", self.sentinels),
            format!("slots: {}", self.slots),
            format!("semi-synchronous: {}", self.semi_sync),
            format!("unattended: {}", self.unattended),
            format!("reader: {:?}", self.reader),
            format!("rejoins by trigger: {}", self.triggers_rejoins()),
        ]
    }

    /// The text of `pointsman.yaml`. `address` gives a host's address, `store` is the URL of the
    /// sites' etcd, and `agents` has the entry of each region's agent.
    pub fn configuration(
        self,
        address: impl Fn(usize) -> String,
        store: Option<&str>,
        agents: &[String],
    ) -> String {
        let each = |entry: &dyn Fn(&str, String) -> String| {
            let entries = (0..self.regions).map(|region| entry(REGIONS[region], address(region)));
            entries.collect::<Vec<_>>().join(", ")
        };
        let policy = if self.unattended { "promote" } else { "ask" };
        let bounds = format!(
            "unreachable_writer: {policy}, maximum_lag_time_on_failover: {MAXIMUM_LAG_TIME}s"
        );
        let (kind, options) = match self.product {
            Product::Postgres => ("postgres", bounds),
            Product::Valkey if self.sentinels => {
                let group = "auth_pass: {file: password}, addresses:";
                let groups = each(&|region, host| {
                    format!("{region}: {{auth_user: sentinel-{region}, {group} ['{host}:26379']}}")
                });
                let sentinels = format!("{{master: shop, down_after: 1s, regions: {{{groups}}}}}");
                (
                    "redis",
                    format!("{bounds}, password: {{file: password}}, sentinels: {sentinels}"),
                )
            }
            Product::Valkey => ("redis", format!("{bounds}, password: {{file: password}}")),
            Product::RegionalPatroni => ("postgres", format!("{bounds}, patroni: {{}}")),
            Product::SpanningPatroni => ("postgres", "patroni: {spans_regions: true}".to_owned()),
            Product::Mariadb => (
                "mysql",
                format!(
                    "{bounds}, user: pointsman, proof: {{user: app}}, replication: {{user: repl, \
                     password: {{file: replica.password}}}}"
                ),
            ),
        };

        let members = each(&|region, host| match self.product {
            Product::Mariadb => format!("{region}: ['{host}:3306']"),
            Product::Valkey => format!("{region}: ['{host}:6379']"),
            _ => format!("{region}: ['host={host} user=pointsman']"),
        });
        let regions = each(&|region, host| {
            format!(
                "{region}: {{layers: {{reach: [{{tcp: {{address: '{host}:80'}}}}], quorum: \
                 [db]}}}}"
            )
        });
        let order = each(&|region, _| region.to_owned());
        let answers = each(&|region, host| format!("{region}: {host}"));
        let triggers = each(&|region, _| {
            format!("{{region: {region}, turns: [no_quorum, unreachable], for: 1s, cooldown: 0s}}")
        });
        let sites = (0..self.sites)
            .map(|site| format!("site{site}"))
            .collect::<Vec<_>>()
            .join(", ");
        let sites = if self.sites == 1 {
            "site: {name: site0}".to_owned()
        } else {
            format!("sites: [{sites}]")
        };
        let etcd = store.map_or_else(String::new, |url| {
            format!(", etcd: {{endpoints: ['{url}'], lease: 3s}}")
        });
        let agents = agents
            .iter()
            .zip(REGIONS)
            .map(|(entry, region)| format!("db-{region}: {entry}"));
        let agents = agents.collect::<Vec<_>>().join(", ");
        let hold_down = if self.triggers_rejoins() { "1s" } else { "1h" };
        let returns =
            each(&|region, _| format!("{{region: {region}, returns: db, for: {hold_down}}}"));
        let rejoin = self
            .product
            .rejoins()
            .then(|| format!(", {{file: rejoin.yaml, when: [{returns}]}}"));
        let rejoin = rejoin.unwrap_or_default();
        let channel = address(self.test_host());
        format!(
            "version: 1
mode: act
{sites}
listen: {{dns: ['127.0.0.1:53'], control: control.sock}}
dns: {{open_after: 2s}}
zones: [{{name: gtm.example.com, file: gtm.example.com.zone}}]
store: {{embedded: {{path: state}}{etcd}}}
defaults: {{check: {{interval: 2s, timeout: 1500ms, fall: 2, rise: 1, retry_interval: 300ms}}}}
clusters: {{db: {{{kind}: {{across: {{{members}}}, time_to_truth: 2s, silent_means: no_quorum, {options}}}}}}}
regions: {{{regions}}}
services:
  shop: {{names: [{SERVICE_NAME}], policy: {{failover: [{order}]}}, switched_by: workflow, ttl: 5s, answers: {{{answers}}}}}
agents: {{{agents}}}
workflows: [{{file: failover.yaml, when: [{triggers}]}}{rejoin}]
channels: {{on-call: {{webhook: {{url: 'http://{channel}:80/'}}}}}}
"
        )
    }

    /// The text of `failover.yaml`.
    pub fn workflow(self) -> String {
        let reader = |position| {
            if self.reader == position {
                "  demote: {agent: database, spec: {cluster: db, role: reader}}\n"
            } else {
                ""
            }
        };
        format!(
            "version: 1
defaults: {{timeout: 3m, attempt_timeout: 25s, retry: {{max_attempts: 3}}}}
stages:
{}  promote: {{agent: database, spec: {{cluster: db, role: writer}}}}
  dial: {{agent: dial, spec: {{service: shop}}}}
{}",
            reader(ReaderStage::First),
            reader(ReaderStage::Last)
        )
    }

    /// The text of `rejoin.yaml`.
    pub fn rejoin_workflow(self) -> String {
        let policy = if self.waives_approval { "save" } else { "ask" };
        let place = if self.product.has_agents() {
            "\n    runs_on: 'db-${activate}'"
        } else {
            ""
        };
        format!(
            "version: 1
stages:
  rejoin:
    agent: database{place}
    timeout: 10m
    attempt_timeout: 2m
    retry: {{max_attempts: 15, initial_interval: 500ms, max_interval: 2s}}
    spec: {{cluster: db, role: standby, lost_commits: {policy}}}
"
        )
    }
}

impl fmt::Display for Layout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            product,
            regions,
            sites,
            reader,
            ..
        } = self;
        let guards = if self.guards { ", guards" } else { "" };
        let sentinels = if self.sentinels {
            " with Sentinels"
        } else {
            ""
        };
        let policy = if self.unattended { "promote" } else { "ask" };
        let trigger = if self.triggers_rejoins() {
            ", rejoins by trigger"
        } else {
            ""
        };
        write!(
            f,
            "{product:?}{sentinels}, {regions} regions, {sites} site(s){guards}, {policy}, reader \
             {reader:?}{trigger}"
        )
    }
}
