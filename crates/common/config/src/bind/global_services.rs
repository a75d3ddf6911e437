//! `global_services`, and the policies of the objects that it admits.

use std::collections::BTreeMap;
use std::net::IpAddr;

use pointsman_base::{Diagnostics, Prefix, RegionId, Severity, SourceSpan, SourceText};
use pointsman_wire::Name;

use super::policies::Bound;
use super::services::DEFAULT_FAILBACK_AFTER;
use super::{Binder, Environment};
use crate::model::{
    AllDown, Claim, Config, Failback, GlobalServices, Objectives, Records, Service, SharedGateway,
    Steering, SwitchedBy, ZoneFile,
};
use crate::read::{Entries, Placed, read};
use crate::spec;
use crate::yaml::{Key, Node, Value};

impl Binder<'_> {
    pub(super) fn global_services(
        &mut self,
        spec: &Placed<spec::GlobalServices>,
        zones: &[ZoneFile],
    ) -> GlobalServices {
        let mut regions: Vec<RegionId> = match &spec.regions {
            Some(names) => names.iter().filter_map(|name| self.region(name)).collect(),
            None => self
                .regions
                .iter()
                .filter(|(_, it)| it.kubernetes.is_some())
                .map(|(id, _)| id)
                .collect(),
        };

        regions.sort_unstable();
        regions.dedup();
        if regions.is_empty() {
            self.diagnostics
                .error(&spec.place, "`global_services` has no region to watch")
                .help("give the regions `kubernetes: {kubeconfig: …}`");
        }

        for region in &regions {
            let name = self.regions.name(*region);
            let region = &self.regions[*region];
            if region.kubernetes.is_none() {
                self.diagnostics
                    .error(
                        &spec.place,
                        format!("region `{name}` has no Kubernetes cluster to watch"),
                    )
                    .help(
                        "give it `kubernetes: {kubeconfig: …}`, or leave it out of \
                         `global_services.regions`",
                    );
            } else if region.layers.is_empty() {
                self.diagnostics
                    .error(
                        &region.place,
                        format!(
                            "region `{name}` is watched for `global_services`, but has no checks"
                        ),
                    )
                    .help(
                        "an unreachable API server moves no traffic, so only `layers` can show \
                         that the region is lost",
                    );
            }
        }

        for (name, _) in spec.public_addresses.iter() {
            if self
                .region(name)
                .is_some_and(|region| !regions.contains(&region))
            {
                self.diagnostics
                    .warn(
                        &name.place,
                        format!(
                            "region `{}` is not watched, so these addresses are not used",
                            name.value
                        ),
                    )
                    .help("add it to `global_services.regions`, or remove the addresses");
            }
        }

        let gateways = spec.gateways.iter();
        let public = spec.public_addresses.iter();
        GlobalServices {
            regions,
            gateways: gateways
                .map(|(name, it)| (name.value.clone(), self.shared_gateway(it)))
                .collect(),
            public_addresses: public
                .map(|(name, it)| (name.value.clone(), self.public_addresses(it)))
                .collect(),
            claims: spec
                .claims
                .iter()
                .map(|claim| self.namespace_claim(claim, zones))
                .collect(),
            per_namespace_max: self.within(&spec.per_namespace_max, 1..=100_000, 100),
        }
    }

    fn shared_gateway(&mut self, spec: &spec::SharedGateway) -> SharedGateway {
        let (namespace, service) = spec.service.split_once('/').unwrap_or_default();
        if [namespace, service]
            .into_iter()
            .any(|part| part.is_empty() || !is_label(part))
        {
            self.diagnostics
                .error(
                    &spec.service.place,
                    format!("`{}` cannot name a Service", spec.service.value),
                )
                .help("write NAMESPACE/NAME, such as `istio-system/istio-ingressgateway`");
        }

        let users = self.namespaces(&spec.namespaces);
        SharedGateway {
            namespace: namespace.to_owned(),
            service: service.to_owned(),
            users,
        }
    }

    fn public_addresses(
        &mut self,
        spec: &Entries<Vec<Placed<String>>>,
    ) -> BTreeMap<Prefix, Vec<IpAddr>> {
        let mut networks = BTreeMap::new();
        for (private, public) in spec.iter() {
            let mut error = |text: &Placed<String>, what: &str| {
                self.diagnostics
                    .error(&text.place, format!("`{}` {what}", text.value))
                    .help(
                        "write it like `10.0.0.5: [203.0.113.5]` or `10.0.0.0/24: [203.0.113.5]`",
                    );
            };

            let parsed = public.iter().map(|it| {
                it.parse::<IpAddr>()
                    .map_err(|_| error(it, "is not an IP address"))
            });
            let addresses: Vec<_> = parsed.flatten().collect();
            match private
                .parse()
                .map(Prefix::host)
                .or_else(|_| private.parse::<Prefix>())
            {
                Err(_) => error(private, "is neither an IP address nor a network"),
                Ok(_) if public.is_empty() => error(private, "has no public address"),
                Ok(network) if networks.contains_key(&network) => error(private, "is listed twice"),
                Ok(network) => drop(networks.insert(network, addresses)),
            }
        }

        networks
    }

    fn namespaces(&mut self, names: &[Placed<String>]) -> Vec<String> {
        for name in names
            .iter()
            .filter(|name| name.value != "*" && !is_label(&name.value))
        {
            self.diagnostics
                .error(
                    &name.place,
                    format!("`{}` cannot name a namespace", name.value),
                )
                .help("use lower-case letters, digits and `-`, or \"*\" for every namespace");
        }
        names.iter().map(|name| name.value.clone()).collect()
    }

    fn namespace_claim(&mut self, claim: &spec::Claim, zones: &[ZoneFile]) -> Claim {
        for name in &claim.names {
            self.check_claimed_name(name, zones);
        }
        Claim {
            namespaces: self.namespaces(&claim.namespaces),
            names: claim.names.iter().map(|name| name.value.clone()).collect(),
        }
    }

    fn check_claimed_name(&mut self, name: &Placed<Name>, zones: &[ZoneFile]) {
        let above = zones
            .iter()
            .filter(|zone| name.value.is_at_or_under(&zone.name));
        let Some(own) = above.max_by_key(|zone| zone.name.as_wire().len()) else {
            self.diagnostics
                .error(
                    &name.place,
                    format!("{} is in none of the zones", name.value),
                )
                .help("add its zone under `zones:`");
            return;
        };

        let parent = if name.value.is_wildcard() {
            name.value.parent()
        } else {
            None
        };
        let below = zones.iter().filter(|zone| {
            zone.name != own.name
                && parent
                    .as_ref()
                    .is_some_and(|parent| zone.name.is_at_or_under(parent))
        });
        for zone in below
            .chain([own])
            .filter(|zone| !zone.transfer.allow.is_empty())
        {
            if self.zones_without_dynamic_names.contains(&zone.name) {
                let message = format!(
                    "objects can add names to {}: set what its secondary servers get",
                    zone.name
                );
                self.diagnostics
                    .error(&name.place, message)
                    .help("set the zone's `transfer.dynamic_names`");
            }
        }
    }
}

pub(super) fn is_label(text: &str) -> bool {
    text.bytes()
        .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
}

/// Reads the `policy`, `ttl` and `failbackAfter` of an object into a service without names and
/// addresses. No other key is read, so an object cannot name a program, a secret or an address to
/// probe.
///
/// # Errors
/// The first error, with its field.
pub fn declared_service(config: &Config, routing: &serde_json::Value) -> Result<Service, String> {
    let environment = Environment {
        directory: "/".into(),
        state: None,
        runtime: None,
        processors: 1,
        site: None,
    };
    let tree = node(routing);
    let mut diagnostics = Diagnostics::default();
    let mut is_in_policy = false;
    let service = read::<spec::DeclaredRouting>(&tree, &mut diagnostics).and_then(|spec| {
        let mut binder = Binder::new(&tree, &environment, &mut diagnostics);
        binder.regions = config.regions.clone();
        let errors_before = binder.diagnostics.errors();
        let bound = binder.policy(&spec.policy);
        is_in_policy = errors_before == 0 && binder.diagnostics.errors() > 0;
        let Bound {
            policy,
            rules,
            nearest,
        } = bound?;
        let regions = policy.regions();
        let after = spec
            .failback_after
            .map_or(DEFAULT_FAILBACK_AFTER, |after| after.0);
        Some(Service {
            names: Vec::new(),
            publish: Default::default(),
            answers: regions
                .iter()
                .map(|region| (*region, Records::default()))
                .collect(),
            policy,
            regions,
            rules,
            nearest,
            ecs: true,
            salt: 0,
            switched_by: SwitchedBy::Health,
            aliases: BTreeMap::new(),
            pools: Default::default(),
            layers: BTreeMap::new(),
            ttl: binder.ttl(spec.ttl.as_ref()),
            all_down: AllDown::ServeAll,
            failback: Failback::Auto { after },
            steering: Steering {
                forgive: spec.failback_after.is_none().then_some(Steering::FORGIVE),
                ..Steering::default()
            },
            objectives: Objectives::default(),
            digest: None,
            place: tree.place.clone(),
        })
    });
    let Some(error) = diagnostics.iter().find(|it| it.severity == Severity::Error) else {
        return service.ok_or_else(|| "the policy cannot be read".to_owned());
    };
    if !is_in_policy {
        return Err(format!("in `ttl` or `failbackAfter`: {}", error.message));
    }

    // The hints about regions are for those who edit the file.
    let regions: Vec<&str> = config.regions.names().collect();
    Err(format!(
        "in `policy`: {} (regions: {})",
        error.message,
        regions.join(", ")
    ))
}

fn node(json: &serde_json::Value) -> Node {
    use serde_json::Value as Json;
    let place = |text: &str| SourceSpan::whole(&SourceText::new("GlobalService", text));
    let value = match json {
        Json::Null => Value::Null,
        Json::Bool(value) => Value::Bool(*value),
        Json::Number(number) => number.as_i64().map_or_else(
            || Value::Float(number.as_f64().unwrap_or_default()),
            Value::Int,
        ),
        Json::String(text) => {
            return Node {
                place: place(text),
                value: Value::Text(text.clone()),
            };
        }
        Json::Array(items) => Value::List(items.iter().map(node).collect()),
        Json::Object(entries) => Value::Map(
            entries
                .iter()
                .map(|(key, it)| {
                    (
                        Key {
                            place: place(key),
                            text: key.clone(),
                        },
                        node(it),
                    )
                })
                .collect(),
        ),
    };

    Node {
        place: place(&json.to_string()),
        value,
    }
}
