//! An ordinary crash needs no operator, and "protected" says whether one would be handled.

use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};

use super::returns::until_protection;
use crate::common::deployment::runtime;
use crate::common::postgres::Postgres;
use crate::common::replicated::{Replicated, Setup, has_succeeded, insert, orders, postgres};
use crate::common::{PATIENCE, servers, until};

fn unattended(servers: &[Postgres]) -> Replicated {
    let options = "unreachable_writer: promote";
    Replicated::postgres(
        &Vec::from_iter(servers),
        Setup {
            options,
            triggers: &["fra"],
            ..Setup::default()
        },
    )
}

fn freeze(server: &Postgres, condition: &str) {
    let pid = server.sql(&format!(
        "SELECT pid FROM pg_stat_activity WHERE {condition}"
    ));
    kill_process(Pid::from_raw(pid.parse().unwrap()).unwrap(), Signal::STOP).unwrap();
}

#[test]
fn the_standby_with_most_of_the_log_takes_over() {
    let mut servers = postgres::<3>(&[]);
    let world = unattended(&servers);
    let [fra, _, lon] = &mut servers;
    freeze(fra, "application_name = 'ams'");
    insert(fra, 1).unwrap();
    fra.wait_for(lon);
    fra.kill();
    world.succeeds("lon");
    assert_eq!(orders(lon), 1);
}

#[test]
fn a_refused_move_gives_way_to_a_failover() {
    let mut servers = postgres::<2>(&[]);
    let world = unattended(&servers);
    let _session = servers[0].psql("SELECT pg_sleep(600)");
    until("the session", PATIENCE, || {
        !world.cli(&["workflow", "ready"]).succeeded()
    });
    world.start_move();
    assert!(!has_succeeded(&world.settled()));
    servers[0].kill();
    until("the failover", PATIENCE, || world.answer() == "ams");
    insert(&servers[1], 1).unwrap();
}

#[test]
fn a_standby_that_only_receives_protects_nothing() {
    let servers = postgres::<2>(&[]);
    let world = unattended(&servers);
    until_protection(&world, "protected", true);
    freeze(&servers[1], "backend_type = 'startup'");
    insert(&servers[0], 1).unwrap();
    until_protection(&world, "reason", "not_applying");
}

const ONE_WAY: Duration = Duration::from_millis(150);

async fn carry(mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
    let (sender, mut receiver) = tokio::sync::mpsc::unbounded_channel();
    tokio::spawn(async move {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            let _ = sender.send((tokio::time::sleep(ONE_WAY), buffer[..length].to_vec()));
        }
    });
    while let Some((way, bytes)) = receiver.recv().await {
        way.await;
        let _ = to.write_all(&bytes).await;
    }
}

/// A port at which the server is 300 ms away.
fn far_away(port: u16) -> u16 {
    let listener = runtime()
        .block_on(TcpListener::bind("127.0.0.1:0"))
        .unwrap();
    let own = listener.local_addr().unwrap().port();
    runtime().spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(async move {
                tokio::time::sleep(ONE_WAY * 2).await;
                let Ok(server) = TcpStream::connect(("127.0.0.1", port)).await else {
                    return;
                };

                [&client, &server]
                    .iter()
                    .for_each(|it| it.set_nodelay(true).unwrap());
                let (from_client, to_client) = client.into_split();
                let (from_server, to_server) = server.into_split();
                tokio::join!(carry(from_client, to_server), carry(from_server, to_client));
            });
        }
    });
    own
}

#[test]
#[ignore = "long: hundreds of round trips"]
fn the_default_time_limits_suffice_for_a_distant_standby_with_tls() {
    let [mut fra, mut ams] = postgres::<2>(&[]);
    ams.use_certificate(&servers::certificates(ams.directory()).server);
    let far = format!("host=127.0.0.1 port={} sslmode=require", far_away(ams.port));
    let members = [fra.place(), far].map(|place| format!("{place} user=pointsman"));
    let setup = Setup {
        options: "unreachable_writer: promote",
        triggers: &["fra"],
        more: "defaults: {}\n",
        ..Setup::default()
    };
    let world = Replicated::with_members("postgres", &members, "", setup);
    let workflow = world.daemon.read("failover.yaml");
    world.daemon.write(
        "failover.yaml",
        &workflow.replace("attempt_timeout: 20s, ", ""),
    );
    world.reload(str::to_owned);
    world.ready(0);
    fra.kill();
    until("the failover", PATIENCE * 3, || world.answer() == "ams");
    assert_eq!(world.execution()["stages"][0]["attempts"], 1);
}
