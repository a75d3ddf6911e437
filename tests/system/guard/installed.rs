//! The units of `guard --install` under a user's systemd. The area `install` runs the command.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;

use super::{EU, GUARD, PATIENCE, SERVER, SITE, US, configure};
use crate::common::daemon::{BINARY, Daemon};
use crate::common::etcd::Etcd;
use crate::common::mysql_pair::{Kind, Server};
use crate::common::net::{Host, Net};
use crate::common::postgres::{Postgres, command, give_away};
use crate::common::systemd::Systemd;
use crate::common::{Program, until};

/// The directories with the templates of the units. An upgrade leaves the installed units as they
/// are.
const CURRENT_UNITS: &str = "crates/tools/install/src/guard";
const RELEASED_UNITS: &str = "tests/released/b5626cf3/units";
/// The units with which the guard starts its server, without their suffixes.
const STARTER: &str = "pointsman-test-guard-start";

struct Trial<'a> {
    systemd: Systemd,
    site: Host,
    etcd: &'a Etcd,
    daemon: &'a Daemon,
}

impl<'a> Trial<'a> {
    /// Starts the guard beside a server that runs outside its unit.
    fn start(
        net: &Net,
        etcd: &'a Etcd,
        daemon: &'a Daemon,
        templates: &str,
        server: &str,
        arguments: &str,
    ) -> Self {
        let config = daemon.config().display().to_string();
        let command =
            format!("{BINARY} guard shop-db eu --unit {SERVER} {arguments} --config {config}");
        let fill = |file: &str| {
            let template = Path::new(env!("CARGO_MANIFEST_DIR"))
                .join(templates)
                .join(file);
            let values = [
                ("{command}", command.as_str()),
                ("{server}", SERVER),
                ("{guard}", GUARD),
                ("{user}", "root"),
                ("{directory}", "guard"),
                ("{marker}", "%t/guard/withdrawn"),
                ("{condition}", "%t/guard/needs"),
                ("{cluster}", "shop-db"),
                ("{region}", "eu"),
                ("{watchdog}", "3"),
                ("{stop_timeout}", "2"),
                ("{starter}", STARTER),
                ("{request}", "%t/guard/start"),
                ("{exit_file}", "%t/guard.exit"),
                ("{{", "{"),
                ("}}", "}"),
            ];
            let text = std::fs::read_to_string(template).unwrap();
            values
                .iter()
                .fold(text, |text, (name, value)| text.replace(name, value))
        };

        let guard = fill("guard.service");
        let mut drop_in = fill("server.conf");
        if templates == CURRENT_UNITS {
            // The server ignores a stop job, as if it hung. Freezing it would not do, because
            // systemd thaws what it stops.
            drop_in.push_str("KillSignal=SIGCONT\n");
        }

        // A user's manager lacks some settings, and the test starts the server itself.
        let guard: String = guard
            .split_inclusive('\n')
            .filter(|line| {
                !["User", "Protect", "OOM", "Wants"]
                    .iter()
                    .any(|it| line.starts_with(it))
            })
            .collect();
        let mut units = vec![
            (GUARD, guard),
            (SERVER, format!("{drop_in}ExecStart={server}\n")),
        ];
        let starter = ["path", "service"].map(|kind| format!("{STARTER}.{kind}"));
        if templates == CURRENT_UNITS {
            units.push((&starter[0], fill("start.path")));
            units.push((&starter[1], fill("start.service")));
        }
        for (_, text) in &mut units {
            *text = text.replace("systemctl ", "systemctl --user ");
        }

        let trial = Self {
            systemd: Systemd::start(&net.host(EU), &units),
            site: net.host(SITE),
            etcd,
            daemon,
        };
        until("automation to be off", PATIENCE, || {
            daemon
                .cli(&[
                    "automation",
                    "off",
                    "--expires",
                    "10m",
                    "--reason",
                    "restarts",
                ])
                .succeeded()
        });
        if templates == CURRENT_UNITS {
            trial.ctl(&["start", &starter[0]]);
        }
        trial.ctl(&["start", GUARD]);
        trial.until_unverified();
        trial
    }

    #[track_caller]
    fn ctl(&self, arguments: &[&str]) -> String {
        let (succeeded, output) = self.systemd.ctl(arguments);
        assert!(succeeded, "{arguments:?}: {output}");
        output
    }

    fn has_key(&self, kind: &str) -> bool {
        let (succeeded, keys) = self.etcd.ctl(0, &["get", "--prefix", "--keys-only", "/"]);
        assert!(succeeded);
        keys.contains(&format!("/eu/{kind}/"))
    }

    /// The key of the guard's region that ends with this text.
    fn key(&self, suffix: &str) -> String {
        format!(
            "{}guards/shop-db/eu/{suffix}",
            super::store(self.etcd).prefix
        )
    }

    #[track_caller]
    fn until_reported(&self, condition: &str) {
        until(&format!("the report `{condition}`"), PATIENCE, || {
            self.report()
                .contains(&format!(r#""condition":"{condition}""#))
        });
    }

    /// The JSON value of a key; null if it is missing.
    fn value(&self, key: &str) -> serde_json::Value {
        let (_, text) = self.etcd.ctl(0, &["get", "--print-value-only", key]);
        serde_json::from_str(&text).unwrap_or_default()
    }

    fn report(&self) -> String {
        self.etcd.ctl(0, &["get", &self.key("state/server")]).1
    }

    fn move_into_unit(&self, server: &mut Postgres) {
        server.shut_down();
        self.until_guarded();
        self.ctl(&["start", SERVER]);
        self.until_reported("serving");
    }

    fn server_process(&self) -> String {
        self.ctl(&["show", "--property=MainPID", "--value", SERVER])
    }

    fn signal_server(&self, signal: &str) {
        self.ctl(&[
            "kill",
            "--kill-whom=main",
            &format!("--signal={signal}"),
            SERVER,
        ]);
    }

    /// A crash is undone, and a stop on purpose is not.
    fn crash_and_stop(&self) {
        let crashed = self.server_process();
        self.signal_server("KILL");
        until("the restart", PATIENCE, || {
            let process = self.server_process();
            process != crashed && process != "0"
        });

        // SIGQUIT is `pg_ctl stop --mode=immediate`. A stop job kills a hanging server in the end.
        for is_hanging in [false, true] {
            self.until_reported("serving");
            if is_hanging {
                self.ctl(&["stop", "--no-block", SERVER]);
                self.signal_server("KILL");
            } else {
                std::thread::sleep(Duration::from_secs(2));
                self.signal_server("QUIT");
            }

            self.until_reported("stopped");
            std::thread::sleep(Duration::from_secs(3));
            assert_eq!(self.server_process(), "0", "hanging: {is_hanging}");
            self.ctl(&["start", SERVER]);
        }
        self.until_reported("serving");
    }

    /// Returns the server's directory in /proc.
    fn write_bar(&self) -> PathBuf {
        let process = Path::new("/proc").join(self.server_process());
        assert!(
            self.etcd
                .ctl(0, &["put", &self.key("barred"), "move-7/promote"])
                .0
        );
        process
    }

    /// The guard confirms the stop of a barred writer, and the site learns of it.
    fn bar(&self) {
        let process = self.write_bar();
        until("the confirmation", PATIENCE, || self.has_key("stopped"));
        assert!(!process.exists() && !self.has_key("lease"));
        until("the report of the stop", PATIENCE, || {
            self.report()
                .contains("move-7/promote has moved the primary")
        });
    }

    fn until_unverified(&self) {
        until("readiness to name the cause", PATIENCE, || {
            self.daemon
                .cli(&["workflow", "ready"])
                .out
                .contains(&format!("runs outside {SERVER}"))
        });
        assert!(!self.has_key("guard"));
    }

    fn until_guarded(&self) {
        until("the guard to vouch", PATIENCE, || {
            self.has_key("guard") && self.has_key("lease")
        });
    }

    /// Restarts the guard, and then ends it with a signal. `until_writer` waits for the started
    /// server.
    fn restart_and_signal(&self, signal: &str, until_writer: impl Fn()) {
        self.until_guarded();
        self.ctl(&["start", SERVER]);
        until_writer();
        let process =
            Path::new("/proc").join(self.ctl(&["show", "--property=MainPID", "--value", SERVER]));
        self.ctl(&["stop", GUARD]);
        assert!(!self.has_key("guard"));
        self.ctl(&["start", GUARD]);
        self.until_guarded();
        assert!(
            process.exists(),
            "a restart of the guard has stopped the server"
        );

        self.ctl(&[
            "kill",
            "--kill-whom=main",
            &format!("--signal={signal}"),
            GUARD,
        ]);
        until("the server to be stopped", PATIENCE, || !process.exists());
        assert!(
            self.has_key("guard") && self.has_key("lease"),
            "the server has outlived its lease"
        );
    }
}

#[test]
fn a_guard_vouches_only_for_a_postgresql_that_it_would_stop() {
    with_postgresql(CURRENT_UNITS, guards_postgresql);
}

#[test]
#[ignore = "long"]
fn the_units_of_release_b5626cf3_still_guard_postgresql() {
    with_postgresql(RELEASED_UNITS, guards_postgresql);
}

#[test]
fn a_guard_restarts_only_a_crashed_postgresql_and_confirms_the_stop_of_a_barred_one() {
    with_postgresql(CURRENT_UNITS, |trial, eu| {
        trial.move_into_unit(eu);
        trial.crash_and_stop();
        trial.bar();
    });
}

#[test]
fn a_guard_publishes_the_end_of_postgresqls_log() {
    with_postgresql(CURRENT_UNITS, |trial, eu| {
        trial.move_into_unit(eu);
        let system = eu.sql("SELECT system_identifier FROM pg_control_system()");

        // The checkpoints recycle segments, which then have the content of earlier positions.
        eu.sql("CREATE TABLE filler (text text)");
        for _ in 0..3 {
            eu.sql("SELECT pg_switch_wal()");
            eu.sql("CHECKPOINT");
            eu.sql("INSERT INTO filler SELECT repeat('x', 100) FROM generate_series(1, 500)");

            until("the position of the last commit", PATIENCE, || {
                let log = trial.value(&trial.key("position/server"))["log"].clone();
                let flushed = eu.sql("SELECT pg_current_wal_flush_lsn() - '0/0'");

                // A record can end with zeros, which the guard cannot tell from unused space.
                let flushed: u64 = flushed.parse().unwrap();
                let position = log["position"].as_u64().unwrap_or_default();
                (flushed - 64..=flushed).contains(&position)
                    && log["system"].as_u64() == Some(system.parse().unwrap())
                    && log["timeline"] == 1
            });
        }
    });
}

#[test]
fn a_primary_that_the_record_does_not_name_starts_only_after_forget() {
    with_postgresql(CURRENT_UNITS, |trial, eu| {
        trial.move_into_unit(eu);
        let key = format!("{}writers/shop-db", super::store(trial.etcd).prefix);
        until("the first record", PATIENCE, || {
            trial.value(&key)["region"] == "eu"
        });

        trial.ctl(&["stop", "--no-block", SERVER]);
        trial.signal_server("INT");
        trial.until_reported("stopped");

        let mut record = trial.value(&key);
        record["region"] = "us".into();
        assert!(trial.etcd.ctl(0, &["put", &key, &record.to_string()]).0);
        std::thread::sleep(Duration::from_secs(5));
        assert!(!trial.systemd.ctl(&["start", SERVER]).0, "it has started");

        // A new process of the guard, as after a boot, does not become ready.
        trial.ctl(&["restart", "--no-block", GUARD]);
        until("the guard to name the recorded primary", PATIENCE, || {
            let status = trial.ctl(&["show", "--property=StatusText", GUARD]);
            status.contains("the primary of `shop-db` is in us")
        });
        assert_eq!(trial.systemd.state(GUARD), "activating");

        let forgotten = trial
            .site
            .run(|| trial.daemon.cli(&["guard", "shop-db", "eu", "--forget"]));
        assert!(forgotten.succeeded(), "{forgotten}");
        trial.ctl(&["start", SERVER]);
        until("the record to follow", PATIENCE, || {
            trial.value(&key)["region"] == "eu"
        });
    });
}

#[test]
fn standby_signal_spares_only_a_server_that_has_started_with_it() {
    with_postgresql(CURRENT_UNITS, |trial, eu| {
        // The search for a newer timeline keeps a former primary from marking itself as a standby.
        eu.add_settings(&["restore_command = 'sleep 2; false'"]);
        trial.move_into_unit(eu);

        let signal = eu.data().join("standby.signal");
        std::fs::write(&signal, "").unwrap();
        give_away(&signal);
        std::thread::sleep(Duration::from_secs(1));
        let primary = trial.write_bar();
        until("the primary to be killed", PATIENCE, || !primary.exists());
        until("the guard's next process", PATIENCE, || {
            trial
                .report()
                .contains("move-7/promote has moved the primary")
                && trial.systemd.state(GUARD) == "active"
        });

        trial.ctl(&["start", SERVER]);
        let process = trial.server_process();
        until("the former primary to be a standby", PATIENCE, || {
            assert_eq!(trial.server_process(), process, "it was killed");
            eu.try_sql("SELECT pg_is_in_recovery()").as_deref() == Ok("t")
        });
    });
}

#[test]
fn a_barred_primary_may_finish_its_archiving_after_its_last_record() {
    with_postgresql(CURRENT_UNITS, |trial, eu| {
        let gate = eu.directory().join("gate");
        let archive = format!(
            "archive_command = 'for _ in $(seq 600); do test -e {} && exit; sleep 0.1; done'",
            gate.display()
        );
        eu.add_settings(&["archive_mode = on", &archive]);
        trial.move_into_unit(eu);
        eu.sql("CREATE TABLE to_be_archived (); SELECT pg_switch_wal()");

        // These are the agent's steps in a planned move.
        let signal = eu.data().join("standby.signal");
        std::fs::write(&signal, "").unwrap();
        give_away(&signal);
        trial.signal_server("INT");
        until("the last record", PATIENCE, || {
            let mut control = command(&eu.binaries().join("pg_controldata"));
            let control = control.arg(eu.data()).output().unwrap().stdout;
            String::from_utf8_lossy(&control).contains(" shut down\n")
        });

        // The guard reads the server's files four times a second, and a promotion takes longer.
        std::thread::sleep(Duration::from_secs(2));
        let primary = trial.write_bar();
        until("the guard to give up its lease", PATIENCE, || {
            !trial.has_key("lease")
        });
        std::thread::sleep(Duration::from_secs(3));
        assert!(primary.exists(), "it was killed while it archived");

        std::fs::write(gate, "").unwrap();
        until("the shutdown to end", PATIENCE, || !primary.exists());
    });
}

#[test]
fn a_guard_withdraws_once_another_server_has_taken_its_address() {
    with_postgresql(CURRENT_UNITS, |trial, eu| {
        eu.shut_down();
        trial.until_guarded();

        let copy = eu.data().with_file_name("upgraded");
        let copied = Command::new("cp")
            .arg("-a")
            .args([eu.data(), &copy])
            .status();
        assert!(copied.unwrap().success());
        let mut command = command(&eu.binaries().join("postgres"));
        command.arg("-D").arg(&copy);
        let log = copy.with_extension("log");
        let mut other = eu
            .host
            .run(|| Program::start(&mut command, "upgraded", &log).may_stop());

        until("`status` to name the other server", PATIENCE, || {
            let status = trial.daemon.cli(&["status"]).out;
            status.contains(&copy.display().to_string())
        });
        assert!(!trial.has_key("guard"));

        // A restart of the other server must not look as if the guarded one were the writer.
        other.signal(Signal::INT);
        other.wait();
        std::thread::sleep(Duration::from_secs(3));
        assert!(!trial.has_key("guard"));

        trial.ctl(&["start", SERVER]);
        trial.until_guarded();
    });
}

#[test]
fn a_guard_does_not_report_a_frozen_server_as_responsive() {
    with_postgresql(CURRENT_UNITS, |trial, eu| {
        trial.move_into_unit(eu);
        let is_responsive = || trial.report().contains(r#""is_responsive":true"#);
        until("the server to be responsive", PATIENCE, is_responsive);

        trial.signal_server("STOP");
        until("the freeze to be reported", PATIENCE, || !is_responsive());
        trial.until_reported("serving");

        trial.signal_server("CONT");
        until("the server to be responsive", PATIENCE, is_responsive);
    });
}

#[test]
fn a_guard_that_has_stood_down_outlasts_etcd_and_still_obeys_a_bar() {
    with_postgresql(CURRENT_UNITS, |trial, eu| {
        trial.move_into_unit(eu);
        let head = format!("{}head", super::store(trial.etcd).prefix);
        let series = trial.value(&head)["writers"].clone();
        let order = serde_json::json!({"series": series, "why": "the witness is away"});

        // The only site misses no voter, and would delete the order.
        trial.daemon.pause();
        let key = trial.key("stand-down");
        assert!(trial.etcd.ctl(0, &["put", &key, &order.to_string()]).0);
        until("the guard to stand down", PATIENCE, || {
            let status = trial.ctl(&["show", "--property=StatusText", GUARD]);
            status.contains("because the witness is away") && !trial.has_key("guard")
        });

        let process = trial.server_process();
        trial.etcd.pause(0);
        until("the guard's next process", PATIENCE, || {
            trial.systemd.state(GUARD) == "activating"
        });
        std::thread::sleep(Duration::from_secs(3));
        trial.etcd.resume(0);
        assert_eq!(trial.server_process(), process);
        eu.sql("SELECT 1");

        let primary = trial.write_bar();
        until("the primary to be killed", PATIENCE, || !primary.exists());
        trial.daemon.resume();
    });
}

#[test]
fn a_second_guard_with_the_same_name_is_a_finding() {
    with_postgresql(CURRENT_UNITS, |trial, eu| {
        trial.move_into_unit(eu);

        // The other guard keeps putting its own lease into the key that both use.
        until("`status` to name the other guard", PATIENCE, || {
            trial.etcd.ctl(0, &["put", &trial.key("lease/server"), "7"]);
            let status = trial.daemon.cli(&["status"]).out;
            status.contains("another running guard has the same name")
        });
        let readiness = trial.daemon.cli(&["workflow", "ready"]).out;
        assert!(readiness.contains("have the same name"), "{readiness}");
    });
}

#[test]
fn a_guard_reports_the_progress_of_a_shutdown_that_keeps_writing() {
    with_postgresql(CURRENT_UNITS, |trial, eu| {
        trial.move_into_unit(eu);
        eu.sql("CREATE TABLE filler (text text)");
        let _session = eu.psql(
            "DO $$ BEGIN FOR round IN 1..600 LOOP \
             INSERT INTO filler SELECT repeat('x', 1000) FROM generate_series(1, 50); \
             COMMIT; PERFORM pg_sleep(0.1); END LOOP; END $$",
        );
        until("the first rows", PATIENCE, || {
            eu.sql("SELECT count(*) > 0 FROM filler") == "t"
        });
        let progress = || trial.value(&trial.key("state/server"))["progress"].as_u64();
        std::thread::sleep(Duration::from_secs(4));
        assert_eq!(progress(), None);

        // A smart shutdown waits for the session.
        trial.signal_server("TERM");
        until("two steps of the shutdown", PATIENCE, || {
            progress() >= Some(2)
        });
    });
}

fn with_postgresql(templates: &str, test: impl FnOnce(&Trial<'_>, &mut Postgres)) {
    let _alone = Systemd::turn();
    let net = Net::start(3);
    let mut eu = Postgres::primary_on("eu", &net.host(EU));
    let us = eu.standby_on("us", &net.host(US));
    let etcd = Etcd::start_on(&[net.host(SITE)]);
    let mut daemon = Daemon::prepare("installed-guard");
    configure(
        &daemon,
        &net,
        &etcd,
        &super::postgres_cluster(&eu, &us),
        [&eu, &us].map(|it| it.target().address),
    );
    net.host(SITE).run(|| daemon.start());
    let trial = Trial::start(
        &net,
        &etcd,
        &daemon,
        templates,
        &eu.command_line(),
        &format!("--data {}", eu.data().display()),
    );
    test(&trial, &mut eu);
}

fn guards_postgresql(trial: &Trial<'_>, eu: &mut Postgres) {
    eu.shut_down();
    trial.until_guarded();
    eu.start();
    trial.until_unverified();
    eu.sql("SELECT 1");
    eu.shut_down();
    trial.restart_and_signal("STOP", || {
        until("the server", PATIENCE, || eu.try_sql("SELECT 1").is_ok());
    });
}

#[test]
#[ignore = "long"]
fn a_guard_vouches_only_for_a_mariadb_that_it_would_stop() {
    let _alone = Systemd::turn();
    let net = Net::start(3);
    let etcd = Etcd::start_on(&[net.host(SITE)]);
    let [eu, us] = &mut Server::cluster_on(&Kind::mariadb(), &[net.host(EU), net.host(US)])[..]
    else {
        panic!("two")
    };

    let mut daemon = Daemon::prepare("installed-guard-mysql");
    configure(
        &daemon,
        &net,
        &etcd,
        &super::mysql_cluster(eu, us),
        [eu.address(), us.address()],
    );
    net.host(SITE).run(|| daemon.start());
    let trial = Trial::start(
        &net,
        &etcd,
        &daemon,
        CURRENT_UNITS,
        &format!("{:?}", eu.command()),
        "",
    );
    assert!(eu.accepts_writes());

    eu.shut_down();

    // As after a reboot: the server must not start before it could be made the writer.
    trial.ctl(&["restart", GUARD]);
    assert!(trial.has_key("lease"));
    trial.restart_and_signal("KILL", || {
        eu.until_up();
        eu.sql("SET GLOBAL read_only = OFF");
    });
}
