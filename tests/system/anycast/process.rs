//! What one daemon reports about itself.

use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use pointsman_decide::anycast::AdviceCause;
use rustix::process::Signal;

use super::site::{
    PATIENCE, Successor, advice, assert_says, drain, prepare, release, signal, until_advice,
};
use crate::common::daemon::binary;
use crate::common::net::{Host, Net};
use crate::common::shop::Shop;
use crate::common::{now, until};

/// A service that prefers the region which `shop` stands for.
pub fn service(shop: &Shop) -> String {
    format!(
        "defaults: {{check: {{interval: 300ms, timeout: 250ms, fall: 2, rise: 2}}}}
regions:
  eu: {{layers: {{service: [{{http: {{url: '{}', status: [200]}}}}]}}}}
services:
  shop: {{names: [shop.gtm.example.com], policy: {{failover: [eu]}}, answers: {{eu: {{a: [192.0.2.1]}}}}}}
",
        shop.url("/healthz")
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_daemon_is_not_ready_and_works_until_a_second_signal() {
    let shop = Shop::start_on(&Host::here());
    for second in [Signal::TERM, Signal::INT] {
        shop.set_healthy(true);
        let mut site = prepare(
            "stop-delay",
            &format!("dns: {{shutdown_delay: 5m}}\n{}", service(&shop)),
        );
        let notify = site.directory().join("notify.sock");
        let systemd = UnixDatagram::bind(&notify).unwrap();
        let mut command = binary();
        command.env("NOTIFY_SOCKET", &notify);
        site.start_by(command);
        signal(site.pid(), Signal::TERM);
        until_advice(&site, "withdraw stopping");
        assert_eq!(
            site.request("GET", "/readyz", ""),
            Some((503, "stopping\n".to_owned()))
        );
        assert_eq!(site.request("GET", "/v1/anycast", "").unwrap().0, 503);
        assert_eq!(site.request("GET", "/healthz", "").unwrap().0, 200);
        systemd.set_read_timeout(Some(PATIENCE)).unwrap();
        until("systemd to be asked for time", PATIENCE, || {
            let mut message = [0; 256];
            let length = systemd.recv(&mut message).unwrap();
            message[..length].starts_with(b"STOPPING=1\nEXTEND_TIMEOUT_USEC=320000000")
        });
        shop.set_healthy(false);
        until("the checks to notice a failure", PATIENCE, || {
            site.health("eu") != "healthy"
        });
        assert_eq!(site.addresses("ns1.gtm.example.com"), ["192.0.2.53"]);
        site.until_problem("anycast", None);
        assert_says(&site.cli(&["upgrade"]), 1, "stopping");
        signal(site.pid(), second);
        assert!(site.ends_well(), "{}", site.log());
        assert_eq!(advice(&site), "withdraw unreachable");
    }
}

#[test]
fn the_delay_can_be_reloaded_and_ends() {
    let mut site = prepare("stop-ends", "");
    site.start();
    let config = std::fs::read_to_string(site.config()).unwrap();
    site.write(
        "pointsman.yaml",
        &format!("{config}dns: {{shutdown_delay: 6m}}\n"),
    );
    assert_says(&site.cli(&["reload"]), 1, "the delay is longer than 5m");
    site.write(
        "pointsman.yaml",
        &format!("{config}dns: {{shutdown_delay: 1s}}\n"),
    );
    assert!(site.cli(&["reload"]).succeeded());
    let began = now();
    site.stop();
    assert!(now() - began >= Duration::from_secs(1));
}

#[test]
fn an_upgrade_neither_waits_nor_changes_the_advice() {
    for (after, expected) in [("1s", "announce serving"), ("5m", "last_resort settling")] {
        let mut site = prepare(
            "anycast-upgrade",
            &format!("dns: {{shutdown_delay: 5m, announce_after: {after}}}\n"),
        );
        site.start();
        until_advice(&site, expected);
        assert_eq!(site.request("GET", "/v1/anycast", "").unwrap().0, 200);
        let _successor = Successor::of(&site);
        assert!(site.ends_well());
    }
}

#[test]
fn a_socket_that_does_not_answer_withdraws_the_site_and_its_tests_are_not_counted() {
    let net = Net::start(1);
    let dns = "dns: {announce_after: 2s, rate_limit: {responses_per_second: 1, all_per_second: 1, \
               slip: 0}}";
    let mut site = prepare(
        "anycast-socket",
        &format!("listen: {{dns: ['0.0.0.0:53'], control: control.sock}}\n{dns}\n"),
    );
    net.host(0).run(|| site.start());
    until_advice(&site, "announce serving");
    let logged_failures = || {
        site.log()
            .matches(AdviceCause::SocketFails.describe())
            .count()
    };
    assert_eq!(logged_failures(), 0, "{}", site.log());
    let metrics = site.metrics();
    let counters: Vec<_> = metrics
        .lines()
        .filter(|line| line.starts_with("pointsman_quer"))
        .collect();
    assert!(
        !counters.is_empty() && counters.iter().all(|line| line.ends_with(" 0")),
        "{counters:?}"
    );
    let drop = ["-A", "INPUT", "-p", "udp", "--dport", "53", "-j", "DROP"];
    assert!(net.on(0, "iptables").args(drop).status().unwrap().success());
    until_advice(&site, "withdraw socket_fails");
    until("the status to show it", PATIENCE, || {
        site.cli(&["status"]).out.contains("UDP 0.0.0.0:53")
    });
    let healed = now();
    net.heal(0);
    until_advice(&site, "announce serving");
    assert!(
        now() - healed >= Duration::from_secs(2),
        "the return is damped"
    );

    // As in a flood, the daemon's own queries are lost while many others arrive.
    let client = net
        .host(0)
        .run(|| std::net::UdpSocket::bind("127.0.0.1:0").unwrap());
    let port = client.local_addr().unwrap().port().to_string();
    let failures = logged_failures();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for _ in 0..400 {
                (0..20).for_each(|_| _ = client.send_to(&[0; 17], "127.0.0.1:53"));
                std::thread::sleep(Duration::from_millis(10));
            }
        });
        let drop = [
            "-A", "INPUT", "-p", "udp", "--dport", "53", "!", "--sport", &port, "-j", "DROP",
        ];
        assert!(net.on(0, "iptables").args(drop).status().unwrap().success());
        std::thread::sleep(Duration::from_secs(2));
        assert_eq!(logged_failures(), failures, "{}", site.log());
    });
    until_advice(&site, "withdraw socket_fails");
}

#[test]
fn without_a_shared_store_a_drain_needs_the_flag_and_survives_a_restart() {
    let mut site = prepare(
        "drain-apart",
        "sites: [ams1, fra1]\ndns: {announce_after: 0s}\n",
    );
    site.start();
    assert_says(&drain(&site, "fra", &[]), 1, "fra1");
    assert_says(
        &drain(&site, "ams1", &["--even-if-last"]),
        1,
        "give this order at ams1",
    );
    assert_says(&release(&site, "fra1"), 1, "nothing to release");
    let refused = drain(&site, "fra1", &[]);
    assert_says(&refused, 1, "ams1 shares no store with this site");
    assert_says(
        &refused,
        1,
        "site drain fra1 --expires 1h --even-if-last --reason kernel",
    );
    assert_says(
        &drain(&site, "fra1", &["--even-if-last"]),
        0,
        "site fra1 is drained until",
    );
    assert_eq!(advice(&site), "withdraw drained");
    site.kill();
    site.start();
    until_advice(&site, "withdraw drained");
    assert_eq!(site.request("GET", "/readyz", "").unwrap().0, 200);
    assert_eq!(site.metric("pointsman_site_drained"), Some(1.0));
    assert_eq!(
        site.metric("pointsman_anycast_state{state=\"withdraw\"}"),
        Some(1.0)
    );
    assert!(site.cli(&["status"]).out.contains("kernel"));
    site.until_problem("anycast", Some("fra1"));
    let brief = [
        "site",
        "drain",
        "fra1",
        "--expires",
        "1s",
        "--reason",
        "short",
        "--even-if-last",
    ];
    assert_says(&site.cli(&brief), 0, "is drained");
    until_advice(&site, "announce serving");
    until("the history to have the end", PATIENCE, || {
        site.cli(&["history"]).out.contains("expired: short")
    });
    let history = site.cli(&["history"]).out;
    assert_eq!(
        history.matches("kernel (--even-if-last").count(),
        1,
        "{history}"
    );
}
