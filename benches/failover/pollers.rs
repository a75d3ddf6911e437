//! The latency of DNS queries with and without 1,000 polls a second on `listen.serving`, each on a
//! new connection.

use std::thread::{scope, sleep};
use std::time::Duration;

use crate::common::deployment::{Deployment, SHOP};
use crate::common::{client, http, now};

const THREADS: u32 = 20;
const PHASE: Duration = Duration::from_secs(2);

pub fn run(rounds: usize) {
    let mut site = Deployment::new("pollers", &["eu", "us"]).with_port("serving");
    let listen = "listen: {dns: ['<dns>'], serving: '<serving>', control: control.sock}";
    site.configure(&format!(
        "{listen}\nservices:{}\n",
        site.shop_with(&["publish: both"])
    ));
    site.start();
    let dns = site.address("dns");
    let listener = site.address("serving").to_string();
    let queries = || paced(200, || assert!(!client::addresses(dns, SHOP).is_empty()));
    let poll = || {
        assert_eq!(
            http::request(&listener, "GET", "/v1/serving/shop/eu", "", "")
                .unwrap()
                .0,
            200
        );
    };

    let mut alone = Vec::new();
    let mut polled = Vec::new();
    let mut polls = Vec::new();
    for _ in 0..rounds {
        alone.extend(queries());
        scope(|scope| {
            let pollers: Vec<_> = (0..THREADS)
                .map(|_| scope.spawn(|| paced(1000 / THREADS, poll)))
                .collect();
            polled.extend(queries());
            polls.extend(pollers.into_iter().flat_map(|it| it.join().unwrap()));
        });
    }

    println!("\n| request | per second | median | 99th percentile |\n|---|---|---|---|");
    for (name, mut times) in [
        ("DNS alone", alone),
        ("DNS with pollers", polled),
        ("poll", polls),
    ] {
        times.sort();
        let rate = times.len() as f64 / PHASE.as_secs_f64() / rounds as f64;
        println!(
            "| {name} | {rate:.0} | {:.2?} | {:.2?} |",
            times[times.len() / 2],
            times[times.len() * 99 / 100]
        );
    }
}

/// The durations of the requests of one phase. There are fewer if the rate cannot be kept.
fn paced(per_second: u32, request: impl Fn()) -> Vec<Duration> {
    let start = now();
    let interval = Duration::from_secs(1) / per_second;
    let each = (0..).take_while(|_| now() - start < PHASE).map(|nth| {
        sleep((start + interval.mul_f64(f64::from(nth) + fastrand::f64())) - now());
        let began = now();
        request();
        now() - began
    });
    each.collect()
}
