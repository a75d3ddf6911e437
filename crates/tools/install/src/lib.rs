//! Everything that Pointsman does as root on a host: `install`, `uninstall`, `agent install`, and
//! `guard` with `--install`, `--uninstall` or `--force-primary`.
//!
//! # What it may change
//!
//! As root:
//!
//! | Place | Change |
//! |---|---|
//! | `/etc/pointsman` | the bundle's files; `NAME.previous` for a password that has changed; `etcd/join.env` and `etcd/etcdctl.env` |
//! | the directory of the configuration | `agent-NAME.yaml` and `agent-NAME.pgpass` |
//! | `/usr/bin/pointsman` or `/usr/local/bin/pointsman` | a copy of the running program |
//! | `/usr/local/lib/pointsman/etcd` | a copy of the shipped etcd |
//! | `/etc/systemd/system` | units and drop-ins whose names begin with `pointsman`, including the guard's drop-in for the database's unit |
//! | `/etc/polkit-1/rules.d/50-pointsman-agent-NAME.rules` | only for the description of an earlier release's agent |
//! | `/var/lib/pointsman-install` | the record, the last bundle, and the files that a bundle has replaced |
//! | `/var/lib/pointsman-etcd` | renames the data of an earlier membership |
//! | `/var/lib/pointsman-guard-NAME` | the order of `--force-primary` |
//! | `/run/pointsman-install`, or `/var/lib/pointsman-install.staged` if it is large | the bundle's files while they are examined |
//! | `/run/pointsman-install.lock`, `/run/pointsman-install.waiting` | a lock; the steps that wait |
//! | `/run/pointsman-guard-NAME/withdrawn` | the mark of a guard that etcd does not know |
//! | the directory of a Redis or Valkey configuration | gives it to the server's user, if it is root's and is named after the server |
//! | the `work` directory of a MySQL or MariaDB agent, such as `/var/lib/mysql-pointsman` | creates it for the server's user, if that user cannot |
//! | users | creates `pointsman` and `pointsman-etcd`, with `useradd` |
//! | systemd | enables, starts, stops and disables Pointsman's units; `--force-primary` and `--create-standby` also start the database, and the latter stops an empty one |
//!
//! As the owner of the file or the server. A copy named `FILE.before-pointsman-TIME` stays:
//!
//! | Place | Change |
//! |---|---|
//! | `pg_hba.conf` | one block between two comments |
//! | MySQL's option file, or `zz-pointsman.cnf` in the directory that it includes | one block between two comments |
//! | the agent's directory `work` | creates it |
//! | `postgresql.auto.conf` | at `uninstall`, the paths in `primary_conninfo`, with copies of those files beside it |
//! | the data directory, `postgresql.conf`, `pg_hba.conf` and `pg_ident.conf` of an empty cluster | with `--create-standby`, the primary's data, settings and rules |
//!
//! Through a server's protocol:
//!
//! | Server | Change |
//! |---|---|
//! | PostgreSQL | creates Pointsman's roles and grants; sets their announced passwords; `ALTER SYSTEM`; a reload |
//! | MySQL, MariaDB | creates Pointsman's accounts, and sets their announced passwords; sets the timeout, the heartbeat and the password of replication |
//! | Redis, Valkey, Sentinel | creates Pointsman's users, and sets their announced passwords; changes settings, and has the server save them |
//! | Pointsman's etcd | adds, promotes and removes this host's member, and that of a witness which has asked for it; at a witness, that request; users and roles; a guard's record |
//! | the site on this host | a reload, or a handover to a new process |
//!
//! Only `--force-primary` changes the role of a database server. It runs `pg_ctl` as the server's
//! user, and may append a line to `postgresql.auto.conf`.
//!
//! # Invariants
//!
//! 1. Only `disk.rs` writes, renames or removes files. As root, it follows no link that another user
//!    could have made.
//! 2. Only `programs.rs` starts programs. Root runs none that another user could have changed.
//! 3. The crate prints nothing, and does not read the command line.
//!
//! `tests/integration/layers/privileged.rs` checks that no other file writes or starts programs.

mod account;
mod agent;
mod disk;
mod error;
mod guard;
mod password;
mod paths;
mod programs;
mod setup;
mod systemd;

pub use account::{SERVICE_USER, UserAccount};
pub use agent::{AgentRequest, install_agent, request_restart};
pub use error::{FileOperation, InstallError};
pub use guard::{
    GuardRequest, InstalledGuard, force_primary, guard_files, install_guard, only_data_directory,
    store_of_guard, uninstall_guard,
};
pub use setup::{
    InstallOutcome, InstallReport, InstallRequest, Installer, LocalSite, RESUME_UNIT, RunningSite,
    Terminal, WaitingSteps, list,
};
pub use systemd::{PACKAGED, property, systemctl};
