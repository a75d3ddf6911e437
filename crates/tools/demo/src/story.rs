//! The course of the demo: a region loses its quorum while its web server still answers, the daemon
//! detects it and moves everything, the region recovers, and everything moves back. A real database
//! server crashes too, and is fenced and rejoins when it returns.

use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Health, Mono, rounded_span, show_span};
use pointsman_control::{self as control, DaemonOptions, Handle};
use pointsman_decide::{Daemon, EvenIf, Order, OrderKind};
use pointsman_io::Clock;
use pointsman_serve::Sockets;
use pointsman_sys::{self as sys, Systemd};
use pointsman_workflow::State;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::client::{self, ClientLog, Seen};
use super::directory::Directory;
use super::files;
use super::listener::{self, Shared};
use super::real::Tools;
use super::region::Region;
use super::stop::Stop;
use super::timeline::{Timeline, Who};
use super::world::World;

/// Longest wait for a single step of the demo.
const STEP_WAIT: Duration = Duration::from_secs(30);
const FAILOVER: &str = "petstore-failover";
const REJOIN: &str = "petstore-rejoin";

/// Runs the demo, with real programs if `tools` are given, else with simulated ones.
pub async fn run(tools: Option<&Tools>, keep: bool, mut stop: Stop) -> Result<(), String> {
    let timeline = Timeline::begin();
    let mut directory = Directory::new(keep).map_err(|why| why.to_string())?;
    introduce(timeline, tools, keep, &directory);
    if tools.is_some() {
        directory
            .watch()
            .map_err(|why| format!("cannot start a shell: {why}"))?;
    }

    let directory = Arc::new(directory);
    let mut world = stop.unless(World::start(tools, &directory)).await?;
    if tools.is_some() {
        timeline.line(Who::World, "─────", "etcd and PostgreSQL are running");
    }

    let config = files::write(directory.path(), &world.places()).map_err(|why| why.to_string())?;
    let (setup, _) = sys::load(&config).map_err(|diagnostics| diagnostics.render(false))?;
    let sockets = Sockets::bind(&setup.config.listen.dns, 1).map_err(|why| why.to_string())?;
    let server = sockets.udp_addresses()[0];
    let (trace, events) = mpsc::unbounded_channel();
    let options = DaemonOptions {
        setup,
        signed: None,
        sockets: Some(sockets),
        listener: Some(trace),
        systemd: Systemd::new(),
        succession: None,
        succeeds: false,
    };
    let (mut handle, daemon) = control::start(options);
    let shared = Shared::default();
    let client_log = ClientLog::default();
    let listener = tokio::spawn(listener::listen(timeline, events, shared.clone()));
    let served = stop
        .unless(async { handle.serving().await.map_err(|gone| gone.to_string()) })
        .await;
    timeline.line(
        Who::Good,
        "daemon",
        &format!("serves gtm.example.com on {server}"),
    );
    let client = tokio::spawn(client::run(
        timeline,
        server,
        Arc::clone(&world.database),
        client_log.clone(),
    ));

    let result = match served {
        Ok(()) => {
            let database = Arc::clone(&world.database);
            let story = async {
                tokio::select! {
                    outage = play(timeline, &handle, &mut world, &shared, &client_log) => outage,
                    Some(why) = async { Some(database.real()?.serve_start_requests().await) } => Err(why),
                }
            };
            stop.unless(story).await
        }
        Err(why) => Err(why),
    };

    client.abort();
    let _ = client.await;

    // The daemon would wait for a rejoin, which waits for a start that nobody performs any more.
    if let Some(servers) = world.database.real() {
        servers.end_agents().await;
    }

    handle.stop().await;
    let _ = timeout(STEP_WAIT, daemon).await;
    listener.abort();
    summarise(timeline, &world, &client_log.seen(), result?).await
}

fn introduce(timeline: Timeline, tools: Option<&Tools>, keep: bool, directory: &Directory) {
    timeline.say("Two regions on this machine; nothing outside 127.0.0.1 is touched.");
    timeline.say(
        "  real       the daemon: checks, verdicts, table, DNS over UDP, workflow engine, journal",
    );
    match tools {
        Some(tools) => {
            timeline.say(
                "             in each region an etcd cluster of three members, and one PostgreSQL \
                 server:",
            );
            timeline.say(
                "             eu-west has the primary, us-east a standby that streams from it",
            );
            timeline.say(
                "             a `pointsman agent` for each server, which can make it a standby \
                 again",
            );
            timeline.say(&format!(
                "             {} and {}",
                tools.etcd.display(),
                tools.postgres.display()
            ));
            timeline.say("  simulated  in each region a web server, and the client");
        }
        None => {
            timeline.say(
                "  simulated  in each region a web server, a three-member store that speaks etcd's \
                 API,",
            );
            timeline.say(
                "             and one node of a database; `demo --real` uses etcd and PostgreSQL",
            );
        }
    }

    let path = directory.path().display();
    let fate = if keep {
        "kept"
    } else {
        "removed at the end, unless you pass --keep"
    };
    timeline.say(&format!("  files      {path} ({fate})"));
    timeline.say("");
}

/// When the quorum was lost, and when the daemon detected that.
#[derive(Clone, Copy)]
struct Outage {
    began: Mono,
    detected: Mono,
}

async fn play(
    timeline: Timeline,
    handle: &Handle,
    world: &mut World,
    shared: &Shared,
    client_log: &ClientLog,
) -> Result<Outage, String> {
    let database = Arc::clone(&world.database);
    let servers = database.real();
    let act = |text: &str| {
        timeline.act(text);
        shared.new_act();
    };
    let region = |name: &'static str, health: Health| {
        move |daemon: &Daemon| {
            let id = daemon.setup().config.regions.id(name);
            id.is_some_and(|id| daemon.health_tracker().regions[id].health() == health)
        }
    };
    until(
        handle,
        "both regions are healthy",
        region("eu-west", Health::Healthy),
    )
    .await?;
    until(
        handle,
        "both regions are healthy",
        region("us-east", Health::Healthy),
    )
    .await?;
    if servers.is_some() {
        show_protection(timeline, handle, true).await?;
    }

    sleep(Duration::from_secs(2)).await;

    act("two of three store members in eu-west are killed; its web server still answers");
    let began = Clock.mono();
    world.stores[0].kill(0);
    world.stores[0].kill(1);
    if let Some(servers) = servers {
        timeline.act("PostgreSQL in eu-west, the writer, crashes too");
        client_log.obey_dns(true);
        servers.crash(Region::EuWest).await?;
    }

    until_printed("eu-west loses its quorum", || {
        shared.has_become("eu-west", Health::NoQuorum)
    })
    .await?;
    let detected = Clock.mono();
    until(handle, "the workflow has succeeded", |daemon| {
        over(daemon, FAILOVER, 1)
    })
    .await?;
    until_printed("petstore answers us-east", || {
        shared.answers("petstore", "us-east")
    })
    .await?;
    sleep(Duration::from_secs(3)).await;
    if servers.is_some() {
        show_protection(timeline, handle, false).await?;
    }

    act("the two members come back");
    world.stores[0].revive(0).await?;
    world.stores[0].revive(1).await?;
    until_printed("eu-west is healthy again", || {
        shared.has_become("eu-west", Health::Healthy)
    })
    .await?;
    if let Some(servers) = servers {
        timeline.act(
            "PostgreSQL in eu-west starts again, as a primary; only DNS keeps clients away until \
             it is fenced",
        );
        servers.revive(Region::EuWest).await?;
        until(handle, "eu-west has rejoined", |daemon| {
            over(daemon, REJOIN, 1)
        })
        .await?;
        client_log.obey_dns(false);
        show_protection(timeline, handle, true).await?;
    }

    until_printed("storefront is back in eu-west", || {
        shared.answers("storefront", "eu-west")
    })
    .await?;
    timeline
        .act("storefront is back; for petstore an operator now runs the workflow the other way");
    let order = Order {
        owner: "you".to_owned(),
        reason: "eu-west is healthy again".to_owned(),
        what: OrderKind::Run {
            workflow: FAILOVER.to_owned(),
            activate: Some("eu-west".to_owned()),
            deactivate: "us-east".to_owned(),
            parameters: Default::default(),
            even_if: EvenIf::default(),
        },
    };
    handle
        .order(order)
        .await
        .map_err(|gone| gone.to_string())??;
    until(handle, "the workflow has succeeded again", |daemon| {
        over(daemon, FAILOVER, 2)
    })
    .await?;
    until_printed("petstore is back in eu-west", || {
        shared.answers("petstore", "eu-west")
    })
    .await?;
    if servers.is_some() {
        until(handle, "us-east has rejoined", |daemon| {
            over(daemon, REJOIN, 2)
        })
        .await?;
        // A change of protection counts after 3 s. Until then the daemon may still name the earlier
        // standby.
        sleep(Duration::from_secs(3)).await;
        show_protection(timeline, handle, true).await?;
    } else {
        sleep(Duration::from_secs(2)).await;
    }

    Ok(Outage { began, detected })
}

/// Waits until the database is protected, or is not, and prints the reason that `status` would
/// give.
async fn show_protection(
    timeline: Timeline,
    handle: &Handle,
    protected: bool,
) -> Result<(), String> {
    let (who, state) = if protected {
        (Who::Good, "protected")
    } else {
        (Who::Bad, "not protected")
    };
    poll_until(&format!("the database is {state}"), async || {
        let views = handle
            .query(|daemon, _| daemon.oversight().protection())
            .await
            .map_err(|gone| gone.to_string())?;
        let view = views.iter().find(|view| view.protected == Some(protected));
        if let Some(view) = view {
            timeline.line(
                who,
                "database",
                &format!("{} is {state}: {}", view.cluster, view.why),
            );
        }

        Ok(view.is_some())
    })
    .await
}

/// Whether at least `wanted` executions of a workflow have succeeded.
fn over(daemon: &Daemon, workflow: &str, wanted: usize) -> bool {
    let now = Clock.now();
    let done = daemon
        .executions(now, 10)
        .into_iter()
        .filter(|view| view.state == State::Succeeded);
    done.filter(|view| view.workflow == workflow).count() >= wanted
}

/// Waits until a condition holds in the daemon's state.
async fn until(
    handle: &Handle,
    what: &str,
    is_so: impl Fn(&Daemon) -> bool + Copy + Send + 'static,
) -> Result<(), String> {
    poll_until(what, async || {
        handle
            .query(move |daemon, _| is_so(daemon))
            .await
            .map_err(|gone| gone.to_string())
    })
    .await
}

/// Waits until the listener has printed that a condition holds, a moment after the daemon knows it.
async fn until_printed(what: &str, is_so: impl Fn() -> bool) -> Result<(), String> {
    poll_until(what, async || Ok(is_so())).await
}

async fn poll_until(
    what: &str,
    mut is_so: impl AsyncFnMut() -> Result<bool, String>,
) -> Result<(), String> {
    let wait = async {
        while !is_so().await? {
            sleep(Duration::from_millis(50)).await;
        }
        Ok::<(), String>(())
    };
    timeout(STEP_WAIT, wait).await.unwrap_or_else(|_| {
        Err(format!(
            "timed out after {} waiting until {what}",
            show_span(STEP_WAIT)
        ))
    })
}

fn times(n: u64) -> String {
    match n {
        1 => "once".to_owned(),
        2 => "twice".to_owned(),
        n => format!("{n} times"),
    }
}

/// Prints how long the failover took and what was lost. `held`: how many accepted writes the
/// database still has.
fn print_cost(timeline: Timeline, seen: &Seen, outage: Outage, held: Option<u64>) {
    let after = |at: Mono| rounded_span(at.since(outage.began));
    let row = |label: &str, value: &str| timeline.say(&format!("  {label:<26}{value}"));
    timeline.say("");
    if let Some(last) = seen.moved.values().max() {
        timeline.say(&format!(
            "The failover took {}, with the demo's short check intervals.",
            after(*last)
        ));
        row(
            "quorum loss detected",
            &format!("after {}", after(outage.detected)),
        );
        let mut moved = Vec::from_iter(&seen.moved);
        moved.sort_by_key(|(_, at)| **at);
        for (service, at) in moved {
            row(
                &format!("{service} in us-east"),
                &format!("after {}", after(*at)),
            );
        }
    }

    timeline.say("Lost in the failover and the failback:");
    row(
        "unanswered DNS queries",
        &format!("{} of {}", seen.unanswered, seen.queries),
    );
    row(
        "failed writes",
        &format!("{} (refused by the region in the DNS answer)", seen.failed),
    );
    let taken = seen.taken.len() as u64;
    let lost = match held {
        Some(held) => format!("{} of {taken}", taken.saturating_sub(held)),
        None => {
            "not measured: the simulated database stores nothing (see `demo --real`)".to_owned()
        }
    };
    row("lost committed writes", &lost);
}

/// Prints a summary, and checks that the demo showed what it promises.
async fn summarise(
    timeline: Timeline,
    world: &World,
    seen: &Seen,
    outage: Outage,
) -> Result<(), String> {
    let database = &world.database;
    let promotions = database.promotions(Region::EuWest).await?;
    let held = database.holds(Region::EuWest, &seen.taken).await?;
    let copied = database.holds(Region::UsEast, &seen.taken).await?;
    let taken = seen.taken.len() as u64;
    let scaled = world.shops[1].times_scaled();
    let regions: Vec<Region> = seen.turns.iter().map(|(region, _)| *region).collect();
    let one_writer = regions == [Region::EuWest, Region::UsEast, Region::EuWest];
    let turns: Vec<String> = seen
        .turns
        .iter()
        .map(|(region, count)| format!("{count} in {}", region.name()))
        .collect();

    timeline.say("");
    timeline.say(&format!(
        "The client asked {} times and got {} answers.",
        seen.queries,
        seen.queries - seen.unanswered
    ));
    timeline.say("After every answer it tried to write to both nodes of the database.");
    if database.real().is_some() {
        timeline.say(
            "From the crash until eu-west had rejoined, it wrote only to the node in the answer.",
        );
    }

    timeline.say(&format!("  accepted  {}", turns.join(", then ")));
    timeline.say(&format!("  refused   {}", seen.refused));
    timeline.say(if !one_writer {
        "The writer did NOT change exactly twice."
    } else if database.real().is_some() {
        "Its writes were never accepted by two nodes at once."
    } else {
        "There were never two writers at once."
    });
    if let Some((held, copied)) = held.zip(copied) {
        timeline.say(&format!(
            "Of the {taken} writes that were taken, eu-west has {held} in the end, and us-east \
             {copied}."
        ));
    }

    timeline.say(&format!("The database was promoted {}.", times(promotions)));
    timeline.say(&format!(
        "Capacity was added {} in us-east.",
        times(scaled as u64)
    ));
    print_cost(timeline, seen, outage, held);
    let wrong: Vec<&str> = [
        (seen.unanswered > 0, "a query was not answered"),
        (
            !one_writer,
            "writes were not taken in eu-west, then us-east, then eu-west again",
        ),
        (
            held.is_some_and(|held| held != taken),
            "writes that were taken are lost",
        ),
        (
            promotions != 2,
            "the database was not promoted exactly twice",
        ),
        (
            scaled != 1,
            "capacity was not added exactly once in us-east",
        ),
    ]
    .into_iter()
    .filter_map(|(wrong, text)| wrong.then_some(text))
    .collect();
    if wrong.is_empty() {
        Ok(())
    } else {
        Err(format!(
            "the demo did not go as expected: {}",
            wrong.join("; ")
        ))
    }
}
