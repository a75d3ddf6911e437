//! Raises the number of sockets and files that the process may have open.
//!
//! Programs started from a shell get 1024. Client connections could use those up, and leave none
//! for checks, the API and the store.

use pointsman_config::{Config, Listen};
use pointsman_log::warn;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Descriptors needed besides client connections and checks: files, listening sockets, the store,
/// and connections of the API and of agents.
const BESIDE: u64 = 200;

/// Raises the limit as far as the system allows, and warns if it may not be enough for the clients
/// and checks of a configuration.
pub fn raise_descriptor_limit(config: &Config) {
    let limit = getrlimit(Resource::Nofile);

    // An error is ignored: the limit stays, and the warning below reports the consequence.
    let _ = setrlimit(
        Resource::Nofile,
        Rlimit {
            current: limit.maximum,
            ..limit
        },
    );
    let allowed = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let wanted = wanted(config);
    if allowed < wanted {
        warn!(
            event = "descriptors.few",
            allowed,
            wanted,
            "this process may open {allowed} files and sockets, but all clients and checks \
             together may need {wanted}: raise `LimitNOFILE` of the unit or `ulimit -Hn`, or lower \
             `dns: tcp_connections_max`"
        );
    }
}

/// Descriptors that this configuration may need: for clear-text and encrypted client connections,
/// for as many again that have not sent their PROXY header yet, for all probes at once, and for the
/// connections that stay open between probes.
fn wanted(config: &Config) -> u64 {
    let members: usize = config
        .groups
        .values()
        .map(|group| group.members.len())
        .sum();
    let kinds = if config.listen.proxy.is_empty() { 2 } else { 4 };
    let checks = config
        .checks
        .values()
        .filter(|check| check.schedule.holds_connection())
        .count();
    let held = (checks + 2 * members).min(config.site.held_connections_max());
    let pollers = config
        .listen
        .serving
        .iter()
        .chain(&config.listen.agent_check)
        .count()
        * Listen::POLLERS_MAX;
    (kinds * config.dns.tcp_connections_max + config.checks.len() + members + held + pollers) as u64
        + BESIDE
}
