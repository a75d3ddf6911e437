//! Watches a real MongoDB replica set, and compares each verdict with whether a majority write
//! succeeds.
#![allow(clippy::unwrap_used, clippy::print_stderr, reason = "tests")]

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};

use crate::common::net::Net;
use crate::common::scene::{PATIENCE, Scene, System};
use crate::common::{Program, find_conda, now, until};
use crate::truth;

/// Runs the command in its second argument at a member, with MongoDB's own driver. Until the user
/// `root` exists, it must run on the member's own host, which needs no login then.
const CLIENT: &str = "import json, sys, pymongo
login = {} if sys.argv[1] == '127.0.0.1' else dict(username='root', password='r00t', authMechanism='SCRAM-SHA-256')
client = pymongo.MongoClient(sys.argv[1], directConnection=True, serverSelectionTimeoutMS=2000, socketTimeoutMS=int(sys.argv[3]), **login)
sys.exit('writeConcernError' in client.admin.command(json.loads(sys.argv[2])))";

const WRITE: &str =
    r#"{"insert": "t", "documents": [{}], "writeConcern": {"w": "majority", "wtimeout": 3000}}"#;

struct Mongodb(PathBuf);

impl System for Mongodb {
    fn start(&mut self, net: &Net, host: usize, directory: &Path) -> Vec<Program> {
        let own = directory.join(format!("n{host}"));
        std::fs::create_dir_all(&own).unwrap();
        let options = format!(
            "--replSet rs0 --bind_ip 127.0.0.1,{} --nounixsocket --wiredTigerCacheSizeGB 0.25 \
             --oplogSize 64 --setParameter diagnosticDataCollectionEnabled=false --dbpath",
            net.address(host)
        );

        // A key that the members share turns access control on.
        let key = directory.join(format!("key{host}"));
        std::fs::write(&key, "sharedkey").unwrap();
        std::fs::set_permissions(&key, PermissionsExt::from_mode(0o600)).unwrap();
        let mut command = net.on(host, self.0.to_str().unwrap());
        command
            .args(options.split(' '))
            .arg(&own)
            .arg("--keyFile")
            .arg(key);
        vec![Program::start(
            &mut command,
            "mongod",
            &directory.join(format!("mongod-{host}.log")),
        )]
    }

    fn options(&self, directory: &Path) -> String {
        let password = directory.join("password");
        std::fs::write(&password, "s3cret\n").unwrap();
        let login = format!(
            "user: pointsman\n      password: {{file: \"{}\"}}",
            password.display()
        );
        format!("  store:\n    mongodb:\n      {login}\n      across:\nMEMBERS\n")
    }

    fn members(&self, net: &Net, host: usize) -> Vec<String> {
        vec![format!("{}:27017", net.address(host))]
    }
}

/// Whether a command succeeds within this many seconds. The command is text, because its name must
/// be the first key.
fn command(scene: &Scene<Mongodb>, host: usize, command: &str, seconds: u32) -> bool {
    let arguments = [
        scene.net.address(host).to_string(),
        command.to_owned(),
        (seconds * 1000).to_string(),
    ];
    let mut client = scene.net.on(scene.hosts(), "/usr/bin/python3");
    client
        .args(["-c", CLIENT])
        .args(arguments)
        .output()
        .unwrap()
        .status
        .success()
}

fn command_without_login(scene: &Scene<Mongodb>, host: usize, command: &str) -> bool {
    let mut client = scene.net.on(host, "/usr/bin/python3");
    client
        .args(["-c", CLIENT, "127.0.0.1", command, "90000"])
        .output()
        .unwrap()
        .status
        .success()
}

fn writes_at(scene: &Scene<Mongodb>, host: usize) -> bool {
    command(scene, host, WRITE, 4)
}

fn writes(scene: &Scene<Mongodb>) -> bool {
    (0..scene.hosts()).any(|host| writes_at(scene, host))
}

fn member(scene: &Scene<Mongodb>, host: usize) -> Value {
    json!({"_id": host, "host": format!("{}:27017", scene.net.address(host))})
}

/// Three members, of which the first is the primary.
fn scene(name: &str, with_arbiter: bool) -> Scene<Mongodb> {
    let mut scene = Scene::prepare(name, 3, Mongodb(find_conda("mongod")));
    (0..3).for_each(|host| scene.start_member(host));
    until("the members", PATIENCE, || {
        (0..3).all(|host| command_without_login(&scene, host, r#"{"ping": 1}"#))
    });
    let mut members = [0, 1, 2].map(|host| member(&scene, host));
    members[0]["priority"] = json!(2);
    members[2]["arbiterOnly"] = json!(with_arbiter);
    let initiate = json!({"replSetInitiate": {"_id": "rs0", "members": members}});
    assert!(command_without_login(&scene, 0, &initiate.to_string()));
    let root = r#"{"createUser": "root", "pwd": "r00t", "roles": ["root"]}"#;
    until("the first user", PATIENCE, || {
        command_without_login(&scene, 0, root)
    });
    until("a primary", PATIENCE, || writes_at(&scene, 0));
    let user = r#"{"createUser": "pointsman", "pwd": "s3cret", "roles": ["clusterMonitor"]}"#;
    assert!(command(&scene, 0, user, 30));
    scene.watch();
    scene
}

/// Fails if one of these regions loses its quorum within this time.
fn stay(scene: &Scene<Mongodb>, hosts: &[usize], span: Duration) {
    let start = now();
    while now() - start < span {
        assert!(
            hosts
                .iter()
                .all(|host| scene.daemon.health(&format!("r{host}")) != "no_quorum"),
            "{}",
            scene.description()
        );
        std::thread::sleep(Duration::from_millis(200));
    }
}

#[test]
#[ignore = "long: make test-long"]
fn a_blocked_primary_loses_the_quorum_and_an_isolated_one_only_its_region() {
    let scene = scene("mongodb-blocked", false);
    assert!(command(&scene, 0, r#"{"fsync": 1, "lock": true}"#, 30));
    scene.until("no_quorum");
    assert!(!writes(&scene));
    assert!(command(&scene, 0, r#"{"fsyncUnlock": 1}"#, 30));
    scene.until("quorum");
    (0..3).for_each(|host| scene.until_region(host, "healthy"));
    scene.cut_off(0);
    stay(&scene, &[1, 2], Duration::from_secs(40));
    scene.until_region(0, "no_quorum");
    assert!(!writes_at(&scene, 0) && writes(&scene));
}

#[test]
#[ignore = "long: make test-long"]
fn a_set_with_an_arbiter_is_healthy_until_it_loses_a_copy() {
    let mut scene = scene("mongodb-arbiter", true);
    scene.until_region(0, "healthy");
    scene.kill(0);
    scene.until("no_quorum");
    assert!(!writes(&scene));
    scene.start_member(0);
    scene.until("quorum");
    until("writes", PATIENCE, || writes(&scene));
}

#[test]
#[ignore = "long: make test-long"]
fn a_forced_reconfiguration_restores_the_quorum() {
    let mut scene = scene("mongodb-forced", false);
    scene.kill(0);
    scene.kill(1);
    scene.until("no_quorum");
    let config =
        json!({"_id": "rs0", "version": 100, "protocolVersion": 1, "members": [member(&scene, 2)]});
    assert!(command(
        &scene,
        2,
        &format!(r#"{{"replSetReconfig": {config}, "force": true}}"#),
        30
    ));
    until("writes", PATIENCE, || writes_at(&scene, 2));
    scene.until_region(2, "degraded");
    stay(&scene, &[2], Duration::from_secs(20));
}

#[test]
#[ignore = "long: make test-long"]
fn verdicts_match_the_truth() {
    let scene = scene("mongodb-truth", false);
    let net = &scene.net;
    truth::compare_scene(&scene, truth::ALL, |host| {
        truth::client(
            net,
            &[
                "/usr/bin/python3",
                "-c",
                CLIENT,
                &net.address(host),
                WRITE,
                "4000",
            ],
        )
        .is_some()
    });
}
