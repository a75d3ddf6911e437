//! The members of a clustered system, each on a host of its own, and a checker on another host. The
//! members are real servers that can be killed, frozen, cut off from each other, and healed.
//!
//! The hosts are network namespaces, so that members use the same ports as in production, and a
//! partition drops packets between members that the checker still reaches.

use std::path::Path;
use std::process::Command;

use rustix::process::Signal;

use super::net::Net;
use super::{Program, Scratch};

/// Builds the command that starts a member, from the network, the member's number, the number of
/// members, and the member's directory.
pub type Launch = Box<dyn Fn(&Net, usize, usize, &Path) -> Command>;

pub struct Fleet {
    // Dropped before `net`: programs must end before the hosts that they run on.
    members: Vec<Option<Program>>,
    launch: Launch,
    pub net: Net,
    scratch: Scratch,
    name: &'static str,
}

impl Fleet {
    /// Starts this number of members.
    pub fn start(name: &'static str, size: usize, launch: Launch) -> Self {
        let mut fleet = Self::prepare(name, size, launch);
        for n in 0..size {
            fleet.start_member(n);
        }
        fleet
    }

    /// The same, without starting any member yet.
    pub fn prepare(name: &'static str, size: usize, launch: Launch) -> Self {
        let net = Net::start(size + 1);
        let members = (0..size).map(|_| None).collect();
        Self {
            members,
            launch,
            net,
            scratch: Scratch::new(name),
            name,
        }
    }

    pub fn size(&self) -> usize {
        self.members.len()
    }

    /// Number of the host from which everything is watched.
    pub fn checker(&self) -> usize {
        self.size()
    }

    pub fn address(&self, n: usize) -> String {
        self.net.address(n)
    }

    /// Starts a member, or restarts it with its old data.
    pub fn start_member(&mut self, n: usize) {
        let directory = self.scratch.path().join(format!("m{n}"));
        std::fs::create_dir_all(&directory).unwrap();
        let mut command = (self.launch)(&self.net, n, self.size(), &directory);
        let log = self.scratch.path().join(format!("m{n}.log"));
        self.members[n] = Some(Program::start(&mut command, self.name, &log));
    }

    /// Kills a member, like `kill -9`.
    pub fn kill(&mut self, n: usize) {
        self.members[n] = None;
    }

    /// Freezes a member: the kernel still accepts connections for it.
    pub fn pause(&self, n: usize) {
        self.members[n].as_ref().unwrap().signal(Signal::STOP);
    }

    pub fn resume(&self, n: usize) {
        self.members[n].as_ref().unwrap().signal(Signal::CONT);
    }

    /// Drops all traffic between these hosts and the others, but not within either group. The
    /// checker may be one of these hosts; if it is not, it reaches every host.
    pub fn part(&self, some: &[usize]) {
        self.net.part(some);
    }

    /// Undoes every partition.
    pub fn heal(&self) {
        self.net.heal_all();
    }
}
