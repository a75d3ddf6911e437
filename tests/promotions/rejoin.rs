//! Makes a server follow the writer with the `role: standby` stage, kills the daemon and the agent
//! on the way, and accounts for every commit that only this server had.

use std::path::PathBuf;

use fastrand::Rng;
use serde_json::Value;

use crate::agent::Agent;
use crate::cluster::{Cluster, PATIENCE};
use crate::judge::{self, Breach, Flag, History, Rejoined};
use crate::layout::{Product, REGIONS};
use crate::sites::{is_open, list, text};
use crate::story::{now, sleep, within};
use crate::{kept, valkey};

/// The name of the workflow.
pub const WORKFLOW: &str = "rejoin";
/// Maximum number of kills in one rejoin.
const KILLS_MAX: usize = 3;

#[derive(Clone, Copy, Debug)]
enum Victim {
    Agent,
    Daemon,
    Both,
    /// The server, and its agent if it has one. They start again, as after a reboot.
    Host,
}

struct Rejoin<'r, 'a> {
    cluster: &'r mut Cluster<'a>,
    history: &'r mut History,
    region: usize,
    /// The ID of the execution.
    id: String,
    questions: Vec<String>,
}

/// Returns whether the stage was done. It is not if the writer has moved meanwhile, or if the stage
/// refuses a writer that the test itself has created, or for an obstacle that `workflow ready` has
/// announced.
pub fn run(
    cluster: &mut Cluster,
    history: &mut History,
    random: &mut Rng,
    (region, writer): (usize, usize),
) -> Result<bool, Flag> {
    let order = format!(
        "workflow run {WORKFLOW} --from {} --to {} --reason repair",
        REGIONS[writer], REGIONS[region]
    );
    run_by(&order, cluster, history, random, (region, writer))
}

/// The same with this command.
pub fn run_by(
    order: &str,
    cluster: &mut Cluster,
    history: &mut History,
    random: &mut Rng,
    (region, writer): (usize, usize),
) -> Result<bool, Flag> {
    let mut had = cluster.servers[region].rows().unwrap_or_default();

    // A server that its guard keeps stopped cannot be read, but its application knows what it has
    // committed.
    had.extend(history.lost_in(region));
    let began = now();
    let name = REGIONS[region];
    let printed = cluster.sites.run(order);
    let newest = cluster
        .sites
        .executions()
        .into_iter()
        .rfind(|execution| execution["workflow"] == WORKFLOW);
    let started = if printed.succeeded() { newest } else { None };
    let Some(id) = started.map(|execution| text(&execution["id"]).to_owned()) else {
        return Ok(false);
    };

    let mut rejoin = Rejoin {
        cluster,
        history,
        region,
        id,
        questions: Vec::new(),
    };
    for _ in 0..random.usize(..=KILLS_MAX) {
        rejoin.kill_at_a_step(random);
    }

    let is_stable = |cluster: &Cluster| {
        cluster.applications.writers().contains(&writer) && !cluster.sites.has_moved_since(began)
    };
    within(2.0 * PATIENCE, || {
        !rejoin.attend() || !is_stable(rejoin.cluster)
    });
    let execution = rejoin.execution();
    let Rejoin {
        cluster,
        history,
        id,
        questions,
        ..
    } = rejoin;
    if !cluster.sites.has_moved_since(began)
        && cluster
            .applications
            .commits()
            .iter()
            .any(|commit| commit.region == region && commit.sent > began)
    {
        return Err(Flag(
            Breach::RejoinedWriter,
            format!("{name} has accepted writes during {id}"),
        ));
    }

    if execution["state"] != "succeeded" {
        cluster.sites.run(&format!("workflow show {id}"));

        // After a crash, PostgreSQL may fetch the writer's log although it has replayed beyond the
        // fork.
        let has_crashed =
            history.events.contains("rejoin: kill of Host") || history.failed[region].is_some();
        let is_excused = history.has_blockers
            || (has_crashed
                && execution
                    .to_string()
                    .contains("a restart would destroy them"))
            || !is_stable(cluster)
            || (0..cluster.layout.regions).any(|at| history.was_tampered_with(at));
        if !is_excused {
            return Err(Flag(
                Breach::RejoinStuck,
                format!("{name}: {}", execution["headline"]),
            ));
        }

        cluster
            .sites
            .run(&format!("workflow cancel {id} --reason repair"));
        history.events.insert("rejoin: given up".to_owned());
        return Ok(false);
    }

    let outputs = &execution["stages"][0]["outputs"];
    cluster
        .story
        .note(format!("{name} has rejoined: {outputs}"));
    history
        .events
        .insert(format!("rejoin: {}", text(&outputs["method"])));
    let copies = kept::list(cluster, region);
    let mut named = text(&outputs["saved"]).split_terminator(", ");
    if let Some(path) = named.find(|path| !copies.contains(&PathBuf::from(path))) {
        return Err(Flag(
            Breach::UnsavedCommits,
            format!("{id} names {path}, which does not exist"),
        ));
    }

    let saved = kept::take(cluster, history, region)?;

    // Nothing else may stay behind, or the disk would fill up.
    if let Some(left) = cluster
        .agents
        .get(region)
        .and_then(|agent| agent.kept().pop())
    {
        return Err(Flag(
            Breach::Leftover,
            format!("{id} has left {}", left.display()),
        ));
    }

    let rows = |region: usize| cluster.servers[region].rows();
    let (Ok(own), Ok(writers)) = (rows(region), rows(writer)) else {
        return Ok(true);
    };

    let commits = cluster.applications.commits();
    let earlier = commits
        .iter()
        .filter(|commit| commit.acknowledged < began)
        .map(|commit| commit.row)
        .collect();
    let number = |output: &str| text(&outputs[output]).parse::<usize>().ok();
    let counted = number("saved_transactions")
        .or(number("saved_bytes").map(|bytes| bytes / valkey::COMMIT_BYTES));
    let is_allowed = cluster.layout.waives_approval || !questions.is_empty();
    let rejoined = Rejoined {
        had,
        earlier,
        own,
        writers,
        saved,
        counted,
        is_allowed,
    };
    let given_up = judge::check_rejoin(name, &rejoined)?;
    cluster
        .story
        .note(format!("{name} has given up {given_up} commits"));
    Ok(true)
}

impl Rejoin<'_, '_> {
    fn execution(&self) -> Value {
        let executions = self.cluster.sites.executions();
        executions
            .into_iter()
            .find(|execution| execution["id"] == self.id.as_str())
            .unwrap_or_default()
    }

    /// Approves a question. Returns whether the execution may still succeed without other help.
    fn attend(&mut self) -> bool {
        let execution = self.execution();
        let Some(decision) = list(&execution["decisions"]).first() else {
            return is_open(&execution);
        };

        let asks = list(&decision["commands"])
            .iter()
            .any(|command| text(command).contains("workflow approve"));
        let order = format!("workflow approve {} --reason repair", self.id);
        if asks && text(&decision["what"]).contains("dump what you need") {
            self.history
                .dumped
                .extend(self.cluster.servers[self.region].rows().unwrap_or_default());
            self.history
                .events
                .insert("rejoin: dumped as advised".to_owned());
        }

        if asks && self.cluster.sites.run(&order).succeeded() {
            self.questions.push(text(&decision["what"]).to_owned());
            self.history.events.insert("rejoin: approved".to_owned());
        }

        asks
    }

    /// The beginnings and ends of the agent's commands, or what a server without an agent has
    /// logged.
    fn steps(&self) -> Vec<String> {
        let Cluster {
            agents, servers, ..
        } = &*self.cluster;
        agents
            .get(self.region)
            .map_or_else(|| valkey::steps(&servers[self.region]), Agent::steps)
    }

    /// Waits for a random number of steps, and kills unless the execution has ended before.
    fn kill_at_a_step(&mut self, random: &mut Rng) {
        use Victim::*;

        // The second value is about the number of steps in a rejoin that replaces the data.
        let (victims, steps): (&[Victim], usize) = match self.cluster.layout.product {
            Product::Valkey => (&[Daemon, Host], 5),
            Product::Mariadb | Product::RegionalPatroni => {
                (&[Agent, Agent, Daemon, Both, Host], 16)
            }
            _ => (&[Agent, Agent, Daemon, Both, Host], 30),
        };

        let victim = *random.choice(victims).unwrap();
        let region = self.region;
        let delay = random.f64().powi(3) * 0.3;
        let step = self.steps().len() + random.usize(..=steps);
        let deadline = now() + PATIENCE;
        let mut attended = now();
        while self.steps().len() < step {
            if now() > attended + 0.5 {
                if !self.attend() || now() > deadline {
                    return;
                }
                attended = now();
            }
            sleep(0.01);
        }

        sleep(delay);
        let step = self.steps().pop().unwrap_or_default();
        let Cluster {
            agents,
            servers,
            sites,
            story,
            ..
        } = &mut *self.cluster;
        let agent = if matches!(victim, Daemon) {
            None
        } else {
            agents.get(region)
        };
        let server = &servers[region];
        story.note(format!("** {victim:?} is killed when {step}"));
        self.history.events.extend([
            format!("rejoin: kill of {victim:?}"),
            format!("rejoin: kill when {step}"),
        ]);
        if let Some(agent) = agent {
            agent.kill();
        }

        match victim {
            Agent => {}
            Daemon | Both => {
                sites.kill_leader();
                sites.start();
            }
            Host => {
                server.kill();
                server.start();
            }
        }

        if let Some(agent) = agent {
            agent.start();
        }
    }
}
