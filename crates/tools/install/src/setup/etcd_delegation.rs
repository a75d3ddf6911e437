//! Adds, promotes and removes the etcd member of a witness, which has no login for that.

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use pointsman_bundle::EtcdPart;
use pointsman_bundle::delegation::{DelegatedStep, WitnessMember};
use pointsman_config::EtcdStore;
use pointsman_io::Clock;

use super::etcd_cluster::{self, NO_QUORUM, SeenCluster};
use super::host::Host;
use super::plan::{Applied, Halt, InstallPlan};

/// The time in which etcd accepts a removal and an addition, and the witness starts its learner.
const JOINS_WITHIN: Duration = Duration::from_secs(60);
const POLL_EVERY: Duration = Duration::from_millis(500);

/// The member of a witness, as a site with the login `root` manages it.
struct DelegatedMember<'a> {
    host: &'a Host,
    store: &'a EtcdStore,
    own: &'a EtcdPart,
    witness: String,
}

/// Plans a step for each witness that has stored a request, or lacks a member that votes.
pub(super) fn plan<'a>(
    plan: &mut InstallPlan<'a>,
    host: &'a Host,
    store: &'a EtcdStore,
    own: &'a EtcdPart,
    seen: &SeenCluster,
) {
    if seen.client.is_none() {
        return;
    }

    // A witness that was retired is in no bundle any more.
    let mut witnesses = BTreeSet::from_iter(seen.requests.keys().cloned());
    for other in &host.manifest().others {
        if other.etcd.as_ref().is_some_and(|it| it.is_delegated) {
            witnesses.insert(other.name.clone());
        }
    }

    for witness in witnesses {
        let member = DelegatedMember {
            host,
            store,
            own,
            witness,
        };
        if let Some(description) = member.describe(seen) {
            plan.add(description, move || member.complete());
        }
    }
}

impl DelegatedMember<'_> {
    /// `None` if there is nothing to do.
    fn describe(&self, seen: &SeenCluster) -> Option<String> {
        let witness = &self.witness;
        let request = seen.requests.get(witness);
        let joins = request.is_some_and(|it| it.join_at.is_some());

        Some(match self.next_step(seen) {
            DelegatedStep::Done if request.is_none() => return None,
            DelegatedStep::Done => format!("delete an outdated request of {witness} from etcd"),
            DelegatedStep::Remove(_) if joins => {
                format!("replace the etcd member of {witness}, as that witness has asked")
            }
            DelegatedStep::Remove(_) => {
                format!("take the member of {witness} out of etcd, as that witness has asked")
            }
            DelegatedStep::Promote(_) => {
                format!("let the etcd member of {witness} vote, once it has the data")
            }
            DelegatedStep::Add | DelegatedStep::AwaitRequest | DelegatedStep::AwaitSameBundle => {
                format!("add an etcd member for the witness {witness}, once it asks for that")
            }
        })
    }

    fn complete(&self) -> Applied {
        let witness = &self.witness;
        let runtime = &self.host.runtime;
        let deadline = Clock.deadline(JOINS_WITHIN);

        // Each round decides again, because another site may be doing the same, and a request
        // without an answer may have succeeded.
        loop {
            let seen = etcd_cluster::see_from(self.host, self.store, self.own);
            let Some(connection) = &seen.client else {
                return Err(Halt::Waits(NO_QUORUM.to_owned()));
            };
            let client = connection.client();

            let result = match self.next_step(&seen) {
                DelegatedStep::Remove(id) => runtime.block_on(client.remove_member(id)),
                DelegatedStep::Add => {
                    let url = self.planned_url().unwrap_or_default();
                    runtime.block_on(client.add_learner(&url)).map(drop)
                }
                DelegatedStep::Promote(id) => {
                    runtime.block_on(client.promote_member(self.store, id))
                }
                DelegatedStep::Done => {
                    let deleted = runtime.block_on(connection.store_request(witness, None));
                    return deleted.map_err(|why| self.waits(why));
                }
                DelegatedStep::AwaitRequest => {
                    return Err(Halt::Waits(format!(
                        "the witness {witness} gets an etcd member once it has installed its bundle"
                    )));
                }
                DelegatedStep::AwaitSameBundle => {
                    return Err(Halt::Waits(format!(
                        "the witness {witness} asks for an etcd member that this host's bundle does \
                         not have: install the newest bundles on both hosts"
                    )));
                }
            };

            if let Err(why) = result
                && deadline.over()
            {
                return Err(self.waits(why));
            }
            thread::sleep(POLL_EVERY);
        }
    }

    fn waits(&self, why: impl std::fmt::Display) -> Halt {
        Halt::Waits(format!(
            "etcd does not change the member of {} yet: {why}. `journalctl -u pointsman-install` on \
             that host shows what it waits for",
            self.witness
        ))
    }

    fn planned_url(&self) -> Option<String> {
        let mut hosts = self.host.manifest().hosts();
        let host = hosts.find(|it| it.name == self.witness)?;
        host.etcd.as_ref().map(EtcdPart::peer_url)
    }

    fn next_step(&self, seen: &SeenCluster) -> DelegatedStep {
        let planned_url = self.planned_url();
        let others = self.host.manifest().hosts();
        let others = others.filter(|it| it.name != self.witness);
        let foreign = Vec::from_iter(others.filter_map(|it| Some(it.etcd.as_ref()?.peer_url())));

        let mut members = Vec::new();
        for (member, facts) in seen.with_facts() {
            let is_planned = planned_url.iter().any(|it| member.peer_urls.contains(it));
            let is_foreign = foreign.iter().any(|it| member.peer_urls.contains(it));
            if is_planned || (member.name == self.witness && !is_foreign) {
                members.push(WitnessMember {
                    id: member.id,
                    is_planned,
                    votes: facts.votes,
                    is_healthy: facts.is_healthy,
                });
            }
        }

        let request = seen.requests.get(&self.witness);
        DelegatedStep::decide(request, planned_url.as_deref(), &members)
    }
}
