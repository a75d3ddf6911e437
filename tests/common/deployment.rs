//! The fixture for a daemon with its configuration, and a web server in each region as the target
//! of its checks.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::Command;
use std::sync::LazyLock;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::runtime::{Builder, Runtime};

use super::daemon::{Daemon, binary, complete, with_defaults};
use super::net::Host;
use super::ports;
use super::shop::Shop;

/// The DNS name of the default service, `shop`.
pub const SHOP: &str = "shop.gtm.example.com";

/// The runtime of the targets. It has its own thread, so they answer while a test blocks.
pub fn runtime() -> &'static Runtime {
    static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
        Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap()
    });
    &RUNTIME
}

/// The address that `shop` has in the region with this index.
pub fn shop_address(index: usize) -> String {
    format!("192.0.2.{}", index + 1)
}

/// A daemon, which may be running or not, and the targets of its regions.
pub struct Deployment {
    pub daemon: Daemon,
    regions: Vec<&'static str>,
    targets: BTreeMap<&'static str, Shop>,
    /// The targets and the reserved ports, by the name of their placeholder.
    addresses: BTreeMap<&'static str, SocketAddr>,
    /// The process group of a daemon that may be upgraded.
    group: Option<Pid>,
}

impl Deployment {
    /// Starts a healthy target for each region. The daemon is neither configured nor started.
    pub fn new(name: &str, regions: &[&'static str]) -> Self {
        let _runtime = runtime().enter();
        let targets: BTreeMap<_, _> = regions
            .iter()
            .map(|it| (*it, Shop::start_on(&Host::here())))
            .collect();
        let addresses = targets
            .iter()
            .map(|(region, target)| (*region, target.address()))
            .collect();
        let daemon = Daemon::prepare(name);
        Self {
            daemon,
            regions: regions.to_vec(),
            targets,
            addresses,
            group: None,
        }
        .with_port("dns")
    }

    /// Reserves a port on loopback under this name. It stays the same when the daemon restarts.
    pub fn with_port(mut self, name: &'static str) -> Self {
        self.addresses
            .insert(name, ([127, 0, 0, 1], ports::free_for_both()).into());
        self
    }

    /// Gives the daemon an HTTP listener on the port `http`, which the test's requests then use.
    pub fn with_http(mut self) -> Self {
        self = self.with_port("http");
        self.daemon.http = Some(self.address("http"));
        self
    }

    /// The address of a region's target, or of a reserved port such as `dns`.
    #[track_caller]
    pub fn address(&self, name: &str) -> SocketAddr {
        *self
            .addresses
            .get(name)
            .unwrap_or_else(|| panic!("there is no target or port `{name}`"))
    }

    #[track_caller]
    pub fn target(&self, region: &str) -> &Shop {
        self.targets
            .get(region)
            .unwrap_or_else(|| panic!("there is no target `{region}`"))
    }

    /// Writes a file next to the configuration. `<NAME>` becomes that [address](Self::address), and
    /// `<directory>` the daemon's directory.
    pub fn write(&self, file: &str, template: &str) {
        let mut text = template.replace("<directory>", self.daemon.directory().to_str().unwrap());
        for (name, address) in &self.addresses {
            text = text.replace(&format!("<{name}>"), &address.to_string());
        }
        self.daemon.write(file, &text);
    }

    /// Writes the configuration. Each top-level key of `template` replaces the default for that
    /// key. By default each region checks its target over HTTP, and `shop` fails over between the
    /// regions in their order.
    pub fn configure(&self, template: &str) {
        let http = if self.daemon.http.is_some() {
            "http: \"<http>\", "
        } else {
            ""
        };
        let defaults = [
            ("mode", "act"),
            (
                "listen",
                &format!("{{dns: [\"<dns>\"], {http}control: control.sock}}"),
            ),
            (
                "defaults",
                "{check: {interval: 500ms, timeout: 450ms, fall: 2, rise: 2}}",
            ),
            ("regions", &self.regions_with("")),
            ("services", &self.shop_with(&[])),
        ];
        self.write(
            "pointsman.yaml",
            &complete(&with_defaults(template, &defaults)),
        );
    }

    /// The default value of `regions`, with further layers such as `, quorum: [db]`.
    pub(super) fn regions_with(&self, layers: &str) -> String {
        let regions = self.regions.iter().map(|region| {
            let check = format!("{{http: {{url: \"http://<{region}>/healthz\"}}}}");
            format!("{region}: {{layers: {{service: [{check}]{layers}}}}}, ")
        });
        format!("{{{}}}", String::from_iter(regions))
    }

    /// The default value of `services`, with further keys for `shop`.
    pub fn shop_with(&self, keys: &[&str]) -> String {
        let order = self.regions.join(", ");
        let answers = self
            .regions
            .iter()
            .enumerate()
            .map(|(n, it)| format!("{it}: {}, ", shop_address(n)));
        let answers = String::from_iter(answers);
        let keys = String::from_iter(keys.iter().map(|key| format!("\n    {key}")));
        format!(
            "
  shop:
    names: [{SHOP}]
    policy: {{failover: [{order}]}}{keys}
    answers: {{{answers}}}"
        )
    }

    /// Starts the daemon, and waits until every region that has a target is healthy.
    #[track_caller]
    pub fn start(&mut self) {
        self.start_by(binary());
    }

    /// Like [`Self::start`], with a command that runs the program.
    #[track_caller]
    pub fn start_by(&mut self, command: Command) {
        self.daemon.start_by(command);
        for region in &self.regions {
            self.daemon.until_health(region, "healthy");
        }
    }

    /// Like [`Self::start_by`], for a test that upgrades the daemon: its successors end with the
    /// test too.
    #[track_caller]
    pub fn start_for_upgrades(&mut self, command: Command) {
        self.start_by(command);
        self.group = Pid::from_raw(self.daemon.pid().cast_signed());
    }

    /// Makes a region's target fail, and waits until the daemon has noticed.
    #[track_caller]
    pub fn fail(&self, region: &str) {
        self.target(region).set_healthy(false);
        self.daemon.until_health(region, "unreachable");
    }

    /// Undoes [`Self::fail`], and waits until the daemon has noticed.
    #[track_caller]
    pub fn recover(&self, region: &str) {
        self.target(region).set_healthy(true);
        self.daemon.until_health(region, "healthy");
    }

    /// The only region that DNS sends the clients of `shop` to.
    #[track_caller]
    pub fn answer(&self) -> &'static str {
        let addresses = self.daemon.addresses(SHOP);
        let index = (0..self.regions.len()).find(|index| addresses == [shop_address(*index)]);
        self.regions[index.unwrap_or_else(|| panic!("DNS answers {addresses:?}"))]
    }
}

impl Drop for Deployment {
    fn drop(&mut self) {
        if let Some(group) = self.group {
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}
