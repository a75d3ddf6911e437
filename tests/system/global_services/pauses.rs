//! Objects that change while the daemon is busy. A named pipe in place of a file of its state stops
//! it at a known point.

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;
use std::process::Command;

use rustix::fs::{Mode, OFlags};
use rustix::process::Pid;

use super::lifecycle::Successor;
use super::mock::Mock;
use super::{EU, PATIENCE, US, answer, object, prepare, until_answer, until_saved};
use crate::common::daemon::{ZONE, pointsman, tested};
use crate::common::{ports, until};
use crate::upgrade::{install, program};

/// Replaces a file by a named pipe, unless it is one.
fn make_pipe(file: &Path) {
    if !fs::metadata(file).is_ok_and(|it| it.file_type().is_fifo()) {
        let beside = file.with_extension("pipe");
        assert!(
            Command::new("mkfifo")
                .arg(&beside)
                .status()
                .unwrap()
                .success()
        );
        fs::rename(beside, file).unwrap();
    }
}

/// Waits for the next reader of a file, and removes the file. That reader waits until the result is
/// dropped.
fn stop_reader(file: &Path) -> File {
    let mut pipe = None;
    until("a reader", PATIENCE, || {
        // The daemon may have replaced the pipe.
        make_pipe(file);
        let opened = rustix::fs::open(
            file,
            OFlags::WRONLY | OFlags::NONBLOCK | OFlags::CLOEXEC,
            Mode::empty(),
        );
        pipe = opened
            .ok()
            .map(File::from)
            .filter(|it| it.metadata().unwrap().file_type().is_fifo());
        pipe.is_some()
    });
    fs::remove_file(file).unwrap();
    let pipe = pipe.unwrap();
    rustix::fs::fcntl_setfl(&pipe, OFlags::empty()).unwrap();
    pipe
}

#[test]
fn a_change_of_objects_waits_for_a_renewal_of_signatures() {
    let [eu, us] = [EU, US].map(Mock::start);

    // The objects' zone is not signed, so only a renewal reads the saved signatures.
    let second_zone = "}, {name: signed.example.com, file: signed.zone, \
         dnssec: {signature: {validity: 12s, refresh: 8s}, dnskey_ttl: 2s, max_ttl: 300s}";
    let (mut daemon, _up) = prepare(
        "objects-renewal",
        [&eu.kubeconfig(), &us.kubeconfig()],
        second_zone,
        "",
    );
    daemon.write("signed.zone", &ZONE.replace("gtm.", "signed."));
    daemon.start();
    until_saved(&daemon, "n11");

    let renewal = stop_reader(&daemon.directory().join("state/signatures"));
    eu.put("globalservices", object("late"));
    until_saved(&daemon, "late.apps");
    assert_eq!(
        answer(&daemon, "late"),
        "",
        "the change has cancelled the renewal"
    );
    drop(renewal);
    until_answer(&daemon, "late", EU);
}

#[test]
fn a_successor_keeps_objects_that_arrived_while_it_started() {
    let [eu, us] = [EU, US].map(Mock::start);

    // With port 0, the successor would listen on another port.
    let listen = format!(
        "listen: {{dns: ['127.0.0.1:{}'], control: control.sock}}\n",
        ports::free_for_both()
    );
    let (mut daemon, _up) = prepare(
        "objects-successor",
        [&eu.kubeconfig(), &us.kubeconfig()],
        "",
        &listen,
    );
    install(&daemon, &tested());
    daemon.start_by(Command::new(program(&daemon)));
    until_saved(&daemon, EU);
    until_saved(&daemon, US);
    let file = daemon.directory().join("state/configuration/objects.json");
    let older = fs::read(&file).unwrap();

    make_pipe(&file);
    let config = daemon.config();
    let control = daemon.control().display().to_string();
    let upgrade =
        std::thread::spawn(move || pointsman(&config, &["upgrade", "--control", &control]));
    let mut start = stop_reader(&file);
    eu.put("globalservices", object("late"));
    until_saved(&daemon, "late.apps");

    // The successor cannot learn of the object from a cluster.
    eu.state().refusal = Some(503);
    us.state().refusal = Some(503);
    start.write_all(&older).unwrap();
    drop(start);

    let output = upgrade.join().unwrap();
    assert!(output.succeeded(), "{output}");
    let _successor =
        Successor(Pid::from_raw(output.out.split(' ').nth(1).unwrap().parse().unwrap()).unwrap());
    assert!(daemon.ends_well());
    until_answer(&daemon, "late", EU);
}
