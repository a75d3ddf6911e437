//! Ten databases lose their writers at once, as if they shared a host. Three sites watch them.

use std::time::Duration;

use crate::common::daemon::{Daemon, complete};
use crate::common::etcd::Etcd;
use crate::common::replicated::{insert, is_fenced, obligations, postgres, set};
use crate::common::until;

const DATABASES: usize = 10;
const PATIENCE: Duration = Duration::from_secs(180);
/// The address of every service in `ams`.
const AMS: &str = "192.0.2.2";

#[test]
#[ignore = "long: twenty servers"]
fn ten_silent_writers_are_replaced_and_fenced_when_they_return() {
    let pairs = [(); DATABASES].map(|()| postgres::<2>(&[]));
    pairs
        .iter()
        .for_each(|[_, ams]| set(ams, "wal_receiver_timeout", "5s"));
    let etcd = Etcd::start(1);
    let each = |line: &dyn Fn(usize) -> String| String::from_iter((0..DATABASES).map(line));
    let clusters = each(&|n| {
        let [fra, ams] = pairs[n]
            .each_ref()
            .map(|server| format!("[{} user=pointsman]", server.place()));
        format!(
            "  db{n}: {{postgres: {{across: {{fra: {fra}, ams: {ams}}}, password: {{file: \
             password}}, silent_means: no_quorum, unreachable_writer: promote}}}}\n"
        )
    });
    let services = each(&|n| {
        format!(
            "  shop{n}: {{names: [shop{n}.gtm.example.com], policy: {{failover: [fra, ams]}}, \
             switched_by: workflow, answers: {{fra: 192.0.2.1, ams: {AMS}}}}}\n"
        )
    });
    let workflows = each(&|n| {
        format!("  - {{file: move{n}.yaml, when: {{region: fra, turns: [no_quorum], for: 10s}}}}\n")
    });
    let layers = format!(
        "{{layers: {{quorum: [{}]}}}}",
        each(&|n| format!("db{n}, "))
    );
    let sites = ["lon1", "nyc1", "sin1"].map(|name| {
        let mut site = Daemon::prepare(name);
        let text = format!(
            "mode: act\nsite: {{name: {name}}}\nsites: [lon1, nyc1, sin1]\n\
             store: {{embedded: {{path: state}}, etcd: {{endpoints: {:?}}}}}\n\
             dns: {{udp_threads: 1, resolvers: [\"127.0.0.1:9\"]}}\n\
             regions: {{fra: {layers}, ams: {layers}}}\n\
             clusters:\n{clusters}services:\n{services}workflows:\n{workflows}",
            etcd.urls()
        );
        site.write("pointsman.yaml", &complete(&text));
        site.write("password", "points\n");
        for n in 0..DATABASES {
            let promote = format!("{{agent: database, spec: {{cluster: db{n}, role: writer}}}}");
            let dial = format!("{{agent: dial, spec: {{service: shop{n}}}}}");
            site.write(
                &format!("move{n}.yaml"),
                &format!("version: 1\nstages: {{promote: {promote}, dial: {dial}}}\n"),
            );
        }

        site.start();
        site
    });
    sites.iter().for_each(|site| {
        ["fra", "ams"]
            .into_iter()
            .for_each(|it| site.until_health(it, "healthy"));
    });
    until("the workflows to be ready", PATIENCE, || {
        sites[0].cli(&["workflow", "ready"]).succeeded()
    });

    pairs.iter().for_each(|[fra, _]| fra.pause());
    until("all clients to move", PATIENCE, || {
        (0..DATABASES).all(|n| {
            sites
                .iter()
                .all(|it| it.addresses(&format!("shop{n}.gtm.example.com")) == [AMS])
        })
    });
    pairs
        .iter()
        .for_each(|[_, ams]| drop(insert(ams, 1).unwrap()));
    assert_eq!(sites[0].executions().len(), DATABASES);

    pairs.iter().for_each(|[fra, _]| fra.resume());
    until("all fences", PATIENCE, || obligations(&sites[0]).is_empty());
    assert!(pairs.iter().all(|[fra, _]| is_fenced(fra)));
}
