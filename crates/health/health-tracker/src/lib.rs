//! Turns samples and rounds into verdicts of checks, standings of groups, and flips of regions.

mod early_probes;
mod hint_state;
mod hints;
mod pools;
mod probation;
mod probe_queue;
#[cfg(test)]
mod proven_loss_tests;
mod scopes;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{
    CheckId, GroupId, Health, IdSet, Mono, Named, Now, PoolId, RegionId, ServiceId,
};
use pointsman_check::{Dates, Finding, Sample, Target, Verdict};
use pointsman_cluster::{
    Evidence, Judgement, Linearizable, LinearizableResult, Memory, Round, Standing, WriterClues,
    judge, lags, reports_lag,
};
use pointsman_config::{
    CheckKind, Config, Group, Lag, Layer, LayerChecks, Layers, PoolMember, SilentMeans,
};
use pointsman_policy::PoolHealth;
use pointsman_region::{
    Assessment, CheckState, Fault, Flip, Known, Loss, ProbeSource, ProbeTargets, RegionState,
    SelfCheckState, Why, assess, breaks_in, recovers_in,
};

use self::hint_state::Hints;
pub use self::probation::{
    CheckFingerprint, Probation, changed_checks, fingerprint as check_fingerprint,
};
use self::probe_queue::EarlyProbes;
pub use self::scopes::ScopeStates;

/// What this site has measured, and what follows from it for checks, groups and regions.
#[derive(Clone, Debug)]
pub struct HealthTracker {
    /// State of each check.
    pub checks: Named<CheckId, CheckState>,
    /// State of each group of voters.
    pub groups: Named<GroupId, GroupState>,
    /// Health of each region.
    pub regions: Named<RegionId, RegionState>,
    /// Health of each region for each scope.
    pub scopes: ScopeStates,
    /// Whether this site is cut off, and which timeouts count as failures.
    pub self_check: SelfCheckState,
    /// Whether this machine's clock can be trusted with the dates of certificates.
    dates: Dates,
    /// For each service with layers of its own in a region, the health that these give the region.
    pub places: BTreeMap<(ServiceId, RegionId), RegionState>,
    /// The health of the addresses in each pool.
    pub pools: Named<PoolId, PoolHealth>,
    /// Checks with new results since their pools, places and scopes were last assessed.
    sampled: IdSet<CheckId>,
    /// The region that each check belongs to.
    owners: Named<CheckId, Option<RegionId>>,
    /// Regions with new results since they were last assessed.
    stale: IdSet<RegionId>,
    /// Some new result may change what was decided.
    news: bool,
    /// See [`Self::revision`].
    revision: u64,
    /// Targets to probe before their next turn.
    again: EarlyProbes,
    hints: Hints,
    probation: Probation,
    /// The shortest time in which each region's health could change, as of its last assessment.
    spans: Named<RegionId, Duration>,
}

/// The state of a group of voters.
#[derive(Debug, Default, Clone)]
pub struct GroupState {
    memory: Memory,
    /// The endpoints with which the group was seen to work are stored or queued.
    kept: bool,
    /// The newest judgement, and when it was made.
    pub judgement: Option<(Judgement, Now)>,
    /// The round behind that judgement, with each member's response.
    pub round: Option<Round>,
    /// Since when the group cannot be measured; `None` if it can.
    pub unknown_since: Option<Mono>,
    /// The newest result of the read or write that needs a quorum; `None` if the system has none.
    pub proof: Option<Linearizable>,
    /// Since when that read or write has proved nothing although the group has its quorum.
    unproven_since: Option<Mono>,
    /// Since when most members are silent or refuse connections, while others answer.
    outnumbered_since: Option<Mono>,
    /// How far each region's replica is behind, if the system reports it.
    pub lags: BTreeMap<RegionId, Lag>,
}

/// Changes of known health since the last assessment.
#[derive(Debug, Default)]
pub struct Turns {
    /// Flips of regions.
    pub regions: Vec<Flip>,
    /// The changed healths of scopes, by [`Config::health_key`].
    pub scopes: Vec<(String, Known)>,
    /// Changes of a region's health for one service, by that service's own layers.
    pub places: Vec<(ServiceId, Flip)>,
    /// The pools with new verdicts, each with the addresses that have failed or recovered.
    pub pools: Vec<(PoolId, Vec<PoolMember>)>,
}

/// The message if the members of a group respond, but the quorum probe gives no result.
const NO_PROOF: &str = "its members respond, but the quorum probe is inconclusive";

/// A verdict or standing that has changed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum HealthChange {
    /// The verdict of a check changed.
    Verdict {
        /// The check.
        check: CheckId,
        /// Verdict before.
        from: Verdict,
        /// Verdict now.
        to: Verdict,
    },
    /// The standing of a group changed.
    Standing {
        /// The group.
        group: GroupId,
        /// Standing before; `None` before the first round.
        from: Option<Standing>,
        /// Standing now.
        to: Standing,
    },
}

impl GroupState {
    /// Starts from the endpoints under which an earlier process has seen the group work. If they
    /// have changed, the new ones may be mistyped, so the group starts without history.
    fn restored(group: &Group, well: Option<Vec<String>>) -> Self {
        if well.is_some_and(|well| well == endpoints(group)) {
            Self {
                memory: Memory::well(),
                kept: true,
                ..Self::default()
            }
        } else {
            Self::default()
        }
    }

    /// Whether this or an earlier process has seen the group work under its present endpoints.
    pub fn has_worked(&self) -> bool {
        self.memory.seen_well()
    }

    /// Whether the group is a database whose writer could not commit, and has not been seen to
    /// commit since.
    pub fn has_stuck_writer(&self) -> bool {
        self.memory.has_stuck_writer()
    }

    /// Whether the group is a database whose writer is in a crash loop.
    pub fn has_crashing_writer(&self) -> bool {
        self.memory.has_crashing_writer()
    }

    /// The endpoints under which the group was seen to work, if the store does not have them yet.
    pub fn take_working_endpoints(&mut self, group: &Group) -> Option<Vec<String>> {
        let news =
            self.memory.seen_well() && !std::mem::replace(&mut self.kept, self.memory.seen_well());
        news.then(|| endpoints(group))
    }

    /// Records the newest quorum probe. Members are probed in rotation, and not all can prove a
    /// quorum, so an inconclusive result counts only after a whole rotation without a proof.
    fn proven(&mut self, newest: Option<&Linearizable>, turn: Duration, now: Mono) {
        let says =
            |proof: &Linearizable| !matches!(proof.result, LinearizableResult::Unmeasured(_));
        let stands = |known: &Linearizable| says(known) && now.since(known.at) <= turn;
        if newest.is_none_or(says) || !self.proof.as_ref().is_some_and(stands) {
            self.proof = newest.cloned();
        }
    }

    /// A copy of the state under another configuration, in which regions may have other ids.
    fn renumbered(&self, id: impl Fn(RegionId) -> Option<RegionId>) -> Self {
        let judgement = self.judgement.as_ref().map(|(judgement, at)| {
            let regions = judgement.regions.iter();
            let regions =
                regions.filter_map(|(region, standing)| Some((id(*region)?, standing.clone())));
            (
                Judgement {
                    regions: regions.collect(),
                    ..judgement.clone()
                },
                *at,
            )
        });
        let lags = self
            .lags
            .iter()
            .filter_map(|(region, lag)| Some((id(*region)?, *lag)))
            .collect();
        Self {
            memory: self.memory.renumbered(id),
            judgement,
            lags,
            ..self.clone()
        }
    }
}

fn has_quorum_probe(config: &Config, group: &Group) -> bool {
    config.clusters[group.cluster]
        .kind
        .profile()
        .linearizable_timeout
        .is_some()
}

fn endpoints(group: &Group) -> Vec<String> {
    group
        .members
        .iter()
        .map(|member| member.endpoint.to_string())
        .collect()
}

impl HealthTracker {
    /// The state before the first result. The closures give what an earlier process knew: `known`
    /// the health of regions, `placed` that of services' places in them (by `place_name`), `well`
    /// the endpoints under which groups were seen to work.
    pub fn new(
        config: &Config,
        mut known: impl FnMut(&str) -> Option<Known>,
        mut well: impl FnMut(&str) -> Option<Vec<String>>,
        mut placed: impl FnMut(&str) -> Option<Known>,
    ) -> Self {
        let mut health_tracker = Self {
            self_check: SelfCheckState::new(ProbeTargets::of(config), |region| {
                config.regions.name(region)
            }),
            dates: Dates::default(),
            scopes: ScopeStates::new(config, |key| {
                known(key).map_or_else(RegionState::default, RegionState::restored)
            }),
            pools: config.pools.map(|_, _| PoolHealth::default()),
            sampled: config.checks.ids().collect(),
            owners: config.checks.map(|_, check| check.region),
            stale: config.regions.ids().collect(),
            news: true,
            revision: 0,
            again: EarlyProbes::default(),
            hints: Hints::new(config),
            probation: Probation::default(),
            spans: config.regions.map(|_, _| Duration::MAX),
            places: places(config, |service, region| {
                placed(&place_name(config, service, region))
                    .map_or_else(RegionState::default, RegionState::restored)
            }),
            checks: config.checks.map(|_, check| CheckState::new(check)),
            groups: config
                .groups
                .map(|id, group| GroupState::restored(group, well(config.groups.name(id)))),
            regions: config.regions.map(|id, _| {
                known(config.regions.name(id))
                    .map_or_else(RegionState::default, RegionState::restored)
            }),
        };
        health_tracker.presume(config);
        health_tracker
    }

    /// Checks that have not been measured yet start with the verdict that fits the region's known
    /// health, so that one lost packet after a restart counts no more than before it.
    fn presume(&mut self, config: &Config) {
        let regions = config
            .regions
            .iter()
            .map(|(id, region)| (self.regions[id].known(), &region.layers));
        let places = self.places.iter().filter_map(|((service, region), state)| {
            Some((state.known(), config.services[*service].layers.get(region)?))
        });
        let mut presumed = Vec::new();
        for (known, layers) in regions.chain(places) {
            let Some(known) = known else { continue };
            for check in layers.values().flat_map(LayerChecks::deciding) {
                let blamed = known.why.check.as_deref() == Some(&**config.checks.name(check))
                    && (known.health.is_bad() || known.why.layer == Some(Layer::Replication));
                if !self.checks[check].window().seen() && (blamed || known.health.serves()) {
                    presumed.push((check, !blamed));
                    if blamed {
                        self.checks[check].set_loss_proofs(known.why.loss_proofs.clone());
                    }
                }
            }
        }

        for (check, pass) in presumed {
            self.checks[check].presume(pass);
        }

        self.resume_losses(config);
    }

    /// Passes the losses that checks remember to the groups that start without a history: after a
    /// restart, or because a reload has changed their members.
    fn resume_losses(&mut self, config: &Config) {
        for (check, spec) in config.checks.iter() {
            let (CheckKind::Cluster(cluster), Some(region)) = (&spec.kind, spec.region) else {
                continue;
            };
            if !self.checks[check].window().has_failed() {
                continue;
            }

            for id in &config.clusters[*cluster].groups {
                let group = &config.groups[*id];
                let state = &mut self.groups[*id];
                if state.judgement.is_none()
                    && group.members.iter().any(|member| member.region == region)
                {
                    state
                        .memory
                        .resume_loss(region, self.checks[check].loss_proofs());
                }
            }
        }
    }

    /// Applies a new configuration. Checks, groups and regions with the same name keep their state.
    /// `known` and `placed`: the stored health of regions and places that the old configuration did
    /// not have.
    pub fn reconfigured(
        &self,
        old: &Config,
        new: &Config,
        mut known: impl FnMut(&str) -> Option<Known>,
        mut placed: impl FnMut(&str) -> Option<Known>,
    ) -> Self {
        let same_target = |id: CheckId, name: &str| {
            old.checks.id(name).filter(|before| {
                match (&old.checks[*before].kind, &new.checks[id].kind) {
                    // The cluster may have another id now.
                    (CheckKind::Cluster(before), CheckKind::Cluster(now)) => {
                        old.clusters.name(*before) == new.clusters.name(*now)
                    }
                    (before, now) => format!("{before:?}") == format!("{now:?}"),
                }
            })
        };

        let region = |before: RegionId| new.regions.id(old.regions.name(before));
        let mut health_tracker = Self {
            checks: new
                .checks
                .map(|id, check| match same_target(id, new.checks.name(id)) {
                    Some(before) => self.checks[before].clone().rescheduled(&check.schedule),
                    None => CheckState::new(check),
                }),
            groups: new.groups.map(|id, group| {
                let before = old.groups.id(new.groups.name(id));
                let same = before.filter(|before| {
                    let before = &old.groups[*before];
                    // No result would ever end the remembered failures of a probe that was removed.
                    let lost_probe = has_quorum_probe(old, before) && !has_quorum_probe(new, group);
                    endpoints(before) == endpoints(group) && !lost_probe
                });
                same.map_or_else(GroupState::default, |before| {
                    self.groups[before].renumbered(region)
                })
            }),
            regions: new.regions.map(|id, _| {
                let name = new.regions.name(id);
                match old.regions.id(name) {
                    Some(before) => self.regions[before].clone(),
                    None => known(name).map_or_else(RegionState::default, RegionState::restored),
                }
            }),
            self_check: SelfCheckState::new(ProbeTargets::of(new), |region| {
                new.regions.name(region)
            })
            .resumed(&self.self_check, |source| match source {
                ProbeSource::Check(id) => {
                    same_target(id, new.checks.name(id)).map(ProbeSource::Check)
                }
                ProbeSource::Voters(group, region) => Some(ProbeSource::Voters(
                    old.groups.id(new.groups.name(group))?,
                    old.regions.id(new.regions.name(region))?,
                )),
            }),
            dates: self.dates.clone(),
            scopes: ScopeStates::new(new, |key| match old.read_health_key(key) {
                Some((scope, region)) => self.state_in(scope, region).clone(),
                None => known(key).map_or_else(RegionState::default, RegionState::restored),
            }),
            pools: new.pools.map(|_, _| PoolHealth::default()),
            sampled: new.checks.ids().collect(),
            owners: new.checks.map(|_, check| check.region),
            stale: new.regions.ids().collect(),
            news: true,
            revision: 0,
            again: EarlyProbes::default(),
            hints: Hints::new(new),
            probation: Probation::default(),
            spans: new.regions.map(|_, _| Duration::MAX),
            places: places(new, |service, region| {
                let before = old
                    .services
                    .id(new.services.name(service))
                    .zip(old.regions.id(new.regions.name(region)));
                match before.and_then(|before| self.places.get(&before)) {
                    Some(before) => before.clone(),
                    None => placed(&place_name(new, service, region))
                        .map_or_else(RegionState::default, RegionState::restored),
                }
            }),
        };
        health_tracker.begin_probation(new, &self.probation, &changed_checks(old, new));
        health_tracker.presume(new);
        health_tracker.inherit_pools(new, self, old);
        health_tracker
    }

    /// Records the result of one probe. A failure that may be caused by this site's own network is
    /// pending until [`Self::settle`] decides whether it counts.
    pub fn sample(&mut self, sample: &Sample, now: Now) -> Option<HealthChange> {
        self.dates.observe(now);
        let check = sample.check;
        let fails_by_date = sample.dated && matches!(sample.finding, Finding::Fail(_));
        let doubt = if fails_by_date {
            self.dates.doubt()
        } else {
            None
        };
        let undated = doubt.map(|why| {
            let description = format!("{}; {why}", sample.finding.describe());
            Sample {
                finding: Finding::Unknown(description),
                ..sample.clone()
            }
        });

        // An anchor has answered even if its certificate fails, as long as only our own clock is to
        // blame.
        let passes = matches!(sample.finding, Finding::Pass(_)) || undated.is_some();
        let sample = undated.map_or(Cow::Borrowed(sample), Cow::Owned);
        let settled = is_settled(&self.checks[check], self.self_check.blind().is_some());
        let intake = self.self_check.sample(sample, passes, settled, now.mono);
        self.news |= intake.news;
        let from = self.checks[check].verdict();
        for (sample, at) in &intake.earlier {
            self.fold(sample, *at);
        }

        if let Some(sample) = intake.counted {
            self.fold(&sample, now.mono);
        }
        if let Some(doubt) = intake.doubt {
            self.doubted(check, doubt, now.mono);
        }

        self.change(check, from)
    }

    fn fold(&mut self, sample: &Sample, at: Mono) {
        let check = &mut self.checks[sample.check];
        let before = check.bearing();
        check.sample(sample, at);
        self.sampled.insert(sample.check);
        if check.bearing() != before {
            self.news = true;
            self.revision += 1;
        }

        if let Some(gap) = check.again_in() {
            self.again.want(
                Target::Check(sample.check),
                self.hints.retry(sample.check, at + gap),
            );
        } else if check.verdict() == Verdict::Fail
            && let Some(next) = self.hints.recovery_probe(sample.check, at)
        {
            self.again.hint(Target::Check(sample.check), next);
            self.news = true;
        }

        if let Some(region) = self.owners[sample.check] {
            self.stale.insert(region);
        }
    }

    /// Whether a result since the last assessment may change what was decided. Otherwise it can
    /// wait for the next tick, since thousands of checks that pass as before change nothing.
    pub fn has_news(&self) -> bool {
        self.news
    }

    /// Stays the same while results only confirm what is known of checks and places, until the next
    /// reload.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    fn change(&self, check: CheckId, from: Verdict) -> Option<HealthChange> {
        let to = self.checks[check].verdict();
        (from != to).then_some(HealthChange::Verdict { check, from, to })
    }

    /// Decides whether this site is blind, and which of the pending failures count by now. Returns
    /// whether its blindness has changed, and what else has.
    pub fn settle(&mut self, now: Mono) -> (bool, Vec<HealthChange>) {
        let turned = self.self_check.update_blindness(now);
        if turned {
            self.stale = self.regions.ids().collect();
            self.sampled = self.checks.ids().collect();
            self.revision += 1;
        }

        let mut changes = Vec::new();
        let decided = self.self_check.decide(now);
        for decided in decided.chunk_by(|(one, _), (next, _)| one.check == next.check) {
            let check = decided[0].0.check;
            let from = self.checks[check].verdict();
            for (sample, ended) in decided {
                self.fold(sample, *ended);
            }
            changes.extend(self.change(check, from));
        }

        let blind = self.self_check.blind().is_some();
        self.self_check
            .await_answers(|check| is_settled(&self.checks[check], blind));
        (turned, changes)
    }

    /// How many failures are pending.
    pub fn waiting(&self) -> usize {
        self.self_check.pending().map(|(_, pending)| pending).sum()
    }

    /// Whether this site itself may be cut off: a target has timed out twice in a row, and it is
    /// not yet known whether that counts. An already failed check outside this region is ignored,
    /// because it may never respond again.
    pub fn may_be_cut_off(&self, region: RegionId) -> bool {
        self.self_check.pending().any(|(check, pending)| {
            let counts =
                self.owners[check] == Some(region) || self.checks[check].verdict() != Verdict::Fail;
            counts && pending > 1
        })
    }

    /// Processes one round of a group: judges the group, then hands each region's standing to the
    /// checks of that cluster.
    pub fn round(
        &mut self,
        config: &Config,
        round: &Round,
        clues: WriterClues,
        now: Now,
    ) -> Vec<HealthChange> {
        let mut changes = Vec::new();
        let group = &config.groups[round.group];
        let cluster = &config.clusters[group.cluster];
        let state = &mut self.groups[round.group];
        let doubt = self.self_check.round(group, round, now.mono);

        // A group that asks for itself would otherwise be probed without a pause.
        let is_own = |source: &ProbeSource| matches!(source, ProbeSource::Voters(of, _) if *of == round.group);
        let (own, others) = doubt.ask.into_iter().partition(is_own);
        self.again.ask(
            own,
            now.mono
                .max(now.mono - round.took + cluster.schedule.falling()),
        );
        self.again.ask(others, now.mono);
        let silent_means = if doubt.silence {
            SilentMeans::Unknown
        } else {
            cluster.silent_means.unwrap_or_default()
        };
        state.memory.inform(WriterClues {
            is_doubtful: clues.is_doubtful || doubt.silence,
            ..clues
        });
        let mut judgement = judge(cluster, group, round, &mut state.memory, now.mono);
        if let Some(why) = doubt.why {
            hold_back(&mut judgement, why);
        }

        let from = state
            .judgement
            .as_ref()
            .map(|(judgement, _)| judgement.verdict);
        if from != Some(judgement.verdict) {
            changes.push(HealthChange::Standing {
                group: round.group,
                from,
                to: judgement.verdict,
            });
        }

        state.lags = lags(cluster, group, round);
        state.proven(
            round.linearizable.as_ref(),
            cluster.schedule.interval * (group.members.len() as u32 + 1),
            now.mono,
        );

        // While the group is lost, its members are expected to refuse such a read.
        let unproven = state.proof.as_ref().filter(|proof| {
            judgement.verdict <= Standing::Degraded
                && matches!(proof.result, LinearizableResult::Unmeasured(_))
        });
        state.unproven_since = unproven.map(|proof| state.unproven_since.unwrap_or(proof.at));
        if judgement.verdict.is_measured() {
            state.unknown_since = None;
        } else {
            state.unknown_since.get_or_insert(now.mono);
        }

        // If a group across regions is lost as a whole, no single region is to blame. It is not
        // lost as long as it works in some region, which can take over. If one region is lost and
        // nothing is known of the others, that may be part of such a loss.
        let lost = match judgement.verdict {
            Standing::NoQuorum | Standing::ReadOnly | Standing::SplitBrain | Standing::Unknown => {
                true
            }
            Standing::Unreachable => silent_means == SilentMeans::NoQuorum,
            _ => false,
        };

        let stands = |(standing, _): &(Standing, String)| standing <= &Standing::Degraded;
        let group_lost = group.inside.is_none() && lost && !judgement.regions.values().any(stands);
        let loss = match (group_lost, state.memory.presumes_loss()) {
            (true, _) => Loss::WholeGroup,
            (false, true) => Loss::Presumed,
            (false, false) => Loss::Regional,
        };
        for (check, spec) in config.checks.iter() {
            if !matches!(spec.kind, CheckKind::Cluster(cluster) if cluster == group.cluster) {
                continue;
            }
            let Some(region) = spec.region else { continue };
            if group.inside.is_some_and(|inside| inside != region) {
                continue;
            }

            let (standing, reason) = judgement.regions.get(&region).map_or(
                (judgement.verdict, judgement.reason.as_str()),
                |(standing, reason)| (*standing, reason.as_str()),
            );
            let bounded = spec.layer == Layer::Replication && reports_lag(group, round, region);
            let lag = if bounded { cluster.lag } else { None };
            let lag = lag.map(|bound| (bound, self.groups[round.group].lags.get(&region).copied()));
            let state = &mut self.checks[check];
            state.set_loss_proofs(self.groups[round.group].memory.loss_proofs(region));
            let from = state.verdict();
            let bearing = state.bearing();
            state.standing(standing, reason, silent_means, loss, lag, now.mono);
            self.revision += u64::from(state.bearing() != bearing);
            self.sampled.insert(check);
            self.stale.insert(region);
            let to = state.verdict();
            if from != to {
                changes.push(HealthChange::Verdict { check, from, to });
            }
        }

        self.hints.round(round.group);
        self.unsettled(config, round, &judgement, now.mono);
        self.groups[round.group].judgement = Some((judgement, now));
        self.news = true;
        changes
    }

    /// The evidence behind the newest judgement of a group, with each voter's answer.
    pub fn evidence(&self, config: &Config, id: GroupId) -> Option<Evidence> {
        let state = &self.groups[id];
        let group = &config.groups[id];
        let (judgement, at) = state.judgement.as_ref()?;
        let cluster = &config.clusters[group.cluster];
        let member_reports = state
            .round
            .as_ref()
            .map(|round| state.memory.member_reports(cluster, group, round, at.mono));
        Some(Evidence {
            member_reports: member_reports.unwrap_or_default(),
            ..judgement.evidence.clone()
        })
    }

    /// Assesses every region with new results, and the services that have layers of their own
    /// there. Returns the changes.
    pub fn turns(&mut self, config: &Config, now: Now) -> Turns {
        let stale = std::mem::take(&mut self.stale);
        let sampled = std::mem::take(&mut self.sampled);
        self.news = false;
        let mut turns = Turns {
            pools: self.assess_pools(config, &sampled),
            scopes: self.assess_scopes(config, &stale, &sampled, now),
            ..Turns::default()
        };
        let blinded = self.blinded();
        for region in stale.iter() {
            let layers = &config.regions[region].layers;
            let assessment = blinded
                .clone()
                .unwrap_or_else(|| assess(layers, &self.checks));
            turns
                .regions
                .extend(self.regions[region].take(region, assessment, now));
            self.spans[region] = self.turns_in(layers, &self.regions[region]);
        }

        for ((service, region), state) in self
            .places
            .iter_mut()
            .filter(|(it, _)| stale.contains(it.1))
        {
            let Some(layers) = config.services[*service].layers.get(region) else {
                continue;
            };
            if !state.measured() || has_any(layers, &sampled) {
                let before = (state.health(), state.measured());
                let assessment = blinded
                    .clone()
                    .unwrap_or_else(|| assess(layers, &self.checks));
                turns.places.extend(
                    state
                        .take(*region, assessment, now)
                        .map(|turn| (*service, turn)),
                );
                self.revision += u64::from(before != (state.health(), state.measured()));
            }
        }

        turns
    }

    /// The assessment of every region while this site is blind: unknown. `None` if it is not blind.
    fn blinded(&self) -> Option<Assessment> {
        let blind = self.self_check.blind()?;
        let description = format!("this site is blind: {}", blind.description);
        Some(Assessment {
            health: Health::Unknown,
            why: Why {
                description,
                ..Why::default()
            },
        })
    }

    /// How a region's layers, or a service's own layers there, fail.
    pub fn fault(&self, layers: &Layers) -> Fault {
        let fault = Fault::of(layers, &self.checks);
        if self.self_check.blind().is_some() {
            fault.max(Fault::Unclear)
        } else {
            fault
        }
    }

    /// How long a check could not be measured, or its group could not prove a quorum, and why.
    pub fn unmeasured(
        &self,
        config: &Config,
        check: CheckId,
        now: Mono,
    ) -> Option<(Duration, String)> {
        let window = self.checks[check].window();
        if let Some(span) = window.unknown_for(now) {
            return Some((span, window.newest().to_owned()));
        }
        let CheckKind::Cluster(cluster) = config.checks[check].kind else {
            return None;
        };

        let region = config.checks[check].region;
        let groups = config.clusters[cluster].groups.iter();
        let own = groups.filter(|group| {
            config.groups[**group]
                .inside
                .is_none_or(|inside| region == Some(inside))
        });
        let unproven = own.filter_map(|group| {
            let GroupState {
                proof,
                unproven_since,
                ..
            } = &self.groups[*group];
            let LinearizableResult::Unmeasured(why) = &proof.as_ref()?.result else {
                return None;
            };

            Some((now.since((*unproven_since)?), format!("{NO_PROOF}: {why}")))
        });
        unproven.max()
    }

    /// Whether every check and every group has brought at least one result, so that the first round
    /// is over.
    pub fn first_round_over(&self) -> bool {
        self.checks.values().all(|check| check.window().seen())
            && self.groups.values().all(|group| group.judgement.is_some())
    }

    /// The shortest time in which a region's health could change, if every coming result
    /// contradicted it.
    pub fn could_change_in(&self, region: RegionId) -> Duration {
        self.spans[region]
    }

    /// Like [`Self::could_change_in`], for a service's own layers in a region; `None` if it has
    /// none there.
    pub fn place_could_change_in(
        &self,
        config: &Config,
        service: ServiceId,
        region: RegionId,
    ) -> Option<Duration> {
        let layers = config.services[service].layers.get(&region)?;
        Some(self.turns_in(layers, self.places.get(&(service, region))?))
    }

    fn turns_in(&self, layers: &Layers, state: &RegionState) -> Duration {
        let verdict = |check: CheckId| self.checks[check].verdict();
        let span = |check: CheckId| self.checks[check].window().could_change_in();
        if state.known_health().is_none_or(|health| !health.is_bad()) {
            // While the region serves, any layer can break it; otherwise all its broken layers must
            // pass again.
            layers
                .values()
                .map(|layer| breaks_in(layer, verdict, span))
                .min()
        } else {
            let recovery_times = layers
                .values()
                .map(|layer| recovers_in(layer, verdict, span));
            recovery_times.filter(|span| !span.is_zero()).max()
        }
        .unwrap_or(Duration::MAX)
    }
}

fn has_any(layers: &Layers, checks: &IdSet<CheckId>) -> bool {
    layers
        .values()
        .flat_map(|it| &it.checks)
        .any(|id| checks.contains(*id))
}

/// Whether another doubtful failure of a check changes nothing: the check is known to fail, or
/// counts as not measured as long as the site is blind.
fn is_settled(check: &CheckState, blind: bool) -> bool {
    if blind {
        check.verdict() == Verdict::Unknown
    } else {
        check.verdict() == Verdict::Fail && !check.window().may_change_soon()
    }
}

/// Treats a loss as unknown if it may be caused by the network path and not by the group.
fn hold_back(judgement: &mut Judgement, why: &str) {
    let all = std::iter::once((&mut judgement.verdict, &mut judgement.reason));
    for (standing, reason) in all.chain(
        judgement
            .regions
            .values_mut()
            .map(|(standing, reason)| (standing, reason)),
    ) {
        if matches!(
            standing,
            Standing::ReadOnly | Standing::NoQuorum | Standing::SplitBrain
        ) {
            *standing = Standing::Unknown;
            reason.push_str("; ");
            reason.push_str(why);
        }
    }
}

/// One state for each service that has layers of its own in a region.
fn places(
    config: &Config,
    mut state: impl FnMut(ServiceId, RegionId) -> RegionState,
) -> BTreeMap<(ServiceId, RegionId), RegionState> {
    let services = config.services.iter();
    let places =
        services.flat_map(|(id, service)| service.layers.keys().map(move |region| (id, *region)));
    places
        .map(|(service, region)| ((service, region), state(service, region)))
        .collect()
}

/// The name under which a service's place in a region is stored.
pub fn place_name(config: &Config, service: ServiceId, region: RegionId) -> String {
    format!(
        "{}/{}",
        config.services.name(service),
        config.regions.name(region)
    )
}
