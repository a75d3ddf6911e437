//! The shipped recipes with real BGP speakers: two sites, and a router on which a client queries
//! the anycast address.

use std::net::UdpSocket;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use pointsman_wire::{Name, RecordType, ask};

use super::process::service;
use super::site::{PATIENCE, advice, assert_says, drain, release, sharing, until_all_announce};
use crate::common::daemon::{Daemon, ZONE, tested};
use crate::common::etcd::Etcd;
use crate::common::net::{Host, Net};
use crate::common::shop::Shop;
use crate::common::{Program, Scratch, find, until};

const ANYCAST: &str = "192.0.2.53";
const ROUTER: usize = 2;
const SBIN: &[&str] = &["/usr/sbin"];

/// Of equal routes, it prefers that of the first site.
const ROUTER_CONFIG: &str = "router id 10.77.0.3;
protocol device {}
protocol kernel { ipv4 { export all; }; }
template bgp site { local 10.77.0.3 as 65000; connect delay time 1; ipv4 { import all; export none; }; }
protocol bgp ams1 from site { neighbor 10.77.0.1 as 65001; }
protocol bgp fra1 from site { neighbor 10.77.0.2 as 65001; }
";

#[derive(Clone, Copy)]
enum Speaker {
    Bird,
    Exabgp,
}

fn recipes() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("config/anycast")
}

fn bird(net: &Net, host: usize, directory: &Path, config: &str) -> Program {
    std::fs::write(directory.join("bird.conf"), config).unwrap();
    let mut command = net.on(host, "bird");
    command
        .current_dir(directory)
        .args(["-f", "-c", "bird.conf", "-s", "bird.ctl"]);
    Program::start(&mut command, "bird", &directory.join("bird.log"))
}

/// Starts a site's speaker as its recipe says, with the addresses of this network.
fn speak(speaker: Speaker, net: &Net, host: usize, site: &Daemon) -> Vec<Program> {
    let directory = site.directory();
    let recipe = |name: &str| {
        let text = std::fs::read_to_string(recipes().join(name)).unwrap();
        let text = text
            .replace("198.51.100.11", &net.address(host))
            .replace("198.51.100.1", &net.address(ROUTER));
        text.replace("/usr/local/sbin", recipes().to_str().unwrap())
    };

    let start = |command: &mut Command| {
        command.env(
            "PATH",
            format!(
                "{}:/usr/sbin:/usr/bin:/sbin:/bin",
                tested().parent().unwrap().display()
            ),
        );
        command
            .env("POINTSMAN_CONTROL", site.control())
            .env("BIRD_SOCKET", directory.join("bird.ctl"));
        Program::start(command, "speaker", &directory.join("speaker.log"))
    };

    match speaker {
        Speaker::Bird => vec![
            bird(net, host, directory, &recipe("bird.conf")),
            start(&mut Command::new(recipes().join("bird-watch.sh"))),
        ],
        Speaker::Exabgp => {
            site.write("exabgp.conf", &recipe("exabgp.conf"));
            let mut command = net.on(host, "exabgp");
            command
                .env("exabgp_daemon_user", "root")
                .env("exabgp_api_cli", "false");
            vec![start(command.arg(directory.join("exabgp.conf")))]
        }
    }
}

/// Queries the anycast address every 5 ms, and never retries.
struct Client {
    /// The site that has answered each query; `None` if the query was lost.
    answers: Arc<Mutex<Vec<Option<u8>>>>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Client {
    fn start(host: &Host) -> Self {
        let socket = host.run(|| UdpSocket::bind("0.0.0.0:0").unwrap());
        socket
            .set_read_timeout(Some(Duration::from_secs(3)))
            .unwrap();
        let answers = Arc::<Mutex<Vec<_>>>::default();
        let stop = Arc::<AtomicBool>::default();
        let noted = Arc::clone(&answers);
        let stopped = Arc::clone(&stop);
        let query = ask(
            1,
            &Name::parse("site.gtm.example.com").unwrap(),
            RecordType::A,
            None,
        );
        let thread = std::thread::spawn(move || {
            let mut reply = [0; 512];
            while !stopped.load(Ordering::Relaxed) {
                let length = socket
                    .send_to(&query, (ANYCAST, 53))
                    .and_then(|_| socket.recv(&mut reply));

                // The answer ends with the address, whose last octet is the number of the site.
                noted
                    .lock()
                    .unwrap()
                    .push(length.ok().map(|length| reply[length - 1]));
                std::thread::sleep(Duration::from_millis(5));
            }
        });
        Self {
            answers,
            stop,
            thread: Some(thread),
        }
    }

    /// Waits for 20 further answers in a row from a site, and checks that no query was lost so far.
    #[track_caller]
    fn until_answered_by(&self, site: u8) {
        let before = self.answers.lock().unwrap().len();
        until(&format!("answers from site {site}"), PATIENCE, || {
            let answers = self.answers.lock().unwrap().clone();
            assert!(!answers.contains(&None), "a query was lost");
            answers[before..].ends_with(&[Some(site); 20])
        });
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.take().map(JoinHandle::join);
    }
}

fn no_query_is_lost(speaker: Speaker) {
    find("bird", "bird2", SBIN);
    let net = Net::start(ROUTER + 1);
    let etcd = Etcd::start_on(&[net.host(ROUTER)]);
    let shop = Shop::start_on(&net.host(ROUTER));
    let router = Scratch::new("router");
    let _router = bird(&net, ROUTER, router.path(), ROUTER_CONFIG);
    let config = format!(
        "listen: {{dns: ['{ANYCAST}:53'], control: control.sock}}\n\
         dns: {{announce_after: 2s, shutdown_delay: 4s}}\n{}",
        service(&shop)
    );
    let mut sites = [0, 1].map(|host| {
        let mut site = sharing("bgp", host, &etcd, &config);
        site.write(
            "gtm.example.com.zone",
            &format!("{ZONE}site IN A 203.0.113.{host}\n"),
        );
        assert!(
            net.on(host, "ip")
                .args(["address", "add", ANYCAST, "dev", "lo"])
                .status()
                .unwrap()
                .success()
        );
        net.host(host).run(|| site.start());
        site
    });
    let _speakers = [
        speak(speaker, &net, 0, &sites[0]),
        speak(Speaker::Bird, &net, 1, &sites[1]),
    ];
    let until_paths = |expected: &[usize]| {
        until(
            &format!("AS paths of the lengths {expected:?}"),
            PATIENCE,
            || {
                let mut birdc = net.on(ROUTER, "birdc");
                let routes = birdc
                    .arg("-s")
                    .arg(router.path().join("bird.ctl"))
                    .arg("show route all")
                    .output();
                let routes = String::from_utf8(routes.unwrap().stdout).unwrap();
                let paths = routes.lines().filter(|line| line.contains("as_path"));
                paths
                    .map(|path| path.matches("65001").count())
                    .eq(expected.iter().copied())
            },
        );
    };

    until_all_announce(&sites);
    until_paths(&[1, 1]);
    let client = Client::start(&net.host(ROUTER));
    client.until_answered_by(0);

    assert_says(&drain(&sites[1], "ams1", &[]), 0, "is drained");
    until_paths(&[1]);
    client.until_answered_by(1);
    assert_says(&release(&sites[0], "ams1"), 0, "is released");
    client.until_answered_by(0);

    shop.set_healthy(false);
    until("all regions to be lost", PATIENCE, || {
        sites.iter().all(|site| site.health("eu") != "healthy")
    });
    assert_eq!(sites.each_ref().map(advice), ["announce serving"; 2]);
    until_paths(&[1, 1]);

    sites[0].stop();
    client.until_answered_by(1);
    net.host(0).run(|| sites[0].start());
    client.until_answered_by(0);

    drop(etcd);
    until_paths(&[4, 4]);
    client.until_answered_by(0);
}

#[tokio::test(flavor = "multi_thread")]
async fn with_bird_no_query_is_lost_while_a_site_is_drained_and_stopped() {
    no_query_is_lost(Speaker::Bird);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: part of `make test-long`"]
async fn with_exabgp_no_query_is_lost_while_a_site_is_drained_and_stopped() {
    find("exabgp", "exabgp", SBIN);
    no_query_is_lost(Speaker::Exabgp);
}
