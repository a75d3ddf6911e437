//! The `capacity` agent: requests capacity in a region, from a hook or from Kubernetes.
//!
//! Only this agent accepts unknown keys, which it passes on to the operator's hook.

use std::collections::BTreeMap;

use pointsman_base::{RegionId, SecretRef};
use pointsman_config::read::{Placed, read};
use pointsman_config::schema::{Shape, shape_of};
use pointsman_config::yaml::{Node, Value};
use pointsman_config::{Carried, Config, HeaderValue, Kubernetes, is_workload};
use serde::{Deserialize, Serialize};

use super::definition::{Conflict, Definition, Directed, Operation, PlanContext, Recovery};
use super::reader::{Reader, did_you_mean};
use super::text::{Text, check_url, planned_headers, without_query};
use super::{Op, Spec};
use crate::direction::Side;
use crate::unplannable::Unplannable;

pub(super) const AGENT: Definition = Definition {
    bind,
    shape: || shape_of::<Capacity>(node_shape),
    unquoted_keys: &["kubernetes", "namespace"],
    remote: Some(Carried::Capacity),
    may_clean_up: true,
};

/// A capacity stage below this percentage does not make room for another region's clients.
const ROOM_PERCENT: u32 = 100;

/// How much capacity a stage asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CapacitySize {
    /// A percentage of the region's full capacity.
    Percent(u32),
    /// What the expected load needs.
    Forecast,
    /// What the workloads had before other stages scaled them up.
    Previous,
}

/// A capacity hook that a stage defines itself.
#[derive(Clone, PartialEq, Debug)]
pub struct StageHook {
    url: String,
    headers: BTreeMap<String, Text>,
}

/// Unknown keys are allowed here: they are passed on to the hook.
#[derive(Deserialize, Debug)]
struct Capacity {
    region: Option<Placed<String>>,
    percent: Option<Node>,
    hook: Option<Hook>,
}

impl Capacity {
    const KEYS: [&str; 3] = ["region", "percent", "hook"];
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
struct Hook {
    url: Placed<String>,
    #[serde(default)]
    headers: BTreeMap<String, Node>,
}

fn node_shape(owner: &str, key: &str) -> Option<Shape> {
    match (owner, key) {
        ("Capacity", "percent") => Some(Shape::Either(vec![
            shape_of::<u32>(node_shape),
            Shape::matching(
                "^(forecast|previous)$",
                "a number, `forecast` or `previous`",
            ),
        ])),
        ("Hook", "headers") => Some(Shape::plain_or_secret(Shape::any_scalar())),
        _ => None,
    }
}

fn bind(reader: &mut Reader<'_>, node: &Node) -> Option<Spec> {
    let spec: Capacity = read(node, reader.diagnostics)?;
    let percent = match &spec.percent {
        Some(written) => bind_size(reader, written)?,
        None => CapacitySize::Percent(100),
    };
    let extra = extra_keys(reader, node);

    // By default, capacity is added in the target region, and restored in the source region.
    let region = match bind_region(reader, &spec, node) {
        Some(region) => Side::Region(region),
        None if percent == CapacitySize::Previous => Side::Deactivated,
        None => Side::Activated,
    };

    let hook = spec.hook.map(|hook| {
        reader.check_template(&hook.url);
        StageHook {
            url: hook.url.value,
            headers: reader.headers(&hook.headers),
        }
    });
    Some(Spec::Capacity {
        region,
        percent,
        hook,
        extra,
    })
}

/// The region that the stage names, with `region` or with an alias in `cluster`.
fn bind_region(reader: &mut Reader<'_>, spec: &Capacity, node: &Node) -> Option<RegionId> {
    let config = reader.config;
    let named = spec.region.as_ref().and_then(|name| reader.region(name));

    if let Some(cluster) = node.get("cluster")
        && let Value::Text(name) = &cluster.value
        && let Some(alias) = config.aliases.get(name)
        && let Some(alias_region) = alias.region
    {
        let Some(named) = named else {
            return Some(alias_region);
        };
        if named != alias_region {
            reader.report_region_mismatch(&cluster.place, alias_region, named);
        }
    }

    named
}

/// Reads `percent`, which is a number, `forecast` or `previous`.
fn bind_size(reader: &mut Reader<'_>, written: &Node) -> Option<CapacitySize> {
    match &written.value {
        Value::Text(text) if text == "previous" => Some(CapacitySize::Previous),
        Value::Text(text) if text == "forecast" => {
            check_loads_are_measured(reader, written);
            Some(CapacitySize::Forecast)
        }
        _ => {
            let percent = read::<u32>(written, reader.diagnostics)?;
            let most = CapacityOp::PERCENT_MAX;
            if !(1..=most).contains(&percent) {
                reader.diagnostics.error(
                    &written.place,
                    format!("{percent} is not between 1 and {most} percent"),
                );
            }

            Some(CapacitySize::Percent(percent))
        }
    }
}

fn check_loads_are_measured(reader: &mut Reader<'_>, percent: &Node) {
    let regions = reader.config.regions.values();
    let regions_with_load = regions.filter(|region| region.load.is_some()).count();
    if regions_with_load < 2 {
        reader
            .diagnostics
            .error(
                &percent.place,
                "`percent: forecast` needs the load of the source and the target region",
            )
            .help(
                "give both regions `capacity` and `load` in the configuration, or write a number",
            );
    }
}

/// The keys of a capacity spec that Pointsman does not know, for the hook.
fn extra_keys(reader: &mut Reader<'_>, node: &Node) -> BTreeMap<String, serde_json::Value> {
    let Value::Map(entries) = &node.value else {
        return BTreeMap::new();
    };

    let mut extra = BTreeMap::new();
    for (key, value) in entries {
        if Capacity::KEYS.contains(&key.text.as_str()) {
            continue;
        }

        if let Some(help) = did_you_mean(&key.text, Capacity::KEYS) {
            reader
                .diagnostics
                .warn(
                    &key.place,
                    format!("`{}` is passed on to the hook as it is", key.text),
                )
                .help(help);
        }

        extra.insert(key.text.clone(), to_json(reader, value));
    }

    extra
}

/// Converts YAML to JSON, and checks the placeholders in its texts.
fn to_json(reader: &mut Reader<'_>, node: &Node) -> serde_json::Value {
    match &node.value {
        Value::Null => serde_json::Value::Null,
        Value::Bool(value) => (*value).into(),
        Value::Int(value) => (*value).into(),
        Value::Float(value) => (*value).into(),
        Value::Text(text) => {
            reader.check_template(&Placed {
                value: text.clone(),
                place: node.place.clone(),
            });
            text.clone().into()
        }
        Value::List(items) => items.iter().map(|item| to_json(reader, item)).collect(),
        Value::Map(entries) => {
            let entries = entries
                .iter()
                .map(|(key, value)| (key.text.clone(), to_json(reader, value)));
            serde_json::Value::Object(entries.collect())
        }
    }
}

pub(super) fn hashed(
    config: &Config,
    region: Side,
    percent: CapacitySize,
    hook: Option<&StageHook>,
    extra: &BTreeMap<String, serde_json::Value>,
) -> serde_json::Value {
    let percent = match percent {
        CapacitySize::Percent(percent) => percent.into(),
        CapacitySize::Forecast => serde_json::Value::Null,
        CapacitySize::Previous => "previous".into(),
    };

    // The hashed form of a hook is a pair, and must not change.
    let hook = hook.map(|hook| (&hook.url, &hook.headers));
    serde_json::json!({
        "region": region.hashed(config),
        "percent": percent,
        "hook": hook,
        "extra": extra,
    })
}

pub(super) fn plan(
    config: &Config,
    region: RegionId,
    size: CapacitySize,
    hook: Option<&StageHook>,
    extra: &BTreeMap<String, serde_json::Value>,
) -> Result<Op, Unplannable> {
    let name = config.regions.name(region);
    let restore = size == CapacitySize::Previous;
    if restore && (hook.is_some() || config.regions[region].kubernetes.is_none()) {
        return Err(Unplannable::new(format!(
            "`percent: previous` needs the Kubernetes cluster of region `{name}`"
        ))
        .help("give the region `kubernetes: {…}` and the stage no `hook`, or write a number"));
    }

    let mut provider = choose_provider(config, region, hook, extra)?;
    if let Provider::Kubernetes { kubernetes } = &mut provider {
        kubernetes.restore = restore;
    }

    let percent = match size {
        CapacitySize::Percent(percent) => percent,
        // Without a forecast, the region gets its full capacity.
        CapacitySize::Forecast => 100,
        CapacitySize::Previous => 0,
    };
    Ok(Op::Capacity(CapacityOp {
        by_forecast: size == CapacitySize::Forecast,
        ..CapacityOp::new(name.to_string(), percent, provider)
    }))
}

/// The first that exists of the stage's hook, the region's hook and the region's Kubernetes
/// cluster.
fn choose_provider(
    config: &Config,
    region: RegionId,
    stage_hook: Option<&StageHook>,
    extra: &BTreeMap<String, serde_json::Value>,
) -> Result<Provider, Unplannable> {
    let name = config.regions.name(region);
    let settings = &config.regions[region];
    let hook_provider = |url: &str, headers| {
        Provider::Hook(CapacityHook {
            capacity: settings.capacity,
            url: url.to_owned(),
            headers,
            extra: extra.clone(),
        })
    };

    if let Some(hook) = stage_hook {
        return Ok(hook_provider(&hook.url, hook.headers.clone()));
    }

    if let Some(hook) = &settings.capacity_hook {
        let HeaderValue::Plain(url) = &hook.url else {
            let message = format!("the URL of region `{name}`'s capacity hook is a secret");
            return Err(Unplannable::new(message).help(
                "calls are kept in the journal: write the URL out, and keep the secret in a header",
            ));
        };
        return Ok(hook_provider(url, planned_headers(&hook.headers)));
    }

    if let Some(kubernetes) = &settings.kubernetes {
        let kubernetes = workloads(kubernetes, extra)?;
        return Ok(Provider::Kubernetes { kubernetes });
    }

    let message = format!("there is no capacity hook for region `{name}`");
    Err(Unplannable::new(message).help(format!(
        "give the stage `hook: {{url: …}}`, or region `{name}` a `capacity_hook: {{url: …}}` or \
         `kubernetes: {{…}}` in the configuration"
    )))
}

/// The workloads of a region's Kubernetes cluster, with the stage's overrides.
fn workloads(
    cluster: &Kubernetes,
    overrides: &BTreeMap<String, serde_json::Value>,
) -> Result<Workloads, Unplannable> {
    let Kubernetes {
        kubeconfig,
        context,
        namespace,
        replicas,
    } = cluster.clone();
    let mut workloads = Workloads {
        kubeconfig,
        context,
        namespace,
        replicas,
        restore: false,
    };

    for (key, value) in overrides {
        match (key.as_str(), value) {
            ("namespace", serde_json::Value::String(namespace)) => {
                workloads.namespace = Some(namespace.clone());
            }
            ("replicas", serde_json::Value::Object(entries)) => {
                workloads.replicas = parse_replicas(entries)?;
            }
            // An alias for the region, as in other agents' specs.
            ("cluster", _) => {}
            _ => {
                return Err(Unplannable::new(format!(
                    "`{key}` is not a valid key for a region that uses Kubernetes"
                ))
                .help("it takes `namespace` and `replicas`; a `hook` gets all other keys"));
            }
        }
    }

    Ok(workloads)
}

fn parse_replicas(
    entries: &serde_json::Map<String, serde_json::Value>,
) -> Result<BTreeMap<String, u32>, Unplannable> {
    let mut replicas = BTreeMap::new();
    for (name, count) in entries {
        if let Some(count) = count.as_u64()
            && let Ok(count) = u32::try_from(count)
            && is_workload(name)
        {
            replicas.insert(name.clone(), count);
        } else {
            return Err(
                Unplannable::new("`replicas` must map workloads to numbers of pods").help(
                    "write it like `{deployment/web: 12, statefulset/cart: 3, rollout/api: 6}`",
                ),
            );
        }
    }

    Ok(replicas)
}

/// Requests capacity in a region.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct CapacityOp {
    /// The region that needs the capacity.
    pub region: String,
    /// Percentage of the region's full capacity.
    pub percent: u32,
    /// `percent` follows the expected load, if that is known at admission.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub by_forecast: bool,
    /// The load that the region must expect; `None` if that is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub need: Option<CapacityNeed>,
    /// The provider of the capacity.
    #[serde(flatten)]
    pub from: Provider,
}

/// The load that a region must expect after a move, in the unit of its capacity.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub struct CapacityNeed {
    /// The whole load.
    pub load: f64,
    /// The part of it that is above the region's capacity.
    pub shortfall: f64,
}

impl CapacityOp {
    /// The highest `percent`.
    pub const PERCENT_MAX: u32 = 1000;

    /// Requests a fixed percentage.
    pub fn new(region: String, percent: u32, from: Provider) -> Self {
        Self {
            region,
            percent,
            by_forecast: false,
            need: None,
            from,
        }
    }

    /// Whether the operation undoes earlier stages instead of adding capacity.
    pub fn restores(&self) -> bool {
        matches!(&self.from, Provider::Kubernetes { kubernetes } if kubernetes.restore)
    }

    /// Records the expected load. `size` is the multiple of the region's capacity with which that
    /// load equals the region's target load.
    pub fn expect(&mut self, need: CapacityNeed, size: f64) {
        self.need = Some(need);
        if self.by_forecast {
            self.percent = ((size * 100.0).ceil() as u32).clamp(1, Self::PERCENT_MAX);
        }
    }

    /// Detects a stage that scales down a region while that region has clients.
    fn conflict_of_restoring(&self, plan: &PlanContext<'_>) -> Option<Conflict> {
        let PlanContext { from, to, .. } = *plan;
        let plan_moves = plan
            .all
            .iter()
            .filter_map(|op| op.operation().directed())
            .any(|op| op.moves(to));
        let dial_follows = plan.later.iter().any(|op| matches!(op, Op::Dial(_)));

        let what = if self.region == to && plan_moves {
            format!("removes capacity in {to}, but {to} is the target region")
        } else if self.region == from && dial_follows {
            format!("removes capacity in {from}, so it must come after the last `dial` stage")
        } else {
            return None;
        };
        Some(Conflict { what, harms: true })
    }

    /// Detects a plan that makes room for clients in the source region instead of the target
    /// region.
    fn conflict_of_adding(&self, plan: &PlanContext<'_>) -> Option<Conflict> {
        let PlanContext { from, to, .. } = *plan;
        let makes_room_in_source = self.region == from && self.percent >= ROOM_PERCENT;
        let scales_target = plan
            .all
            .iter()
            .any(|op| matches!(op, Op::Capacity(op) if op.region == to));
        if !makes_room_in_source || scales_target {
            return None;
        }

        Some(Conflict {
            what: format!("adds capacity in {from}, but {from} is the source region"),
            harms: false,
        })
    }
}

/// The provider of a region's capacity.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Provider {
    /// An HTTP hook of the operator's own.
    Hook(CapacityHook),
    /// The region's Kubernetes cluster.
    Kubernetes {
        /// What is scaled there.
        kubernetes: Workloads,
    },
}

/// A hook that provides capacity.
///
/// It gets `POST` with the JSON of `region`, `percent`, `capacity` and `extra`, and an
/// `Idempotency-Key` that stays the same over attempts: it must act only once per key. It answers
/// 2xx when the capacity is there, or 202 to be asked again with `GET` until 200.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct CapacityHook {
    /// Full capacity of the region, if the configuration gives it.
    pub capacity: Option<u32>,
    /// URL of the hook.
    pub url: String,
    /// Further headers of the request.
    pub headers: BTreeMap<String, Text>,
    /// All other keys of the spec (`cluster`, `namespace` …), passed on as they are.
    pub extra: BTreeMap<String, serde_json::Value>,
}

/// Workloads of a Kubernetes cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Workloads {
    /// Where the kubeconfig file is kept; `None`: the service account of the pod that the daemon
    /// runs in.
    pub kubeconfig: Option<SecretRef>,
    /// The context in that file; `None`: its current one.
    pub context: Option<String>,
    /// Their namespace; `None`: that of the context.
    pub namespace: Option<String>,
    /// How many pods each has at 100 %, by names like `deployment/web`. Empty: all that have an
    /// autoscaler, at its maximum.
    pub replicas: BTreeMap<String, u32>,
    /// The workloads get back the sizes that they had before earlier stages scaled them up. Earlier
    /// releases ignore this field, and see a request for 0 %.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restore: bool,
}

impl Operation for CapacityOp {
    fn agent(&self) -> &'static str {
        "capacity"
    }

    fn describe(&self) -> String {
        if self.restores() {
            return format!(
                "restores the previous capacity of {}, in Kubernetes",
                self.region
            );
        }

        let by = match &self.from {
            Provider::Hook(hook) => format!("by {}", without_query(&hook.url)),
            Provider::Kubernetes { .. } => "in Kubernetes".to_owned(),
        };
        let why = match (self.by_forecast, self.need) {
            (true, Some(need)) => format!(" for an expected load of {:.0}", need.load),
            (true, None) => " because the load is not known".to_owned(),
            (false, _) => String::new(),
        };

        format!(
            "brings {} to {} percent of its capacity{why}, {by}",
            self.region, self.percent
        )
    }

    fn visit_texts(&mut self, visit: &mut dyn FnMut(&mut String)) {
        match &mut self.from {
            Provider::Hook(hook) => {
                visit(&mut hook.url);
                for value in hook.headers.values_mut() {
                    value.visit_plain(visit);
                }
                for value in hook.extra.values_mut() {
                    visit_json_texts(value, visit);
                }
            }
            Provider::Kubernetes { kubernetes } => {
                if let Some(namespace) = &mut kubernetes.namespace {
                    visit(namespace);
                }
            }
        }
    }

    fn check_filled(&self) -> Result<(), Unplannable> {
        match &self.from {
            Provider::Hook(hook) => check_url(&hook.url),
            Provider::Kubernetes { .. } => Ok(()),
        }
    }

    fn recovery(&self) -> Recovery {
        // The hook's contract is to act once for the same key.
        Recovery::Redo
    }

    fn refuses_old_tokens(&self) -> bool {
        // A late call only adds pods, or restores values that no stage has asked for since it
        // began.
        matches!(self.from, Provider::Kubernetes { .. })
    }

    fn is_harmless(&self) -> bool {
        true
    }

    fn resource(&self) -> Option<&str> {
        Some(&self.region)
    }

    fn built_in_rollback(&self, _stage: &str, _from: &str) -> Option<Op> {
        None
    }

    fn directed(&self) -> Option<&dyn Directed> {
        Some(self)
    }
}

impl Directed for CapacityOp {
    fn moves(&self, _target: &str) -> bool {
        false
    }

    fn uses(&self) -> Vec<&str> {
        Vec::new()
    }

    fn conflict(&self, plan: &PlanContext<'_>) -> Option<Conflict> {
        if self.restores() {
            self.conflict_of_restoring(plan)
        } else {
            self.conflict_of_adding(plan)
        }
    }
}

fn visit_json_texts(value: &mut serde_json::Value, visit: &mut dyn FnMut(&mut String)) {
    use serde_json::Value;

    match value {
        Value::String(text) => visit(text),
        Value::Array(items) => {
            for item in items {
                visit_json_texts(item, visit);
            }
        }
        Value::Object(entries) => {
            for entry in entries.values_mut() {
                visit_json_texts(entry, visit);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}
