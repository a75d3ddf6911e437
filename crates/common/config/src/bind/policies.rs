//! Reads policies, which may be nested, into [`Policy`].

use std::collections::HashSet;

use pointsman_base::{RegionId, SourceSpan};

use super::{Binder, countries};
use crate::location::Location;
use crate::policy::{Country, Fastest, GeoPolicy, GeoRule, Policy, Sticky, StickyPrefix, Who};
use crate::read::{Placed, read};
use crate::spec;
use crate::yaml::{Node, Value};

/// How deep policies may be nested.
const DEPTH_MAX: usize = 8;
/// How many parts a service's policy may have, nested ones included.
const PARTS_MAX: usize = 1000;
/// Every policy's name in a configuration.
const POLICIES: [&str; 8] = [
    "failover", "weighted", "all", "several", "geo", "nearest", "fastest", "sticky",
];
const WEIGHT_MAX: u32 = 1_000_000;
/// How many parts a `sticky` policy may have: buckets refer to them by a number of eight bits.
const STICKY_MAX: usize = 255;

/// What has been read of one service's policy so far.
#[derive(Default)]
struct Extent {
    depth: usize,
    parts: usize,
    rules: Vec<(Who, SourceSpan)>,
    nearest: Vec<SourceSpan>,
}

/// A policy that has been read.
pub(super) struct Bound {
    pub(super) policy: Policy,
    /// What its `geo` rules match clients by, and where each rule is in the file.
    pub(super) rules: Vec<(Who, SourceSpan)>,
    /// Where it uses `nearest`.
    pub(super) nearest: Vec<SourceSpan>,
}

/// `70%` is a weight of 70: weights are shares of their sum.
fn without_percent(node: &Node) -> Node {
    let value = match &node.value {
        Value::Text(text) => Value::Text(text.trim_end_matches('%').trim_end().to_owned()),
        other => other.clone(),
    };
    Node {
        place: node.place.clone(),
        value,
    }
}

impl Binder<'_> {
    /// The policy of a service. `None` if it names no region that exists.
    pub(super) fn policy(&mut self, node: &Node) -> Option<Bound> {
        let mut extent = Extent::default();
        let errors_before = self.diagnostics.errors();
        let policy = self.part(node, &mut extent);
        if extent.parts > PARTS_MAX {
            self.diagnostics.error(
                &node.place,
                format!("the policy has more than {PARTS_MAX} parts"),
            );
        }

        let policy = policy.filter(|policy| !policy.regions().is_empty());
        if policy.is_none() && self.diagnostics.errors() == errors_before {
            self.diagnostics
                .error(&node.place, "the policy names no region that exists");
        }

        let Extent { rules, nearest, .. } = extent;
        policy.map(|policy| Bound {
            policy,
            rules,
            nearest,
        })
    }

    /// A region's name, or a policy.
    fn part(&mut self, node: &Node, extent: &mut Extent) -> Option<Policy> {
        extent.parts += 1;
        if extent.parts > PARTS_MAX {
            return None;
        }

        if let Value::Text(name) = &node.value {
            let is_region = self.regions.id(name).is_some();
            if !is_region && POLICIES.contains(&name.as_str()) {
                self.diagnostics
                    .error(
                        &node.place,
                        format!("`{name}` does not say which regions it chooses from"),
                    )
                    .help("as in `failover: [eu-west, us-east]`");
                return None;
            }

            let name = Placed {
                value: name.clone(),
                place: node.place.clone(),
            };
            return self.region(&name).map(Policy::Region);
        }

        if extent.depth == DEPTH_MAX {
            self.diagnostics
                .error(
                    &node.place,
                    format!("policies are nested more than {DEPTH_MAX} levels deep"),
                )
                .help("flatten the policy: a `failover` inside a `failover` can be one list");
            return None;
        }

        extent.depth += 1;
        let errors_before = self.diagnostics.errors();
        let policy = read::<spec::Policy>(node, self.diagnostics)
            .and_then(|spec| self.made_of(spec, node, extent));
        extent.depth -= 1;

        // A part without regions would leave some clients without an answer, however fit the other
        // parts are.
        if let Some(empty) = policy.as_ref().filter(|policy| policy.regions().is_empty())
            && self.diagnostics.errors() == errors_before
        {
            self.diagnostics
                .error(
                    &node.place,
                    format!(
                        "this `{}` names no region: it could never answer",
                        empty.as_str()
                    ),
                )
                .help("list at least one region, or leave the whole part out");
        }

        policy
    }

    fn made_of(&mut self, spec: spec::Policy, node: &Node, extent: &mut Extent) -> Option<Policy> {
        Some(match spec {
            spec::Policy::Failover(parts) => Policy::Failover(self.parts(&parts, extent)),
            spec::Policy::All(parts) => {
                let parts = self.parts(&parts, extent);
                if let Some(drawn) = parts.iter().find_map(first_random_policy) {
                    self.diagnostics
                        .error(
                            &node.place,
                            format!("`all` cannot contain `{drawn}`, which picks one region"),
                        )
                        .help(format!("swap the nesting: put `all` inside `{drawn}`"));
                }

                Policy::All(parts)
            }
            spec::Policy::Several(several) => self.several(several, extent)?,
            spec::Policy::Weighted(shares) => Policy::Weighted(
                self.shares(&shares, false, extent)
                    .into_iter()
                    .map(|(w, _, p)| (w, p))
                    .collect(),
            ),
            spec::Policy::Nearest(names) => {
                extent.nearest.push(node.place.clone());
                Policy::Nearest(self.regions_with_locations(&names, "nearest"))
            }
            spec::Policy::Fastest(names) => {
                let regions = self.regions_with_locations(&names, "fastest");
                let names = regions
                    .iter()
                    .map(|(region, _)| self.regions.name(*region).to_string())
                    .collect();
                Policy::Fastest(Fastest { regions, names })
            }
            spec::Policy::Geo(geo) => Policy::Geo(self.by_place(geo, extent)?),
            spec::Policy::Sticky(sticky) => Policy::Sticky(self.sticky(sticky, node, extent)),
        })
    }

    /// The regions of a policy that measures distances, with their locations.
    fn regions_with_locations(
        &mut self,
        names: &[Placed<String>],
        policy: &str,
    ) -> Vec<(RegionId, Location)> {
        let regions = self.region_list(names);
        let located = regions.into_iter().filter_map(|(region, place)| {
            let location = self.regions[region].location;
            if location.is_none() {
                let name = self.regions.name(region).clone();
                self.diagnostics
                    .error(
                        &place,
                        format!("region `{name}` has no location, which `{policy}` needs"),
                    )
                    .help("give the region a `location: {latitude: …, longitude: …}`");
            }

            Some((region, location?))
        });
        located.collect()
    }

    fn several(&mut self, several: spec::Several, extent: &mut Extent) -> Option<Policy> {
        let spec::Several { count, of: node } = several;
        let of = self.part(&node, extent)?;
        let regions = of.regions().len();
        if let Some(inner) = unfit_for_several(&of) {
            self.diagnostics
                .error(&node.place, format!("`several` cannot contain `{inner}`"))
                .help("`several` accepts `failover`, `nearest`, `fastest`, `weighted` and `geo`");
        } else if count.value < 2 {
            self.diagnostics
                .error(
                    &count.place,
                    format!(
                        "`several` needs a `count` of at least 2, not {}",
                        count.value
                    ),
                )
                .help("for one region, write its policy alone");
        } else if regions < usize::from(count.value) {
            let message = format!(
                "`count` is {}, but the policy has only {regions} regions",
                count.value
            );
            self.diagnostics
                .error(&count.place, message)
                .help("lower `count`, or list more regions");
        }

        Some(Policy::Several {
            count: count.value.into(),
            of: Box::new(of),
        })
    }

    fn parts(&mut self, nodes: &[Node], extent: &mut Extent) -> Vec<Policy> {
        let mut parts = Vec::new();
        for node in nodes {
            let Some(part) = self.part(node, extent) else {
                continue;
            };
            match part {
                Policy::Region(region) if parts.contains(&part) => {
                    let name = self.regions.name(region).clone();
                    self.diagnostics
                        .error(&node.place, format!("region `{name}` is named twice"));
                }
                part => parts.push(part),
            }
        }

        parts
    }

    fn region_list(&mut self, names: &[Placed<String>]) -> Vec<(RegionId, SourceSpan)> {
        let mut regions: Vec<(RegionId, SourceSpan)> = Vec::new();
        for name in names {
            let Some(region) = self.region(name) else {
                continue;
            };
            if regions.iter().any(|(there, _)| *there == region) {
                self.diagnostics.error(
                    &name.place,
                    format!("region `{}` is named twice", name.value),
                );
            } else {
                regions.push((region, name.place.clone()));
            }
        }

        regions
    }

    /// Reads `{region: weight}` or a list of `{weight: …, to: …}`; with `bare`, also a list of
    /// parts of equal weight. Returns the weight, the name and the policy of each part.
    fn shares(
        &mut self,
        node: &Node,
        bare: bool,
        extent: &mut Extent,
    ) -> Vec<(u32, String, Policy)> {
        let mut shares: Vec<(u32, String, Policy)> = Vec::new();
        let mut take = |binder: &mut Self, weight: Option<Placed<u32>>, part: &Node| {
            if let Some(weight) = weight.as_ref().filter(|weight| weight.value > WEIGHT_MAX) {
                binder
                    .diagnostics
                    .error(&weight.place, format!("a weight is at most {WEIGHT_MAX}"));
            }

            let Some(policy) = binder.part(part, extent) else {
                return;
            };

            let name = policy.text(&|region| binder.regions.name(region));
            if shares.iter().any(|(_, there, _)| *there == name) {
                binder
                    .diagnostics
                    .error(&part.place, format!("`{name}` is listed twice"));
                return;
            }

            shares.push((weight.map_or(1, |weight| weight.value), name, policy));
        };

        match &node.value {
            Value::Map(entries) => {
                for (key, weight) in entries {
                    let name = Node {
                        place: key.place.clone(),
                        value: Value::Text(key.text.clone()),
                    };
                    let Some(weight) =
                        read::<Placed<u32>>(&without_percent(weight), self.diagnostics)
                    else {
                        continue;
                    };

                    take(self, Some(weight), &name);
                }
            }
            Value::List(items) => {
                for item in items {
                    let is_share = item.get("to").is_some() || item.get("weight").is_some();
                    if bare && !is_share {
                        take(self, None, item);
                    } else if let Some(share) = read::<spec::Share>(item, self.diagnostics) {
                        take(self, Some(share.weight), &share.to);
                    }
                }
            }
            other => {
                let message = format!("expected weights, found {}", other.kind());
                self.diagnostics
                    .error(&node.place, message)
                    .help("write `{eu-west: 70, us-east: 30}` or `[{weight: 70, to: …}, …]`");
            }
        }

        if !shares.is_empty() && shares.iter().all(|(weight, ..)| *weight == 0) {
            self.diagnostics.error(
                &node.place,
                "all weights are 0: nothing could ever be chosen",
            );
        }

        shares
    }

    fn by_place(&mut self, geo: spec::GeoPolicy, extent: &mut Extent) -> Option<GeoPolicy> {
        let mut rules = Vec::new();
        let mut seen = HashSet::new();
        if geo.rules.value.is_empty() {
            self.diagnostics
                .error(
                    &geo.rules.place,
                    "no rules: everybody would get the default",
                )
                .help(
                    "write the default's policy instead, or add a rule such as `{countries: [DE], \
                     to: …}`",
                );
        }

        for rule in geo.rules.value {
            let who = self.who(&rule, &mut seen);
            extent
                .rules
                .extend(who.iter().map(|who| (who.clone(), rule.place.clone())));
            let to = self.part(&rule.value.to, extent);
            rules.extend(who.zip(to).map(|(who, to)| GeoRule { who, to }));
        }

        let default = Box::new(self.part(&geo.default, extent)?);
        Some(GeoPolicy { rules, default })
    }

    fn who(&mut self, rule: &Placed<spec::GeoRule>, seen: &mut HashSet<String>) -> Option<Who> {
        let spec::GeoRule {
            networks,
            asns,
            countries,
            continents,
            ..
        } = &rule.value;
        let given = [
            networks.is_some(),
            asns.is_some(),
            countries.is_some(),
            continents.is_some(),
        ];
        if given.iter().filter(|given| **given).count() != 1 {
            self.diagnostics
                .error(
                    &rule.place,
                    "a rule must have exactly one of `networks`, `asns`, `countries` and \
                     `continents`",
                )
                .help("write a separate rule for each; the most specific rule is tried first");
            return None;
        }

        let errors_before = self.diagnostics.errors();
        let who = if let Some(labels) = networks {
            Who::Networks(self.each_once(labels, "network", seen, |label| Ok(label.to_owned())))
        } else if let Some(numbers) = asns {
            Who::Asns(self.each_once(numbers, "AS", seen, |number| Ok(*number)))
        } else if let Some(texts) = countries {
            self.warn_of_unknown_countries(texts);
            Who::Countries(self.each_once(texts, "country", seen, parse_country))
        } else {
            let texts = continents.as_deref().unwrap_or_default();
            Who::Continents(self.each_once(texts, "continent", seen, parse_continent))
        };

        let is_empty = match &who {
            Who::Networks(list) => list.is_empty(),
            Who::Asns(list) => list.is_empty(),
            Who::Countries(list) => list.is_empty(),
            Who::Continents(list) => list.is_empty(),
        };
        if is_empty && self.diagnostics.errors() == errors_before {
            let condition = who.to_string();
            self.diagnostics
                .error(
                    &rule.place,
                    format!(
                        "`{}` is empty: the rule never matches",
                        condition.trim_end()
                    ),
                )
                .help("list the clients that the rule applies to, or remove the rule");
        }

        (!is_empty).then_some(who)
    }

    /// Warns of unknown country codes. They are not errors, because codes are assigned and
    /// withdrawn, and the geo database may be more recent.
    fn warn_of_unknown_countries(&mut self, texts: &[Placed<String>]) {
        for text in texts {
            let Ok(Country { code, .. }) = parse_country(&text.value) else {
                continue;
            };
            let Err(meant) = countries::validate(code) else {
                continue;
            };

            let code = code.escape_ascii();
            let warning = self.diagnostics.warn(
                &text.place,
                format!("`{code}` is not an ISO 3166 country code"),
            );
            warning.maybe_help(meant.map(|meant| format!("did you mean `{meant}`?")));
        }
    }

    fn each_once<T: std::fmt::Display, V>(
        &mut self,
        texts: &[Placed<T>],
        kind: &str,
        seen: &mut HashSet<String>,
        parse: impl Fn(&T) -> Result<V, String>,
    ) -> Vec<V> {
        let mut values = Vec::new();
        for text in texts {
            match parse(&text.value) {
                Ok(_) if !seen.insert(format!("{kind} {}", text.value)) => {
                    let message = format!("{kind} {} is in another rule already", text.value);
                    self.diagnostics
                        .error(&text.place, message)
                        .help("the first rule would always win");
                }
                Ok(value) => values.push(value),
                Err(why) => drop(self.diagnostics.error(&text.place, why)),
            }
        }

        values
    }

    fn sticky(&mut self, sticky: spec::Sticky, node: &Node, extent: &mut Extent) -> Sticky {
        let mut among = self.shares(&sticky.among, true, extent);
        if among.len() > STICKY_MAX {
            self.diagnostics.error(
                &node.place,
                format!("`sticky` has more than {STICKY_MAX} parts"),
            );
            among.truncate(STICKY_MAX);
        }

        let mut prefix = StickyPrefix::default();
        if let Some(given) = sticky.prefix {
            for (bits, given, max) in [
                (&mut prefix.ipv4, given.ipv4, 32),
                (&mut prefix.ipv6, given.ipv6, 128),
            ] {
                let Some(given) = given else { continue };
                if (1..=max).contains(&given.value) {
                    *bits = given.value;
                } else {
                    let message = format!("/{} is not between /1 and /{max}", given.value);
                    self.diagnostics.error(&given.place, message);
                }
            }
        }

        Sticky {
            among,
            prefix,
            salt: sticky.salt,
        }
    }
}

/// The kind of the first nested policy that determines how many regions are answered together, or
/// that binds clients to a region.
fn unfit_for_several(policy: &Policy) -> Option<&'static str> {
    match policy {
        Policy::All(_) | Policy::Several { .. } | Policy::Sticky(_) => Some(policy.as_str()),
        Policy::Region(_)
        | Policy::Failover(_)
        | Policy::Weighted(_)
        | Policy::Geo(_)
        | Policy::Nearest(_)
        | Policy::Fastest(_) => policy.parts().find_map(unfit_for_several),
    }
}

/// The kind of the first nested policy that chooses at random.
fn first_random_policy(policy: &Policy) -> Option<&'static str> {
    match policy {
        Policy::Weighted(_) | Policy::Sticky(_) => Some(policy.as_str()),
        Policy::Region(_)
        | Policy::Failover(_)
        | Policy::All(_)
        | Policy::Several { .. }
        | Policy::Geo(_)
        | Policy::Nearest(_)
        | Policy::Fastest(_) => policy.parts().find_map(first_random_policy),
    }
}

fn parse_country(text: &String) -> Result<Country, String> {
    let (code, part) = match text.split_once('-') {
        Some((code, part)) => (code, Some(part)),
        None => (text.as_str(), None),
    };
    let is_upper = |text: &str| {
        text.bytes()
            .all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit())
    };
    let part_fits = part.is_none_or(|part| (1..=3).contains(&part.len()) && is_upper(part));
    match <[u8; 2]>::try_from(code.as_bytes()) {
        Ok(code) if code.iter().all(u8::is_ascii_uppercase) && part_fits => Ok(Country {
            code,
            part: part.map(str::to_owned),
        }),
        _ => Err(format!(
            "`{text}` is not a country (ISO 3166, as in DE or US-CA)"
        )),
    }
}

fn parse_continent(text: &String) -> Result<[u8; 2], String> {
    const CONTINENTS: [&str; 7] = ["AF", "AN", "AS", "EU", "NA", "OC", "SA"];
    match <[u8; 2]>::try_from(text.as_bytes()) {
        Ok(code) if CONTINENTS.contains(&text.as_str()) => Ok(code),
        _ => Err(format!(
            "`{text}` is not a continent: one of {}",
            CONTINENTS.join(", ")
        )),
    }
}

#[cfg(test)]
mod tests {
    use pointsman_base::SourceText;

    use crate::{Environment, parse};

    /// All messages about a service with this policy.
    fn messages(policy: &str) -> String {
        let environment = Environment {
            directory: "/etc/x".into(),
            state: None,
            runtime: None,
            processors: 1,
            site: None,
        };
        let text = format!(
            "\
version: 1
mode: answer
site: {{name: a}}
listen: {{dns: [\"127.0.0.1:53\"]}}
regions: {{eu: {{layers: {{reach: [{{tcp: {{address: \"127.0.0.1:1\"}}}}]}}}}}}
zones: [{{name: x.test, file: x.zone}}]
services:
  s: {{names: [s.x.test], policy: {policy}, answers: {{eu: {{a: [192.0.2.1]}}}}}}
"
        );
        let diagnostics = parse(&SourceText::new("c.yaml", text), &environment)
            .map_or_else(|diagnostics| diagnostics, |(_, warnings)| warnings);
        diagnostics.render(false)
    }

    #[test]
    fn no_part_may_be_empty() {
        for (policy, message, underlined) in [
            (
                "{failover: [eu, {failover: []}]}",
                "this `failover` names no region",
                "{failover: []}",
            ),
            (
                "{failover: [eu, {sticky: {among: []}}]}",
                "this `sticky` names no region",
                "{sticky:",
            ),
            (
                "{failover: [eu, {nearest: []}]}",
                "this `nearest` names no region",
                "{nearest: []}",
            ),
            (
                "{geo: {rules: [{countries: [DE], to: eu}], default: {failover: []}}}",
                "this `failover` names no region",
                "{failover: []}",
            ),
            (
                "{weighted: [{weight: 50, to: eu}, {weight: 50, to: {failover: []}}]}",
                "this `failover` names no region",
                "{failover: []}",
            ),
            (
                "{geo: {rules: [{countries: [], to: eu}], default: eu}}",
                "`countries` is empty",
                "{countries: []",
            ),
            (
                "{sticky: {among: []}}",
                "this `sticky` names no region",
                "{sticky:",
            ),
        ] {
            let messages = messages(policy);
            assert!(
                messages.starts_with("error: ") && messages.contains(message),
                "{policy}: {messages}"
            );
            assert_eq!(
                messages.matches("error: ").count(),
                1,
                "the parts around it are not to blame: {messages}"
            );
            let line = messages
                .lines()
                .find(|line| line.contains("policy: "))
                .unwrap();
            let marks = messages.lines().find(|line| line.contains('^')).unwrap();
            let at = marks.find('^').unwrap();
            assert!(line[at..].starts_with(underlined), "{policy}: {messages}");
        }
        assert_eq!(messages("{failover: [eu]}"), "");
    }
}
