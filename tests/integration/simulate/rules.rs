//! The rules that must hold, whatever goes wrong.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_cluster::{Facts, NodeView, Round};
use pointsman_config::{AllDown, Config, Group, SwitchedBy};
use pointsman_decide::{Daemon, Knowledge, Write};
use pointsman_policy::Eligibility;
use pointsman_store_protocol::{Changes, Head};
use pointsman_transfer::ZoneState;
use pointsman_workflow::{Call, Cause, ExecutionId, Record};

/// A rule that was broken.
#[derive(Clone, Debug)]
pub struct Broken {
    pub rule: &'static str,
    pub description: String,
}

/// Maximum age of a site's observation of a region when a workflow starts because of it: a report
/// is valid for as long as its site's lease.
pub const SIGHT_LASTS: Duration = Duration::from_secs(12);

/// Whether a site that runs in a region finds every member outside it silent, and no writer inside
/// it.
pub fn shows_isolation(config: &Config, group: &Group, round: &Round) -> bool {
    let Some(home) = config.site_regions.get(&config.site.name) else {
        return false;
    };
    group
        .members
        .iter()
        .zip(&round.views)
        .all(|(member, view)| match view {
            _ if member.region != *home => matches!(view, NodeView::Silent(_)),
            NodeView::Answered(Facts::Database(server)) => server.standby || server.fenced,
            _ => true,
        })
}

/// Finds a service that has no answer although its policy requires one, or an answer that the site
/// cannot know.
pub fn answers(daemon: &Daemon, may_doubt_dials: bool) -> Option<String> {
    let config = &daemon.setup().config;
    let traffic = daemon.traffic();
    config.services.iter().find_map(|(id, service)| {
        let choice = traffic.choice(id)?;
        let is_undialled =
            service.switched_by == SwitchedBy::Workflow && traffic.dial(id).is_none();
        let has_no_copy = config.store.etcd.is_some() && daemon.storage().shared_head().is_none();
        if is_undialled
            && (has_no_copy || matches!(daemon.storage().knowledge(), Some(Knowledge::None(_))))
        {
            return (!choice.regions().is_empty())
                .then(|| format!("the dial of {} is guessed", config.services.name(id)));
        }

        let may_be_contradicted = may_doubt_dials
            && service.switched_by == SwitchedBy::Workflow
            && matches!(daemon.storage().knowledge(), Some(Knowledge::Older(_)));
        if !choice.regions().is_empty() || may_be_contradicted {
            return None;
        }

        let fit = |region: &&_| {
            traffic
                .eligibility_for(id, **region)
                .is_some_and(Eligibility::fit)
        };
        let is_wanted = matches!(service.all_down, AllDown::Nodata | AllDown::Servfail);
        let why = match service.regions.iter().find(fit) {
            Some(region) => format!("though {} is fit", config.regions.name(*region)),
            None if is_wanted => return None,
            None => "though its policy wants one".to_owned(),
        };
        Some(format!("{} has no answer, {why}", config.services.name(id)))
    })
}

#[derive(Debug, Default)]
pub struct Rules {
    /// When each site last saw a region lost, by the site's and the region's name.
    lost: BTreeMap<(String, String), Mono>,
    /// The intent records, which announce calls: their index, and the epoch if the store has it.
    intents: BTreeMap<u64, Option<u64>>,
    flips: BTreeSet<(String, String, u64)>,
    /// Workflows that run, by the execution's number.
    open: BTreeMap<u64, String>,
    leaders: BTreeMap<u64, String>,
    /// The last write of a leader that the store has accepted.
    head: Head,
    /// The zone contents that secondary servers received under each serial, from any site.
    versions: BTreeMap<u32, (Vec<u8>, Vec<u8>)>,
    pub started: usize,
    /// The operators whose orders have taken effect in the shared store. Each gives one order.
    applied: BTreeSet<String>,
    /// The store has lost its content, so numbers are reused.
    pub lost_everything: bool,
    /// The operator who has started the newest workflow, if one has.
    pub by: Option<String>,
}

impl Rules {
    /// The sites continue from an older state, because no site had the newest or an operator chose
    /// so.
    pub fn lose_everything(&mut self) {
        // A call whose intent was durable may still be sent a moment later.
        let Self {
            lost,
            started,
            intents,
            ..
        } = std::mem::take(self);
        *self = Self {
            lost,
            started,
            intents,
            lost_everything: true,
            ..Self::default()
        };
    }

    /// Records a site's observations.
    pub fn look(&mut self, site: &str, daemon: &Daemon, now: Mono) {
        let regions = &daemon.setup().config.regions;
        for region in regions.ids() {
            if daemon.health_tracker().regions[region].health().is_bad() {
                self.lost
                    .insert((site.to_owned(), regions.name(region).to_string()), now);
            }
        }
    }

    /// A site claims leadership in this epoch.
    pub fn leads(&mut self, site: &str, epoch: u64) -> Result<(), Broken> {
        match self.leaders.insert(epoch, site.to_owned()) {
            Some(other) => {
                let description = format!("{other} and {site} lead in epoch {epoch}");
                Err(Broken {
                    rule: "one leader in each epoch",
                    description,
                })
            }
            None => Ok(()),
        }
    }

    /// Secondary servers can fetch the zone at a site.
    pub fn zone(&mut self, site: &str, zone: &ZoneState) -> Result<(), Broken> {
        let version = (zone.soa.clone(), (*zone.dynamic).clone());
        let known = self
            .versions
            .entry(zone.serial.0)
            .or_insert_with(|| version.clone());

        // Sites that were disconnected when the store lost its content do not know which serials
        // the others used.
        if *known == version || self.lost_everything {
            return Ok(());
        }

        let description = format!("{site} hands out another zone under serial {}", zone.serial);
        Err(Broken {
            rule: "a serial has one content",
            description,
        })
    }

    /// A site sends a call. The call's intent must be durable.
    pub fn call(&self, site: &str, call: &Call) -> Result<(), Broken> {
        let announced = self.intents.get(&call.token.index);
        if announced.is_some_and(|epoch| epoch.is_none_or(|epoch| epoch == call.token.epoch)) {
            Ok(())
        } else {
            let description = format!(
                "{site} calls {}/{} with token {}",
                call.execution, call.stage, call.token
            );
            Err(Broken {
                rule: "no call without its record",
                description,
            })
        }
    }

    /// The embedded store of the only site has accepted a write.
    pub fn embedded(&mut self, first: u64, write: &Write) -> Result<(), Broken> {
        for (index, entry) in (first..).zip(&write.entries) {
            if let Some(Ok(record)) = Record::read(entry.kind, &entry.body) {
                self.record(index, None, &record, None)?;
            }
        }
        Ok(())
    }

    /// The shared store has accepted a write, which the leader decided on at the given time.
    pub fn shared(
        &mut self,
        changes: &Changes,
        config: &Config,
        decided: Mono,
    ) -> Result<(), Broken> {
        let head = changes
            .iter()
            .find(|(key, _)| key == "head")
            .and_then(|(_, text)| text.as_deref());
        let head: Head = head
            .and_then(|head| serde_json::from_str(head).ok())
            .unwrap_or_default();
        if head <= self.head {
            let description = format!("{head:?} is written after {:?}", self.head);
            return Err(Broken {
                rule: "only the newest leader writes",
                description,
            });
        }

        self.head = head;
        let mut records = BTreeMap::new();
        for (key, text) in changes {
            if let Some(stamp) = text.as_ref()
                && key.starts_with("state/ordered/")
            {
                let stamp: serde_json::Value = serde_json::from_str(stamp).unwrap();
                self.takes_effect(stamp["owner"].as_str().unwrap())?;
            }

            let is_record = key.starts_with("journal/") || key.starts_with("ended/");
            let index = key
                .rsplit('/')
                .next()
                .and_then(|index| index.parse::<u64>().ok());
            if let (true, Some(index), Some(text)) = (is_record, index, text) {
                records.insert(index, text);
            }
        }

        for (index, text) in records {
            let row: serde_json::Value = serde_json::from_str(text).unwrap_or_default();
            let part = |name: &str| row[name].as_str().unwrap_or_default();
            if let Some(Ok(record)) = Record::read(part("kind"), part("body")) {
                self.record(
                    index,
                    row["epoch"].as_u64(),
                    &record,
                    Some((config, decided)),
                )?;
            }
        }

        Ok(())
    }

    fn takes_effect(&mut self, owner: &str) -> Result<(), Broken> {
        if self.applied.insert(owner.to_owned()) || !owner.starts_with("op") {
            Ok(())
        } else {
            Err(Broken {
                rule: "an order takes effect once",
                description: format!("{owner} is applied again"),
            })
        }
    }

    fn record(
        &mut self,
        index: u64,
        epoch: Option<u64>,
        record: &Record,
        shared: Option<(&Config, Mono)>,
    ) -> Result<(), Broken> {
        match record {
            Record::Intent(_) => drop(self.intents.insert(index, epoch)),
            Record::Settled(view) => drop(self.open.remove(&number(&view.id))),
            Record::Started(started) => {
                self.started += 1;
                let workflow = started.plan.workflow.clone();
                if self.open.values().any(|open| *open == workflow) {
                    let description = format!(
                        "{workflow} starts as number {index} while it runs: {:?}",
                        self.open
                    );
                    return Err(Broken {
                        rule: "a workflow runs once at a time",
                        description,
                    });
                }

                self.open.insert(index, workflow.clone());
                let (region, generation, health) = match &started.cause {
                    Cause::Flip {
                        region,
                        generation,
                        health,
                        ..
                    } => (region, generation, health),
                    Cause::Person(by) => {
                        self.by = Some(by.who.clone());
                        return self.takes_effect(&by.who);
                    }
                };

                if !self
                    .flips
                    .insert((workflow.clone(), region.clone(), *generation))
                {
                    let description =
                        format!("{workflow} starts again for turn {generation} of {region}");
                    return Err(Broken {
                        rule: "a workflow runs once for each turn",
                        description,
                    });
                }

                if let Some((config, decided)) = shared
                    && health.is_bad()
                {
                    return self.is_evident(config, &workflow, region, decided);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// A workflow starts automatically only if enough sites outside the region have recently seen
    /// the region lost.
    fn is_evident(
        &self,
        config: &Config,
        workflow: &str,
        region: &str,
        at: Mono,
    ) -> Result<(), Broken> {
        let id = config.regions.id(region);
        let outside = config
            .sites
            .iter()
            .filter(|site| config.site_regions.get(*site) != id.as_ref());
        let saw = outside.filter(|site| {
            let seen = self.lost.get(&((*site).clone(), region.to_owned()));
            seen.is_some_and(|seen| at.since(*seen) <= SIGHT_LASTS)
        });
        let saw: Vec<&String> = saw.collect();
        if saw.len() >= config.evidence {
            Ok(())
        } else {
            let description = format!(
                "{workflow} starts for the loss of {region}, which {saw:?} have seen; {} are \
                 needed",
                config.evidence
            );
            Err(Broken {
                rule: "what is unknown changes nothing",
                description,
            })
        }
    }
}

fn number(execution: &ExecutionId) -> u64 {
    execution.number().unwrap_or_default()
}
