//! Reads one service's answer from the frames up to a time.

use std::collections::BTreeMap;

use pointsman_base::{Index as _, Prefix};
use pointsman_decide::Setup;
use pointsman_decide::recording::Maps;
use pointsman_policy::UNKNOWN;
use pointsman_store_protocol::frame::{Body, Decision, Definition, Frame, Site};
use pointsman_wire::Name;

use super::responses::Responder;
use super::view::{Caveat, Clients, PastAnswer, PastOutcome, PastRegion};

/// What an operator asks about.
#[derive(Clone, Debug)]
pub struct Question {
    /// A service, or one of its DNS names.
    pub name: String,
    /// The client's address or subnet.
    pub client: Option<Prefix>,
}

/// The answer after these frames, the first of which is whole; `None` if no service had that name.
/// `setup`: the current one, which can locate the client only if its geo data and the policy are
/// the same as then.
///
/// # Errors
/// Why a frame cannot be read.
pub fn replay(
    frames: &[Frame],
    question: &Question,
    setup: &Setup,
) -> Result<Option<PastAnswer>, String> {
    let mut site = Site::default();
    let mut definitions = BTreeMap::new();
    let mut decisions = Vec::new();
    let mut ttls = Vec::new();
    for frame in frames.iter().filter(|frame| !frame.body.is_empty()) {
        let body: Body = serde_json::from_str(&frame.body)
            .map_err(|why| format!("the answers of {} cannot be read: {why}", frame.at))?;
        site = body.site.unwrap_or(site);
        for number in &body.removed {
            definitions.remove(number);
        }

        definitions.extend(body.defined);
        decisions.extend(body.decisions);
        ttls.extend(body.ttls);
    }

    let Some((number, definition, mut caveats)) = find(&definitions, &question.name) else {
        return Ok(None);
    };

    let decision = decisions
        .iter()
        .rfind(|(_, numbers)| numbers.contains(number));
    let ttl = ttls.iter().rfind(|(_, numbers)| numbers.contains(number));
    let Some(((decision, _), (ttl, _))) = decision.zip(ttl) else {
        return Err(format!(
            "the answers of `{}` are incomplete",
            definition.service
        ));
    };

    let class = question
        .client
        .and_then(|client| class_of(&client, definition, decision, setup));
    if question.client.is_some() && class.is_none() {
        caveats.push(Caveat::LocationUnknown);
    }

    let outcomes = outcomes(
        &Responder {
            site: &site,
            definition,
            client: question.client,
        },
        decision,
        class,
    );
    Ok(Some(PastAnswer {
        service: definition.service.clone(),
        names: definition.names.clone(),
        policy: definition.policy.clone(),
        ttl: *ttl,
        regions: regions(&site, definition, decision, &outcomes),
        outcomes,
        dial: decision.dial.clone(),
        blind: site.blind,
        caveats,
        causes: Vec::new(),
    }))
}

/// The service that had a DNS name, or that name itself, or the closest wildcard above the DNS
/// name.
fn find<'a>(
    definitions: &'a BTreeMap<u32, Definition>,
    asked: &str,
) -> Option<(u32, &'a Definition, Vec<Caveat>)> {
    let with_name = |name: &Name| {
        let name = name.to_string();
        let (number, definition) = definitions
            .iter()
            .find(|(_, it)| it.names.contains(&name))?;
        Some((
            *number,
            definition,
            caveats(definition, |other| other == name),
        ))
    };

    let name = Name::parse(asked).ok();
    let by_service = || {
        let (number, definition) = definitions.iter().find(|(_, it)| it.service == asked)?;
        Some((*number, definition, caveats(definition, |_| true)))
    };
    let by_wildcard = || {
        std::iter::successors(name.as_ref()?.parent(), Name::parent).find_map(|parent| {
            let wildcard = parent.child(b"*").ok()?;
            let (number, definition, mut caveats) = with_name(&wildcard)?;
            caveats.push(Caveat::Wildcard {
                name: wildcard.to_string(),
            });
            Some((number, definition, caveats))
        })
    };

    name.as_ref()
        .and_then(with_name)
        .or_else(by_service)
        .or_else(by_wildcard)
}

fn caveats(definition: &Definition, is_asked: impl Fn(&str) -> bool) -> Vec<Caveat> {
    let unserved = definition.unserved.iter().filter(|name| is_asked(name));
    let views = definition.views.iter().filter(|(name, _)| is_asked(name));
    let views = views.map(|(name, view)| Caveat::View {
        name: name.clone(),
        view: view.clone(),
    });
    unserved
        .map(|name| Caveat::Unserved { name: name.clone() })
        .chain(views)
        .collect()
}

/// The class that a client had; `None` if that cannot be known.
fn class_of(
    client: &Prefix,
    definition: &Definition,
    decision: &Decision,
    setup: &Setup,
) -> Option<u16> {
    if decision.classes.is_empty() {
        return Some(UNKNOWN);
    }

    let map = definition.map?;
    let mut maps = Maps::default();
    let same = setup
        .config
        .services
        .ids()
        .find(|id| maps.of(setup, *id) == Some(map))?;
    Some(setup.audiences[same.position()].class_of(client).number)
}

/// The outcome of a class, or without one all outcomes.
fn outcomes(
    responder: &Responder<'_>,
    decision: &Decision,
    class: Option<u16>,
) -> Vec<PastOutcome> {
    let position = |class: u16| {
        decision
            .classes
            .get(usize::from(class))
            .map_or(0, |it| usize::from(*it))
    };
    let each = decision
        .outcomes
        .iter()
        .enumerate()
        .filter_map(|(nth, (pick, rule))| {
            let clients = match class {
                Some(class) if position(class) == nth => Clients::Asked,
                Some(_) => return None,
                None if decision.classes.is_empty() => Clients::All,
                None if position(UNKNOWN) == nth => Clients::Unlocated,
                None => Clients::Located,
            };
            Some(PastOutcome {
                clients,
                rule: rule.clone(),
                responses: responder.responses(pick),
            })
        });
    each.collect()
}

fn regions(
    site: &Site,
    definition: &Definition,
    decision: &Decision,
    outcomes: &[PastOutcome],
) -> Vec<PastRegion> {
    let each = definition.records.iter().filter_map(|(position, _)| {
        let region = site.regions.get(*position)?;
        let mut responses = outcomes.iter().flat_map(|outcome| &outcome.responses);
        let own = decision.own.iter().find(|(other, _)| other == position);
        Some(PastRegion {
            region: region.name.clone(),
            answered: responses.any(|response| response.regions.contains(&region.name)),
            condition: region.condition.clone(),
            unmeasured: region.unmeasured,
            own_checks: own.map(|(_, condition)| condition.clone()),
            order: region.order.clone(),
            quarantined: region.quarantined,
            withdrawn: decision.out.contains(position),
            alias_gone: decision.gone.contains(position),
        })
    });
    each.collect()
}
