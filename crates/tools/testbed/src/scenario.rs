//! The scenario file.
//!
//! ```yaml
//! about: What it shows, in a sentence.
//! config: ../../config/pointsman.yaml      # relative to this file
//! script:
//!   - {at: 1m, voters: {sessions/eu-west: "n--"}}
//! until: 5m
//! expect: |
//!   …what happens, line by line
//! ```
//! At the start everything is healthy. Voters of a raft group are written as one letter each: `L`
//! leads, `f` follows, `b` follows and has not caught up, `n` knows of no leader, `x` refuses
//! connections, `-` is silent, `?` denies access. Nodes of Cassandra: `n` hears no other node, `p`
//! (parted) hears only those of its own region, any other letter hears all. Servers of a database:
//! `w` writes, `s` streams from the writer, `b` streams and is 288 MiB behind, `t` is a standby
//! that does not stream, `f` was a writer and is fenced, `F` is fenced on a timeline that no
//! standby has followed, `x`, `-` and `?` as above.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use pointsman_base::{Diagnostics, SourceText};
use pointsman_config::Span;
use pointsman_config::read::{Placed, read};
use pointsman_config::yaml;
use serde::Deserialize;

/// A scenario, as its file describes it.
#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// What the scenario shows, in a sentence.
    pub about: String,
    /// The configuration that it uses, relative to the scenario's file.
    pub config: PathBuf,
    /// Whether the trace shows events about databases. The script must then set the roles after
    /// each promotion, because simulated agents change no server.
    #[serde(default)]
    pub database_events: bool,
    /// What happens, and when.
    pub script: Vec<Placed<Act>>,
    /// Time at which the run ends.
    pub until: Span,
    /// The expected trace, line by line.
    #[serde(default)]
    pub expect: String,
}

/// Events of the script at one time.
#[derive(Deserialize, Debug, Default)]
#[serde(deny_unknown_fields, default)]
pub struct Act {
    /// The time, counted from the start.
    pub at: Span,
    /// Checks by name, and their results from now on: `pass`, `fail: …` (the target gives a bad
    /// answer), `silent: …` (no answer comes), `unknown: …`.
    pub checks: BTreeMap<String, String>,
    /// Groups by name, and the letters of their voters from now on.
    pub voters: BTreeMap<String, String>,
    /// Stages or channels by name, and how their next calls end: `applied`, `retry`, `never`,
    /// `unknown`, `unreachable`, `ask`, `hangs`; or `rules`, which lets the real rules decide a
    /// `database` stage. The last one applies to all further calls.
    pub agents: BTreeMap<String, Vec<String>>,
    /// Stages by name, and the outputs of their next calls that are applied. `STAGE/owed` stands
    /// for its obligations.
    pub outputs: BTreeMap<String, BTreeMap<String, String>>,
    /// Promotion stages by name, and the hosts of the servers that they cannot fence.
    pub unfenced: BTreeMap<String, Vec<String>>,
    /// Gives the order that the first alert about a database recommends.
    pub fix: bool,
    /// Writes the open obligations and the counted losses to the trace.
    pub show: bool,
    /// Writes to the trace whether each database is protected, before the other events of this
    /// time.
    pub protection: bool,
    /// From now on the store fails for this reason; an empty text makes it work again.
    pub store_fails: Option<String>,
    /// Kills the process and starts it again, with what the store has kept.
    pub restart: bool,
    /// Loads another configuration, relative to the scenario's file. With `restart`, the new
    /// process starts with it.
    pub reload: Option<PathBuf>,
    /// An operator's order, as on the command line: `drain eu-west 1h`, `release eu-west`,
    /// `dial petstore us-east=100`, `automation off 1h`, `automation on`,
    /// `run petstore-failover eu-west [us-east]`, `approve petstore-failover promote-database` …
    pub order: Option<String>,
    /// Who gives that order; alice, unless this says otherwise.
    pub by: Option<String>,
}

/// Reads a scenario.
///
/// # Errors
/// All errors in the file.
pub fn parse(source: &Arc<SourceText>) -> Result<Scenario, Diagnostics> {
    let tree = yaml::parse(source)?;
    let mut diagnostics = Diagnostics::default();
    let scenario = read(&tree, &mut diagnostics);
    diagnostics
        .unless_fatal(scenario)
        .map(|(scenario, _)| scenario)
}
