//! The `capacity` agent: requests capacity in a region, from a hook or from Kubernetes.
//!
//! Only this agent accepts unknown keys, which it passes on to the operator's hook.

use std::collections::BTreeMap;

use pointsman_base::{RegionId, SecretRef, nearest};
use pointsman_config::read::{Placed, read};
use pointsman_config::schema::{Shape, shape_of};
use pointsman_config::yaml::{Node, Value};
use pointsman_config::{Carried, Config, HeaderValue, Kubernetes, is_workload};
use serde::{Deserialize, Serialize};

use super::definition::{Conflict, Definition, Directed, Operation, PlanContext, Recovery};
use super::reader::Reader;
use super::text::{Text, check_url, without_query};
use super::{Op, Spec};
use crate::direction::Side;
use crate::unplannable::Unplannable;

pub(super) const AGENT: Definition = Definition {
    bind,
    shape: || shape_of::<Capacity>(forms),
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

fn forms(owner: &str, key: &str) -> Option<Shape> {
    match (owner, key) {
        ("Capacity", "percent") => Some(Shape::Either(vec![
            shape_of::<u32>(forms),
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
        Some(written) => percent(reader, written)?,
        None => CapacitySize::Percent(100),
    };
    let extra = passed_on(reader, node);
    let named = spec.region.as_ref().and_then(|name| reader.region(name));
    let by_cluster = node.get("cluster").and_then(|cluster| {
        let Value::Text(name) = &cluster.value else {
            return None;
        };
        Some((cluster, reader.config.aliases.get(name)?.region?))
    });
    if let (Some(named), Some((cluster, other))) = (named, by_cluster)
        && named != other
    {
        let named = reader.config.regions.name(named);
        let other = reader.config.regions.name(other);
        reader.diagnostics.error(
            &cluster.place,
            format!("`cluster` stands for region `{other}`, and `region` says `{named}`"),
        );
    }

    let default = if percent == CapacitySize::Previous {
        Side::Deactivated
    } else {
        Side::Activated
    };
    let region = named
        .or(by_cluster.map(|(_, region)| region))
        .map_or(default, Side::Region);
    let hook = spec.hook.map(|hook| {
        reader.template(&hook.url);
        (hook.url.value, reader.headers(&hook.headers))
    });
    Some(Spec::Capacity {
        region,
        percent,
        hook,
        extra,
    })
}

fn percent(reader: &mut Reader<'_>, written: &Node) -> Option<CapacitySize> {
    if matches!(&written.value, Value::Text(text) if text == "previous") {
        return Some(CapacitySize::Previous);
    }

    if matches!(&written.value, Value::Text(text) if text == "forecast") {
        if reader
            .config
            .regions
            .values()
            .filter(|region| region.load.is_some())
            .count()
            < 2
        {
            reader
                .diagnostics
                .error(
                    &written.place,
                    "`percent: forecast` needs the load of the source and the target region",
                )
                .help(
                    "give both regions `capacity` and `load` in the configuration, or write a \
                     number",
                );
        }
        return Some(CapacitySize::Forecast);
    }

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

/// The keys of a capacity spec that Pointsman does not know, for the hook.
fn passed_on(reader: &mut Reader<'_>, node: &Node) -> BTreeMap<String, serde_json::Value> {
    let Value::Map(entries) = &node.value else {
        return BTreeMap::new();
    };

    let mut extra = BTreeMap::new();
    for (key, value) in entries {
        if Capacity::KEYS.contains(&key.text.as_str()) {
            continue;
        }

        if let Some(near) = nearest(&key.text, Capacity::KEYS) {
            reader
                .diagnostics
                .warn(
                    &key.place,
                    format!("`{}` is passed on to the hook as it is", key.text),
                )
                .help(format!("did you mean `{near}`?"));
        }

        let value = json(reader, value);
        extra.insert(key.text.clone(), value);
    }

    extra
}

fn json(reader: &mut Reader<'_>, node: &Node) -> serde_json::Value {
    match &node.value {
        Value::Null => serde_json::Value::Null,
        Value::Bool(value) => (*value).into(),
        Value::Int(value) => (*value).into(),
        Value::Float(value) => (*value).into(),
        Value::Text(text) => {
            reader.template(&Placed {
                value: text.clone(),
                place: node.place.clone(),
            });
            text.clone().into()
        }
        Value::List(items) => items.iter().map(|item| json(reader, item)).collect(),
        Value::Map(entries) => {
            let entries = entries
                .iter()
                .map(|(key, value)| (key.text.clone(), json(reader, value)));
            serde_json::Value::Object(entries.collect())
        }
    }
}

pub(super) fn hashed(
    config: &Config,
    region: Side,
    percent: CapacitySize,
    hook: Option<&(String, BTreeMap<String, Text>)>,
    extra: &BTreeMap<String, serde_json::Value>,
) -> serde_json::Value {
    let percent = match percent {
        CapacitySize::Percent(percent) => percent.into(),
        CapacitySize::Forecast => serde_json::Value::Null,
        CapacitySize::Previous => "previous".into(),
    };
    serde_json::json!({ "region": region.hashed(config), "percent": percent, "hook": hook, "extra": extra })
}

pub(super) fn plan(
    config: &Config,
    region: RegionId,
    percent: CapacitySize,
    hook: Option<&(String, BTreeMap<String, Text>)>,
    extra: &BTreeMap<String, serde_json::Value>,
) -> Result<Op, Unplannable> {
    let name = config.regions.name(region);
    let settings = &config.regions[region];
    let restore = percent == CapacitySize::Previous;
    if restore && (hook.is_some() || settings.kubernetes.is_none()) {
        return Err(Unplannable::new(format!(
            "`percent: previous` needs the Kubernetes cluster of region `{name}`"
        ))
        .help("give the region `kubernetes: {…}` and the stage no `hook`, or write a number"));
    }

    let number = match percent {
        CapacitySize::Percent(percent) => percent,
        // Without a forecast, the region gets its full capacity.
        CapacitySize::Forecast => 100,
        CapacitySize::Previous => 0,
    };
    let op = |from| {
        let fixed = CapacityOp::new(name.to_string(), number, from);
        Op::Capacity(CapacityOp {
            by_forecast: percent == CapacitySize::Forecast,
            ..fixed
        })
    };

    let (url, headers) = match (hook, &settings.capacity_hook, &settings.kubernetes) {
        (Some((url, headers)), ..) => (url.clone(), headers.clone()),
        (None, Some(hook), _) => {
            let HeaderValue::Plain(url) = &hook.url else {
                return Err(Unplannable::new(format!(
                    "the URL of region `{name}`'s capacity hook is a secret"
                ))
                .help(
                    "calls are kept in the journal: write the URL out, and keep the secret in a \
                     header",
                ));
            };

            let headers = hook
                .headers
                .iter()
                .map(|(name, value)| (name.clone(), Text::from(value)));
            (url.clone(), headers.collect())
        }
        (None, None, Some(kubernetes)) => {
            let kubernetes = Workloads {
                restore,
                ..workloads(kubernetes, extra)?
            };
            return Ok(op(Provider::Kubernetes { kubernetes }));
        }
        (None, None, None) => {
            return Err(Unplannable::new(format!("there is no capacity hook for region `{name}`")).help(format!(
                "give the stage `hook: {{url: …}}`, or region `{name}` a `capacity_hook: {{url: \
                 …}}` or `kubernetes: {{…}}` in the configuration"
            )));
        }
    };

    Ok(op(Provider::Hook(CapacityHook {
        capacity: settings.capacity,
        url,
        headers,
        extra: extra.clone(),
    })))
}

/// The workloads of a region's Kubernetes cluster, with the stage's overrides.
fn workloads(
    region: &Kubernetes,
    stage: &BTreeMap<String, serde_json::Value>,
) -> Result<Workloads, Unplannable> {
    let Kubernetes {
        kubeconfig,
        context,
        namespace,
        replicas,
    } = region.clone();
    let mut workloads = Workloads {
        kubeconfig,
        context,
        namespace,
        replicas,
        restore: false,
    };
    for (key, value) in stage {
        match (key.as_str(), value) {
            ("namespace", serde_json::Value::String(namespace)) => {
                workloads.namespace = Some(namespace.clone());
            }
            ("replicas", serde_json::Value::Object(entries)) => {
                let read = |(name, count): (&String, &serde_json::Value)| {
                    let count = count.as_u64().and_then(|count| u32::try_from(count).ok())?;
                    is_workload(name).then(|| (name.clone(), count))
                };
                workloads.replicas = entries.iter().map(read).collect::<Option<_>>().ok_or_else(
                    || {
                        Unplannable::new("`replicas` must map workloads to numbers of pods").help(
                            "write it like `{deployment/web: 12, statefulset/cart: 3, rollout/api: \
                             6}`",
                        )
                    },
                )?;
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

    /// Whether it undoes earlier stages instead of adding capacity.
    pub fn restores(&self) -> bool {
        matches!(&self.from, Provider::Kubernetes { kubernetes } if kubernetes.restore)
    }

    /// Records the expected load. `size`: the multiple of the region's capacity that carries it at
    /// the target.
    pub fn expect(&mut self, need: CapacityNeed, size: f64) {
        self.need = Some(need);
        if self.by_forecast {
            self.percent = ((size * 100.0).ceil() as u32).clamp(1, Self::PERCENT_MAX);
        }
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
    /// They get back the values that earlier stages have raised. Earlier releases ignore this, and
    /// read a request for 0 %.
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

    fn each_text(&mut self, visit: &mut dyn FnMut(&mut String)) {
        match &mut self.from {
            Provider::Hook(hook) => {
                visit(&mut hook.url);
                hook.headers
                    .values_mut()
                    .for_each(|text| text.visit_plain(visit));
                hook.extra
                    .values_mut()
                    .for_each(|value| each_json_text(value, visit));
            }
            Provider::Kubernetes { kubernetes } => kubernetes.namespace.iter_mut().for_each(visit),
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

    fn undone(&self, _stage: &str, _from: &str) -> Option<Op> {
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
        let PlanContext { from, to, .. } = *plan;
        if self.restores() {
            let moves = |op: &&Op| op.operation().directed().is_some_and(|op| op.moves(to));
            let is_dial = |op: &&Op| matches!(op, Op::Dial(_));
            let what = if self.region == to && plan.all.iter().any(moves) {
                format!("removes capacity in {to}, but {to} is the target region")
            } else if self.region == from && plan.later.iter().any(is_dial) {
                format!("removes capacity in {from}, so it must come after the last `dial` stage")
            } else {
                return None;
            };

            return Some(Conflict { what, harms: true });
        }

        let makes_room = plan
            .all
            .iter()
            .any(|op| matches!(op, Op::Capacity(op) if op.region == to));
        (self.region == from && self.percent >= ROOM_PERCENT && !makes_room).then(|| Conflict {
            what: format!("adds capacity in {from}, but {from} is the source region"),
            harms: false,
        })
    }
}

fn each_json_text(value: &mut serde_json::Value, visit: &mut dyn FnMut(&mut String)) {
    use serde_json::Value;
    match value {
        Value::String(text) => visit(text),
        Value::Array(items) => items
            .iter_mut()
            .for_each(|item| each_json_text(item, visit)),
        Value::Object(entries) => entries
            .values_mut()
            .for_each(|entry| each_json_text(entry, visit)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}
