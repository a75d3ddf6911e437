//! On-call situations with the shipped binary and real PostgreSQL: questions that end with their outage,
//! printed commands that can be pasted, and a lost state directory.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use pointsman_workflow::{ExecutionView, State};

use crate::common::daemon::{CommandOutput, Daemon, complete};
use crate::common::postgres::Postgres;
use crate::common::shop::Shop;
use crate::common::until;

/// Timeout for everything that a test waits for.
const PATIENCE: Duration = Duration::from_secs(60);

/// Two regions, with the writer in the first.
struct World {
    fra: Postgres,
    ams: Postgres,
    shops: [Shop; 2],
    daemon: Daemon,
}

impl World {
    /// `None`: PostgreSQL is not installed.
    async fn start(name: &str) -> Option<Self> {
        let fra = Postgres::primary("fra")?;
        let ams = fra.standby("ams");
        fra.wait_for(&ams);
        let shops = [Shop::start().await, Shop::start().await];
        let mut world = Self { fra, ams, shops, daemon: Daemon::prepare(name) };
        world.daemon.write("pointsman.yaml", &world.configuration());
        world.daemon.write(
            "move.yaml",
            "version: 1\nname: move\nstages:\n  \
             promote: {agent: database, needs: [], spec: {cluster: shop-db, role: writer}}\n  \
             dial: {agent: dial, needs: [promote], spec: {service: shop}}\n",
        );
        world.serve();
        Some(world)
    }

    fn configuration(&self) -> String {
        let [(points, _), (app, _)] =
            [("points", "points"), ("app", "apples")].map(|(name, value)| {
                match self.fra.password(name, value) {
                    pointsman_base::SecretRef::File(path) => (path.display().to_string(), ()),
                    other => panic!("not a file: {other}"),
                }
            });
        let [fra, ams] = [&self.shops[0], &self.shops[1]].map(|shop| shop.url("/healthz"));
        let (told, pager) = (self.shops[1].url("/told"), self.shops[1].url("/capacity"));
        complete(&format!(
            "\
mode: act
site: {{name: here}}
listen: {{dns: [\"127.0.0.1:0\"], control: control.sock}}
zones: [{{name: gtm.example.com, file: gtm.example.com.zone}}]
defaults: {{check: {{interval: 500ms, timeout: 400ms, fall: 2, rise: 2}}}}
clusters:
  shop-db:
    postgres:
      across:
        fra: [\"host=127.0.0.1 port={} user=pointsman\"]
        ams: [\"host=127.0.0.1 port={} user=pointsman\"]
      password: {{file: \"{points}\"}}
      application: {{proof: {{user: app, password: {{file: \"{app}\"}}}}}}
      time_to_truth: 1s
regions:
  fra: {{layers: {{service: [{{http: {{url: \"{fra}\"}}}}], quorum: [shop-db]}}}}
  ams: {{layers: {{service: [{{http: {{url: \"{ams}\"}}}}], quorum: [shop-db]}}}}
services:
  shop:
    names: [shop.gtm.example.com]
    policy: {{failover: [fra, ams]}}
    switched_by: workflow
    answers: {{fra: {{a: [192.0.2.10]}}, ams: {{a: [198.51.100.10]}}}}
workflows:
  - {{file: move.yaml, when: {{region: fra, turns: [no_quorum, unreachable], for: 1s}}}}
channels:
  on-call: {{webhook: {{url: \"{told}\"}}}}
  a-pager: {{webhook: {{url: \"{pager}\"}}}}
",
            self.fra.port, self.ams.port
        ))
    }

    /// Starts the daemon, and waits until both regions are healthy.
    fn serve(&mut self) {
        self.daemon.start();
        self.wait_for_health("fra", "healthy");
        self.wait_for_health("ams", "healthy");
    }

    fn wait_for_health(&self, region: &str, health: &str) {
        until(&format!("{region} to be {health}"), PATIENCE, || self.daemon.health(region) == health);
    }

    fn newest(&self) -> Option<ExecutionView> {
        self.daemon.executions().pop()
    }

    /// Waits until the newest execution has this state.
    #[track_caller]
    fn wait_for(&self, state: State) -> ExecutionView {
        until(&format!("an execution to be {state:?}"), PATIENCE, || {
            self.newest().is_some_and(|view| view.state == state)
        });
        self.newest().unwrap()
    }

    /// Texts of the notifications that the channel got.
    fn told(&self) -> Vec<String> {
        let told = self.shops[1].told();
        told.iter().map(|message| message["text"].as_str().unwrap().to_owned()).collect()
    }

    /// Runs a printed line in a shell, as an operator would paste it.
    fn paste(&self, line: &str) -> CommandOutput {
        let program = Path::new(crate::common::daemon::BINARY).parent().unwrap();
        let mut shell = Command::new("/bin/sh");
        shell.env_clear().env("PATH", program).current_dir("/").args(["-c", line]);
        shell.output().unwrap().into()
    }
}

/// The first printed command that contains `verb`.
#[track_caller]
fn command<'a>(text: &'a str, verb: &str) -> &'a str {
    let line = text.lines().map(str::trim).find(|line| line.starts_with("pointsman") && line.contains(verb));
    line.unwrap_or_else(|| panic!("no `{verb}` in {text}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_question_ends_with_its_outage_and_the_next_one_is_handled() {
    let Some(mut world) = World::start("questions").await else { return };
    // One of the channels accepts messages and never answers.
    world.shops[1].set_stalled(true);
    world.fra.kill();
    let asked = world.wait_for(State::Paused);
    until("the channel to be told", PATIENCE, || !world.told().is_empty());
    let message = world.told().remove(0);
    assert!(message.contains("fra cannot be reached to be fenced"), "{message}");
    let shown = world.daemon.cli(&["workflow", "show", "move"]);
    let first = shown.out.lines().next().unwrap();
    assert!(first.starts_with("Nobody can write to `shop-db` since "), "{shown}");
    assert!(first.contains("fra refuses connections"), "{shown}");
    for place in [&shown.out, &world.daemon.cli(&["workflow", "list"]).out, &message] {
        assert_eq!(place.matches("cannot be reached to be fenced").count(), 1, "told once: {place}");
        command(place, "workflow decline");
    }
    let status = world.daemon.cli(&["status"]);
    assert!(
        status.out.contains(first) && status.out.contains(&format!("{} waits for an operator", asked.id)),
        "{status}"
    );
    // After a restart only the channel that has not confirmed the message gets it again.
    world.daemon.stop();
    world.shops[1].set_stalled(false);
    world.daemon.start();
    until("the pager to take it", PATIENCE, || !world.daemon.event("notice.told").is_null());

    // The writer is back, and no operator has answered the question.
    world.fra.start();
    let over = world.wait_for(State::Cancelled);
    assert!(over.why.as_ref().unwrap().contains("fra has been serving again since"), "{over:?}");
    until("the channel to hear of the end", PATIENCE, || world.told().len() == 2);
    assert!(world.told()[1].contains("has ended, cancelled"), "{:?}", world.told());
    let late = world.paste(command(&message, "workflow approve"));
    assert!(late.code == Some(1) && late.err.contains("fra has been serving again since"), "{late}");
    assert_eq!(world.fra.sql("SELECT rolcanlogin FROM pg_roles WHERE rolname = 'app'"), "t");
    assert_eq!(world.ams.times_promoted(), 0);

    // The next outage asks again, and the shortest form of the answer is enough.
    world.fra.kill();
    until("another execution", PATIENCE, || world.newest().is_some_and(|view| view.id != asked.id));
    world.wait_for(State::Paused);
    let output = world.daemon.cli(&["workflow", "approve", "--reason", "fra is gone"]);
    assert!(output.succeeded(), "{output}");
    world.wait_for(State::Succeeded);
    until("the new writer to be seen", PATIENCE, || {
        world.newest().unwrap().headline.starts_with("Applications can write to `shop-db` in ams since ")
    });
    assert_eq!(world.daemon.addresses("shop.gtm.example.com"), ["198.51.100.10"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_state_directory_repeats_nothing_and_blocks_nothing_permanently() {
    let Some(mut world) = World::start("lost-state").await else { return };
    let state = world.daemon.directory().join("state");
    // At the very first start there is no earlier state to adopt.
    assert!(!world.daemon.event("store.new").is_null());
    until("role changes to be armed", PATIENCE, || world.daemon.status().disarmed.is_none());
    // Several restarts, so that the epoch is a higher one.
    for _ in 0..2 {
        world.daemon.stop();
        world.serve();
    }
    world.daemon.stop();
    let kept = world.daemon.directory().join("kept");
    assert!(Command::new("cp").arg("-a").arg(&state).arg(&kept).status().unwrap().success());
    world.serve();
    assert!(world.daemon.event("store.new").is_null(), "it is not new any more");

    // fra is lost and its writer moved; then the daemon's machine is lost, and an old copy of its state is restored.
    world.shops[0].set_healthy(false);
    world.fra.kill();
    world.wait_for(State::Paused);
    assert!(world.daemon.cli(&["workflow", "approve", "move", "--reason", "fra is gone"]).succeeded());
    world.wait_for(State::Succeeded);
    world.daemon.kill();
    std::fs::remove_dir_all(&state).unwrap();
    std::fs::rename(&kept, &state).unwrap();
    world.daemon.start();
    world.wait_for_health("fra", "unreachable");
    until("the trigger to be held up", PATIENCE, || {
        world.daemon.status().workflows[0].description.contains("pointsman store adopt")
    });
    let adopted = world
        .paste(&format!("pointsman -c {} store adopt --reason restored", world.daemon.config().display()));
    assert!(adopted.succeeded(), "{adopted}");
    assert!(
        adopted.out.contains("made ams the writer") && adopted.out.contains("fra cannot be asked"),
        "{adopted}"
    );
    assert!(adopted.out.contains("`move` will not start for the current health of fra"), "{adopted}");
    until("the trigger to have run", PATIENCE, || world.daemon.status().workflows[0].state == "ran");
    assert!(world.newest().is_none_or(|view| view.state.is_over()), "{:?}", world.newest());
    assert_eq!(world.ams.times_promoted(), 1);

    // The old writer follows the new one. All state is lost; moving the writer back takes one more command.
    world.fra.rewind_to_follow(&world.ams);
    world.fra.start();
    world.shops[0].set_healthy(true);
    world.wait_for_health("fra", "healthy");
    world.daemon.kill();
    std::fs::remove_dir_all(&state).unwrap();
    world.serve();
    assert!(!world.daemon.event("store.new").is_null());
    // Clients are still sent to the writer, and the operators are notified.
    assert_eq!(world.daemon.addresses("shop.gtm.example.com"), ["198.51.100.10"]);
    until("the channel to be told", PATIENCE, || {
        world.told().iter().any(|text| text.contains("role changes are disarmed"))
    });
    let status = world.daemon.cli(&["status"]);
    assert!(status.out.contains("the state directory was created"), "{status}");
    let run = ["workflow", "run", "move", "--from", "ams", "--to", "fra", "--reason", "way back"];
    let refused = world.daemon.cli(&run);
    assert!(refused.code == Some(1) && refused.err.contains("role changes are disarmed"), "{refused}");
    let adopted = world.paste(&refused.err[refused.err.find("pointsman -c").unwrap()..]);
    assert!(adopted.succeeded(), "{adopted}");
    assert!(world.daemon.cli(&run).succeeded());
    world.wait_for(State::Succeeded);
    assert_eq!(world.fra.times_promoted(), 1);
    // After another restart there is nothing left to adopt.
    world.daemon.stop();
    world.daemon.start();
    until("role changes to be armed", PATIENCE, || world.daemon.status().disarmed.is_none());
    let again = world.daemon.cli(&["store", "adopt", "--reason", "again"]);
    assert!(again.code == Some(1) && again.err.contains("role changes are armed"), "{again}");
}
