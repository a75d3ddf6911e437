//! Explains to operators, region by region, why a service answers what it does.

use pointsman_base::{Health, RegionId, listed, show_span};
use pointsman_config::{AllDown, Policy, Service, SwitchedBy};
use pointsman_geo::NetworkFacts;

use super::choice::Rule;
use super::choose::Scene;
use super::floor::weights;
use super::tree::{distance, matching};
use super::{Grade, Isolation, Membership, Pick, PolicyOutcome, Portion, Tree};

/// Why one region is answered or not.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct Reason {
    /// Name of the region.
    pub region: String,
    /// Its records are answered.
    pub chosen: bool,
    /// Its share, if the answer is drawn at random.
    pub share: Option<u32>,
    /// The name of its [`Grade`]; `None` if a workflow switches the service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grade: Option<String>,
    /// Explanation for operators.
    #[serde(rename = "words")]
    pub description: String,
}

/// The rule that decided, as text.
pub fn describe_rule(service: &Service, scene: &Scene<'_>, rule: Rule) -> String {
    let by = |dialled: bool| match scene.dial {
        Some(dial) if dialled => {
            let until = dial.expires.map(|expires| format!(" until {expires}"));
            format!(
                "dialled by {}{}: {}",
                dial.by,
                until.unwrap_or_default(),
                dial.reason
            )
        }
        Some(dial) => {
            format!(
                "policy {}; the regions that {} dialled cannot serve",
                service.policy.as_str(),
                dial.by
            )
        }
        None => format!("policy {}", service.policy.as_str()),
    };

    let rule_text = match rule {
        Rule::Dial { dialled: true } => by(true),
        Rule::Stays => {
            "stays where it was: a dial to the new policy's first choice would have been refused"
                .to_owned()
        }
        Rule::UnknownDial => {
            "SERVFAIL: this site has no shared state, so the dial is unknown".to_owned()
        }
        Rule::OutdatedDial { writer } => format!(
            "SERVFAIL: {} was promoted after this site lost the shared state",
            scene.regions.name(writer)
        ),
        Rule::Isolated { home } => format!(
            "this site is cut off in {}, which has lost the service's database and gets no clients \
             from here",
            scene.regions.name(home)
        ),
        Rule::Dial { dialled: false } => "not dialled yet: the policy's first choice".to_owned(),
        Rule::Policy {
            among: Grade::InService,
            dialled,
        } => by(dialled),
        Rule::Policy {
            among: Grade::Waiting,
            dialled,
        } => {
            format!(
                "no region is in service, so one that waits for failback is used; {}",
                by(dialled)
            )
        }
        Rule::Policy {
            among: Grade::Degraded,
            dialled,
        } => {
            format!(
                "no region is healthy, so a degraded one is used; {}",
                by(dialled)
            )
        }
        Rule::Policy {
            among: Grade::Remembered | Grade::Unconfirmed,
            dialled,
        } => {
            format!(
                "no region is known to be ready, so one that was last seen ready is used; {}",
                by(dialled)
            )
        }
        Rule::Policy {
            among: Grade::Unready,
            dialled,
        } => {
            format!(
                "no region is ready, so one that passes its checks is used; {}",
                by(dialled)
            )
        }
        Rule::Policy {
            among: Grade::Ipv4Only,
            dialled,
        } => {
            format!(
                "no region is fit, so one that works over IPv4 is used; {}",
                by(dialled)
            )
        }
        Rule::Policy {
            among: Grade::Silent,
            dialled,
        } => format!(
            "this site is cut off in a broken region, so one that was fit until it fell silent is \
             used; {}",
            by(dialled)
        ),
        Rule::Policy {
            among: Grade::Short | Grade::Ipv6Only | Grade::Erroring | Grade::Dead | Grade::Excluded,
            dialled,
        } => {
            format!("no region is fit; {}", by(dialled))
        }
        Rule::AllDown => {
            let dialled = scene.dial.map(|dial| {
                format!(
                    "; the dial of {} applies again when a region is fit",
                    dial.by
                )
            });
            let setting = all_down_name(service.all_down);
            format!(
                "no region is fit: all_down is {setting}{}",
                dialled.unwrap_or_default()
            )
        }
    };

    match rule {
        Rule::Policy { dialled: false, .. } => rule_text + &describe_steering(service, scene),
        _ => rule_text,
    }
}

/// What changes the policy's choice, to follow the rule. It has no numbers, so that it stays the
/// same at each step.
fn describe_steering(service: &Service, scene: &Scene<'_>) -> String {
    let steer = &scene.steer;
    let mut text = String::new();
    let mut add = |what: &str, is: &dyn Fn(RegionId) -> bool| {
        let regions = service.regions.iter().filter(|region| is(**region));
        let names: Vec<&str> = regions
            .map(|region| &**scene.regions.name(*region))
            .collect();
        if !names.is_empty() {
            text.push_str(&format!("; {what} {}", listed(&names)));
        }
    };

    add("serve_at_least re-admits", &|region| {
        steer.readmitted.contains(&region)
    });
    add("clients return gradually to", &|region| {
        steer.returns.portion(region) < Portion::ALL
    });
    add("load spills from", &|region| {
        steer.keep(region) < Portion::ALL
    });
    text
}

fn all_down_name(policy: AllDown) -> &'static str {
    match policy {
        AllDown::ServeAll => "serve_all",
        AllDown::ServeFirst => "serve_first",
        AllDown::Nodata => "nodata",
        AllDown::Servfail => "servfail",
    }
}

/// The reasons for every region of the policy, in its order, for clients whose policy is this tree.
/// `cause`: what to say instead of the health of a region that only counts as unhealthy.
pub fn reasons(
    service: &Service,
    tree: &Tree,
    scene: &Scene<'_>,
    outcome: &PolicyOutcome,
    cause: impl Fn(RegionId) -> Option<String>,
) -> Vec<Reason> {
    let led = tree.preferences();
    let preferred: Vec<&str> = outcome
        .pick
        .regions()
        .into_iter()
        .map(|region| &**scene.regions.name(region))
        .collect();
    let each = service.regions.iter().map(|&region| {
        let chosen = outcome.pick.has(region);
        let description = match service.switched_by {
            SwitchedBy::Workflow => describe_dial(scene, chosen, region),
            SwitchedBy::Health => {
                let zeros = led
                    .iter()
                    .find(|(there, _)| *there == region)
                    .map(|(_, zeros)| *zeros);
                let health = cause(region).unwrap_or_else(|| describe_health(scene, region));
                let detail = describe_choice(
                    service,
                    scene,
                    outcome.rule,
                    region,
                    chosen,
                    zeros,
                    &preferred,
                );
                format!("{health}; {detail}")
            }
        };

        Reason {
            region: scene.regions.name(region).to_string(),
            chosen,
            share: share(&outcome.pick, region),
            grade: (service.switched_by == SwitchedBy::Health)
                .then(|| scene.grade(region).as_str().to_owned()),
            description,
        }
    });
    each.collect()
}

/// A region's share, if the pick has shares; in percent if they are nested.
pub fn share(pick: &Pick, region: RegionId) -> Option<u32> {
    match pick {
        Pick::One(shares) if shares.len() > 1 => shares
            .iter()
            .find(|(id, _)| *id == region)
            .map(|(_, share)| *share),
        Pick::Weighted(_) | Pick::Sticky(_) | Pick::Ranked(_) => {
            let shares = pick.shares();
            let share = shares
                .into_iter()
                .find(|(id, _)| *id == region)
                .map(|(_, share)| share);
            share.map(|share| (share * 100.0).round().max(1.0) as u32)
        }
        _ => None,
    }
}

/// Describes how a policy selects regions for a client with these facts: each geo rule and each
/// choice by distance, outermost first. `name` returns the name of a region.
pub fn branch<'n>(
    policy: &Policy,
    facts: &NetworkFacts,
    name: &impl Fn(RegionId) -> &'n str,
) -> Vec<String> {
    let mut description = Vec::new();
    describe(policy, facts, name, &mut description);
    description
}

fn describe<'n>(
    policy: &Policy,
    facts: &NetworkFacts,
    name: &impl Fn(RegionId) -> &'n str,
    description: &mut Vec<String>,
) {
    match policy {
        Policy::Geo(geo) => {
            let holding = matching(geo, facts);
            for rule in &holding {
                let rule = &geo.rules[*rule];
                description.push(format!("{} → {}", rule.who, rule.to.text(name)));
                describe(&rule.to, facts, name, description);
            }

            let why = if holding.is_empty() {
                "no rule matches: default"
            } else {
                "else default"
            };
            description.push(format!("{why} → {}", geo.default.text(name)));
            describe(&geo.default, facts, name, description);
        }
        Policy::Nearest(regions) => description.push(match facts.location {
            None => "the client's location is unknown: regions as listed".to_owned(),
            Some(client) => {
                let mut far: Vec<_> = regions
                    .iter()
                    .map(|(region, at)| (distance(client, *at), name(*region)))
                    .collect();
                far.sort_by(|(a, _), (b, _)| a.total_cmp(b));
                let far: Vec<_> = far
                    .iter()
                    .map(|(km, region)| format!("{region} {km:.0} km"))
                    .collect();
                format!("nearest: {}", far.join(", "))
            }
        }),
        Policy::Region(_)
        | Policy::Failover(_)
        | Policy::Weighted(_)
        | Policy::All(_)
        | Policy::Several { .. }
        | Policy::Fastest(_)
        | Policy::Sticky(_) => policy
            .parts()
            .for_each(|part| describe(part, facts, name, description)),
    }
}

fn describe_dial(scene: &Scene<'_>, chosen: bool, region: RegionId) -> String {
    let eligibility = &scene.eligibility[region];
    let mut description = if chosen {
        "it gets the clients".to_owned()
    } else if scene.isolation == Some(&Isolation::MayHaveMoved { home: region }) {
        "it has lost the service's database, and this site is cut off there".to_owned()
    } else if scene.isolation.is_some()
        || scene.promoted == Some(region)
        || (scene.lacks_orders && scene.dial.is_none())
    {
        "its share is unknown".to_owned()
    } else {
        "dialled to 0: a workflow or an operator moves this service, health does not".to_owned()
    };

    if let Some(health) = eligibility
        .known
        .filter(|health| *health != Health::Healthy)
    {
        description.push_str(&format!("; it is {health}"));
    }

    if eligibility.quarantined {
        description.push_str("; quarantined: it has an open obligation");
    }

    description
}

fn describe_health(scene: &Scene<'_>, region: RegionId) -> String {
    let eligibility = &scene.eligibility[region];
    match (eligibility.known, eligibility.unmeasured) {
        (Some(health), false) => health.to_string(),
        (Some(health), true) => format!("unknown, last known {health}"),
        (None, _) => "not measured yet".to_owned(),
    }
}

/// `zeros`: how many nested weights of 0 the region is behind; `None` if the policy does not lead
/// to it.
fn describe_choice(
    service: &Service,
    scene: &Scene<'_>,
    rule: Rule,
    region: RegionId,
    chosen: bool,
    zeros: Option<usize>,
    preferred: &[&str],
) -> String {
    let eligibility = &scene.eligibility[region];
    let returns = scene.steer.returns;
    let member = scene.members.get(&region);
    let failback = returns.failback(service, region);
    let waiting = member.and_then(|member| member.describe(failback, eligibility.held, scene.now));
    let waiting = waiting.map(|waiting| match returns.relapses(region) {
        0 => waiting,
        1 => format!("{waiting}; it has failed soon after its last return, which doubles the wait"),
        count => {
            format!(
                "{waiting}; it has failed soon after its last {count} returns, and each doubles \
                 the wait"
            )
        }
    });
    if eligibility.quarantined {
        "quarantined: it has an open obligation".to_owned()
    } else if eligibility.drained {
        "drained by an operator".to_owned()
    } else if eligibility.forced {
        "forced by an operator".to_owned()
    } else if chosen && rule == Rule::AllDown {
        "answered by the all-down policy".to_owned()
    } else if scene.steer.readmitted.contains(&region) {
        describe_readmission(service, scene)
    } else if let Some(readiness) = describe_readiness(scene.grade(region), chosen) {
        readiness.to_owned()
    } else if let Some(limit) = service.steering.forgive
        && scene.steer.outages.is_brief(region)
        && !eligibility.held
    {
        format!(
            "out until it is fit again; it returns without a wait if the outage lasts at most {}",
            show_span(limit)
        )
    } else if let Some(waiting) = waiting {
        waiting
    } else if chosen {
        let by_weight = matches!(rule, Rule::Policy { dialled: false, .. });
        match zeros {
            Some(1..) if by_weight => "chosen as the last resort: its weight is 0".to_owned(),
            _ => "chosen".to_owned(),
        }
    } else if scene
        .dial
        .is_some_and(|dial| dial.share(scene.regions.name(region)) == 0)
    {
        "dialled to 0".to_owned()
    } else {
        let first = preferred.join(", ");
        match zeros {
            None => "fit, but the policy does not send these clients there".to_owned(),
            Some(0) => format!("fit, but {first} comes first"),
            Some(_) => format!("fit, but its weight is 0: {first} comes first"),
        }
    }
}

fn describe_readiness(grade: Grade, chosen: bool) -> Option<&'static str> {
    match (grade, chosen) {
        (Grade::Remembered, false) => {
            Some("it gets no new clients while another region is known to be ready")
        }
        (Grade::Silent, true) => {
            Some("chosen, because it was fit until this site was cut off from it")
        }
        (Grade::Silent, false) => Some("it was fit until this site was cut off from it"),
        (Grade::Ipv4Only, true) => Some("chosen, because it works over IPv4"),
        (Grade::Unconfirmed, false) => {
            Some("it returns once its cluster confirms that it is ready")
        }
        (Grade::Unconfirmed | Grade::Unready, true) => {
            Some("chosen, because no region is known to be ready")
        }
        _ => None,
    }
}

fn describe_readmission(service: &Service, scene: &Scene<'_>) -> String {
    let weight = weights(service, scene.regions);
    let members = service
        .regions
        .iter()
        .filter(|id| scene.members.get(id).is_none_or(Membership::is_in));
    let percent = members.map(&weight).sum::<u64>() * 100
        / service.regions.iter().map(&weight).sum::<u64>().max(1);
    let floor = service.steering.floor.unwrap_or_default();
    format!(
        "re-admitted: only {percent} % of the service is in healthy regions, and serve_at_least is \
         {floor} %"
    )
}
