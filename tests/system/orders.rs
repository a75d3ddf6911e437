//! Operators' orders to the shipped binary: what is refused, how to override that, and that printed commands
//! can be pasted into a shell.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]

use std::process::Command;
use std::time::Duration;

use pointsman_base::SecretRef;
use pointsman_workflow::{ExecutionView, State};

use crate::common::daemon::{BINARY, CommandOutput, Daemon, complete};
use crate::common::postgres::Postgres;
use crate::common::shop::Shop;
use crate::common::until;

const PATIENCE: Duration = Duration::from_secs(60);
const SHOP: &str = "shop.gtm.example.com";

/// A shop in two regions that a workflow moves, and the channel that gets notifications.
struct World {
    fra: Shop,
    ams: Shop,
    daemon: Daemon,
}

impl World {
    /// Prepares the files without starting the daemon. `clusters` is the whole section or empty; `quorum`
    /// lists the quorum checks of both regions.
    async fn new(name: &str, clusters: &str, quorum: &str, workflow: &str, trigger: &str) -> Self {
        let world =
            Self { fra: Shop::start().await, ams: Shop::start().await, daemon: Daemon::prepare(name) };
        let region = |shop: &Shop| {
            let url = shop.url("/healthz");
            format!("{{layers: {{service: [{{http: {{url: \"{url}\"}}}}], quorum: [{quorum}]}}}}")
        };
        world.daemon.write("failover.yaml", workflow);
        world.daemon.write("key", "hunter2");
        world.daemon.write(
            "pointsman.yaml",
            &complete(&format!(
                "\
mode: act
defaults: {{check: {{interval: 500ms, timeout: 450ms, fall: 2, rise: 2}}}}
{clusters}regions:
  fra: {}
  ams: {}
services:
  shop:
    names: [{SHOP}]
    policy: {{failover: [fra, ams]}}
    switched_by: workflow
    answers: {{fra: {{a: [192.0.2.10]}}, ams: {{a: [198.51.100.10]}}}}
    ttl: {{min: 1s, max: 5s}}
workflows: [{{file: failover.yaml{trigger}}}]
channels:
  on-call: {{webhook: {{url: \"{told}\"}}}}
  pager: {{pagerduty: {{key: {{file: key}}, url: \"{told}\"}}}}
",
                region(&world.fra),
                region(&world.ams),
                told = world.fra.url("/told"),
            )),
        );
        world
    }

    fn start(&mut self) {
        self.daemon.start();
        self.wait_for("fra", "healthy");
        self.wait_for("ams", "healthy");
    }

    #[track_caller]
    fn wait_for(&self, region: &str, health: &str) {
        until(&format!("{region} to be {health}"), PATIENCE, || self.daemon.health(region) == health);
    }

    /// Waits until the newest execution has ended.
    #[track_caller]
    fn wait_for_the_end(&self) -> ExecutionView {
        let newest = || self.daemon.executions().pop().filter(|view| view.state.is_over());
        until("the execution to be over", PATIENCE, || newest().is_some());
        newest().unwrap()
    }
}

/// A primary in fra and its standby in ams, and their section of the configuration.
fn databases() -> Option<(Postgres, Postgres, String)> {
    let fra = Postgres::primary("fra")?;
    let ams = fra.standby("ams");
    fra.wait_for(&ams);
    let SecretRef::File(password) = fra.password("points", "points") else { panic!("not a file") };
    let cluster = format!(
        "\
clusters:
  shop-db:
    postgres:
      across:
        fra: [\"host=127.0.0.1 port={} user=pointsman\"]
        ams: [\"host=127.0.0.1 port={} user=pointsman\"]
      password: {{file: \"{}\"}}
      time_to_truth: 2s
",
        fra.port,
        ams.port,
        password.display()
    );
    Some((fra, ams, cluster))
}

/// Runs the command at the end of a refusal in a shell, as an operator would paste it.
#[track_caller]
fn paste(output: &CommandOutput) -> CommandOutput {
    let command = output.to_string();
    let command = command.trim_end().lines().last().unwrap().to_owned();
    assert!(command.starts_with(&format!("  {BINARY} --config ")), "{output}");
    Command::new("sh").args(["-c", &command]).env_clear().current_dir("/").output().unwrap().into()
}

/// Checks that a guard has refused the order for this reason, and names the flag that overrides it.
#[track_caller]
fn refused(output: &CommandOutput, why: &str, flag: &str) {
    assert!(output.code == Some(1) && output.err.contains(why) && output.err.contains(flag), "{output}");
}

const DIAL: &str = "stages: {dial: {agent: dial, spec: {service: shop}}}\n";
const PROMOTE: &str = "\
stages:
  promote: {agent: database, spec: {cluster: shop-db, role: writer}}
  dial: {agent: dial, spec: {service: shop}}
";

#[tokio::test(flavor = "multi_thread")]
async fn clients_are_not_sent_to_an_unfit_region() {
    let tell = "tell: {agent: notify, spec: {channel: pager, message: moving}}";
    let mut world =
        World::new("orders-unfit", "", "", &DIAL.replace("{dial:", &format!("{{{tell}, dial:")), "").await;
    world.start();
    world.ams.set_healthy(false);
    world.wait_for("ams", "unreachable");
    let daemon = &world.daemon;
    let why = "ams is not fit to take over: unreachable (ams/service/http: status 503";
    refused(&daemon.cli(&["dial", "shop", "ams=100", "--reason", "it's time"]), why, "--even-if-unfit");
    let run = ["workflow", "run", "failover", "--from", "fra", "--to", "ams", "--reason", "it's time"];
    let output = daemon.cli(&run);
    refused(&output, why, "--even-if-unfit");
    assert_eq!(daemon.addresses(SHOP), ["192.0.2.10"]);

    let output = paste(&output);
    assert!(output.succeeded(), "{output}");
    assert_eq!(world.wait_for_the_end().state, State::Succeeded);
    assert_eq!(daemon.addresses(SHOP), ["198.51.100.10"]);
    // The incident that the workflow has opened ends with it.
    let actions = || Vec::from_iter(world.fra.told().iter().map(|told| told["event_action"].clone()));
    until("the incident to be resolved", PATIENCE, || actions() == ["trigger", "resolve"]);
    // The execution and the journal show what was overridden.
    let noted = format!("it's time (--even-if-unfit: {why}");
    let output = daemon.cli(&["workflow", "show", "failover"]);
    assert!(output.out.contains(&noted), "{output}");
    world.daemon.stop();
    let output = world.daemon.cli(&["workflow", "show", "failover"]);
    assert!(output.out.contains(&noted) && output.err.contains("its journal"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_policy_sends_no_clients_to_a_standby() {
    let Some((_fra, _ams, clusters)) = databases() else { return };
    let mut world = World::new("orders-reordered", &clusters, "shop-db", PROMOTE, "").await;
    world.start();
    let daemon = &mut world.daemon;
    let config = std::fs::read_to_string(daemon.config()).unwrap();
    daemon.write(
        "pointsman.yaml",
        &config.replace("[fra, ams]", "[ams]").replace("fra: {a: [192.0.2.10]}, ", ""),
    );
    assert!(daemon.cli(&["check"]).succeeded() && !daemon.cli(&["reload"]).succeeded());

    // The change first arrives with a restart, and then by a reload.
    let reordered = config.replace("[fra, ams]", "[ams, fra]").replace("192.0.2.10", "192.0.2.11");
    daemon.write("pointsman.yaml", &reordered);
    daemon.stop();
    daemon.start();
    assert_eq!(daemon.addresses(SHOP), ["192.0.2.11"]);
    for (text, staying, address) in [(&config, 0, "192.0.2.10"), (&reordered, 1, "192.0.2.11")] {
        daemon.write("pointsman.yaml", text);
        let reload: serde_json::Value = daemon.cli_json(&["reload"]);
        assert_eq!(reload["changes"]["staying"].as_array().map_or(0, Vec::len), staying);
        assert_eq!(daemon.status().staying_services.len(), staying);
        assert_eq!(daemon.addresses(SHOP), [address]);
    }

    let run = ["workflow", "run", "failover", "--from", "fra", "--to", "ams", "--reason"];
    until("the command", PATIENCE, || daemon.cli(&["status"]).out.contains(&run.join(" ")));
    assert!(daemon.cli(&[&run[..], &["planned"]].concat()).succeeded());
    assert_eq!(world.wait_for_the_end().state, State::Succeeded);
    assert_eq!(world.daemon.addresses(SHOP), ["198.51.100.10"]);
    assert_eq!(world.daemon.status().staying_services, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn writing_clients_are_not_sent_to_a_standby() {
    let Some((_fra, ams, clusters)) = databases() else { return };
    let mut world = World::new("orders-standby", &clusters, "shop-db", PROMOTE, "").await;
    world.start();
    let daemon = &world.daemon;
    // A probe that is delayed on a busy machine makes the region unknown for a moment, and then another guard
    // refuses the order.
    let order = ["dial", "shop", "ams=100", "--reason", "wrong window", "--owner", "o'neill"];
    let refusal = || Some(daemon.cli(&order)).filter(|output| !output.err.contains("not fit"));
    until("ams to be measured", PATIENCE, || refusal().is_some());
    let output = refusal().unwrap();
    refused(&output, "`shop-db` in ams is a standby; its writer is in fra", "--even-if-standby");
    let output = paste(&output);
    assert!(output.succeeded(), "{output}");
    let output = daemon.cli(&["explain", "shop"]);
    assert!(
        output.out.contains("o'neill") && output.out.contains("(--even-if-standby: `shop-db`"),
        "{output}"
    );
    assert!(daemon.cli(&["dial", "shop", "fra=100", "--reason", "back"]).succeeded());

    // The supported way is a workflow that promotes the region.
    let output = daemon.cli(&["workflow", "run", "failover", "--from", "fra", "--reason", "drill"]);
    assert!(output.succeeded(), "{output}");
    assert_eq!(world.wait_for_the_end().state, State::Succeeded);
    assert_eq!(ams.times_promoted(), 1);
    until("the daemon to see the new writer", PATIENCE, || {
        let output = daemon.cli(&["dial", "shop", "fra=100", "--reason", "back"]);
        output.code == Some(1) && output.err.contains("`shop-db` in fra is fenced; its writer is in ams")
    });
}

/// Triggers in both directions, with short delays.
const TRIGGERS: &str = ", when: [\
    {region: fra, turns: [no_quorum, unreachable], for: 1s}, {region: ams, turns: [no_quorum, unreachable], for: 1s}]";

#[tokio::test(flavor = "multi_thread")]
async fn a_failback_needs_approval() {
    let mut world = World::new("orders-cooldown", "", "", DIAL, TRIGGERS).await;
    let output = world.daemon.cli(&["check"]);
    assert!(output.out.contains("left less than 1h ago needs an operator"), "{output}");
    world.start();
    world.fra.set_healthy(false);
    until("the shop to be in ams", PATIENCE, || world.daemon.addresses(SHOP) == ["198.51.100.10"]);
    let texts = |shop: &Shop| {
        Vec::from_iter(shop.told().iter().filter_map(|told| Some(told["text"].as_str()?.to_owned())))
    };
    until("people to hear of it", PATIENCE, || texts(&world.fra).concat().contains("has ended, succeeded"));
    world.fra.set_healthy(true);
    world.wait_for("fra", "healthy");
    world.daemon.kill();
    world.start();
    world.ams.set_healthy(false);
    // The command in the notification can be pasted.
    let asked = || texts(&world.fra).into_iter().find(|text| !text.contains("has ended, "));
    until("people to be asked", PATIENCE, || asked().is_some());
    let asked = asked().unwrap();
    assert!(
        asked.starts_with("failover cannot start automatically: ams is unreachable, and fra was left"),
        "{asked}"
    );
    let (_, command) = asked.split_once("`pointsman ").unwrap();
    let command = format!("{BINARY} {}", command.trim_end_matches('`'));
    assert_eq!(world.daemon.metric("pointsman_trigger{workflow=\"failover\",state=\"blocked\"}"), Some(1.0));
    let output = world.daemon.cli(&["workflow", "list"]);
    assert!(
        output.out.contains("blocked") && output.out.contains("workflow run failover --from ams --to fra"),
        "{output}"
    );
    assert_eq!(world.daemon.addresses(SHOP), ["198.51.100.10"]);
    let output: CommandOutput =
        Command::new("sh").args(["-c", &command]).env_clear().output().unwrap().into();
    assert!(output.succeeded(), "{output}");
    until("the shop to be in fra", PATIENCE, || world.daemon.addresses(SHOP) == ["192.0.2.10"]);
    until("people to hear that it is over", PATIENCE, || {
        let resolves = |told: &serde_json::Value| {
            told["event_action"] == "resolve" && told.to_string().contains("is no longer blocked")
        };
        texts(&world.fra).concat().contains("is no longer blocked") && world.fra.told().iter().any(resolves)
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn maintenance_is_one_command() {
    let Some((mut fra, ams, clusters)) = databases() else { return };
    let mut world = World::new("orders-drain", &clusters, "shop-db", PROMOTE, TRIGGERS).await;
    world.start();
    let drain = ["region", "drain", "fra", "--expires", "1h", "--reason", "switch upgrade"];
    // If only this region is drained, its writer stays there, and the output says so.
    let output = world.daemon.cli(&drain);
    let command = "workflow run failover --from fra --to ams --reason 'switch upgrade'";
    assert!(
        output.succeeded()
            && output.out.contains("still there until you move it: shop and the writer of shop-db"),
        "{output}"
    );
    assert!(output.out.trim_end().ends_with(command), "{output}");
    let output = world.daemon.cli(&["status"]);
    assert!(output.out.contains("still there: shop, the writer of shop-db"), "{output}");
    assert!(world.daemon.cli(&["region", "release", "fra", "--reason", "not yet"]).succeeded());

    let output = world.daemon.cli(&[&drain[..], &["--move"]].concat());
    assert!(output.succeeded() && output.err.contains("dial: applied"), "{output}");
    assert!(output.out.starts_with("fra: drain by") && output.out.lines().count() == 1, "{output}");
    assert_eq!((ams.times_promoted(), world.daemon.addresses(SHOP)), (1, vec!["198.51.100.10".to_owned()]));
    // The server restarts, and no workflow starts.
    fra.shut_down();
    world.fra.set_healthy(false);
    world.wait_for("fra", "unreachable");
    until("the trigger to say why it rests", PATIENCE, || {
        let output = world.daemon.cli(&["workflow", "list"]);
        output.out.contains("nothing to move out of fra")
    });
    assert_eq!(world.daemon.executions().len(), 1);
    assert!(world.fra.told().is_empty(), "{:?}", world.fra.told());
}
