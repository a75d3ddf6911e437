//! Probes all members of a group in rounds, and keeps what one round needs to know of the previous
//! ones.

use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use pointsman_base::{GroupId, Mono};
use pointsman_check::Hint;
use pointsman_cluster::{Facts, Linearizable, LinearizableResult, NodeView, Round};
use pointsman_config::{Cluster, Config, Group};
use pointsman_io::{Clock, FailureClass, Net};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::cluster;
use super::holding::{Outcome, Server};
use super::lock::lock;
use super::pauses::Pauses;

/// How long a round waits for the linearizable probe and for silent members, once the other members
/// have answered: as long as those took, within these bounds. A healthy system answers quickly, and
/// the round then has all its evidence; a request that hangs must not delay the members' answers.
const GRACE: std::ops::RangeInclusive<Duration> =
    Duration::from_millis(20)..=Duration::from_millis(250);
/// Timeouts in a row after which a member is known to be silent. One could be a lost packet, and
/// would count twice.
const TIMEOUTS_MIN: u32 = 2;
/// Keeps the early rounds of an outage from committing several times a second.
const HEARTBEAT_PAUSE: Duration = Duration::from_secs(1);

/// The probes of one group.
#[derive(Debug)]
pub(super) struct Rounds {
    members: Vec<Arc<Member>>,
    id: GroupId,
    config: Arc<Config>,
    net: Net,
    pauses: Pauses,
    linearizable: Arc<Mutex<LinearizableState>>,
    /// Probes that may outlast their round.
    background: Mutex<JoinSet<()>>,
    /// Start and end of the newest round that has ended.
    newest: Mutex<Range<Mono>>,
}

#[derive(Debug)]
struct Member {
    position: usize,
    server: Option<Arc<Server>>,
    silence: Mutex<Silence>,
}

/// The recent timeouts of a member.
#[derive(Default, Debug)]
struct Silence {
    /// Timeouts in a row that did not overlap, and the end of the last of those.
    timeouts: u32,
    counted_at: Mono,
    /// End and description of the last timeout.
    last: Option<(Mono, String)>,
    /// When the newest probe that was answered had begun.
    answer_asked_at: Mono,
    /// The last probe was answered.
    has_answered: bool,
    /// A probe that no round waits for is in flight.
    is_probed: bool,
}

impl Silence {
    fn record(&mut self, view: &NodeView, started: Mono, now: Mono) {
        // The timeout of a probe says nothing if a later probe has been answered.
        if matches!(view, NodeView::Silent(_)) && started < self.answer_asked_at {
            return;
        }
        if view.passed() {
            self.answer_asked_at = self.answer_asked_at.max(started);
        }

        // Probes that overlap may have met the same stall.
        match view {
            NodeView::Silent(_) if started < self.counted_at => {}
            NodeView::Silent(_) => {
                self.timeouts = self.timeouts.saturating_add(1);
                self.counted_at = now;
            }
            _ => self.timeouts = 0,
        }

        if let NodeView::Silent(description) = view {
            self.last = Some((now, description.clone()));
        }

        self.has_answered = view.passed();
    }

    /// The view of a member that has timed out repeatedly, most recently within the last `timeout`.
    fn known(&self, now: Mono, timeout: Duration) -> Option<NodeView> {
        let (ended, description) = self.last.as_ref()?;
        if self.timeouts < TIMEOUTS_MIN {
            return None;
        }
        (self.is_probed || now.since(*ended) <= timeout)
            .then(|| NodeView::Silent(description.clone()))
    }
}

impl Outcome for NodeView {
    fn passed(&self) -> bool {
        matches!(self, Self::Answered(_))
    }
}

/// State of a group's linearizable probe, which has its own time budget and pace.
#[derive(Default, Debug)]
struct LinearizableState {
    under_way: bool,
    newest: Option<Linearizable>,
    /// The member that was probed last.
    turn: usize,
    /// Members that answered in the last round, and at which the probe can pass.
    answered: Vec<usize>,
    /// The number of members that answered in the last round, without those that missed their
    /// leader.
    following: usize,
}

impl LinearizableState {
    /// Records the views of a round. If members have dropped out, a pass from before the round
    /// proves nothing any more, however recent it is.
    fn record(&mut self, views: &[NodeView], started: Mono) {
        self.answered = (0..views.len())
            .filter(|position| views[*position].can_prove_quorum())
            .collect();
        let following = views.iter().filter(|view| follows(view)).count();
        if following < std::mem::replace(&mut self.following, following) {
            self.newest
                .take_if(|proof| proof.result == LinearizableResult::Passed && proof.at < started);
        }
    }

    /// Picks the next member in turn among those that answer: only for a member that answers local
    /// queries does it mean something if the linearizable probe hangs.
    fn next(&mut self, members: usize) -> usize {
        let candidates: Vec<usize> = if self.answered.is_empty() {
            (0..members).collect()
        } else {
            self.answered.clone()
        };
        self.turn = *candidates
            .iter()
            .find(|member| **member > self.turn)
            .unwrap_or(&candidates[0]);
        self.turn
    }
}

/// Runs a closure when dropped, so that a probe that panics does not stay marked as in flight.
struct Finally<F: FnMut()>(F);

impl<F: FnMut()> Drop for Finally<F> {
    fn drop(&mut self) {
        self.0();
    }
}

impl Rounds {
    /// `servers`: for each member, the server if its connection is held. `linearizable`: the newest
    /// result from before a reload.
    pub(super) fn new(
        net: &Net,
        pauses: &Pauses,
        config: &Arc<Config>,
        id: GroupId,
        servers: impl Iterator<Item = Option<Arc<Server>>>,
        linearizable: Option<Linearizable>,
    ) -> Arc<Self> {
        let member = |(position, server)| {
            Arc::new(Member {
                position,
                server,
                silence: Mutex::default(),
            })
        };

        let members: Vec<_> = servers.enumerate().map(member).collect();
        let state = LinearizableState {
            newest: linearizable,
            turn: members.len(),
            ..Default::default()
        };
        Arc::new(Self {
            members,
            id,
            config: Arc::clone(config),
            net: net.from(parts(config, id).0.schedule.source),
            pauses: pauses.clone(),
            linearizable: Arc::new(Mutex::new(state)),
            background: Mutex::default(),
            newest: Mutex::default(),
        })
    }

    /// Stops the probes that have outlasted their rounds, and returns the newest result of the
    /// linearizable probe.
    pub(super) async fn retire(&self) -> Option<Linearizable> {
        let mut background = std::mem::take(&mut *lock(&self.background));
        background.shutdown().await;
        lock(&self.linearizable).newest.clone()
    }

    /// Queries every member once. `None` if a round that started later has already ended.
    ///
    /// While rounds follow each other closely, they do not wait for members that are known to be
    /// silent: each would take the whole timeout, and delay what the other members report. Those
    /// members are still probed without a gap.
    pub(super) async fn round(&self) -> Option<Round> {
        let started = Clock.mono();
        let cluster = parts(&self.config, self.id).0;
        while lock(&self.background).try_join_next().is_some() {}
        self.linearize();
        let known =
            |member: &Arc<Member>| lock(&member.silence).known(started, cluster.schedule.timeout);
        let mut views: Vec<Option<NodeView>> = self.members.iter().map(known).collect();

        // Only where the verdict rests on what the remaining members report, and not on the silence
        // itself. With `failover_after`, it rests on a standby or a guard, and on the time.
        let has_witness = self
            .members
            .iter()
            .any(|member| lock(&member.silence).has_answered);
        let may_proceed =
            cluster.kind.profile().family.decides_by_majority() || cluster.failover_after.is_some();
        if !(has_witness && may_proceed) {
            views.fill(None);
        }

        let mut awaited = JoinSet::new();
        let mut unawaited = Vec::new();
        for (member, view) in self.members.iter().zip(&views) {
            match view {
                None => drop(awaited.spawn(self.ask(member))),
                Some(_) => unawaited.extend(self.ask_in_background(member)),
            }
        }

        let mut reported_at = None;
        while let Some(asked) = awaited.join_next().await {
            match asked {
                Ok((position, view)) => {
                    if !matches!(view, NodeView::Silent(_)) {
                        reported_at = Some(Clock.mono());
                    }
                    views[position] = Some(view);
                }
                Err(why) => cluster::log_crash(&why),
            }
        }

        let took = Clock.mono().since(started);
        let grace = Clock.deadline(took.clamp(*GRACE.start(), *GRACE.end()));
        let is_pending =
            |answers: &[oneshot::Receiver<_>]| answers.iter().any(oneshot::Receiver::is_empty);
        while (lock(&self.linearizable).under_way || is_pending(&unawaited)) && !grace.over() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }

        for (position, view) in unawaited
            .iter_mut()
            .filter_map(|answer| answer.try_recv().ok())
        {
            views[position] = Some(view);
            reported_at = None;
        }

        let views: Vec<NodeView> = views
            .into_iter()
            .map(|view| view.unwrap_or_else(cluster::crashed))
            .collect();

        let mut newest = lock(&self.newest);
        if started < newest.start {
            return None;
        }

        let now = Clock.mono();
        let overlaps = started < std::mem::replace(&mut *newest, started..now).end;
        let mut linearizable = lock(&self.linearizable);
        linearizable.record(&views, started);
        let waited = reported_at.map_or(Duration::ZERO, |at| now.since(at));
        Some(Round {
            group: self.id,
            views,
            linearizable: linearizable.newest.clone(),
            took,
            waited,
            overlaps,
        })
    }

    /// Probes one member.
    fn ask(&self, member: &Arc<Member>) -> impl Future<Output = (usize, NodeView)> + use<> {
        let member = Arc::clone(member);
        let config = Arc::clone(&self.config);
        let id = self.id;
        let (cluster, group) = parts(&config, id);

        // A refusal would say that the writer is dead, but it may still serve the clients that are
        // connected.
        let class = if cluster.kind.failover().is_some() {
            FailureClass::Silent
        } else {
            FailureClass::Refused
        };
        let net = self
            .net
            .clone()
            .for_region(Some(group.members[member.position].region), class);
        let stopwatch = self.pauses.start(Clock.mono());
        async move {
            let position = member.position;
            let timeout = parts(&config, id).0.schedule.timeout;
            let probe = |net: Net| {
                let config = Arc::clone(&config);
                async move {
                    let (cluster, group) = parts(&config, id);
                    cluster::view(&net, &cluster.kind, &group.members, position, timeout).await
                }
            };

            let started = Clock.mono();
            let mut view = match &member.server {
                Some(server) => server.probe(Hint::Member(id), net.clone(), probe).await,
                None => probe(net.clone()).await,
            };
            if matches!(view, NodeView::Silent(_))
                && let Some(why) = stopwatch.excuse(timeout, Clock.mono())
            {
                view = NodeView::Unmeasured(why);
            }

            lock(&member.silence).record(&view, started, Clock.mono());
            let (cluster, group) = parts(&config, id);
            if let Some(server) = &member.server
                && let Some(stream) =
                    cluster::leader_stream(net, &cluster.kind, &group.members[position], &view)
            {
                server.keep_stream(Hint::Leader(id), stream);
            }

            (position, view)
        }
    }

    /// Probes a silent member, unless an earlier round's probe is still waiting for it. With
    /// `failover_after`, every round probes it: a connection that was begun during a partition
    /// succeeds late, and a writer that has returned just in time would then count as lost.
    fn ask_in_background(
        &self,
        member: &Arc<Member>,
    ) -> Option<oneshot::Receiver<(usize, NodeView)>> {
        let was_probed = std::mem::replace(&mut lock(&member.silence).is_probed, true);
        if was_probed && parts(&self.config, self.id).0.failover_after.is_none() {
            return None;
        }

        let asking = self.ask(member);
        let member = Arc::clone(member);
        let (answer, answered) = oneshot::channel();
        lock(&self.background).spawn(async move {
            let _finally = Finally(|| lock(&member.silence).is_probed = false);
            // If the round has ended, the next one probes the member as usual.
            let _ = answer.send(asking.await);
        });
        Some(answered)
    }

    /// Starts the linearizable probe, unless one is in flight.
    fn linearize(&self) {
        let Some(budget) = cluster::linearizable_budget(&parts(&self.config, self.id).0.kind)
        else {
            return;
        };

        let config = Arc::clone(&self.config);
        let id = self.id;
        let net = self.net.clone();
        let stopwatch = self.pauses.start(Clock.mono());
        self.start_linearizable(
            |state| Some(state.next(self.members.len())),
            move |member| async move {
                let (cluster, group) = parts(&config, id);
                let result =
                    cluster::linearizable(&net, &cluster.kind, &group.members[member]).await;
                let excuse = if result == LinearizableResult::Hung {
                    stopwatch.excuse(budget, Clock.mono())
                } else {
                    None
                };
                Some(excuse.map_or(result, LinearizableResult::Unmeasured))
            },
        );
    }

    /// Starts a heartbeat, unless one is in flight or has just ended there.
    pub(super) fn send_heartbeat(&self, writer: usize) {
        let config = Arc::clone(&self.config);
        let id = self.id;
        let net = self.net.clone();
        let pause = HEARTBEAT_PAUSE.min(parts(&config, id).0.schedule.interval / 2);
        let is_recent =
            |last: &Linearizable| last.member == writer && Clock.mono().since(last.at) < pause;
        self.start_linearizable(
            |state| (!state.newest.as_ref().is_some_and(is_recent)).then_some(writer),
            move |member| async move {
                let (cluster, group) = parts(&config, id);
                cluster::heartbeat::commit(
                    &net,
                    cluster,
                    &group.members.get(member)?.endpoint,
                    &config.site.name,
                )
                .await
            },
        );
    }

    fn start_linearizable<F: Future<Output = Option<LinearizableResult>> + Send + 'static>(
        &self,
        choose_member: impl FnOnce(&mut LinearizableState) -> Option<usize>,
        probe: impl FnOnce(usize) -> F,
    ) {
        let mut state = lock(&self.linearizable);
        let Some(member) = (!state.under_way)
            .then(|| choose_member(&mut state))
            .flatten()
        else {
            return;
        };

        state.under_way = true;
        drop(state);
        let state = Arc::clone(&self.linearizable);
        let probe = probe(member);
        lock(&self.background).spawn(async move {
            let _finally = Finally(|| lock(&state).under_way = false);
            let result = probe.await;
            lock(&state).newest = result.map(|result| Linearizable {
                at: Clock.mono(),
                member,
                result,
            });
        });
    }
}

fn parts(config: &Config, id: GroupId) -> (&Cluster, &Group) {
    let group = &config.groups[id];
    (&config.clusters[group.cluster], group)
}

/// Whether a member answers, and has a leader if its system has leaders.
fn follows(view: &NodeView) -> bool {
    match view {
        NodeView::Answered(Facts::Raft(facts)) => facts.leader.is_some(),
        view => view.passed(),
    }
}

#[cfg(test)]
mod tests {
    use pointsman_base::SourceText;
    use pointsman_config::{Environment, parse};

    use super::*;

    #[tokio::test]
    async fn a_round_says_whether_it_overlaps_the_previous_one() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let text = format!(
            "version: 1\nmode: observe\nsite: {{name: x}}\nlisten: {{dns: []}}\n\
             regions: {{eu: {{layers: {{quorum: [db]}}}}}}\n\
             clusters: {{db: {{postgres: {{timeout: 300ms, across: {{eu: ['host=127.0.0.1 port={} \
             user=u']}}}}}}}}",
            silent.local_addr().unwrap().port()
        );
        let around = Environment {
            directory: "/etc".into(),
            state: None,
            runtime: None,
            processors: 2,
            site: None,
        };
        let (config, _) = parse(&SourceText::new("test.yaml", &text), &around)
            .unwrap_or_else(|diagnostics| panic!("{}", diagnostics.render(false)));
        let servers = [None].into_iter();
        let rounds = Rounds::new(
            &Net::new(),
            &Pauses::default(),
            &Arc::new(config),
            GroupId(0),
            servers,
            None,
        );

        let first = rounds.round();
        let mut second = Box::pin(rounds.round());
        let first = tokio::join!(first, tokio::time::timeout(Duration::ZERO, &mut second)).0;
        let each = [first, second.await, rounds.round().await];
        assert_eq!(
            each.map(|round| round.unwrap().overlaps),
            [false, true, false]
        );
    }

    #[test]
    fn a_member_is_known_to_be_silent_only_after_repeated_and_recent_timeouts() {
        let timeout = Duration::from_secs(2);
        let at = |seconds| Mono(Duration::from_secs(seconds));
        let mut silence = Silence::default();
        let silent = NodeView::Silent("no answer".to_owned());
        silence.record(&silent, at(0), at(2));
        silence.record(&silent, at(1), at(3));
        assert_eq!(silence.known(at(3), timeout), None, "these two overlap");
        silence.record(&silent, at(2), at(5));
        assert_eq!(silence.known(at(6), timeout), Some(silent));
        assert_eq!(silence.known(at(8), timeout), None);
        silence.record(&NodeView::Refused("refused".to_owned()), at(6), at(6));
        assert_eq!(silence.known(at(6), timeout), None);
    }
}
