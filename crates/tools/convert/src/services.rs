//! Groups the dynamic records of zone files into services: one for each resource and TTL.

use std::collections::BTreeMap;

use pointsman_base::{Diagnostics, SourceSpan};
use pointsman_wire::Name;

use super::datacenters::Resources;
use super::error::Read;
use super::plan::{AllDown, Place, Plan};
use super::target::Target;

/// The longest TTL of a service.
const TTL_MAX: u32 = 7 * 86400;

/// Collects the services of a configuration.
pub struct Services<'c> {
    pub resources: &'c Resources<'c>,
    pub all: Vec<Service>,
    /// Names that are no longer answered, with the reasons.
    pub left_out: Diagnostics,
    known: BTreeMap<(String, u32, u32), Result<usize, String>>,
}

pub struct Service {
    /// What gdnsd calls it: `plugin!resource`.
    pub resource: String,
    pub names: Vec<Name>,
    pub policy: Plan,
    pub all_down: AllDown,
    /// The lowest and the highest TTL in seconds.
    pub ttl: (u32, u32),
    pub ecs: bool,
    /// Whether CNAME targets become aliases, because other regions of the service return addresses.
    pub by_alias: bool,
    pub notes: Diagnostics,
}

impl<'c> Services<'c> {
    pub fn new(resources: &'c Resources<'c>) -> Self {
        Self {
            resources,
            all: Vec::new(),
            left_out: Diagnostics::default(),
            known: BTreeMap::new(),
        }
    }

    /// Adds a name to the service of a resource. The inner error says why the name is left out.
    pub fn add(
        &mut self,
        owner: &Name,
        (plugin, resource): (&str, &str),
        (max, min): (u32, u32),
        place: &SourceSpan,
    ) -> Read<Result<(), String>> {
        let key = (format!("{plugin}!{resource}"), max, min);
        let known = match self.known.get(&key) {
            Some(known) => known.clone(),
            None => {
                let known = match self.service(plugin, resource, (min, max), place) {
                    Ok(service) => {
                        self.all.push(service);
                        Ok(self.all.len() - 1)
                    }
                    Err(why) if why.fatal() => return Err(why),
                    Err(why) => Err(why.to_string()),
                };

                self.known.insert(key.clone(), known.clone());
                known
            }
        };

        Ok(match known {
            Ok(number) => {
                self.all[number].names.push(owner.clone());
                Ok(())
            }
            Err(why) => {
                self.left_out
                    .warn(place, format!("{owner} is left out"))
                    .help(why.clone());
                Err(why)
            }
        })
    }

    fn service(
        &self,
        plugin: &str,
        resource: &str,
        ttl: (u32, u32),
        place: &SourceSpan,
    ) -> Read<Service> {
        let mut notes = Diagnostics::default();
        let answer = self.resources.answer(plugin, resource, place, &mut notes)?;
        let (policy, all_down) = answer.plan.finished();
        let is_cname = |place: &&Place| {
            place
                .answers
                .iter()
                .any(|target| matches!(target, Target::Name(_)))
        };
        let places = policy.places();
        let by_alias = places.iter().any(is_cname) && !places.iter().all(is_cname);
        if by_alias {
            notes
                .warn(
                    place,
                    "where gdnsd answers with a CNAME, Pointsman answers with the addresses of the \
                     CNAME's target",
                )
                .help("a service gives CNAMEs in all regions or in none");
        }

        let limited = (ttl.0.clamp(1, TTL_MAX), ttl.1.clamp(1, TTL_MAX));
        if limited != ttl {
            notes
                .warn(place, "the TTL of a service is between 1 s and 7 days")
                .help("no action is needed");
        }

        Ok(Service {
            resource: format!("{plugin}!{resource}"),
            names: Vec::new(),
            all_down,
            ttl: limited,
            ecs: answer.ecs,
            by_alias,
            notes,
            policy,
        })
    }
}
