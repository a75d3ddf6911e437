//! The hazard that an outage which clients would have survived is no longer survived.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::listed;
use pointsman_config::{Config, SwitchedBy};
use pointsman_decide::{Setup, spare_sites};
use pointsman_sim::predict::rehearse;
use pointsman_workflow::{Rehearsal, Rehearsals, Survival};

use super::{ChangeHazard, HazardKind};

/// Both setups are rehearsed in a healthy state, so the hash is the same at every site and at any
/// time.
pub(super) fn hazard(old: &Setup, new: &Setup) -> Option<ChangeHazard> {
    if old.fingerprint() == new.fingerprint() {
        return None;
    }

    let after = rehearse(new, None);
    let after = by_subject(new, &after);
    let mut failing = after
        .iter()
        .flat_map(|(subject, all)| all.iter().map(move |it| (*subject, *it)))
        .filter(|(_, it)| it.result == Survival::Fails)
        .peekable();
    let is_switched = |name: &&str| {
        new.config
            .services
            .get(name)
            .is_some_and(|it| it.switched_by == SwitchedBy::Workflow)
    };
    let triggered = old
        .workflows
        .iter()
        .zip(&old.config.workflows)
        .filter(|(_, workflow_entry)| !workflow_entry.when.is_empty());
    let dialled = triggered
        .flat_map(|(workflow, _)| workflow.services())
        .map(|id| &**old.config.services.name(id));

    // The loss of all triggers is a hazard of its own.
    let abandoned: BTreeSet<&str> = dialled
        .filter(is_switched)
        .filter(|name| !after.is_empty() && !after.contains_key(name))
        .collect();
    if failing.peek().is_none() && abandoned.is_empty() {
        return None;
    }

    let before = rehearse(old, None);
    let before = by_subject(old, &before);
    let survived = |subject: &str, is_alike: &dyn Fn(&Rehearsal) -> bool| {
        let alike = before
            .get(subject)
            .into_iter()
            .flatten()
            .filter(|it| is_alike(it));
        alike
            .map(|it| it.result)
            .max()
            .is_some_and(|worst| worst < Survival::Fails)
    };

    let mut worse: BTreeMap<&str, String> = BTreeMap::new();
    for (subject, now) in failing {
        if survived(subject, &|it| {
            it.lost.writer_of.is_some() == now.lost.writer_of.is_some()
        }) {
            worse
                .entry(subject)
                .or_insert_with(|| format!("if {} is lost, {}", now.lost, now.why));
        }
    }

    let abandoned = abandoned
        .into_iter()
        .filter(|name| survived(name, &|it| it.lost.writer_of.is_none()));
    worse.extend(abandoned.map(|name| (name, format!("no workflow with a trigger dials {name}"))));

    let names = Vec::from_iter(worse.keys().copied());
    let why = worse.values().next()?;
    let description = format!(
        "{} will not recover from an outage with this configuration: {why}",
        listed(&names)
    );
    Some(ChangeHazard::new(
        HazardKind::NoRecovery,
        description,
        names.join(" ").as_bytes(),
        &new.sources.main_file(),
    ))
}

/// A rehearsal has only one site, so it cannot show that too few sites may vote on a loss.
pub(super) fn lost_votes(old: &Setup, new: &Setup) -> Option<ChangeHazard> {
    let before = watched_regions(&old.config);
    let lost = watched_regions(&new.config)
        .into_iter()
        .filter(|(name, can_agree)| !can_agree && before.get(name) == Some(&true));
    let names = Vec::from_iter(lost.map(|(name, _)| name));
    let description = format!(
        "the loss of {} will start no workflow: {} sites must agree, and too few are outside the \
         region",
        listed(&names),
        new.config.evidence
    );
    (!names.is_empty()).then(|| {
        ChangeHazard::new(
            HazardKind::NoRecovery,
            description,
            format!("votes {}", names.join(" ")).as_bytes(),
            &new.sources.main_file(),
        )
    })
}

/// The regions whose loss fires a trigger, and whether the sites can agree on that loss.
fn watched_regions(config: &Config) -> BTreeMap<&str, bool> {
    let triggers = config
        .workflows
        .iter()
        .flat_map(|it| &it.when)
        .filter(|it| it.is_for_loss());
    let can_agree = |region| config.store.etcd.is_none() || spare_sites(config, region).is_some();
    triggers
        .map(|it| (&**config.regions.name(it.region), can_agree(it.region)))
        .collect()
}

/// The results by service, so that a renamed workflow is compared too. A workflow without services
/// stands for itself.
fn by_subject<'a>(
    setup: &'a Setup,
    rehearsals: &'a Rehearsals,
) -> BTreeMap<&'a str, Vec<&'a Rehearsal>> {
    let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (workflow, results) in setup
        .workflows
        .iter()
        .filter_map(|it| Some((it, rehearsals.get(&it.name)?)))
    {
        let services = workflow.services();
        let names = services.iter().map(|id| &**setup.config.services.name(*id));
        for name in names.chain(services.is_empty().then_some(workflow.name.as_str())) {
            all.entry(name).or_default().extend(results);
        }
    }

    all
}
