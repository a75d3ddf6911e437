//! What the README shows for a website works as it is written, apart from the addresses.

use std::fs;

use pointsman_test_support::repository;
use rustix::process::Signal;

use super::world::{EU, US, World, ZONE};
use super::{json, succeed};
use crate::common::deployment::runtime;
use crate::common::shop::Shop;
use crate::common::{PATIENCE, Scratch, until};

/// The README's text from `start` to `end`.
fn of_readme(start: &str, end: &str) -> String {
    let readme = fs::read_to_string(repository().join("README.md")).unwrap();
    let (_, rest) = readme.split_once(start).unwrap();
    rest.split_once(end).unwrap().0.to_owned()
}

#[test]
fn the_configuration_of_the_readme_needs_no_other_file() {
    let configuration = of_readme("```yaml\n", "```");
    assert!(configuration.lines().count() < 25);

    let scratch = Scratch::new("readme");
    fs::write(scratch.path().join("pointsman.yaml"), configuration).unwrap();
    let pointsman = |line: &str| {
        succeed(
            scratch.path(),
            &format!("pointsman -c pointsman.yaml {line}"),
        )
        .out
    };

    pointsman("check --fail-on warning");
    for (question, answer) in [
        ("www.gtm.example.com A", "192.0.2.10"),
        ("ns1.gtm.example.com A", "192.0.2.53"),
        ("gtm.example.com NS", "ns1.gtm.example.com."),
        (
            "gtm.example.com SOA",
            "hostmaster.gtm.example.com. 1 3600 900 1209600 30",
        ),
    ] {
        let reply = pointsman(&format!("query {question}"));
        assert!(reply.contains(answer), "{reply}");
    }
}

#[test]
fn two_sites_without_etcd_survive_the_loss_of_a_web_server_and_of_a_site() {
    let mut world = World::new();
    let channel = runtime().block_on(async { Shop::start_on(&world.net.host(3)) });
    fs::create_dir(world.directory("fra1")).unwrap();

    let options = of_readme("pointsman init website", "\n\n")
        .replace("www.example.com", &format!("shop.{ZONE}"))
        .replace("192.0.2.10", EU)
        .replace("198.51.100.10", US)
        .replace("ns1=192.0.2.53", &format!("fra1={EU}"))
        .replace("ns2=198.51.100.53", &format!("nyc1={US}"))
        .replace("https://pager.example.com/hook", &channel.url("/told"));
    let init = format!(
        "pointsman init website --manual -o json --check http://shop.example.com/ --resolver \
         10.77.0.4:5300 {options}"
    );
    let printed = json(&world.type_in("fra1", &init));
    let (drain, steps) = printed["steps"].as_array().unwrap().split_last().unwrap();
    steps.iter().for_each(|step| world.follow("fra1", step));
    assert!(world.commands <= 10, "{} commands", world.commands);
    world.until_only("nyc1", &[]);
    world.until_resolved(EU);

    let until_told = |text: &str| {
        // A recovery is announced after two minutes.
        until(text, 5 * PATIENCE, || {
            channel.messages().iter().any(|it| it.contains(text))
        });
    };
    world.web[0].kill();
    world.until_resolved(US);
    until_told("eu-west is down");
    world.web[0].start_again();
    world.until_resolved(EU);
    until_told("Resolved: eu-west");

    // The test has no SSH server, so each site runs the loop with a function that skips the others.
    for (site, address) in [("fra1", EU), ("nyc1", US)] {
        let ssh = format!("ssh() {{ [ $1 != root@{address} ] || sh -c \"$2\"; }}");
        world.succeed(
            site,
            &format!("{ssh}; {}", drain["command"].as_str().unwrap()),
        );
    }
    world.until_resolved(US);
    for site in ["fra1", "nyc1"] {
        world.succeed(
            site,
            "pointsman -c pointsman.yaml region release eu-west --reason done",
        );
    }
    world.until_resolved(EU);

    // A site and its web server disappear together.
    (1..4).for_each(|other| world.net.cut(0, other));
    world.net.signal(0, Signal::KILL);
    world.until_resolved(US);
}
