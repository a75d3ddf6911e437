//! gdnsd's `admin_state` file, which forces addresses and datacenters UP or DOWN.
//!
//! In Pointsman an override is an order to the running daemon, not a part of the configuration. The
//! file therefore becomes a script of `region drain`, `region force` and `address drain` commands.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;

use pointsman_base::{Diagnostics, SourceSpan};

use super::error::{Read, invalid};
use super::files::Files;
use super::vscf::{self, Value};

/// The name of the script among the new files.
pub const SCRIPT: &str = "admin_state.sh";
const SCRIPT_HEADER: &str = "#!/bin/sh
# Applies gdnsd's admin_state to a running daemon. Usage: sh admin_state.sh -c pointsman.yaml
# The overrides expire after 72h: run the script again before then, or remove the regions from their policies.
# A drain that would leave a service without a fit region is refused; add --even-if-empty to accept that.
status=0
";
/// 72 hours is the longest override that the daemon accepts.
const FLAGS: &str = "--expires 72h --reason 'gdnsd admin_state'";

/// A state that gdnsd's `admin_state` forces.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Override {
    /// The index of the entry in that file.
    pub entry: usize,
    pub is_down: bool,
}

/// The entries of the file, in its order.
#[derive(Default)]
pub struct AdminState {
    entries: Vec<Entry>,
}

struct Entry {
    pattern: String,
    place: SourceSpan,
    is_down: bool,
    /// Whether the entry forces something UP that is not exactly one region.
    is_partly_ignored: Cell<bool>,
}

impl AdminState {
    /// Reads the file from the `state_dir` of these options. A missing file counts as empty.
    pub fn read(files: &dyn Files, options: Option<&Value>) -> Read<Self> {
        let directory = options
            .map(Value::map)
            .transpose()?
            .and_then(|options| options.get("state_dir"));
        let path =
            Path::new(directory.map_or(Ok("/var/lib/gdnsd"), Value::text)?).join("admin_state");
        if !files.exists(&path) {
            return Ok(Self::default());
        }

        let mut entries = Vec::new();
        for vscf::Entry {
            key: pattern,
            place,
            value,
        } in vscf::read(files, &path)?.entries
        {
            let is_down = match value.text()?.to_ascii_uppercase().split('/').next() {
                Some("DOWN") => true,
                Some("UP") => false,
                _ => {
                    return invalid(
                        &value.place,
                        "invalid state",
                        "write `UP` or `DOWN`, optionally with `/TTL`",
                    );
                }
            };
            entries.push(Entry {
                pattern,
                place,
                is_down,
                is_partly_ignored: Cell::new(false),
            });
        }

        Ok(Self { entries })
    }

    /// The forced state of a key such as `192.0.2.1/http` or `geoip/map/datacenter`. The last
    /// matching entry wins.
    pub fn get(&self, key: &str) -> Option<Override> {
        let matches = |entry: &Entry| vscf::matches(entry.pattern.as_bytes(), key.as_bytes());
        let entry = self.entries.iter().rposition(matches)?;
        Some(Override {
            entry,
            is_down: self.entries[entry].is_down,
        })
    }

    /// The override of a region that is up only if all these parts are. A part is its forced state,
    /// and whether it is monitored.
    pub fn combine(&self, parts: &[(Option<Override>, bool)]) -> Option<Override> {
        if let Some(down) = parts
            .iter()
            .filter_map(|(forced, _)| *forced)
            .find(|forced| forced.is_down)
        {
            return Some(down);
        }

        let monitored = || {
            parts
                .iter()
                .filter(|(_, is_monitored)| *is_monitored)
                .map(|(forced, _)| *forced)
        };
        if monitored().all(|forced| forced.is_some()) {
            return monitored().next().flatten();
        }

        // Forcing the region would also disable the checks that gdnsd still obeys.
        monitored().flatten().for_each(|up| self.ignore(up));
        None
    }

    /// Records that no command can express this use of an UP entry.
    pub fn ignore(&self, up: Override) {
        self.entries[up.entry].is_partly_ignored.set(true);
    }

    /// Returns a warning for each entry, and the script if any region or address of a pool needs a
    /// command.
    pub fn convert(
        &self,
        regions: &[(&str, Override)],
        addresses: &BTreeSet<(IpAddr, Override)>,
    ) -> (Diagnostics, Option<String>) {
        let mut notes = Diagnostics::default();
        let mut script = String::new();
        for (number, entry) in self.entries.iter().enumerate() {
            let (state, order) = if entry.is_down {
                ("DOWN", "drain")
            } else {
                ("UP", "force")
            };
            let subject = format!("`{}` is forced {state} in gdnsd", entry.pattern);
            let own = regions.iter().filter(|(_, forced)| forced.entry == number);
            let mut commands: Vec<_> = own
                .map(|(name, _)| format!("region {order} {name} {FLAGS}"))
                .collect();
            let has_regions = !commands.is_empty();
            let drained = addresses
                .iter()
                .filter(|(_, forced)| forced.entry == number);
            commands.extend(
                drained
                    .clone()
                    .map(|(address, _)| format!("address drain {address} {FLAGS}")),
            );
            script.extend(
                commands
                    .iter()
                    .map(|command| format!("pointsman \"$@\" {command} || status=1\n")),
            );
            if !commands.is_empty() {
                let listed: Vec<_> = commands
                    .iter()
                    .map(|command| format!("`pointsman {command}`"))
                    .collect();
                let mut differences =
                    "a Pointsman override expires after 72h and sets no TTL".to_owned();
                if has_regions {
                    differences += "; it does not count towards the `up_thresh` of other regions";
                }
                if drained.count() > 0 {
                    differences +=
                        "; an address is drained in all pools, whatever their service type";
                }

                notes
                    .warn(&entry.place, format!("{subject}; {differences}"))
                    .help(format!(
                        "before you delegate the zone, run {SCRIPT}, or: {}",
                        listed.join(", ")
                    ));
            }

            if entry.is_partly_ignored.get() {
                let message = "but only for some checks of a region, for an address of a pool, or \
                     for a datacenter of several regions; Pointsman follows the checks there";
                notes
                    .warn(&entry.place, format!("{subject}, {message}"))
                    .help(
                        "set `monitoring_only: true` on the checks to ignore, or run `pointsman \
                         region force` for the regions that must serve",
                    );
            } else if commands.is_empty() {
                notes
                    .warn(&entry.place, format!("{subject}, but needs no command"))
                    .help(
                        "the entry changes no converted region, or another entry takes precedence",
                    );
            }
        }

        (
            notes,
            (!script.is_empty()).then(|| format!("{SCRIPT_HEADER}{script}exit $status\n")),
        )
    }
}
