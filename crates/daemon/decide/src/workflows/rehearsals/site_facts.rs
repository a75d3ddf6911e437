//! Collects the state of the store, the sites and this daemon that limits the results of
//! rehearsals.

use std::collections::BTreeMap;

use pointsman_base::RegionId;
use pointsman_sites::PeerTests;
use pointsman_workflow::Survival;

use crate::databases::{Oversight, Unprotected};
use crate::situation::Situation;
use crate::view::SiteFault;
use crate::view::reported::ReportedFacts;

/// Maximum number of faults that a site publishes.
const FAULTS_MAX: usize = 20;

/// What a rehearsal of a single site does not know.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SiteFacts {
    /// Why this site could start no workflow.
    pub(super) store_blocker: Option<String>,
    /// Why this site could start no workflow that moves a database.
    pub(super) disarmed: Option<String>,
    /// By region: how a lack of voting sites limits the result for the loss of that region.
    pub(super) voting_limits: BTreeMap<String, VotingLimit>,
    /// By database: why a promotion would wait for the replay of the log. One test of the servers
    /// cannot show that.
    pub(super) backlogs: BTreeMap<String, String>,
    pub(super) faults: Vec<SiteFault>,
    pub(super) peers: Vec<PeerTests>,
}

/// The best result that the voting sites allow, and why.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct VotingLimit {
    pub(super) best: Survival,
    pub(super) why: String,
}

impl SiteFacts {
    pub(crate) fn of(
        situation: Situation<'_>,
        oversight: &Oversight,
        reported: &ReportedFacts,
        channel_faults: Vec<SiteFault>,
    ) -> Self {
        let regions = &situation.setup.config.regions;
        let mut voting_limits = BTreeMap::new();
        for region in regions.ids() {
            if let Some(limit) = voting_limit(situation, region) {
                voting_limits.insert(regions.name(region).to_string(), limit);
            }
        }

        let disarmed = if situation.storage.decides() {
            situation.arming.disarmed()
        } else {
            None
        };
        let backlogs = oversight
            .protection()
            .into_iter()
            .filter(|protection| protection.reason == Some(Unprotected::NotApplying))
            .map(|protection| (protection.cluster, protection.why))
            .collect();

        Self {
            store_blocker: store_blocker(situation),
            disarmed,
            voting_limits,
            backlogs,
            faults: site_faults(situation, reported, channel_faults),
            peers: situation
                .sites
                .map(|sites| sites.peer_tests())
                .unwrap_or_default(),
        }
    }
}

/// `None` if enough sites are configured and connected to agree on the loss of a region.
fn voting_limit(situation: Situation<'_>, region: RegionId) -> Option<VotingLimit> {
    if let Some(why) = situation.too_few_voting_sites(region) {
        return Some(VotingLimit {
            best: Survival::Asks,
            why,
        });
    }

    let why = situation
        .sites?
        .voter_shortage(&situation.setup.config, region)?;
    Some(VotingLimit {
        best: Survival::Fails,
        why,
    })
}

/// Why the store could not record the start of a workflow.
fn store_blocker(situation: Situation<'_>) -> Option<String> {
    if let Some(sites) = situation.sites {
        let why = sites.trouble()?;
        return Some(format!("the shared store cannot be used: {why}"));
    }

    let storage = situation.storage;
    let why = storage.store_trouble().or(storage.storeless())?;
    Some(format!("the store fails: {why}"))
}

/// The first faults of this site: of its channels, listeners, disk, reloads and zones.
fn site_faults(
    situation: Situation<'_>,
    reported: &ReportedFacts,
    channel_faults: Vec<SiteFault>,
) -> Vec<SiteFault> {
    let Situation { setup, storage, .. } = situation;
    let listeners = reported
        .listener_faults()
        .iter()
        .map(|fault| format!("`{}` has a fault: {}", fault.listener, fault.why));
    let disk = storage
        .disk_trouble()
        .map(|why| format!("it cannot write to its state directory: {why}"));
    let reloads = reported
        .refused_reloads()
        .map(|refused| format!("its files were not applied: {}", refused.why));
    let zones = setup
        .refused
        .keys()
        .map(|zone| format!("{zone} {}", setup.in_place_of(zone)));

    let reasons = listeners.chain(disk).chain(reloads).chain(zones);
    let other_faults = reasons.map(|why| SiteFault {
        site: setup.config.site.name.clone(),
        channel: None,
        why,
    });
    channel_faults
        .into_iter()
        .chain(other_faults)
        .take(FAULTS_MAX)
        .collect()
}
