//! The files of a release's samples, and the daemon and the store with which tests make and open
//! them.

use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::symlink;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use pointsman_base::Timestamp;
use pointsman_io::Clock;

use super::run;
use crate::api::site::{issue, new_ca};
use crate::common::daemon::{CommandOutput, Daemon, at_time, binary, tested};
use crate::common::etcd::Etcd;
use crate::common::{Scratch, copy_directory, until};
use crate::released::replay;

pub const API_PORT: u16 = 11_020;
const ETCD_PORT: u16 = 11_030;

/// Whether the tests make the samples with the binary under test before they open them.
pub fn is_recording() -> bool {
    std::env::var_os("POINTSMAN_BLESS").is_some()
}

/// Runs the binary under test in a directory. It must succeed.
#[track_caller]
pub fn succeed_in(directory: &Path, arguments: &str) {
    let output = CommandOutput::from(
        binary()
            .current_dir(directory)
            .args(arguments.split(' '))
            .output()
            .unwrap(),
    );
    assert!(
        output.succeeded(),
        "{arguments} in {}: {output}",
        directory.display()
    );
}

#[derive(Clone, Copy, PartialEq)]
pub enum Store {
    Embedded,
    Etcd,
}

#[derive(Clone, Copy)]
pub struct Release {
    /// The name of its folder: its commit, or its version.
    pub name: &'static str,
    /// The first three octets of the servers' addresses. Stored plans contain the addresses, so
    /// they cannot vary.
    pub network: &'static str,
}

impl Release {
    pub fn folder(self) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("tests/released")
            .join(self.name)
    }

    fn address(self, store: Store) -> String {
        format!(
            "{}.{}",
            self.network,
            if store == Store::Etcd { 2 } else { 1 }
        )
    }

    /// A copy of the folder `configurations`.
    pub fn configurations(self) -> Scratch {
        let scratch = Scratch::new("released-configurations");
        copy_directory(&self.folder().join("configurations/."), scratch.path());

        // The shipped files name these two directories of the repository.
        symlink(
            Path::new(env!("CARGO_MANIFEST_DIR")).join("tests"),
            scratch.path().join("shipped/tests"),
        )
        .unwrap();
        symlink("config/zones", scratch.path().join("shipped/zones")).unwrap();
        scratch
    }

    pub fn assert_shipped_files_are_accepted(self) {
        let scratch = self.configurations();
        for arguments in [
            "check config/pointsman.yaml",
            "check config/reference.yaml",
            "check config/shop.yaml",
            "test config/scenarios.yaml --config config/pointsman.yaml",
        ] {
            succeed_in(&scratch.path().join("shipped"), arguments);
        }
    }
}

/// A daemon with the files in a release's folder `site`. Drop it after all servers that use its
/// address.
pub struct Sample {
    pub daemon: Daemon,
    pub address: String,
    release: Release,
    store: Store,
    etcd: Option<Etcd>,
    /// The last field, so that it is dropped last.
    _reservation: UnixListener,
}

impl Sample {
    /// Reserves the address and writes the daemon's files.
    pub fn prepare(release: Release, store: Store) -> Self {
        let address = release.address(store);
        let reservation = reserve(&address);

        // The saved configuration contains the path of the original.
        let daemon = Daemon::prepare_in(Scratch::at(
            format!("/tmp/pointsman-sample-{address}").into(),
        ));
        copy_directory(&release.folder().join("site/."), daemon.directory());
        let ca = new_ca();
        daemon.write("ca.pem", &ca.pem());
        daemon.write("api.pem", &issue(&ca, &[&address], 2090));
        let mut text = daemon
            .read("pointsman.yaml")
            .replace(&release.address(Store::Embedded), &address);
        if store == Store::Etcd {
            text += &format!("  etcd: {{endpoints: [\"http://{address}:{ETCD_PORT}\"]}}\n");
        }

        daemon.write("pointsman.yaml", &text);
        Self {
            daemon,
            address,
            release,
            store,
            etcd: None,
            _reservation: reservation,
        }
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.daemon.directory().join(name)
    }

    pub fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.file(name)).unwrap()
    }

    /// Starts etcd if the store needs it. `None`: etcd is not installed.
    pub fn start_etcd(&mut self, snapshot: Option<&Path>) {
        if self.store == Store::Etcd {
            self.etcd = Some(Etcd::start_at(&self.address, ETCD_PORT, snapshot));
        }
    }

    /// The output of `etcdctl`, which must succeed.
    #[track_caller]
    pub fn etcdctl(&self, arguments: &[&str]) -> String {
        let (succeeded, output) = self.etcd.as_ref().unwrap().ctl(0, arguments);
        assert!(succeeded, "{arguments:?}: {output}");
        output
    }

    #[track_caller]
    pub fn order(&self, arguments: &[&str]) {
        self.daemon
            .run(&[arguments, &["--reason", "sample", "--owner", "ops"]].concat());
    }

    fn tar(&self, mode: &str, files: &[&str]) {
        let name = if self.store == Store::Etcd {
            "etcd.tar.gz"
        } else {
            "embedded.tar.gz"
        };
        let archive = self.release.folder().join(name);
        run(Command::new("tar")
            .arg(mode)
            .arg(archive)
            .args(files)
            .current_dir(self.daemon.directory()));
    }

    /// Writes the archive with the store of the stopped daemon, the time, and these files.
    pub fn pack(&self, files: &[&str]) {
        self.daemon.write("time", &Clock.now().wall.to_string());
        let mut files = [&["state", "time"], files].concat();
        if let Some(etcd) = &self.etcd {
            std::fs::copy(etcd.snapshot(), self.file("etcd.db")).unwrap();
            files.push("etcd.db");
        }
        self.tar("czf", &files);
    }

    /// Restores the files and the store from the archive.
    pub fn unpack(&mut self) {
        self.tar("xzf", &[]);
        self.start_etcd(Some(&self.file("etcd.db")));
    }

    /// The time at which the release's daemon ended.
    pub fn time(&self) -> Timestamp {
        self.read("time").parse().unwrap()
    }

    /// Starts the daemon with its clock at this many seconds after the sample's time.
    pub fn start(&mut self, seconds: u64) {
        self.daemon.start_by(at_time(
            &tested(),
            self.time() + Duration::from_secs(seconds),
        ));
    }

    /// Repeats the release's transcript, and stops the daemon.
    pub fn replay(&mut self) {
        let time = self.time() + Duration::from_secs(10);
        replay(&mut self.daemon, &self.release.folder(), time);
    }
}

/// Waits until no other test uses an address, and keeps them off it until the result is dropped.
fn reserve(address: &str) -> UnixListener {
    let name = SocketAddr::from_abstract_name(format!("pointsman-test-{address}")).unwrap();
    let mut reservation = None;
    until("the address to be free", Duration::from_secs(300), || {
        reservation = UnixListener::bind_addr(&name).ok();
        reservation.is_some()
    });
    reservation.unwrap()
}
