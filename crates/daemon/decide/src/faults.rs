//! Traces what is wrong back to its causes, and writes one incident for each.
//!
//! A killed primary makes its region fail, leaves services in that region, raises an alert and
//! starts a workflow that asks a question. All of that is one [`Fault`]. Notifications and `status`
//! both take their text from here, so an incident reads the same in both.
//!
//! Nothing here is stored, and no decision depends on it. When the channels are notified is decided
//! in `incidents` and `notifications`.

mod alert;
mod database;
mod decision;
mod end;
mod group;
mod list;
mod names;
mod services;

pub(crate) use self::end::is_unplanned_promotion;
pub(crate) use self::names::first_lines;

use pointsman_base::{Health, RegionId, ServiceId, Timestamp};
use pointsman_config::Mode;
use pointsman_region::Why;

use self::database::{DatabaseFault, DatabaseFaultKind};
use self::names::since;
use crate::databases::{AlertKind, AlertView};
use crate::situation::Situation;
use crate::view::{IncidentChoice, IncidentText};

/// What has gone wrong in one region.
pub(crate) struct Fault<'a> {
    situation: Situation<'a>,
    region: RegionId,
    /// Set if the region fails as a whole.
    loss: Option<RegionLoss>,
    /// The databases whose trouble is in this region.
    databases: Vec<DatabaseFault<'a>>,
    /// The services that fail in this region.
    services: Vec<ServiceId>,
}

/// Why a region fails as a whole.
struct RegionLoss {
    since: Option<Timestamp>,
    why: Why,
    /// Most sites see the region serving.
    is_local: bool,
}

impl RegionLoss {
    fn of(situation: Situation<'_>, region: RegionId) -> Option<Self> {
        let local = situation.local_region_state(region);
        let since = |health: Health| {
            let known = [situation.agreed(region).known(), local.known()];
            let known = known.into_iter().flatten().find(|it| it.health == health);
            known.map(|known| known.since)
        };

        let agreement = situation.agreement();
        let agreed = agreement.health(region);
        if agreed.is_bad() {
            return Some(Self {
                since: since(agreed),
                why: agreement.why(region),
                is_local: false,
            });
        }

        let health = local.known_health().filter(|health| health.is_bad())?;
        Some(Self {
            since: since(health),
            why: local.why(),
            is_local: agreement.outvotes_this_site(region),
        })
    }
}

impl Fault<'_> {
    /// The impact, the causes and the ordinary remedies. The caller knows what Pointsman does.
    pub fn text(&self) -> IncidentText {
        IncidentText {
            causes: self.causes(),
            choices: self.remedies(),
            ..IncidentText::new(self.impact())
        }
    }

    /// Whether some clients fail, or may fail.
    pub fn affects_clients(&self) -> bool {
        self.worst_databases()
            .first()
            .is_some_and(|fault| fault.kind.affects_clients())
            || !self.stuck_services().is_empty()
    }

    /// Whether the text already has the advice of an alert about one of the databases.
    fn has_advice_of(&self, alert: &AlertView) -> bool {
        let mut databases = self.databases.iter();
        alert.kind == AlertKind::NoWriter
            && databases.any(|it| it.name() == alert.cluster && it.waits_for_standby())
    }

    fn is_empty(&self) -> bool {
        self.loss.is_none() && self.databases.is_empty() && self.services.is_empty()
    }

    fn region_name(&self) -> &str {
        self.situation.setup.config.regions.name(self.region)
    }

    fn is_local(&self) -> bool {
        self.loss.as_ref().is_some_and(|loss| loss.is_local)
    }

    /// Forgets a failure that only this site sees if a database in the region is really down, so
    /// that the text is about the outage.
    fn without_local_loss(mut self) -> Self {
        let is_down = |fault: &DatabaseFault<'_>| {
            fault.kind.affects_clients() && fault.kind != DatabaseFaultKind::HiddenPrimary
        };
        if self.is_local()
            && self.loss_beyond_databases().is_some()
            && self.databases.iter().any(is_down)
        {
            self.loss = None;
        }
        self
    }

    /// The databases that have the most urgent kind of fault.
    fn worst_databases(&self) -> Vec<&DatabaseFault<'_>> {
        let worst = self.databases.iter().map(|fault| fault.kind).min();
        let alike = self.databases.iter().filter(|it| Some(it.kind) == worst);
        alike.collect()
    }

    /// The failing services whose clients have not left the region, or have nowhere to go.
    fn stuck_services(&self) -> Vec<ServiceId> {
        let is_stuck = |service: &ServiceId| {
            let answered = self.situation.answered(*service);
            let is_page = |it: &RegionId| self.situation.is_unchecked(*service, *it);
            answered.contains(&self.region) || answered.iter().all(is_page)
        };
        self.services.iter().copied().filter(is_stuck).collect()
    }

    fn impact(&self) -> String {
        let situation = self.situation;
        let region = self.region_name();
        let began = since(self.began());
        let worst = self.worst_databases();
        let kind = worst.first().map(|fault| fault.kind);

        if self.is_local() {
            let site = &situation.setup.config.site.name;
            return format!("Site {site} sees {region} failing{began}, but most sites do not.");
        }
        if kind.is_some_and(DatabaseFaultKind::affects_clients) {
            return database::impact(situation, &worst);
        }
        if self.loss.as_ref().is_some_and(|loss| loss.why.unproven) {
            return format!(
                "Clients may be unaffected, but a new or changed check of {region} fails{began}."
            );
        }

        let stuck = self.stuck_services();
        if !stuck.is_empty() {
            let services = situation.some_services(&stuck);
            return if stuck.iter().all(|it| situation.fit_regions(*it) == 0) {
                let began = stuck.iter().filter_map(|it| situation.down_since(*it));
                format!(
                    "Clients of {services} get no working region{}.",
                    since(began.min())
                )
            } else {
                format!("Clients of {services} are sent to {region}, which is down{began}.")
            };
        }

        // A site that only observes does not know where the clients are.
        let elsewhere = if situation.setup.config.mode == Mode::Observe {
            ""
        } else {
            " Clients are served elsewhere."
        };

        if kind.is_some() {
            database::impact(situation, &worst)
        } else if self.services.is_empty() {
            format!("{region} is down{began}.")
        } else if self.loss.is_some() {
            format!("{region} is down{began}.{elsewhere}")
        } else {
            let services = situation.some_services(&self.services);
            format!("{region} cannot serve {services}{began}.{elsewhere}")
        }
    }

    /// When the region, or else the first of the services, began to fail.
    fn began(&self) -> Option<Timestamp> {
        if let Some(loss) = &self.loss {
            return loss.since;
        }

        let services = self.services.iter();
        let own_checks = services.filter_map(|it| self.situation.fails_since(*it, self.region));
        own_checks.min()
    }

    /// Why the region fails, unless that is only the trouble of one of these databases.
    fn loss_beyond_databases(&self) -> Option<&Why> {
        let why = &self.loss.as_ref()?.why;
        let cluster = self.situation.cluster_behind(why);
        let is_explained = self.databases.iter().any(|it| Some(it.id()) == cluster);
        (!is_explained).then_some(why)
    }

    fn causes(&self) -> Vec<String> {
        let mut databases = Vec::from_iter(&self.databases);
        databases.sort_by_key(|fault| fault.kind);

        let mut causes = Vec::from_iter(self.loss_beyond_databases().map(Why::to_string));
        causes.extend(databases.iter().map(|fault| fault.cause()));
        if causes.is_empty() {
            let services = self.services.iter();
            causes.extend(services.filter_map(|it| self.situation.why_unusable(*it, self.region)));
        }

        let mut causes = first_lines(causes);
        let disagreement = self.situation.agreement().disagreement(self.region_name());
        causes.extend(disagreement.map(|sentence| format!("{sentence}.")));
        causes
    }

    /// What an operator would do without Pointsman.
    fn remedies(&self) -> Vec<IncidentChoice> {
        let region = self.region_name();
        let probe = format!("pointsman probe {region}");

        if self.is_local() {
            let site = &self.situation.setup.config.site.name;
            let what = format!("Repair the network from {site} to {region}. To test it:");
            return vec![IncidentChoice::with_command(what, probe)];
        }

        // Many servers that fail together have one cause.
        if self.loss_beyond_databases().is_none()
            && let [database] = &self.databases[..]
        {
            return Vec::from_iter(database.remedy());
        }

        let repair = match &self.loss {
            Some(loss) if loss.why.unproven => IncidentChoice::with_command(
                "Correct the check and reload, if the check is wrong. To repeat it:",
                probe,
            ),
            Some(_) => repair_region(region),
            None => repair_servers(region),
        };
        let enable = self.situation.enable_again(&self.services);

        // The checks of an application fail too while its commits wait.
        let waiting = self.databases.iter().filter(|it| it.waits_for_standby());
        let mut choices = Vec::from_iter(waiting.filter_map(DatabaseFault::remedy));
        choices.truncate(list::COMMANDS_MAX);
        choices.push(repair);
        choices.extend(enable);
        choices
    }
}

pub(crate) fn repair_region(region: &str) -> IncidentChoice {
    IncidentChoice::with_command(
        format!("Repair {region}. To repeat its checks:"),
        format!("pointsman probe {region}"),
    )
}

pub(crate) fn repair_servers(regions: &str) -> IncidentChoice {
    IncidentChoice::with_command(
        format!("Repair the failing servers in {regions}. To list their checks:"),
        "pointsman status --problems",
    )
}

/// Separates the command with which the description of a trigger may end, such as
/// ``…; to move anyway: `pointsman workflow run …` ``, so that it gets a line of its own.
pub(crate) fn split_off_command(description: &str) -> (&str, Option<IncidentChoice>) {
    let parts = description.strip_suffix('`').and_then(|text| {
        let (before, arguments) = text.split_once(": `pointsman workflow run ")?;
        let (reason, purpose) = before.rsplit_once("; to ")?;
        Some((reason, purpose, arguments))
    });
    let Some((reason, purpose, arguments)) = parts else {
        return (description, None);
    };

    let command = format!("pointsman workflow run {arguments}");
    (
        reason,
        Some(IncidentChoice::with_command(
            format!("To {purpose}:"),
            command,
        )),
    )
}
