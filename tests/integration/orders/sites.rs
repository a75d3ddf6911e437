//! Daemons whose stores are in memory, and record each write.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Mono, Now, Timestamp};
use pointsman_decide::{OrderId, OrderRequest, Refused, RefusedKind, Reply, Setup, Write};
use pointsman_sim::{SimulatedSite, SimulatedStore, SiteInput, SiteOutput, World};
use pointsman_store_protocol::{Changes, SharedEvent, SharedWork};
use pointsman_workflow::{Call, Decision, Op};
use serde_json::{Value, json};

pub const ALICE: &str = "alice (credential phone)";
pub const BOB: &str = "bob (uid 1001)";
const START: Now = Now {
    mono: Mono(Duration::ZERO),
    wall: Timestamp::UNIX_EPOCH,
};
const NAMES: [&str; 2] = ["a", "b"];
const STORE: &str = "store: {etcd: {endpoints: [\"http://127.0.0.1:2379\"]}}\n";
const ZONE: &str =
    "$TTL 60\n@ SOA ns.example.net. admin.example.net. 1 3600 600 86400 60\n@ NS ns.example.net.\n";
const WORKFLOW: &str = "\
version: 1
name: move
stages:
  ask: {agent: approval, timeout: 10m, spec: {question: \"Move the shop?\", persons: 2}}
  dial: {agent: dial, spec: {service: shop}}
";

pub type CommandOutput = Result<String, String>;

pub struct Sites {
    pub setups: Vec<Arc<Setup>>,
    pub processes: Vec<SimulatedSite>,
    pub world: World,
    pub now: Now,
    /// The writes to the first site's own store.
    pub writes: Vec<Write>,
    /// The leaders' writes to the shared store.
    pub shared_writes: Vec<Changes>,
    pub messages: Vec<String>,
    /// The next write to the first site's own store that has records of the workflow engine fails.
    pub fails_once: bool,
    /// The sites' reports are those of an earlier release.
    reports_are_old: bool,
    /// The orders that were handed to a leader.
    pub handed: Vec<String>,
    away: Option<usize>,
    pub store: BTreeMap<String, String>,
    pub calls: Vec<Call>,
    given: Vec<(usize, Result<OrderId, Refused>)>,
    replies: BTreeMap<(usize, OrderId), Reply>,
    /// Counts calls, events, notifications and writes.
    activity: usize,
}

/// `www` follows health and returns to a region only by an order; `shop` follows the workflow.
fn setup(site: &str, top: &str, more_services: usize, workflow: &str) -> Arc<Setup> {
    setup_with(site, top, (0..more_services).collect(), workflow)
}

/// `numbers`: those of further services, which are called `s0`, `s1` and so on.
fn setup_with(site: &str, top: &str, numbers: Vec<usize>, workflow: &str) -> Arc<Setup> {
    let service = |name: &str, options: &str| {
        format!(
            "  {name}: {{names: [{name}.gtm.example.com], policy: {{failover: [eu, us]}}, \
             {options}, answers: {{eu: {{a: [192.0.2.1]}}, us: {{a: [192.0.2.2]}}}}}}\n"
        )
    };
    let more: String = numbers
        .iter()
        .map(|nth| service(&format!("s{nth}"), "failback: manual"))
        .collect();
    let text = format!(
        "version: 1\nmode: act\nsite: {{name: {site}}}\nlisten: {{dns: [\"127.0.0.1:0\"]}}\n{top}\
         console_url: https://gtm.example.net/console\n\
         zones: [{{name: gtm.example.com, file: gtm.zone}}]\n\
         defaults: {{check: {{interval: 1s, timeout: 500ms, fall: 2, rise: 2}}}}\n\
         regions:\n  eu: {{layers: {{reach: [{{tcp: {{address: \"192.0.2.1:80\"}}}}]}}}}\n  \
         us: {{layers: {{reach: [{{tcp: {{address: \"192.0.2.2:80\"}}}}]}}}}\n\
         workflows: [{{file: move.yaml}}]\n\
         channels: {{chat: {{webhook: {{url: \"https://chat.example.com/hook\"}}}}}}\n\
         services:\n{}{}{more}",
        service("www", "failback: manual"),
        service("shop", "switched_by: workflow"),
    );
    let name = format!(
        "pointsman-orders-{}-{:?}",
        std::process::id(),
        std::thread::current().id()
    );
    let directory = std::env::temp_dir().join(name);
    std::fs::create_dir_all(&directory).unwrap();
    std::fs::write(directory.join("pointsman.yaml"), text).unwrap();
    std::fs::write(directory.join("move.yaml"), workflow).unwrap();
    std::fs::write(directory.join("gtm.zone"), ZONE).unwrap();
    let loaded = pointsman_sys::load(&directory.join("pointsman.yaml"));
    std::fs::remove_dir_all(&directory).unwrap();
    loaded
        .unwrap_or_else(|diagnostics| panic!("{}", diagnostics.render(false)))
        .0
}

fn start_empty(setup: &Arc<Setup>, seed: u64) -> SimulatedSite {
    let mut store = SimulatedStore::default();
    let mut daemon = store.begin(setup, seed - 1, START);
    daemon.starts_without_state();
    SimulatedSite::of(daemon, store)
}

fn aged(report: &str) -> String {
    report
        .replace("reads_strict_orders", "unknown")
        .replace("reports_keys", "unknown")
        .replace("access_digest", "unknown")
}

pub fn request(owner: &str, key: Option<&str>, what: &Value) -> OrderRequest {
    serde_json::from_value(
        json!({"owner": owner, "reason": "test", "idempotency_key": key, "what": what}),
    )
    .unwrap()
}

/// The order must be refused with this kind, and the message must contain `name`.
#[track_caller]
pub fn assert_refused(reply: &Reply, kind: RefusedKind, name: &str) {
    assert!(
        reply
            .as_ref()
            .is_err_and(|why| why.kind == kind && why.message.contains(name)),
        "{reply:?}"
    );
}

pub fn run() -> Value {
    json!({"run": {"workflow": "move", "deactivate": "eu", "activate": "us"}})
}

pub fn dial(service: &str, region: &str) -> Value {
    json!({"dial": {"service": service, "shares": {region: 1}}})
}

pub fn release(region: &str) -> Value {
    json!({"release": {"region": region}})
}

impl Sites {
    /// One site with its own store. `top`: more lines of the configuration.
    pub fn single(top: &str, more_services: usize) -> Self {
        let mut sites = Self::of(vec![setup("a", top, more_services, WORKFLOW)]);
        sites.pass(5);
        sites
    }

    /// One site whose approval counts as given after a minute.
    pub fn approving_by_silence() -> Self {
        let workflow = WORKFLOW.replace("timeout: 10m", "timeout: 1m, on_failure: continue");
        let mut sites = Self::of(vec![setup("a", "", 0, &workflow)]);
        sites.pass(5);
        sites
    }

    /// Edits the journal of a single site, as if another release had written it, and restarts the
    /// site.
    pub fn rewrite_journal(&mut self, from: &str, to: &str) {
        let entries = self.writes.iter_mut().flat_map(|write| &mut write.entries);
        entries.for_each(|entry| entry.body = entry.body.replace(from, to));
        self.restart_after(usize::MAX);
    }

    /// Two sites that share a store. The first one leads.
    pub fn pair(more_services: usize) -> Self {
        let mut sites = Self::installed("", more_services, WORKFLOW);
        sites.lead(0, 1);
        sites.pass(5);
        sites
    }

    /// Two new sites with an empty store, and without a leader.
    pub fn installed(top: &str, more_services: usize, workflow: &str) -> Self {
        let top = format!("sites: [a, b]\n{STORE}{top}");
        let mut sites = Self::of(
            NAMES
                .map(|name| setup(name, &top, more_services, workflow))
                .into(),
        );
        sites
            .processes
            .iter_mut()
            .map(|process| &mut process.daemon)
            .for_each(|it| it.shared(SharedEvent::Joined(BTreeMap::new()), sites.now));
        sites
    }

    pub fn lose_store_and_disk(&mut self, site: usize) {
        self.store.clear();
        self.processes[site] = start_empty(&self.setups[site], 2);
        self.processes[site]
            .daemon
            .shared(SharedEvent::Joined(BTreeMap::new()), self.now);
    }

    /// Reloads a site of a pair with another value of `sites`.
    pub fn list_sites(&mut self, site: usize, list: &str) {
        let setup = setup(NAMES[site], &format!("sites: {list}\n{STORE}"), 0, WORKFLOW);
        self.processes[site]
            .daemon
            .reconfigure(setup, String::new());
        self.pass(1);
    }

    /// Reloads a site of a pair with other numbered services.
    pub fn replace_services(&mut self, site: usize, numbers: &[usize]) {
        self.setups[site] = setup_with(
            NAMES[site],
            &format!("sites: [a, b]\n{STORE}"),
            numbers.into(),
            WORKFLOW,
        );
        self.processes[site]
            .daemon
            .reconfigure(Arc::clone(&self.setups[site]), String::new());
        self.take_turns(4);
    }

    pub fn of(setups: Vec<Arc<Setup>>) -> Self {
        Self {
            processes: setups.iter().map(|setup| start_empty(setup, 1)).collect(),
            setups,
            world: World::default(),
            now: START,
            writes: Vec::new(),
            shared_writes: Vec::new(),
            messages: Vec::new(),
            fails_once: false,
            activity: 0,
            reports_are_old: false,
            handed: Vec::new(),
            away: None,
            store: BTreeMap::new(),
            given: Vec::new(),
            replies: BTreeMap::new(),
            calls: Vec::new(),
        }
    }

    pub fn lead(&mut self, site: usize, epoch: u64) {
        self.elect(site, epoch);
        self.processes[site].daemon.fences_read(&[], self.now);
    }

    pub fn elect(&mut self, site: usize, epoch: u64) {
        let now = self.now;
        self.processes
            .iter_mut()
            .map(|process| &mut process.daemon)
            .for_each(|it| it.shared(SharedEvent::Deposed("its lease has ended".to_owned()), now));
        self.change(&vec![(
            "leader".to_owned(),
            Some(json!({"site": NAMES[site], "instance": "1"}).to_string()),
        )]);
        self.processes[site].daemon.shared(
            SharedEvent::Elected {
                epoch,
                resumed: false,
            },
            now,
        );
        self.settle();
    }

    /// Makes the sites believe that the others run an earlier release.
    pub fn age_reports(&mut self) {
        self.reports_are_old = true;
        let reports = self
            .store
            .iter()
            .filter(|(key, _)| key.starts_with("sites/"));
        self.change(
            &reports
                .map(|(key, text)| (key.clone(), Some(aged(text))))
                .collect(),
        );
    }

    pub fn cut_off(&mut self, site: usize) {
        self.away = Some(site);
        self.change(&vec![(format!("sites/{}", NAMES[site]), None)]);
        self.processes[site]
            .daemon
            .shared(SharedEvent::Away("no route".to_owned()), self.now);
    }

    pub fn reconnect(&mut self) {
        let site = self.away.take().unwrap();
        self.processes[site]
            .daemon
            .shared(SharedEvent::Joined(self.store.clone()), self.now);
        self.pass(1);
    }

    /// Replaces a single site by a process that finds only the first `writes` in the store.
    pub fn restart_after(&mut self, writes: usize) {
        self.writes.truncate(writes);
        let mut store = SimulatedStore::default();
        store.begin(&self.setups[0], 0, START);
        for write in &self.writes {
            store.write(write.clone());
        }

        self.processes[0] = SimulatedSite::of(store.begin(&self.setups[0], 0, self.now), store);
        self.pass(3);
    }

    pub fn set_health(&mut self, region: &str, finds: &str) {
        let checks = self.setups[0]
            .config
            .checks
            .names()
            .filter(|name| name.starts_with(region));
        checks.for_each(|name| self.world.check(name, finds));
        self.pass(5);
    }

    pub fn pass(&mut self, seconds: u32) {
        for _ in 0..seconds {
            self.now = self.now.after(Duration::from_secs(1));
            for (daemon, Setup { config, .. }) in self
                .processes
                .iter_mut()
                .map(|process| &mut process.daemon)
                .zip(self.setups.iter().map(|it| &**it))
            {
                config
                    .checks
                    .ids()
                    .for_each(|check| daemon.sample(&self.world.sample(config, check), self.now));
            }

            self.settle();
        }
    }

    fn settle(&mut self) {
        // Turns cost most of these tests' time, so they end with a round in which no site does
        // anything.
        for _ in 0..20 / self.processes.len() {
            let before = self.activity;
            self.take_turns(self.processes.len());
            if self.activity == before {
                return;
            }
        }
    }

    /// Lets time pass in which no site runs.
    pub fn skip(&mut self, seconds: u64) {
        self.now = self.now.after(Duration::from_secs(seconds));
    }

    /// Lets the sites conclude in turn, beginning with the first.
    pub fn take_turns(&mut self, turns: usize) {
        (0..turns).for_each(|turn| self.conclude(turn % self.processes.len()));
    }

    fn conclude(&mut self, site: usize) {
        self.processes[site].decide(self.now);
        while let Some(output) = self.processes[site].poll_output() {
            self.carry_out(site, output);
        }
    }

    fn carry_out(&mut self, site: usize, output: SiteOutput) {
        let now = self.now;
        let process = &mut self.processes[site];
        self.activity += usize::from(matches!(
            output,
            SiteOutput::Call(_) | SiteOutput::Notice(_) | SiteOutput::Event(_) | SiteOutput::Write
        ));

        match output {
            SiteOutput::Call(call) => {
                self.calls.push(Call::clone(&call));
                if let Some((_, outcome)) = self.world.call(&call) {
                    process.handle(SiteInput::Outcome(call, Box::new(outcome)), now);
                }
            }
            SiteOutput::Notice(notice) => {
                if let Op::Notify(op) = &notice.op {
                    self.messages.push(op.message.clone());
                    let (_, accepted) = self.world.channel(&op.channel).unwrap();
                    process.handle(SiteInput::NoticeEnded(notice, Box::new(accepted)), now);
                }
            }
            SiteOutput::Reply(order, reply) => drop(self.replies.insert((site, order), reply)),
            SiteOutput::Write => {
                let entries = &process.unfinished_write().unwrap().entries;
                let fails = entries
                    .iter()
                    .any(|entry| entry.kind.starts_with("workflow."))
                    && std::mem::take(&mut self.fails_once);
                process.handle(
                    SiteInput::Stored(if fails {
                        Err("disk full".to_owned())
                    } else {
                        Ok(())
                    }),
                    now,
                );
            }
            SiteOutput::Written(_, write) if site == 0 => self.writes.push(*write),
            SiteOutput::Shared(work) => self.share(site, *work),
            _ => {}
        }
    }

    fn share(&mut self, site: usize, mut work: SharedWork) {
        if self.away == Some(site) {
            return;
        }

        for (key, text) in &mut work.own {
            if key.starts_with("orders/") {
                self.handed.extend(text.clone());
            }
            if self.reports_are_old
                && let Some(text) = text.as_mut()
            {
                *text = aged(text);
            }
        }

        self.change(&work.own);
        if let Some(write) = work.write {
            self.change(&write.changes);
            self.shared_writes.push(write.changes);
        }
    }

    pub fn change(&mut self, changes: &Changes) {
        self.activity += changes.len();
        for (key, text) in changes {
            match text {
                Some(text) => drop(self.store.insert(key.clone(), text.clone())),
                None => self
                    .store
                    .retain(|it, _| it != key && !(key.ends_with('/') && it.starts_with(key))),
            }
        }

        for (_, daemon) in self
            .processes
            .iter_mut()
            .map(|process| &mut process.daemon)
            .enumerate()
            .filter(|(site, _)| self.away != Some(*site))
        {
            daemon.shared(SharedEvent::Changed(changes.clone()), self.now);
        }
    }

    /// Gives an order, and does not let the daemon conclude.
    pub fn submit(&mut self, site: usize, request: OrderRequest) {
        self.given
            .push((site, self.processes[site].daemon.order(request, self.now)));
    }

    /// The replies to the orders that were submitted.
    pub fn replies(&mut self) -> Vec<Reply> {
        self.settle();
        let given = std::mem::take(&mut self.given).into_iter();
        given
            .map(|(site, order)| self.replies.remove(&(site, order?)).unwrap())
            .collect()
    }

    /// The same as text.
    pub fn answers(&mut self) -> Vec<CommandOutput> {
        self.replies()
            .into_iter()
            .map(|reply| Ok(reply?.message))
            .collect()
    }

    /// Gives an order, and lets the daemons conclude.
    pub fn reply(&mut self, site: usize, owner: &str, key: Option<&str>, what: &Value) -> Reply {
        self.submit(site, request(owner, key, what));
        self.replies().remove(0)
    }

    /// Like [`Self::reply`], but returns only the message.
    pub fn give(
        &mut self,
        site: usize,
        owner: &str,
        key: Option<&str>,
        what: &Value,
    ) -> CommandOutput {
        Ok(self.reply(site, owner, key, what)?.message)
    }

    /// The order that drains, forces or holds a region for some hours.
    pub fn overriding(&self, kind: &str, region: &str, hours: u64) -> Value {
        let expires = self.now.after(Duration::from_secs(hours * 3600)).wall;
        json!({"override": {"region": region, "kind": kind, "expires": expires}})
    }

    /// The order that answers the question of the newest execution.
    pub fn answering(&self, word: &str, question: Option<&str>) -> Value {
        let execution = self.processes[0]
            .daemon
            .execution("move", self.now)
            .unwrap()
            .id;
        json!({"steer": {"of": {"execution": execution}, "word": word, "question": question}})
    }

    pub fn decision(&self, site: usize) -> Decision {
        self.processes[site]
            .daemon
            .execution("move", self.now)
            .unwrap()
            .decisions
            .remove(0)
    }

    pub fn question(&self, site: usize) -> String {
        self.decision(site).question.unwrap().0
    }

    /// The regions that a site answers for each service.
    pub fn regions(&self, site: usize) -> BTreeMap<String, String> {
        let services = pointsman_report::status(&self.processes[site].daemon, true, self.now)
            .services
            .into_iter();
        let regions = |answers: Vec<(String, _)>| {
            answers
                .into_iter()
                .map(|it| it.0)
                .collect::<Vec<_>>()
                .join("+")
        };

        services
            .map(|service| (service.name, regions(service.answers)))
            .collect()
    }
}
