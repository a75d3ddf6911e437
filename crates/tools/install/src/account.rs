//! The user that a service runs as.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::process::{Gid, Uid, geteuid};
use rustix::thread::{set_thread_gid, set_thread_groups, set_thread_uid};

use crate::error::{Result, refusal};

/// The user of the shipped systemd unit.
pub const SERVICE_USER: &str = "pointsman";

/// A user of this host, with its group.
pub struct UserAccount {
    uid: u32,
    gid: u32,
    /// The service's directory in /proc.
    process: Option<PathBuf>,
}

impl UserAccount {
    /// The user with this name in /etc/passwd.
    pub fn named(name: &str) -> Option<Self> {
        let [_, _, uid, gid] = entries("/etc/passwd")
            .into_iter()
            .find(|[known, ..]| known == name)?;
        Some(Self {
            uid: uid.parse().ok()?,
            gid: gid.parse().ok()?,
            process: None,
        })
    }

    /// The user with this name, or with this number if /etc/passwd has no name for it.
    pub(crate) fn find(name: &str) -> Option<Self> {
        Self::named(name).or_else(|| {
            let uid = name.parse().ok()?;
            Some(Self {
                uid,
                gid: uid,
                process: None,
            })
        })
    }

    /// The user who listens on the control socket, or else that of the unit.
    pub async fn of_service(socket: &Path) -> Option<Self> {
        let Ok(peer) = tokio::net::UnixStream::connect(socket)
            .await
            .and_then(|it| it.peer_cred())
        else {
            return Self::named(SERVICE_USER);
        };

        let process = peer.pid().map(|pid| format!("/proc/{pid}").into());
        Some(Self {
            uid: peer.uid(),
            gid: peer.gid(),
            process,
        })
    }

    pub(crate) fn of_process(id: i32) -> Option<Self> {
        let process = PathBuf::from(format!("/proc/{id}"));
        let status = fs::read_to_string(process.join("status")).ok()?;
        let number = |key| {
            status
                .lines()
                .find_map(|line| line.strip_prefix(key))?
                .split_whitespace()
                .next()?
                .parse()
                .ok()
        };

        Some(Self {
            uid: number("Uid:")?,
            gid: number("Gid:")?,
            process: Some(process),
        })
    }

    /// The owner of a directory, or the user whose link leads to it.
    pub(crate) fn of_directory(path: &Path) -> io::Result<Self> {
        let about = pointsman_sys::owner_of(path)?;
        Ok(Self {
            uid: about.uid(),
            gid: about.gid(),
            process: None,
        })
    }

    pub(crate) fn uid(&self) -> u32 {
        self.uid
    }

    pub(crate) fn gid(&self) -> u32 {
        self.gid
    }

    /// The user's name, or else its number.
    pub fn user(&self) -> String {
        name_in("/etc/passwd", self.uid)
    }

    /// The name of its group, or else that number.
    pub fn group(&self) -> String {
        name_in("/etc/group", self.gid)
    }

    /// The root directory as the daemon sees it. systemd hides some directories from it, and opens
    /// others.
    pub fn root(&self) -> Option<fs::File> {
        fs::File::open(self.process.as_ref()?.join("root")).ok()
    }

    /// Runs `work` on a thread that has this user's IDs, so that the kernel decides on access, ACLs
    /// included.
    ///
    /// # Errors
    /// This process may not take on those IDs.
    pub fn run<T: Send>(&self, work: impl FnOnce() -> T + Send) -> io::Result<T> {
        if geteuid().as_raw() == self.uid {
            return Ok(work());
        }

        let groups: Vec<_> = self.groups().into_iter().map(Gid::from_raw).collect();
        let as_user = || {
            set_thread_groups(&groups)?;
            set_thread_gid(Gid::from_raw(self.gid))?;
            set_thread_uid(Uid::from_raw(self.uid))?;
            Ok(work())
        };
        std::thread::scope(|scope| {
            scope
                .spawn(as_user)
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    /// Like [`Self::run`], for work on the files of a database. Root must not follow the links of
    /// that database's user.
    pub(crate) fn act<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        let user = self.user();
        match self.run(work) {
            Ok(done) => done.map_err(|why| why.during(format_args!("as the user {user}"))),
            Err(why) => Err(refusal!(
                "cannot act as the user {user}: {why}; run this command as root"
            )),
        }
    }

    fn groups(&self) -> Vec<u32> {
        let status = self
            .process
            .as_ref()
            .and_then(|it| fs::read_to_string(it.join("status")).ok());
        if let Some(ids) = status
            .iter()
            .flat_map(|it| it.lines())
            .find_map(|line| line.strip_prefix("Groups:"))
        {
            return ids.split_whitespace().flat_map(str::parse).collect();
        }

        let user = self.user();
        let own = entries("/etc/group")
            .into_iter()
            .filter(|[.., members]| members.split(',').any(|it| it == user));
        own.flat_map(|[_, _, id, _]| id.parse()).collect()
    }
}

/// The first four fields of each line of /etc/passwd or /etc/group.
fn entries(file: &str) -> Vec<[String; 4]> {
    let text = fs::read_to_string(file).unwrap_or_default();
    text.lines()
        .filter_map(|line| {
            Vec::from_iter(line.split(':').take(4).map(str::to_owned))
                .try_into()
                .ok()
        })
        .collect()
}

fn name_in(file: &str, id: u32) -> String {
    let id = id.to_string();
    entries(file)
        .into_iter()
        .find(|[_, _, known, _]| *known == id)
        .map_or(id, |[name, ..]| name)
}
