//! The arguments of `bundle`, `install` and `uninstall`.

use std::path::PathBuf;

use clap::Args;

#[derive(Args, Debug)]
pub struct BundleArguments {
    /// The directory with pointsman.yaml and hosts.yaml.
    #[arg(default_value = ".")]
    pub directory: PathBuf,
    /// Renews all certificates. Without this option, only those that expire within a year are
    /// renewed.
    #[arg(long)]
    pub renew: bool,
    /// Prints the commands for all hosts, and not only for those whose bundle has changed.
    #[arg(long)]
    pub all: bool,
    /// Restores the missing files of a lost directory from the hosts' bundles in hosts/recovered,
    /// and replaces the CAs whose keys are missing.
    #[arg(long)]
    pub recover: bool,
    /// Only records that all hosts have their bundles. It is the last of the printed commands.
    #[arg(long, conflicts_with_all = ["renew", "all", "recover"])]
    pub mark_installed: bool,
}

/// How a command that changes this host gets its approval.
#[derive(Args, Clone, Copy, Debug)]
pub struct Consent {
    /// Makes the changes without asking. Needed if there is no terminal.
    #[arg(long)]
    pub yes: bool,
    /// Shows the changes, and makes none.
    #[arg(long)]
    pub dry_run: bool,
}

#[derive(Args, Debug)]
pub struct InstallArguments {
    /// This host's bundle; `-` for standard input. By default the bundle that was installed last,
    /// which makes all services run the present program.
    pub bundle: Option<PathBuf>,
    #[command(flatten)]
    pub consent: Consent,
    /// Also replaces files that were edited on this host, and keeps a copy of each.
    #[arg(long)]
    pub replace_edits: bool,
    /// Lets a bundle remove services, databases or workflows although it is from a copy of the
    /// directory that has never had them.
    #[arg(long)]
    pub allow_removals: bool,
    /// Makes this host's PostgreSQL server a standby, with a copy of the primary's data. The server
    /// must be an empty cluster, or have lost its data directory.
    #[arg(long)]
    pub create_standby: bool,
    /// Waits up to five minutes for the steps that need other hosts, and fails if one is left.
    #[arg(long)]
    pub wait: bool,
    /// Allows the change for which the reload guard has printed this hash. Can be repeated.
    #[arg(long, value_name = "HASH", value_delimiter = ',')]
    pub accept: Vec<String>,
    /// Confirms that this is the host with this bundle name, although it has none of the bundle's
    /// addresses, as behind NAT.
    #[arg(long, value_name = "NAME")]
    pub host: Option<String>,
    /// The program that runs the etcd member; by default `pointsman-etcd` beside this program, or
    /// else the latest `etcd` in /usr/local/bin, /usr/bin and PATH.
    #[arg(long, value_name = "FILE")]
    pub etcd_program: Option<PathBuf>,
    /// The administrator of the database server; by default `postgres`, `root` or Redis's default
    /// user.
    #[arg(long, value_name = "USER")]
    pub login: Option<String>,
    /// The file with that user's password, if the server needs one even on its own host.
    #[arg(long, value_name = "FILE")]
    pub password_file: Option<PathBuf>,
    /// Completes the steps that have waited for other hosts. pointsman-install.service runs this.
    #[arg(long, hide = true, conflicts_with = "bundle")]
    pub resume: bool,
}
