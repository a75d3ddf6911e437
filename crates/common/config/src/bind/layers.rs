//! Layers: a list of checks that must all pass, or a mapping that says how many must.

use std::collections::BTreeMap;

use pointsman_base::{CheckId, RegionId, SourceSpan};

use super::Binder;
use crate::model::{Layer, LayerChecks, Layers, SelfCheck};
use crate::read::{Entries, Placed, read};
use crate::spec;
use crate::yaml::{Node, Value};

/// The highest weight of a check.
const WEIGHT_MAX: u32 = 1_000_000;

/// What a check applies to.
#[derive(Clone, Copy, Debug)]
pub(super) struct CheckScope<'a> {
    /// The service that the check belongs to; `None`: it decides on the whole region.
    pub(super) service: Option<&'a str>,
    /// The region; `None`: the check is an anchor of the site.
    pub(super) region: Option<RegionId>,
    /// The layer that the check is in.
    pub(super) layer: Layer,
}

/// How a layer counts its checks.
#[derive(Clone, Copy)]
enum Rule {
    All,
    Any,
    AtLeast,
    Weights,
}

/// How a check takes part in its layer.
#[derive(Clone, Debug, Default)]
pub(super) struct Part {
    pub(super) weight: Option<Placed<u32>>,
    pub(super) monitoring_only: bool,
}

impl Binder<'_> {
    /// The layers of a region, or of a service in a region.
    pub(super) fn layers(
        &mut self,
        service: Option<&str>,
        region: RegionId,
        spec: spec::Layers,
    ) -> Layers {
        let layers = [
            (Layer::Reach, spec.reach),
            (Layer::Service, spec.service),
            (Layer::Quorum, spec.quorum),
            (Layer::Replication, spec.replication),
        ];
        let mut bound = Layers::new();
        for (layer, node) in layers {
            let Some(node) = node else { continue };
            let checks = self.layer(
                CheckScope {
                    service,
                    region: Some(region),
                    layer,
                },
                &node,
            );
            if !checks.checks.is_empty() {
                bound.insert(layer, checks);
            }
        }

        bound
    }

    /// A service's own layers, region by region.
    pub(super) fn service_layers(
        &mut self,
        service: &Placed<String>,
        layers: Entries<spec::Layers>,
        regions: &[RegionId],
    ) -> BTreeMap<RegionId, Layers> {
        let mut bound = BTreeMap::new();
        for (name, spec) in layers.0 {
            let Some(region) = self.region(&name) else {
                continue;
            };

            if !regions.contains(&region) {
                self.diagnostics
                    .error(
                        &name.place,
                        format!("region `{}` is not in the policy", name.value),
                    )
                    .help("a service can have checks of its own only for regions in its policy");
                continue;
            }

            let layers = self.layers(Some(&service.value), region, spec);
            if layers.is_empty() {
                self.diagnostics.warn(
                    &name.place,
                    format!("no checks are given for `{}`", name.value),
                );
                continue;
            }

            bound.insert(region, layers);
        }

        bound
    }

    /// Reads the anchors, which show whether the site itself is blind.
    pub(super) fn self_check(&mut self, spec: Placed<spec::SelfCheck>) -> Option<SelfCheck> {
        let spec::SelfCheck {
            anchors: items,
            at_least,
        } = spec.value;
        let errors_before = self.diagnostics.errors();
        let scope = CheckScope {
            service: None,
            region: None,
            layer: Layer::Reach,
        };
        let mut anchors = Vec::new();
        for item in &items.value {
            let Some((check, part)) = self.check(scope, item) else {
                continue;
            };

            if part.weight.is_some() || part.monitoring_only {
                self.diagnostics.error(
                    &item.place,
                    "an anchor has neither `weight` nor `monitoring_only`",
                );
            }

            let name = self.check_name(scope, &check);
            match self.checks.push(&name, check) {
                Ok(id) => anchors.push(id),
                Err(_) => drop(self.diagnostics.error(&item.place, "too many checks")),
            }
        }

        let count = anchors.len() as u32;
        if self.diagnostics.errors() == errors_before && count == 0 {
            self.diagnostics
                .error(&items.place, "there are no anchors")
                .help(
                    "list targets that are independent of your regions, such as public resolvers",
                );
        }

        let wanted = at_least
            .as_ref()
            .map_or(count / 2 + 1, |at_least| at_least.value);
        if let Some(at_least) = at_least
            && self.diagnostics.errors() == errors_before
            && !(1..=count).contains(&wanted)
        {
            self.diagnostics
                .error(
                    &at_least.place,
                    format!("`at_least: {wanted}` is out of range for {count} anchors"),
                )
                .help(format!("write a number from 1 to {count}"));
        }

        (count > 0).then(|| SelfCheck {
            anchors,
            at_least: wanted.clamp(1, count),
        })
    }

    fn layer(&mut self, scope: CheckScope<'_>, node: &Node) -> LayerChecks {
        let Some((rule, items, at_least)) = self.rule(node) else {
            return LayerChecks {
                checks: Vec::new(),
                votes: Vec::new(),
                needed: 0,
            };
        };

        let diagnostics = self.diagnostics.errors();
        let mut checks = Vec::new();
        let mut votes: Vec<(CheckId, u32)> = Vec::new();
        for item in &items {
            let Some((check, part)) = self.check(scope, item) else {
                continue;
            };

            let name = self.check_name(scope, &check);
            let Ok(id) = self.checks.push(&name, check) else {
                self.diagnostics.error(&item.place, "too many checks");
                continue;
            };

            checks.push(id);
            let weight = self.weight(rule, part.weight.as_ref());
            if !part.monitoring_only {
                votes.push((id, weight));
            }
        }

        let total: u64 = votes.iter().map(|(_, weight)| u64::from(*weight)).sum();
        let needed = match (rule, at_least) {
            (Rule::All, _) => total,
            (Rule::Any, _) => total.min(1),
            (Rule::AtLeast | Rule::Weights, Some(at_least)) => {
                let wanted = u64::from(at_least.value);

                // Checks that could not be read are missing in `total`, and were already reported.
                if self.diagnostics.errors() == diagnostics && !(1..=total).contains(&wanted) {
                    let what = format!(
                        "`at_least: {wanted}` is out of range for a total weight of {total}"
                    );
                    self.diagnostics
                        .error(
                            &at_least.place,
                            format!("{what}: the layer would always pass or always fail"),
                        )
                        .help(format!("write a number from 1 to {total}"));
                }

                wanted.min(total)
            }
            // Already reported by `rule`.
            (Rule::AtLeast | Rule::Weights, None) => total,
        };

        LayerChecks {
            checks,
            votes,
            needed,
        }
    }

    /// How a layer counts its checks, the checks, and its `at_least`.
    fn rule(&mut self, node: &Node) -> Option<(Rule, Vec<Node>, Option<Placed<u32>>)> {
        match &node.value {
            Value::Null => return Some((Rule::All, Vec::new(), None)),
            Value::List(items) => return Some((Rule::All, items.clone(), None)),
            _ => {}
        }

        let spec: spec::Layer = read(node, self.diagnostics)?;
        let forms = "`[…]`, `{all: […]}`, `{any: […]}`, `{at_least: N, of: […]}` or `{weights: \
                     […], at_least: N}`";
        let given = [
            (Rule::All, spec.all),
            (Rule::Any, spec.any),
            (Rule::AtLeast, spec.of),
            (Rule::Weights, spec.weights),
        ];
        let mut given = given
            .into_iter()
            .filter_map(|(rule, items)| Some((rule, items?)));
        let (Some((rule, items)), None) = (given.next(), given.next()) else {
            self.diagnostics
                .error(&node.place, "a layer must have exactly one list of checks")
                .help(format!("one of {forms}"));
            return None;
        };

        match (rule, &spec.at_least) {
            (Rule::All | Rule::Any, Some(at_least)) => {
                self.diagnostics
                    .error(&at_least.place, "`at_least` goes with `of` or `weights`")
                    .help(format!("one of {forms}"));
            }
            (Rule::AtLeast | Rule::Weights, None) => {
                self.diagnostics
                    .error(&node.place, "`at_least` is missing")
                    .help(format!("one of {forms}"));
            }
            _ => {}
        }

        Some((rule, items, spec.at_least))
    }

    fn weight(&mut self, rule: Rule, weight: Option<&Placed<u32>>) -> u32 {
        let Some(weight) = weight else { return 1 };
        if !matches!(rule, Rule::Weights) {
            self.diagnostics
                .error(
                    &weight.place,
                    "`weight` counts only in a layer that has `weights`",
                )
                .help("write the layer as `{weights: […], at_least: N}`");
            return 1;
        }

        if !(1..=WEIGHT_MAX).contains(&weight.value) {
            self.diagnostics
                .error(
                    &weight.place,
                    format!(
                        "a weight of {} is not between 1 and {WEIGHT_MAX}",
                        weight.value
                    ),
                )
                .help("`monitoring_only: true` takes a check out of the count");
            return 1;
        }

        weight.value
    }

    /// Reports `weight` and `monitoring_only` among the defaults for all checks: they belong in a
    /// single check.
    pub(super) fn reject_per_check_keys(&mut self, defaults: &spec::Schedule) {
        let places: Vec<SourceSpan> = [
            defaults.weight.as_ref().map(|weight| weight.place.clone()),
            defaults
                .monitoring_only
                .as_ref()
                .map(|only| only.place.clone()),
        ]
        .into_iter()
        .flatten()
        .collect();
        for place in places {
            self.diagnostics
                .error(
                    &place,
                    "this key belongs to a single check, not to the defaults",
                )
                .help("write it in the check");
        }
    }
}

#[cfg(test)]
mod tests {
    use pointsman_base::{Diagnostics, SourceText};

    use crate::{Config, Environment, Layer, parse};

    fn read(reach: &str, more: &str) -> Result<(Config, Diagnostics), Diagnostics> {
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
clusters: {{db: {{etcd: {{inside: {{eu: [\"http://a:1\", \"http://b:1\", \"http://c:1\"]}}}}}}}}
regions: {{eu: {{layers: {{reach: {reach}}}}}, us: {{layers: {{reach: [{{tcp: {{address: \"u:1\"}}}}]}}}}}}
zones: [{{name: x.test, file: x.zone}}]
services:
  s: {{names: [s.x.test], policy: eu, answers: {{eu: {{a: [192.0.2.1]}}}}{more}}}
"
        );
        parse(&SourceText::new("c.yaml", text), &environment)
    }

    fn messages(reach: &str, more: &str) -> String {
        let diagnostics = match read(reach, more) {
            Ok((_, warnings)) => warnings,
            Err(diagnostics) => diagnostics,
        };
        diagnostics
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join("\n")
    }

    const A: &str = "{tcp: {address: \"a:1\"}}";
    const B: &str = "{tcp: {address: \"b:1\"}}";

    fn shape(reach: &str) -> (usize, Vec<u32>, u64) {
        let (config, _) =
            read(reach, "").unwrap_or_else(|diagnostics| panic!("{}", diagnostics.render(false)));
        let layer = &config.regions.get("eu").unwrap().layers[&Layer::Reach];
        (
            layer.checks.len(),
            layer.votes.iter().map(|(_, weight)| *weight).collect(),
            layer.needed,
        )
    }

    #[test]
    fn every_form_comes_to_weights_and_a_bound() {
        assert_eq!(shape(&format!("[{A}, {B}]")), (2, vec![1, 1], 2));
        assert_eq!(shape(&format!("{{all: [{A}, {B}]}}")), (2, vec![1, 1], 2));
        assert_eq!(shape(&format!("{{any: [{A}, {B}]}}")), (2, vec![1, 1], 1));
        assert_eq!(
            shape(&format!("{{at_least: 2, of: [{A}, {B}, {A}]}}")),
            (3, vec![1, 1, 1], 2)
        );
        let heavy = "{tcp: {address: \"h:1\", weight: 3}}";
        assert_eq!(
            shape(&format!("{{weights: [{A}, {heavy}], at_least: 3}}")),
            (2, vec![1, 3], 3)
        );
        let shadow = "{tcp: {address: \"h:1\", monitoring_only: true}}";
        assert_eq!(shape(&format!("[{A}, {shadow}]")), (2, vec![1], 1));
        assert_eq!(shape(&format!("{{any: [{shadow}]}}")), (1, vec![], 0));
    }

    #[test]
    fn invalid_layers_are_rejected_with_a_hint() {
        for (reach, what) in [
            (
                format!("{{at_least: 3, of: [{A}, {B}]}}"),
                "write a number from 1 to 2",
            ),
            (
                format!("{{at_least: 0, of: [{A}, {B}]}}"),
                "always pass or always fail",
            ),
            (format!("{{of: [{A}, {B}]}}"), "`at_least` is missing"),
            (
                format!("{{any: [{A}], at_least: 1}}"),
                "goes with `of` or `weights`",
            ),
            (format!("{{any: [{A}], all: [{B}]}}"), "exactly one list"),
            ("{}".to_owned(), "exactly one list"),
            (
                "[{tcp: {address: \"a:1\", weight: 2}}]".to_owned(),
                "counts only in a layer that has `weights`",
            ),
            (
                "{weights: [{tcp: {address: \"a:1\", weight: 0}}], at_least: 1}".to_owned(),
                "monitoring_only",
            ),
        ] {
            let messages = messages(&reach, "");
            assert!(messages.contains(what), "{reach}: {messages}");
            let errors = messages
                .lines()
                .filter(|line| !line.contains("has no checks that determine"));
            assert_eq!(errors.count(), 1, "{messages}");
        }

        let messages = messages(
            &format!("[{A}]"),
            ", layers: {us: {reach: [{tcp: {address: \"a:1\"}}]}}",
        );
        assert!(
            messages.contains("region `us` is not in the policy"),
            "{messages}"
        );
    }

    #[test]
    fn a_services_checks_are_its_own() {
        let own = ", layers: {eu: {service: {any: [{tcp: {address: \"a:1\"}}]}, quorum: [db]}}";
        let (config, _) =
            read(&format!("[{A}]"), own).unwrap_or_else(|bad| panic!("{}", bad.render(false)));
        let names: Vec<_> = config.checks.names().map(|name| name.to_string()).collect();
        assert_eq!(
            names,
            [
                "eu/reach/tcp",
                "us/reach/tcp",
                "s/eu/service/tcp",
                "s/eu/quorum/db"
            ]
        );
        assert_eq!(config.regions.get("eu").unwrap().layers.len(), 1);
    }
}
