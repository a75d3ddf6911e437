//! A world whose servers are in whatever state a test gives them.

use std::collections::BTreeSet;
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_config::CheckKind;
use pointsman_workflow::{Act, Call, DatabaseRole, Outcome};

use super::installation::{EU, Host, Installation, Layout, REGIONS, ROUND_TRIP, US, World};
use crate::simulate::site::{News, Site};

/// The true state of a database server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Server {
    Writer,
    Standby,
    Fenced,
    Crashed,
    PoweredOff,
}

pub struct Scripted {
    pub servers: [Server; 2],
    pub web_works: [bool; 2],
    /// The health endpoints reply with an error while no server accepts writes.
    pub web_needs_writer: bool,
    /// Replaces the result of a region's web check at every site.
    pub web_result: [Option<&'static str>; 2],
    /// The link between the database servers works.
    pub replicates: bool,
    /// The hosts that a site cannot reach.
    pub cut: BTreeSet<(usize, Host)>,
    pub stages_take: Duration,
}

impl Installation {
    pub fn new(layout: Layout, edits: &[(&str, &str)]) -> Self {
        let world = Scripted {
            servers: [Server::Writer, Server::Standby],
            web_works: [true; 2],
            web_needs_writer: false,
            web_result: [None; 2],
            replicates: true,
            cut: BTreeSet::new(),
            stages_take: ROUND_TRIP,
        };
        Self::in_world(world, layout, edits)
    }

    /// Whether clients reach a writer in this region, and there is no other writer.
    pub fn commits_in(&self, region: usize) -> bool {
        self.clients() == region
            && self.servers[region] == Server::Writer
            && self.servers[1 - region] != Server::Writer
    }
}

impl World for Scripted {
    fn show(&mut self, site: usize, Site { eyes, setup, .. }: &mut Site) {
        let letters = String::from_iter([EU, US].map(|region| self.letter(site, region)));
        eyes.group("db", &letters);
        for (id, check) in setup.config.checks.iter() {
            let region = check.region.unwrap().0 as usize;
            let lacks_writer = self.web_needs_writer && !self.servers.contains(&Server::Writer);
            let is_missing =
                matches!(&check.kind, CheckKind::Http(it) if it.url.path() == "/missing");
            let result = if self.cut.contains(&(site, Host::Web(region))) {
                "silent: timeout"
            } else if is_missing {
                "error: status 404"
            } else if self.web_works[region] && !lacks_writer {
                "pass"
            } else {
                "error: status 503"
            };

            eyes.check(
                setup.config.checks.name(id),
                self.web_result[region].unwrap_or(result),
            );
        }
    }

    fn perform(&mut self, site: usize, caller: &mut Site, now: Mono) {
        for call in std::mem::take(&mut caller.out.calls) {
            let outcome = self.outcome(site, caller, &call, now);
            caller
                .out
                .plans
                .push((now + self.stages_take, News::ended(call, outcome)));
        }
    }
}

impl Scripted {
    /// A server as a site sees it, in the letters of [`pointsman_sim::World`].
    fn letter(&self, site: usize, region: usize) -> char {
        match self.servers[region] {
            _ if self.cut.contains(&(site, Host::Database(region))) => '-',
            Server::Writer => 'w',
            Server::Standby if self.replicates && self.servers[1 - region] == Server::Writer => 's',
            Server::Standby => 't',
            Server::Fenced => 'f',
            Server::Crashed => 'x',
            Server::PoweredOff => '-',
        }
    }

    /// The real rules decide on a promotion past a writer that does not answer, or is taken for
    /// lost.
    fn outcome(&mut self, site: usize, caller: &mut Site, call: &Call, now: Mono) -> Outcome {
        let Some(op) = call.op.database() else {
            return caller.eyes.call(call).unwrap().1;
        };

        let own = REGIONS
            .iter()
            .position(|region| *region == op.region)
            .unwrap();
        let answers = [EU, US].map(|region| !"x-".contains(self.letter(site, region)));
        if !answers[own] {
            return Outcome::Unreachable {
                reason: "no answer".to_owned(),
                shut: None,
            };
        }

        self.show(site, caller);
        let promotes = op.role == DatabaseRole::Writer;
        let now = caller.now(now);
        let Site { eyes, setup, .. } = caller;
        let has_takeovers = promotes && (!answers[1 - own] || op.lost_writer.is_some());
        eyes.agent(
            "promote",
            &[if has_takeovers { "rules" } else { "applied" }.to_owned()],
        );
        let (_, outcome) = eyes
            .ruled(&setup.config, call, now)
            .or_else(|| eyes.call(call))
            .unwrap();
        if call.act == Act::Apply && matches!(outcome, Outcome::Applied { .. }) {
            self.servers[own] = if promotes {
                Server::Writer
            } else {
                Server::Fenced
            };
            if promotes && answers[1 - own] {
                self.servers[1 - own] = Server::Fenced;
            }
        }

        outcome
    }
}
