//! Many services with checks and hooks of their own, some of which share databases.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_workflow::{Act, Call, DatabaseRole, Outcome, RetryAdvice};

use super::super::installation::{EU, Installation, Layout, REGIONS, ROUND_TRIP, US, World};
use super::super::scripted::Server::{self, Crashed, Fenced, PoweredOff, Standby, Writer};
use crate::simulate::site::{News, Site};

pub const DATABASES: [&str; 3] = ["db", "ledger", "notes"];
/// Each service with its database and the service that it comes after. Its workflow has the same
/// name.
pub const SERVICES: [(&str, &str, &str); 8] = [
    ("shop", "db", "login"),
    ("cart", "db", ""),
    ("search", "db", "cart"),
    ("pay", "ledger", ""),
    ("refund", "ledger", "www"),
    ("wiki", "notes", ""),
    ("login", "", ""),
    ("www", "", "login"),
];

pub struct Teams {
    pub servers: BTreeMap<&'static str, [Server; 2]>,
    /// The services that fail in a region.
    pub failing: BTreeSet<(&'static str, usize)>,
    pub lost_region: Option<usize>,
    /// The services that only one site sees failing in the first region.
    pub misseen: BTreeSet<(usize, &'static str)>,
    pub broken_hook: &'static str,
    /// The workflow of each call of a hook, and its time.
    pub hooks: Vec<(String, Mono)>,
    /// The database of each promotion.
    pub promotions: Vec<String>,
}

pub const HOOK_TAKES: Duration = Duration::from_secs(3);

fn workflows() -> String {
    let promote = |name: &str| {
        format!("  {name}: {{agent: database, spec: {{cluster: '${{{name}}}', role: writer}}}}\n")
    };
    let file = |stages: String| {
        format!(
            "version: 1\nparameters: {{service: '', promote: '', second: notes}}\nstages:\n  \
             hook: {{agent: capacity, on_failure: abort, spec: {{hook: {{url: 'http://ops/'}}}}}}\n\
             {stages}  dial: {{agent: dial, spec: {{service: '${{service}}'}}}}\n"
        )
    };

    let approval = "  sure: {agent: approval, spec: {question: Go}}\n";
    [
        String::new(),
        promote("promote"),
        promote("promote") + approval,
        promote("promote") + &promote("second"),
    ]
    .map(file)
    .join("---\n")
}

fn configuration(layout: Layout) -> String {
    let both =
        |show: &dyn Fn(usize) -> String| format!("{{eu-west: {}, us-east: {}}}", show(1), show(2));
    let mut text = match layout {
        Layout::OneSite => "sites: [nyc1]\n",
        _ => "sites: [nyc1, fra1, lon1]\nstore: {etcd: {endpoints: ['http://127.0.0.1:2379']}}\n",
    }
    .to_owned();
    text += "version: 1\nmode: act\nlisten: {dns: ['127.0.0.1:0']}\n\
             zones: [{name: gtm.example.com, file: zone}]\n";
    text += "defaults: {check: {interval: 3s, timeout: 1s, fall: 2, rise: 2}}\n\
             channels: {on-call: {webhook: 'http://chat/'}}\n";
    text += &format!(
        "regions: {}\nclusters:\n",
        both(&|n| format!("{{layers: {{reach: [{{tcp: '10.{n}.0.1:80'}}]}}}}"))
    );
    for (at, name) in DATABASES.iter().enumerate() {
        let across = both(&|n| format!("['host=10.{n}.1.{at} user=pointsman']"));
        text += &format!(
            "  {name}: {{postgres: {{across: {across}, time_to_truth: 5s, silent_means: no_quorum, \
             unreachable_writer: promote}}}}\n"
        );
    }

    let mut services = "services:\n".to_owned();
    let mut entries = "workflows:\n".to_owned();
    let when = REGIONS
        .map(|it| format!("{{region: {it}, turns: [no_quorum, unreachable], for: 10s}}"))
        .join(", ");
    for (at, (name, database, after)) in SERVICES.iter().enumerate() {
        let answers = both(&|n| format!("10.{n}.2.{at}"));
        let layers = both(&|n| format!("{{service: [{{tcp: '10.{n}.2.{at}:80'}}]}}"));
        services += &format!(
            "  {name}: {{names: {name}.gtm.example.com, policy: {{failover: [eu-west, us-east]}}, \
             switched_by: workflow, answers: {answers}, layers: {layers}}}\n"
        );
        let file = usize::from(!database.is_empty());
        entries += &format!(
            "  - {{name: {name}, file: {file}.yaml, scope: own, after: [{after}], when: [{when}], \
             parameters: {{service: {name}, promote: '{database}'}}}}\n"
        );
    }

    text + &services + &entries
}

impl Installation<Teams> {
    pub fn teams(layout: Layout, edits: &[(&str, &str)]) -> Self {
        let text = edits
            .iter()
            .fold(configuration(layout), |text, (from, to)| {
                assert!(text.contains(from), "{from}");
                text.replace(from, to)
            });
        let world = Teams {
            servers: DATABASES.map(|it| (it, [Writer, Standby])).into(),
            failing: BTreeSet::new(),
            lost_region: None,
            misseen: BTreeSet::new(),
            broken_hook: "",
            hooks: Vec::new(),
            promotions: Vec::new(),
        };
        Self::of_files(world, layout, text, &workflows())
    }

    /// The services that DNS sends to the second region, in the order of [`SERVICES`].
    pub fn moved(&self) -> Vec<&'static str> {
        let daemon = self.daemon();
        let region = |name| {
            daemon
                .traffic()
                .choice(daemon.setup().config.services.id(name).unwrap())
                .unwrap()
                .regions()[0]
                .0 as usize
        };

        SERVICES
            .iter()
            .map(|it| it.0)
            .filter(|it| region(it) == US)
            .collect()
    }

    /// Waits until exactly these services have moved, and sees that it stays so with each at its
    /// writer.
    #[track_caller]
    pub fn ends_with(&mut self, moved: &[&str]) {
        self.within(150, |it| it.moved() == moved);
        self.pass(40);
        assert_eq!(self.moved(), moved, "{:#?}", self.pages);
        for (name, database, _) in SERVICES.iter().filter(|it| !it.1.is_empty()) {
            assert_eq!(
                self.servers[database][if moved.contains(name) { US } else { EU }],
                Writer,
                "{name}: {:#?}",
                self.pages
            );
        }
    }
}

impl Teams {
    pub fn set(&mut self, database: &str, region: usize, state: Server) {
        self.servers.get_mut(database).unwrap()[region] = state;
    }

    pub fn lose_region(&mut self) {
        self.lost_region = Some(EU);
        DATABASES.iter().for_each(|it| self.set(it, EU, Crashed));
    }

    /// Each hook has begun after that of its dependency had ended.
    #[track_caller]
    pub fn check_order(&self) {
        let began = |name: &str| self.hooks.iter().find(|it| it.0 == name).map(|it| it.1);
        for (name, _, after) in SERVICES {
            assert!(
                began(name)
                    .zip(began(after))
                    .is_none_or(|(own, first)| own >= first + HOOK_TAKES),
                "{name}: {:?}",
                self.hooks
            );
        }
    }

    fn outcome(&mut self, site: usize, caller: &mut Site, call: &Call, now: Mono) -> Outcome {
        let Some(op) = call.op.database() else {
            let workflow = call.execution.workflow().unwrap();
            self.hooks
                .extend((call.stage == "hook").then(|| (workflow.to_owned(), now)));
            return if workflow == self.broken_hook {
                Outcome::not_applied("status 400", RetryAdvice::Never)
            } else {
                caller.eyes.call(call).unwrap().1
            };
        };

        let own = REGIONS
            .iter()
            .position(|region| *region == op.region)
            .unwrap();
        let servers = self.servers[&*op.cluster];
        let answers = servers.map(|it| !matches!(it, Crashed | PoweredOff));
        if !answers[own] {
            return Outcome::Unreachable {
                reason: "no answer".to_owned(),
                shut: None,
            };
        }

        self.show(site, caller);
        let promotes = op.role == DatabaseRole::Writer;
        let now = caller.now(now);
        let Site { eyes, setup, .. } = caller;
        let has_takeovers = promotes && !answers[1 - own] && servers[own] != Writer;
        eyes.agent(
            "promote",
            &[if has_takeovers { "rules" } else { "applied" }.to_owned()],
        );
        let (_, outcome) = eyes
            .ruled(&setup.config, call, now)
            .or_else(|| eyes.call(call))
            .unwrap();
        if call.act == Act::Apply && matches!(outcome, Outcome::Applied { .. }) {
            if servers[own] != Standby || promotes {
                self.set(&op.cluster, own, if promotes { Writer } else { Fenced });
            }
            if promotes && servers[1 - own] == Writer {
                self.set(&op.cluster, 1 - own, Fenced);
            }
            self.promotions
                .extend((promotes && call.attempt == 1).then(|| op.cluster.clone()));
        }

        outcome
    }
}

impl World for Teams {
    fn show(&mut self, site: usize, Site { eyes, .. }: &mut Site) {
        for (name, servers) in &self.servers {
            let letters = servers.map(|it| match it {
                Writer => 'w',
                Standby if servers.contains(&Writer) => 's',
                Standby => 't',
                Fenced => 'f',
                Crashed => 'x',
                PoweredOff => '-',
            });
            eyes.group(name, &String::from_iter(letters));
        }
        for (at, region) in REGIONS.iter().enumerate() {
            let result = |fails| {
                if self.lost_region == Some(at) {
                    "fail: refused"
                } else if fails {
                    "error: status 503"
                } else {
                    "pass"
                }
            };

            eyes.check(&format!("{region}/reach/tcp"), result(false));
            for (name, database, _) in SERVICES {
                let lacks_writer = self
                    .servers
                    .get(database)
                    .is_some_and(|it| !it.contains(&Writer));
                let fails = lacks_writer
                    || self.failing.contains(&(name, at))
                    || (at == EU && self.misseen.contains(&(site, name)));
                eyes.check(&format!("{name}/{region}/service/tcp"), result(fails));
            }
        }
    }

    fn perform(&mut self, site: usize, caller: &mut Site, now: Mono) {
        for call in std::mem::take(&mut caller.out.calls) {
            let outcome = self.outcome(site, caller, &call, now);
            let takes = if call.stage == "hook" {
                HOOK_TAKES
            } else {
                ROUND_TRIP
            };
            caller
                .out
                .plans
                .push((now + takes, News::ended(call, outcome)));
        }
    }
}
