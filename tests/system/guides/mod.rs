//! Follows the tutorial and the main how-to guides with the commands and files on their pages.
#![allow(clippy::unwrap_used, reason = "tests")]

mod reader;

use std::fs;
use std::path::Path;

use crate::common::deployment::Deployment;
use crate::common::postgres::Postgres;
use crate::common::replicated::{has_succeeded, insert, is_fenced, orders};
use crate::common::{PATIENCE, Scratch, copy_directory, find, ports, until};
use reader::Reader;

const REGIONS: [&str; 2] = ["eu-west", "us-east"];
const DIAL: &str = "dial: {agent: dial, spec: {service: shop}}";
const FAILOVER: &str =
    "workflows: [{file: failover.yaml, when: {region: eu-west, turns: [unreachable], for: 1s}}]";

fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// A running site with the names that the guides use. The workflow `failover` moves `shop`; `www`
/// follows health.
fn start_site(shop_keys: &[&str], stages: &str) -> Deployment {
    let mut site = Deployment::new("guide", &REGIONS);
    let www = site.shop_with(&[]).replace("shop", "www");
    site.configure(&format!(
        "services:{}{www}\n{FAILOVER}\n",
        site.shop_with(shop_keys)
    ));
    site.write("failover.yaml", &format!("stages: {{{stages}}}\n"));
    site.start();
    site
}

fn open(page: &str, site: &Deployment) -> Reader {
    Reader::open(page, site.daemon.directory(), &[])
}

/// Waits until all executions have succeeded, and `shop` is in this region.
#[track_caller]
fn until_moved(site: &Deployment, region: &str) {
    until(&format!("the move to {region}"), PATIENCE, || {
        let has_ended = |execution| has_succeeded(&serde_json::to_value(execution).unwrap());
        site.daemon.executions().into_iter().all(has_ended) && site.answer() == region
    });
}

#[test]
fn tutorial() {
    find("dig", "bind9-dnsutils", &[]);
    find("python3", "python3", &[]);
    let home = Scratch::new("tutorial");

    // With its separator, a port of the page cannot be part of a port that has already replaced
    // another.
    let [dns, http, eu, us] = std::array::from_fn(|_| ports::free_for_both());
    let ports = [
        (":5300\"", format!(":{dns}\"")),
        (" 5300 ", format!(" {dns} ")),
        (":8300", format!(":{http}")),
        (":8301", format!(":{eu}")),
        (" 8301", format!(" {eu}")),
        (":8302", format!(":{us}")),
        (" 8302", format!(" {us}")),
    ];
    let ports = ports.each_ref().map(|(from, to)| (*from, to.as_str()));
    let mut reader = Reader::open("start/tutorial.md", home.path(), &ports);
    let save = |name, text: &str| {
        fs::write(home.path().join("pointsman-tutorial").join(name), text).unwrap();
    };
    let [config, workflow, addition] = reader.blocks("yaml");
    let [zone] = reader.blocks("zone");
    let config = format!("dns: {{resolvers: [\"127.0.0.1:9\"]}}\n{config}");

    reader.skip("make dist && sudo make install");
    reader.run_through("export POINTSMAN_CONFIG");
    save("pointsman.yaml", &config);
    save("gtm.example.com.zone", &zone);
    reader.run_through("region release eu-west");
    save("failover.yaml", &workflow);
    save(
        "pointsman.yaml",
        &(config.replace("mode: answer", "mode: act") + addition.split_once('\n').unwrap().1),
    );
    reader.finish();
}

#[test]
fn run_active_active() {
    let home = Scratch::new("active-active");
    let reader = Reader::open("how-to/run-active-active.md", home.path(), &[]);
    let [config, workflow] = reader.blocks("yaml");
    fs::write(home.path().join("pointsman.yaml"), config).unwrap();
    fs::write(home.path().join("failover.yaml"), workflow).unwrap();
    reader.finish();
}

#[test]
fn move_traffic() {
    let site = start_site(&["switched_by: workflow"], DIAL);
    let mut reader = open("how-to/move-traffic.md", &site);
    reader.run_through("region drain");
    assert_eq!(site.daemon.addresses("www.gtm.example.com"), ["192.0.2.2"]);
    assert_eq!(site.answer(), "eu-west");
    reader.run_through("--move");
    assert_eq!(site.answer(), "us-east");
    reader.run_through("--from us-east");
    until_moved(&site, "eu-west");
    reader.run_through("--from eu-west");
    until_moved(&site, "us-east");
    reader.finish();
}

#[test]
fn change_the_configuration() {
    let site = start_site(&[], DIAL);
    let copy_to = |name| {
        fs::create_dir(site.daemon.directory().join(name)).unwrap();
        for file in ["pointsman.yaml", "failover.yaml", "gtm.example.com.zone"] {
            site.write(&format!("{name}/{file}"), &site.daemon.read(file));
        }
    };
    copy_to("old");
    site.daemon.edit("192.0.2.2", "192.0.2.3");
    copy_to("new");
    let scenario = "{name: loss, lose: [eu-west], expect: [{service: shop, answers: [192.0.2.3], \
                    within: 1m}]}";
    site.write(
        "scenarios.yaml",
        &format!("version: 1\nscenarios: [{scenario}]\n"),
    );

    let mut reader = open("how-to/change-the-configuration.md", &site);
    reader.run_through("test scenarios.yaml");
    site.daemon.edit("192.0.2.1", "192.0.2.4");
    reader.finish();
    site.daemon.until_event("config.confirmed");
    assert_eq!(site.daemon.addresses("shop.gtm.example.com"), ["192.0.2.4"]);
}

#[test]
fn test_a_failover() {
    let site = start_site(&[], DIAL);
    let mut reader = Reader::open(
        "how-to/test-a-failover.md",
        site.daemon.directory(),
        &[("15m", "2s")],
    );
    reader.skip_through("scenarios.yaml");
    reader.run_through("--percent");
    site.daemon.until_event("service.dial_released");
    until_moved(&site, "eu-west");
    reader.finish();
    until_moved(&site, "us-east");
}

#[test]
fn approve_a_failover() {
    let site = start_site(
        &["switched_by: workflow"],
        &format!("ask: {{agent: approval, spec: {{question: Move?}}}}, {DIAL}"),
    );
    site.fail("eu-west");
    until("the question", PATIENCE, || {
        site.daemon
            .cli(&["workflow", "show"])
            .out
            .contains("workflow approve")
    });
    assert_eq!(site.answer(), "eu-west");
    open("how-to/switch-over.md", &site).finish();
    until_moved(&site, "us-east");
    assert!(
        site.daemon
            .read("incident.html")
            .contains("eu-west is gone")
    );
}

#[test]
fn predict_a_failure() {
    let home = Scratch::new("predict");
    for directory in ["config", "zones"] {
        copy_directory(&repository().join(directory), &home.path().join(directory));
    }

    let mut reader = Reader::open(
        "how-to/test-a-failover.md",
        &home.path().join("config"),
        &[],
    );
    reader.run_through("--lose store");

    // The example's targets do not exist here. The area `what_if` tests `--live`.
    reader.skip("pointsman what-if --lose us-east --live");
    reader.run_through("scenarios.yaml");
}

#[test]
fn sign_a_zone() {
    let mut site = Deployment::new("guide", &REGIONS);
    site.configure("services: {}\n");
    site.write(
        "gtm.example.com.zone",
        "$TTL 1\n@ SOA ns1 host 1 1h 15m 14d 1\n@ NS ns1\nns1 A 192.0.2.53\n",
    );
    site.start();

    // The guide's wait of a day takes seconds with these times.
    let parent = "parent: {servers: [], ds_ttl: 1s, propagation: 0s}";
    let times = "dnskey_ttl: 1s, max_ttl: 1s, propagation: 0s, safety: 0s";
    site.daemon.edit(
        "com.zone",
        &format!("com.zone, dnssec: {{{times}, {parent}}}"),
    );
    site.daemon.run(&["reload"]);
    until("the key to wait for the parent", PATIENCE, || {
        site.daemon
            .cli(&["keys", "status", "gtm.example.com"])
            .out
            .contains("ds-seen")
    });
    let record = site.daemon.run(&["keys", "ds", "gtm.example.com"]).out;
    let tag = record.split_whitespace().nth(4).unwrap();
    let mut reader = Reader::open(
        "how-to/sign-a-zone.md",
        site.daemon.directory(),
        &[("12345", tag)],
    );
    reader.run_through("ds-seen");
    until("an active key", PATIENCE, || {
        site.daemon
            .cli(&["keys", "status", "gtm.example.com"])
            .out
            .contains(" active ")
    });
    reader.finish();
}

#[test]
fn back_up_and_restore() {
    let mut site = start_site(&[], DIAL);
    site.daemon
        .run(&["dial", "shop", "us-east=100", "--reason", "test"]);
    let mut reader = Reader::open(
        "operations/backup.md",
        site.daemon.directory(),
        &[("/var/backups/", "")],
    );
    reader.run_through("pointsman backup");
    reader.skip("systemctl stop pointsman");
    site.daemon.stop();
    fs::remove_dir_all(site.daemon.directory().join("state")).unwrap();
    reader.run_through("pointsman restore");
    reader.skip("systemctl start pointsman");
    site.start();
    reader.finish();
    assert_eq!(site.answer(), "us-east");
}

/// Replaces the fixture's role `pointsman` with the role that the guide creates.
fn grant_privileges(writer: &Postgres, statements: &str) {
    let (always, since_16) = statements.split_at(statements.find("-- PostgreSQL 16").unwrap());
    writer.sql("ALTER ROLE pointsman RENAME TO unused");
    writer.sql(always);
    if writer.sql("SELECT current_setting('server_version_num')::int >= 160000") == "t" {
        writer.sql(since_16);
    }
}

#[test]
fn fail_over_postgresql_and_fail_back() {
    let [mut eu, mut us] = Postgres::replicated(REGIONS);
    let mut site = start_site(&["switched_by: workflow"], DIAL);
    let replacements = [
        ("host=db1.example.com", &*eu.place()),
        ("host=db2.example.com", &*us.place()),
        (" sslmode=verify-full", ""),
        ("'…'", "'points'"),
    ];
    let mut reader = Reader::open(
        "how-to/fail-over-postgresql.md",
        site.daemon.directory(),
        &replacements,
    );
    let [statements, heartbeat, _rewind] = reader.blocks("sql");
    let [settings] = reader.blocks("ini");
    grant_privileges(&eu, &statements);
    eu.sql(&heartbeat);
    for server in [&mut eu, &mut us] {
        server.add_settings(&[&settings]);
        server.shut_down();
        server.start();
    }

    insert(&eu, 10).unwrap();
    eu.wait_for(&us);
    let [config, workflow] = reader.blocks("yaml");
    let shop = site.shop_with(&["switched_by: workflow"]);
    site.configure(&format!("defaults: {{}}\n{config}services:{shop}\n"));
    site.write(
        "pointsman.yaml",
        &site
            .daemon
            .read("pointsman.yaml")
            .replace("layers: {", "layers: {quorum: [shop-db], "),
    );
    site.write("failover.yaml", &workflow);
    site.write("heartbeat.password", "points");
    site.write("shop-db.password", "points");
    reader.run_through("reload");
    until_protected(&site);
    reader.finish();
    until_moved(&site, "us-east");
    assert!(is_fenced(&eu));
    insert(&us, 5).unwrap();

    eu.shut_down();
    eu.rewind_to_follow(&us);
    eu.start();
    us.wait_for(&eu);
    until_protected(&site);
    let mut reader = open("how-to/fail-back.md", &site);
    reader.run_through("switchover");
    until_moved(&site, "eu-west");
    assert_eq!(orders(&eu), 15);

    // The rejoin workflow is only validated here. The tests of rejoins run such workflows with
    // agents.
    let [rejoin] = reader.blocks("yaml");
    reader.finish();
    site.daemon.stop();
    site.write("rejoin.yaml", &rejoin);
    let agents = REGIONS
        .map(|it| format!("db-{it}: {{url: \"http://<{it}>\", token: {{file: token}}}}"))
        .join(", ");
    site.configure(&format!(
        "defaults: {{}}\n{config}  - file: rejoin.yaml\nservices:{shop}\nagents: {{{agents}}}\n"
    ));
    site.daemon.run(&["check"]);
}

#[track_caller]
fn until_protected(site: &Deployment) {
    until("a protected database in healthy regions", PATIENCE, || {
        site.daemon
            .metric("pointsman_database_protected{cluster=\"shop-db\"}")
            == Some(1.0)
            && REGIONS
                .iter()
                .all(|region| site.daemon.health(region) == "healthy")
    });
}
