//! Makes configurations from random numbers, and reads them as the daemon would, but without files.

use std::collections::BTreeMap;
use std::sync::Arc;

use fastrand::Rng;
use pointsman_decide::Setup;
use pointsman_testbed::installation::load;

const REGIONS: [&str; 3] = ["fra", "ams", "nyc"];
/// Services that a dial may name: those of every variant of the configuration.
pub const SERVICES: [&str; 3] = ["shop", "ledger", "wallet"];
pub const WORKFLOWS: [&str; 2] = ["move", "shift"];
/// Number of configurations that a reload can switch to. The first one is used at the start and at
/// the end.
pub const VARIANTS: u8 = 6;

/// The configuration that all sites share: regions, a cluster, services and workflows.
#[derive(Clone, Debug)]
pub struct Layout {
    pub sites: Vec<String>,
    pub regions: Vec<String>,
    /// The cluster is PostgreSQL, whose writer a workflow moves; else it is etcd.
    pub postgres: bool,
    /// The sites share an etcd.
    pub shares: bool,
    text: String,
    setups: BTreeMap<(usize, u8), Arc<Setup>>,
}

impl Layout {
    pub fn random(rng: &mut Rng) -> Self {
        let postgres = rng.u8(0..3) > 0;

        // An etcd needs three members to survive the loss of one.
        let regions = &REGIONS[..if postgres && rng.bool() { 2 } else { 3 }];
        let count = [1, 2, 3, 3, 3, 5][rng.usize(..6)];
        let sites: Vec<String> = (1..=count).map(|n| format!("s{n}")).collect();
        let shares = count > 1 || rng.bool();
        let mut layout = Self {
            sites,
            regions: regions.iter().map(|region| (*region).to_owned()).collect(),
            postgres,
            shares,
            text: String::new(),
            setups: BTreeMap::new(),
        };
        layout.text = layout.write(rng);
        for site in 0..count {
            for variant in 0..VARIANTS {
                let setup = layout.read(site, variant);
                layout.setups.insert((site, variant), setup);
            }
        }

        layout
    }

    /// The configuration of a site.
    pub fn setup(&self, site: usize, variant: u8) -> Arc<Setup> {
        Arc::clone(&self.setups[&(site, variant)])
    }

    fn write(&self, rng: &mut Rng) -> String {
        let all = self.regions.join(", ");
        let each = |show: &dyn Fn(usize, &str) -> String| -> String {
            self.regions
                .iter()
                .enumerate()
                .map(|(n, region)| show(n + 1, region))
                .collect()
        };

        let answers =
            |net: u8| each(&|n, region| format!("      {region}: {{a: [198.51.{net}.{n}]}}\n"));
        let sites: String = self
            .sites
            .iter()
            .map(|site| match rng.u8(0..4) {
                0 => format!(
                    "  {site}: {{region: {}}}\n",
                    self.regions[rng.usize(..self.regions.len())]
                ),
                _ => format!("  {site}:\n"),
            })
            .collect();
        let members = if self.postgres {
            each(&|n, region| format!("        {region}: [\"host=192.0.2.{n} user=pointsman\"]\n"))
        } else {
            each(&|n, region| format!("        {region}: [\"http://192.0.2.{n}:2379\"]\n"))
        };
        let kind = if self.postgres { "postgres" } else { "etcd" };
        let regions = each(&|n, region| {
            format!(
                "  {region}: {{layers: {{reach: [{{tcp: {{address: \"192.0.2.{n}:80\"}}}}], \
                 service: [{{tcp: {{address: \"192.0.2.{n}:81\"}}}}], quorum: [base]}}}}\n"
            )
        });
        let all_down = ["serve_all", "serve_first", "nodata", "servfail"][rng.usize(..4)];
        let failback = ["manual", "{auto: {after: 10s}}"][rng.usize(..2)];
        let policy = [
            format!("{{failover: [{all}]}}"),
            format!("{{all: [{all}]}}"),
        ][rng.usize(..2)]
        .clone();
        let triggers = each(&|_, region| {
            format!(
                "      - {{region: {region}, turns: [no_quorum, unreachable], for: 5s, cooldown: \
                 20s}}\n"
            )
        });
        let store = if self.shares {
            "{etcd: {endpoints: [\"http://127.0.0.1:2379\"], lease: 5s}}"
        } else {
            "{embedded: {path: state}}"
        };
        format!(
            "version: 1\nmode: act\nsites:\n\
             {sites}listen: {{dns: [\"127.0.0.1:0\"], control: control.sock}}\n\
             zones: [{{name: example.com, file: zone, serial: increment, transfer: {{allow: \
             [{{prefix: 127.0.0.0/8}}], dynamic_names: current_answer}}}}]\n\
             defaults: {{check: {{interval: 4s, timeout: 1s, fall: 2, rise: 2}}}}\n\
             clusters:\n  base:\n    {kind}:\n      across:\n{members}\
             regions:\n{regions}\
             services:\n\
             \x20 shop:\n    names: [shop.example.com]\n    policy: {policy}\n    \
             all_down: {all_down}\n    failback: {failback}\n    answers:\n{}\
             \x20 ledger:\n    names: [ledger.example.com]\n    policy: {{failover: [{all}]}}\n    \
             switched_by: workflow\n    answers:\n{}\
             \x20 wallet:\n    names: [wallet.example.com]\n    policy: {{failover: [{all}]}}\n    \
             answers:\n{}\
             workflows:\n  - file: move.yaml\n    when:\n{triggers}  - file: shift.yaml\n\
             channels: {{on-call: {{webhook: {{url: \"http://192.0.2.9/\"}}}}}}\n\
             store: {store}\n",
            answers(1),
            answers(2),
            answers(3),
        )
    }

    /// The files of the workflows, in the order of [`WORKFLOWS`].
    fn workflows(&self) -> [String; 2] {
        // Only the journal prevents this request from being sent twice.
        let once = "{agent: http, needs: [], timeout: 20s, spec: {url: \"http://192.0.2.9/once\", \
                    observe: {url: \"http://192.0.2.9/was-it\"}}}";
        let first = if self.postgres {
            "{agent: database, needs: [], timeout: 20s, spec: {cluster: base, role: writer}}"
        } else {
            once
        };
        let file = |name: &str, first: &str, service: &str| {
            format!(
                "version: 1\nname: {name}\nstages:\n  first: {first}\n  \
                 dial: {{agent: dial, needs: [first], spec: {{service: {service}}}}}\n"
            )
        };
        [file("move", first, "ledger"), file("shift", once, "wallet")]
    }

    /// Reads the configuration of a site. Variant 1 lacks the service `shop`, 2 waits longer before
    /// a workflow starts, 3 lacks the first region's trigger, 4 runs no workflows, and 5 has
    /// another name for `shop`.
    fn read(&self, site: usize, variant: u8) -> Arc<Setup> {
        let text = match variant {
            1 => {
                let (head, rest) = self.text.split_once("  shop:\n").expect("it was written");
                let (_, rest) = rest.split_once("  ledger:\n").expect("it was written");
                format!("{head}  ledger:\n{rest}")
            }
            2 => self.text.replace("for: 5s", "for: 8s"),
            3 => self.text.replacen("      - {region: fra, turns", "#", 1),
            4 => self.text.replace("mode: act", "mode: answer"),
            5 => self.text.replace("  shop:\n", "  market:\n"),
            _ => self.text.clone(),
        };
        load(&self.sites[site], &text, &self.workflows(), "example.com")
    }
}
