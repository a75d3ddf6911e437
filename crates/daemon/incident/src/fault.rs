//! What has gone wrong in one region: its impact, its causes and the ordinary remedies.

mod group;

use std::collections::BTreeSet;

use pointsman_base::{Timestamp, listed};

pub(crate) use self::group::faults;
use crate::findings::{
    DatabaseTrouble, Findings, OutageExtent, RegionFinding, RegionLoss, ServerSymptom,
    ServiceFailure, ServiceOutage, TroubleKind,
};
use crate::phrases::{first_lines, since, some_of};
use crate::{IncidentChoice, IncidentText, database};

/// The most remedies of one kind that a fault offers.
const REMEDIES_MAX: usize = 3;

/// The symptoms that have one cause.
pub(crate) struct Fault<'a> {
    findings: &'a Findings,
    pub region: &'a RegionFinding,
    /// Set if the region fails as a whole.
    pub loss: Option<&'a RegionLoss>,
    /// The databases whose trouble is in this region.
    pub databases: Vec<&'a DatabaseTrouble>,
    /// The services that fail in this region.
    pub failures: Vec<&'a ServiceFailure>,
    /// The faults of other regions that leave one of these services without any region.
    pub others: Vec<Fault<'a>>,
}

impl<'a> Fault<'a> {
    /// The impact, the causes and the ordinary remedies. The caller knows what Pointsman does.
    pub fn text(&self) -> IncidentText {
        let mut causes = first_lines(self.to_repair().flat_map(Self::causes).collect());
        let exclusions = self.outages().flat_map(|(_, it)| &it.exclusions);
        causes.extend(first_lines(exclusions.cloned().collect()));
        causes.extend(self.region.disagreement.iter().map(|it| format!("{it}.")));

        IncidentText {
            causes,
            choices: self.remedies(),
            ..IncidentText::new(self.impact())
        }
    }

    /// This fault and [`Self::others`].
    pub fn all(&self) -> impl Iterator<Item = &Self> {
        [self].into_iter().chain(&self.others)
    }

    /// The faults that need a repair of their own. Without its primary, an application fails in
    /// regions that work.
    fn to_repair(&self) -> impl Iterator<Item = &Self> {
        let stops_writes = self.databases.iter().any(|it| it.kind.affects_clients());
        let others = self.others.iter();
        let others = others.filter(move |it| !stops_writes || it.loss.is_some());
        [self].into_iter().chain(others)
    }

    /// Whether some clients fail, or may fail.
    pub fn affects_clients(&self) -> bool {
        self.databases.iter().any(|it| it.kind.affects_clients())
            || self.stuck_failures().next().is_some()
    }

    /// Whether only this site sees the region fail.
    pub fn is_local(&self) -> bool {
        self.loss.is_some_and(|loss| loss.is_local)
    }

    /// Whether a primary is silent together with its region. From outside, an isolated region looks
    /// the same as a lost one.
    pub fn may_be_isolated(&self) -> bool {
        self.loss_beyond_databases().is_some()
            && self.databases.iter().any(|it| {
                matches!(it.kind, TroubleKind::NoPrimary)
                    && it.server.symptom == ServerSymptom::Silent
            })
    }

    /// The failing services whose clients have not left the region, or have nowhere to go.
    pub fn stuck_failures(&self) -> impl Iterator<Item = &'a ServiceFailure> {
        let failures = self.all().flat_map(|fault| &fault.failures).copied();
        failures.filter(|it| it.is_stuck || self.findings.outages.contains_key(&it.service))
    }

    fn outages(&self) -> impl Iterator<Item = (&'a String, &'a ServiceOutage)> {
        let outages = &self.findings.outages;
        let failures = self.failures.iter();
        failures.filter_map(|failure| outages.get_key_value(&failure.service))
    }

    /// When the region, or else the first of its databases and services, began to fail.
    pub fn began(&self) -> Option<Timestamp> {
        if let Some(loss) = self.loss {
            return loss.since;
        }

        let databases = self.databases.iter().filter_map(|it| it.since);
        let services = self.failures.iter().filter_map(|it| it.since);
        databases.chain(services).min()
    }

    /// The databases that have the most urgent kind of trouble.
    fn worst_databases(&self) -> Vec<&'a DatabaseTrouble> {
        let worst = self.databases.iter().map(|it| it.kind.rank()).min();
        let databases = self.databases.iter().copied();
        Vec::from_iter(databases.filter(|it| Some(it.kind.rank()) == worst))
    }

    pub fn impact(&self) -> String {
        let Findings { site, now, .. } = self.findings;
        let region = &self.region.name;
        let began = since(self.began(), *now);
        let worst = self.worst_databases();

        if self.is_local() {
            return format!("Site {site} sees {region} failing{began}, but most sites do not.");
        }
        if worst.iter().any(|it| it.kind.affects_clients()) {
            return database::impact(&worst, *now);
        }
        if self.loss.is_some_and(|loss| loss.is_unproven) {
            return format!(
                "Clients may be unaffected, but a new or changed check of {region} fails{began}."
            );
        }
        if self.stuck_failures().next().is_some() {
            return self.impact_on_stuck_clients();
        }
        if !worst.is_empty() {
            return database::impact(&worst, *now);
        }

        // A site that only observes does not know where the clients are.
        let elsewhere = if self.findings.only_observes {
            ""
        } else {
            " Clients are served elsewhere."
        };
        if self.failures.is_empty() {
            format!("{region} is down{began}.")
        } else if self.loss.is_some() {
            format!("{region} is down{began}.{elsewhere}")
        } else {
            let services = Vec::from_iter(self.failures.iter().map(|it| &it.service));
            let services = some_of(&services, "service");
            format!("{region} cannot serve {services}{began}.{elsewhere}")
        }
    }

    fn impact_on_stuck_clients(&self) -> String {
        let Findings { outages, now, .. } = self.findings;
        let mut seen = BTreeSet::new();
        let mut stuck = Vec::from_iter(self.stuck_failures().map(|it| &it.service));
        stuck.retain(|service| seen.insert(*service));
        if stuck.iter().all(|service| outages.contains_key(*service)) {
            return describe_outage(self.findings, &stuck);
        }

        let services = some_of(&stuck, "service");
        let region = &self.region.name;
        let began = since(self.began(), *now);
        let mut impact =
            format!("Clients of {services} are sent to {region}, which is down{began}.");

        stuck.retain(|service| outages.contains_key(*service));
        if !stuck.is_empty() {
            impact += &format!(" No region works for {}.", some_of(&stuck, "service"));
        }
        impact
    }

    /// Why the region fails, unless that is only the trouble of one of these databases.
    fn loss_beyond_databases(&self) -> Option<&'a RegionLoss> {
        let loss = self.loss?;
        let mut databases = self.databases.iter();
        let is_explained = databases.any(|it| Some(&it.database) == loss.cluster.as_ref());
        (!is_explained).then_some(loss)
    }

    fn causes(&self) -> Vec<String> {
        let mut databases = self.databases.clone();
        databases.sort_by_key(|it| it.kind.rank());

        let mut causes = Vec::from_iter(self.loss_beyond_databases().map(|it| it.why.clone()));
        causes.extend(databases.iter().map(|it| it.cause()));
        if causes.is_empty() {
            causes.extend(self.failures.iter().filter_map(|it| it.why.clone()));
        }
        causes
    }

    /// What an operator would do without Pointsman.
    pub fn remedies(&self) -> Vec<IncidentChoice> {
        let mut extents = self.outages().map(|(_, outage)| &outage.extent);
        if extents.any(|it| matches!(it, OutageExtent::OutOfSight(_))) {
            let site = &self.findings.site;
            return vec![IncidentChoice::with_command(
                format!(
                    "Repair the network of {site}. To see whether clients are served, run this at another site:"
                ),
                "pointsman status",
            )];
        }

        let mut choices: Vec<IncidentChoice> = Vec::new();
        for fault in self.to_repair().take(REMEDIES_MAX) {
            choices.extend(fault.own_remedies());

            let databases = fault.databases.iter().take(REMEDIES_MAX);
            choices.extend(databases.flat_map(|it| it.last_resort()));
        }

        let mut outages = self.outages();
        choices.extend(outages.find_map(|(service, outage)| restore_region(service, outage)));
        choices
    }

    fn own_remedies(&self) -> Vec<IncidentChoice> {
        let region = &self.region.name;
        let probe = format!("pointsman probe {region}");

        if self.is_local() {
            let site = &self.findings.site;
            let what = format!("Repair the network from {site} to {region}. To test it:");
            return vec![IncidentChoice::with_command(what, probe)];
        }

        // Many servers that fail together have one cause.
        if self.loss_beyond_databases().is_none()
            && let [database] = self.databases[..]
        {
            return Vec::from_iter(database.remedy());
        }

        // The checks of an application fail too while its commits wait. A stopped server is on a
        // host that works, so the repair of the application would not start it.
        let is_separate = |it: &&&DatabaseTrouble| {
            let is_stopped = matches!(it.kind, TroubleKind::ServerDown)
                && it.server.symptom == ServerSymptom::Refuses;
            it.waits_for_standby()
                || it.is_stopped_by_guard()
                || (is_stopped && self.databases.len() == 1)
        };
        let separate = self.databases.iter().filter(is_separate);
        let mut choices = Vec::from_iter(separate.filter_map(|it| it.remedy()).take(REMEDIES_MAX));

        choices.push(match self.loss {
            Some(loss) if loss.is_unproven => IncidentChoice::with_command(
                "Correct the check and reload, if the check is wrong. To repeat it:",
                probe,
            ),
            Some(_) => IncidentChoice::with_command(
                format!("Repair {region}. To repeat its checks:"),
                probe,
            ),
            None => IncidentChoice::with_command(
                format!("Repair the failing servers in {region}. To list their checks:"),
                "pointsman status --problems",
            ),
        });
        choices
    }
}

/// The first line about services that are all among [`Findings::outages`].
pub(crate) fn describe_outage<T: AsRef<str>>(findings: &Findings, services: &[T]) -> String {
    let outages = Vec::from_iter(services.iter().map(|it| &findings.outages[it.as_ref()]));
    let began = since(outages.iter().filter_map(|it| it.since).min(), findings.now);
    let services = some_of(services, "service");

    // The worst extent speaks for all.
    let has =
        |is_wanted: fn(&OutageExtent) -> bool| outages.iter().find(|it| is_wanted(&it.extent));
    let worst = has(|it| *it == OutageExtent::All)
        .or_else(|| has(|it| matches!(it, OutageExtent::WithoutFallback(_))))
        .or(outages.first());

    match worst.map(|outage| &outage.extent) {
        None | Some(OutageExtent::All) => {
            format!("Clients of {services} get no working region{began}.")
        }
        Some(OutageExtent::WithoutFallback(_)) => {
            format!("Some clients of {services} get no working region{began}.")
        }
        Some(OutageExtent::OutOfSight(regions)) => format!(
            "Clients of {services} may be affected{began}: site {} is cut off from {}, which may \
             still work.",
            findings.site,
            listed(regions)
        ),
    }
}

/// The choice to use a region that works, but that the configuration keeps from some clients.
pub(crate) fn restore_region(service: &str, outage: &ServiceOutage) -> Option<IncidentChoice> {
    let what = match (&outage.extent, &outage.disabled_region) {
        (_, Some(region)) => {
            format!("{region} works. Remove it from `disabled` of {service}, and apply that:")
        }
        (OutageExtent::WithoutFallback(regions), None) => format!(
            "The policy of {service} does not send these clients to {}. Add that to the `default` \
             of its `geo`, and apply the change:",
            listed(regions)
        ),
        (OutageExtent::All | OutageExtent::OutOfSight(_), None) => return None,
    };
    Some(IncidentChoice::with_command(what, "pointsman reload"))
}
