//! Turns a stage's `spec` into a typed [`Spec`] for its agent. An unknown key is an error.
//!
//! Only `capacity` accepts unknown keys, which it passes on to the operator's hook.

mod rejoin;
mod update;
mod wait;

use std::collections::BTreeMap;
use std::path::Path;

use pointsman_base::{
    ClusterId, Diagnostics, Index, Named, RegionId, SecretRef, ServiceId, SourceSpan, nearest,
};
use pointsman_config::read::{Placed, read};
use pointsman_config::yaml::{Node, Value};
use pointsman_config::{Alias, Channel, ClusterKind, Config, HeaderValue, InvalidValue, parse_status};

use super::shape::{self, Agent};
use super::template;
use crate::model::StageRole;
use crate::planner::named_agents;
use crate::{
    ApprovalOp, CapacityOp, DatabaseRole, ExecOp, HttpObserve, HttpOp, Mailboxes, NotifyOp, Op,
    PagerdutyService, Receiver, Shares, Side, Spec, Text,
};

const PERSONS_MAX: u32 = 10;
const ARGUMENTS_MAX: usize = 256;
const SUCCESS: (u16, u16) = (200, 299);
const METHODS: [&str; 6] = ["GET", "HEAD", "PUT", "POST", "PATCH", "DELETE"];

/// Reads specs, with names resolved in the configuration.
pub(super) struct Reader<'a> {
    pub config: &'a Config,
    /// Directory of the workflow file, which relative paths of secrets start from.
    pub directory: &'a Path,
    pub diagnostics: &'a mut Diagnostics,
}

impl Reader<'_> {
    /// A missing `spec` counts as an empty one.
    pub fn spec(&mut self, agent: Agent, spec: Option<&Node>, stage: &SourceSpan) -> Option<Spec> {
        let empty = Node { place: stage.clone(), value: Value::Map(Vec::new()) };
        let node = match spec {
            None | Some(Node { value: Value::Null, .. }) => &empty,
            Some(node) => node,
        };
        match agent {
            Agent::Approval => self.approval(node),
            Agent::Capacity => self.capacity(node),
            Agent::Database => self.database(node),
            Agent::Dial => self.dial(node),
            Agent::Exec => self.exec(node),
            Agent::Http => self.http(node),
            Agent::Notify => self.notify(node),
            Agent::Update => self.update(node),
            Agent::Wait => self.wait(node),
        }
    }

    fn capacity(&mut self, node: &Node) -> Option<Spec> {
        let spec: shape::Capacity = read(node, self.diagnostics)?;
        let percent = match &spec.percent {
            Some(written) => self.capacity_percent(written)?,
            None => Some(100),
        };
        let extra = self.passed_on(node);
        let named = spec.region.as_ref().and_then(|name| self.region(name));
        let by_cluster = node.get("cluster").and_then(|cluster| {
            let Value::Text(name) = &cluster.value else { return None };
            Some((cluster, self.config.aliases.get(name)?.region?))
        });
        if let (Some(named), Some((cluster, other))) = (named, by_cluster)
            && named != other
        {
            let (named, other) = (self.config.regions.name(named), self.config.regions.name(other));
            self.diagnostics.error(
                &cluster.place,
                format!("`cluster` stands for region `{other}`, and `region` says `{named}`"),
            );
        }
        let region = named.or(by_cluster.map(|(_, region)| region)).map_or(Side::Activated, Side::Region);
        let hook = spec.hook.map(|hook| {
            self.template(&hook.url);
            (hook.url.value, self.headers(&hook.headers))
        });
        Some(Spec::Capacity { region, percent, hook, extra })
    }

    /// The inner `None` stands for `forecast`.
    #[allow(clippy::option_option, reason = "the outer one is for errors, as in all readers here")]
    fn capacity_percent(&mut self, written: &Node) -> Option<Option<u32>> {
        if matches!(&written.value, Value::Text(text) if text == "forecast") {
            if self.config.regions.values().filter(|region| region.load.is_some()).count() < 2 {
                self.diagnostics
                    .error(
                        &written.place,
                        "`percent: forecast` needs the load of the source and the target region",
                    )
                    .help("give both regions `capacity` and `load` in the configuration, or write a number");
            }
            return Some(None);
        }
        let (percent, most) = (read::<u32>(written, self.diagnostics)?, CapacityOp::PERCENT_MAX);
        if !(1..=most).contains(&percent) {
            self.diagnostics.error(&written.place, format!("{percent} is not between 1 and {most} percent"));
        }
        Some(Some(percent))
    }

    /// The keys of a capacity spec that Pointsman does not know, for the hook.
    fn passed_on(&mut self, node: &Node) -> BTreeMap<String, serde_json::Value> {
        let Value::Map(entries) = &node.value else { return BTreeMap::new() };
        let mut extra = BTreeMap::new();
        for (key, value) in entries {
            if shape::Capacity::KEYS.contains(&key.text.as_str()) {
                continue;
            }
            if let Some(near) = nearest(&key.text, shape::Capacity::KEYS) {
                self.diagnostics
                    .warn(&key.place, format!("`{}` is passed on to the hook as it is", key.text))
                    .help(format!("did you mean `{near}`?"));
            }
            let value = self.json(value);
            extra.insert(key.text.clone(), value);
        }
        extra
    }

    fn json(&mut self, node: &Node) -> serde_json::Value {
        match &node.value {
            Value::Null => serde_json::Value::Null,
            Value::Bool(value) => (*value).into(),
            Value::Int(value) => (*value).into(),
            Value::Float(value) => (*value).into(),
            Value::Text(text) => {
                self.template(&Placed { value: text.clone(), place: node.place.clone() });
                text.clone().into()
            }
            Value::List(items) => items.iter().map(|item| self.json(item)).collect(),
            Value::Map(entries) => {
                let entries = entries.iter().map(|(key, value)| (key.text.clone(), self.json(value)));
                serde_json::Value::Object(entries.collect())
            }
        }
    }

    fn database(&mut self, node: &Node) -> Option<Spec> {
        let spec: shape::Database = read(node, self.diagnostics)?;
        let region = spec.region.as_ref().map(|name| self.region(name));
        let (cluster, by_alias) = self.cluster(&spec.cluster)?;
        let kind = &self.config.clusters[cluster].kind;
        let role = match spec.role {
            StageRole::Standby => return self.rejoin(&spec, cluster),
            StageRole::Writer => DatabaseRole::Writer,
            StageRole::Reader => DatabaseRole::Reader,
            StageRole::Bootstrap => DatabaseRole::Bootstrap,
        };
        if let Some(policy) = &spec.lost_commits {
            self.diagnostics
                .error(&policy.place, "`lost_commits` applies only to `role: standby`")
                .help("the cluster's `maximum_lag_on_failover` bounds the loss of a promotion");
        }
        if role == DatabaseRole::Bootstrap {
            let name = self.config.clusters.name(cluster);
            let galera = matches!(kind, ClusterKind::Galera(_));
            if !galera {
                self.diagnostics
                    .error(&spec.cluster.place, format!("`{name}` is {}, not Galera", kind.as_str()))
                    .help(
                        "only a Galera cluster can be bootstrapped; other systems need `role: writer` or nothing",
                    );
            }
            if let Some(region) = &spec.region {
                self.diagnostics
                    .error(&region.place, "the most advanced member is chosen when the stage runs")
                    .help("leave out `region`");
            }
            return galera.then_some(Spec::Bootstrap(cluster));
        }
        if kind.failover().is_none() {
            let (name, system) = (self.config.clusters.name(cluster), kind.as_str());
            self.diagnostics
                .error(&spec.cluster.place, format!("`{name}` is {system}, which chooses its own leader"))
                .help("the database agent moves the writer role of PostgreSQL, MySQL and MariaDB clusters, and of Redis and Valkey under `redis`, which also takes `sentinels`; `role: bootstrap` bootstraps a Galera cluster");
            return None;
        }
        let region = match (region, by_alias) {
            (Some(named), None) => Some(named?),
            (Some(Some(named)), Some(alias)) if named != alias => {
                let (named, alias) = (self.config.regions.name(named), self.config.regions.name(alias));
                self.diagnostics.error(
                    &spec.cluster.place,
                    format!("`cluster` stands for region `{alias}`, and `region` says `{named}`"),
                );
                None
            }
            (_, by_alias) => by_alias,
        };
        let side = match (region, role) {
            (Some(region), _) => Side::Region(region),
            (None, DatabaseRole::Writer) => Side::Activated,
            (None, DatabaseRole::Reader | DatabaseRole::Bootstrap) => Side::Deactivated,
        };
        Some(Spec::Database { cluster, role, region: side })
    }

    fn dial(&mut self, node: &Node) -> Option<Spec> {
        let spec: shape::Dial = read(node, self.diagnostics)?;
        let services = match (&spec.service, &spec.endpoint, &spec.services) {
            (Some(name), None, None) | (None, Some(name), None) => self.service(name).map(|id| vec![id]),
            (None, None, Some(names)) => self.group(names),
            (Some(_), Some(endpoint), _) => {
                self.diagnostics.error(&endpoint.place, "`service` and `endpoint` cannot be used together");
                None
            }
            (_, _, Some(names)) => {
                self.diagnostics
                    .error(&names.place, "`services` cannot be used together with `service` or `endpoint`");
                None
            }
            (None, None, None) => {
                // A key that is present but invalid was reported already.
                if ["service", "endpoint", "services"].iter().all(|key| node.get(key).is_none()) {
                    self.diagnostics
                        .error(&node.place, "`service` is missing")
                        .help("name the service to dial, or those that move together under `services`");
                }
                None
            }
        };
        let shares = match (spec.region, spec.shares) {
            (None, None) => Some(Shares::All(Side::Activated)),
            (Some(name), None) => self.region(&name).map(|region| Shares::All(Side::Region(region))),
            (None, Some(shares)) => self.shares(&shares),
            (Some(name), Some(_)) => {
                self.diagnostics.error(&name.place, "`region` and `shares` cannot be used together");
                None
            }
        };
        let (services, shares) = (services?, shares?);
        Some(Spec::Dial { services, shares })
    }

    /// Services that are dialled together.
    fn group(&mut self, names: &Placed<Vec<Placed<String>>>) -> Option<Vec<ServiceId>> {
        if names.is_empty() {
            self.diagnostics.error(&names.place, "there is no service to dial").help("name at least one");
        }
        let mut group = Vec::new();
        for name in names.iter() {
            match self.service(name) {
                Some(id) if group.contains(&id) => {
                    self.diagnostics.error(&name.place, format!("`{}` is named twice", name.value));
                }
                Some(id) => group.push(id),
                None => {}
            }
        }
        (!group.is_empty()).then_some(group)
    }

    fn shares(&mut self, shares: &Placed<pointsman_config::read::Entries<Placed<u32>>>) -> Option<Shares> {
        let mut bound = BTreeMap::new();
        let mut whole = true;
        for (name, percent) in shares.iter() {
            match self.region(name) {
                Some(region) if bound.insert(region, percent.value).is_some() => {
                    self.diagnostics.error(&name.place, format!("region `{}` is named twice", name.value));
                }
                Some(_) => {}
                None => whole = false,
            }
        }
        let sum: u64 = shares.iter().map(|(_, percent)| u64::from(percent.value)).sum();
        if sum != 100 {
            self.diagnostics.error(&shares.place, format!("the shares add up to {sum} percent, not to 100"));
            return None;
        }
        whole.then_some(Shares::Percent(bound))
    }

    fn exec(&mut self, node: &Node) -> Option<Spec> {
        let spec: shape::Exec = read(node, self.diagnostics)?;
        let argv = self.argv(&spec.command);
        let observe = spec.observe.as_ref().map(|observe| self.argv(observe));
        let mut env = BTreeMap::new();
        for (name, value) in &spec.env {
            if name.is_empty() || name.contains(['=', '\0']) {
                self.diagnostics.error(&value.place, format!("`{name}` cannot name an environment variable"));
            }
            env.extend(self.text(value).map(|text| (name.clone(), text)));
        }
        Some(Spec::Fixed(Op::Exec(ExecOp { argv, env, observe, idempotent: spec.idempotent })))
    }

    fn argv(&mut self, argv: &Placed<Vec<Placed<String>>>) -> Vec<String> {
        if argv.first().is_none_or(|program| program.value.is_empty()) {
            self.diagnostics
                .error(&argv.place, "a command needs a program")
                .help("write [\"/path/to/program\", \"argument\"]");
        }
        if argv.len() > ARGUMENTS_MAX {
            self.diagnostics.error(&argv.place, format!("more than {ARGUMENTS_MAX} arguments"));
        }
        for argument in argv.iter() {
            self.template(argument);
            if argument.value.contains('\0') {
                self.diagnostics.error(&argument.place, "an argument cannot hold a NUL byte");
            }
        }
        argv.iter().map(|argument| argument.value.clone()).collect()
    }

    fn http(&mut self, node: &Node) -> Option<Spec> {
        let spec: shape::Http = read(node, self.diagnostics)?;
        self.template(&spec.url);
        let method = spec.method.as_ref().map_or("POST", |method| method.value.as_str());
        if let Some(written) = &spec.method
            && !METHODS.contains(&method)
        {
            self.diagnostics
                .error(&written.place, format!("`{method}` is not a supported HTTP method"))
                .help(format!("one of {}", METHODS.join(", ")));
        }
        if let Some(body) = &spec.body {
            self.template(body);
            if matches!(method, "GET" | "HEAD") {
                self.diagnostics.error(&body.place, format!("{method} carries no body (RFC 9110 §9.3.1)"));
            }
        }
        let headers = self.headers(&spec.headers);
        let expect = self.statuses(spec.expect.as_deref());
        let observe = spec.observe.map(|observe| {
            self.template(&observe.url);
            let mut code = |written: Option<Placed<u16>>, default| match written {
                Some(code) if !(100..=599).contains(&code.value) => {
                    self.diagnostics.error(&code.place, format!("`{}` is not a status code", code.value));
                    default
                }
                Some(code) => code.value,
                None => default,
            };
            let (applied, not_applied) = (code(observe.applied, 200), code(observe.not_applied, 404));
            if applied == not_applied {
                self.diagnostics.error(
                    &observe.url.place,
                    format!("{applied} cannot be the status code of both `applied` and `not_applied`"),
                );
            }
            HttpObserve { url: observe.url.value, applied, not_applied }
        });
        // By default, the methods that RFC 9110 §9.2.2 defines as idempotent.
        let idempotent = spec.idempotent.unwrap_or(matches!(method, "GET" | "HEAD" | "PUT" | "DELETE"));
        let body = spec.body.map(|body| body.value);
        let method = method.to_owned();
        Some(Spec::Fixed(Op::Http(HttpOp {
            method,
            url: spec.url.value,
            headers,
            body,
            expect,
            observe,
            idempotent,
        })))
    }

    fn statuses(&mut self, written: Option<&[Node]>) -> Vec<(u16, u16)> {
        let Some(nodes) = written else { return vec![SUCCESS] };
        let mut ranges = Vec::new();
        for node in nodes {
            match parse_status(node) {
                Ok(range) => ranges.push((range.first, range.last)),
                Err(unfit) => unfit.note(&node.place, self.diagnostics),
            }
        }
        ranges
    }

    fn approval(&mut self, node: &Node) -> Option<Spec> {
        let spec: shape::Approval = read(node, self.diagnostics)?;
        self.template(&spec.question);
        let persons = spec.persons.as_ref().map_or(1, |persons| persons.value);
        if let Some(written) = spec.persons.filter(|persons| !(1..=PERSONS_MAX).contains(&persons.value)) {
            self.diagnostics
                .error(&written.place, format!("{persons} is not between 1 and {PERSONS_MAX} persons"));
        }
        Some(Spec::Fixed(Op::Approval(ApprovalOp { question: spec.question.value, persons })))
    }

    fn notify(&mut self, node: &Node) -> Option<Spec> {
        let spec: shape::Notify = read(node, self.diagnostics)?;
        self.template(&spec.message);
        let Some(channel) = self.config.channels.get(&spec.channel.value) else {
            let near = nearest(&spec.channel.value, self.config.channels.keys().map(String::as_str));
            let help = match near {
                Some(near) => format!("did you mean `{near}`?"),
                None => "declare it under `channels:` in the configuration".to_owned(),
            };
            self.diagnostics
                .error(&spec.channel.place, format!("there is no channel `{}`", spec.channel.value))
                .help(help);
            return None;
        };
        let (to, message) = (Receiver::from(channel), spec.message.value);
        Some(Spec::Fixed(Op::Notify(NotifyOp {
            channel: spec.channel.value,
            to,
            message,
            settled: false,
            incident: None,
            resolves: Vec::new(),
        })))
    }

    // ── texts ──

    /// Validates the agent that `runs_on` names.
    pub(super) fn runs_on(&mut self, name: &Placed<String>, agent: Agent, is_rejoin: bool) {
        self.template(name);
        if matches!(agent, Agent::Approval | Agent::Dial) {
            self.diagnostics
                .error(&name.place, "this kind of stage always runs in the daemon")
                .help("`runs_on` is for capacity, database, exec, http, notify, update and wait");
        } else if name.value.ends_with('*') && !is_rejoin {
            self.diagnostics
                .error(
                    &name.place,
                    "only a `role: standby` stage for PostgreSQL or MySQL runs on several agents",
                )
                .help("name one agent, without `*`");
        } else if !name.value.contains("${") && named_agents(self.config, &name.value).next().is_none() {
            let near = nearest(&name.value, self.config.agents.keys().map(String::as_str));
            let help = near.map(|near| format!("did you mean `{near}`?"));
            self.diagnostics
                .error(&name.place, format!("`agents` in the configuration has no `{}`", name.value))
                .maybe_help(help);
        }
    }

    fn template(&mut self, text: &Placed<String>) {
        if let Some(fault) = template::fault(&text.value) {
            self.diagnostics.error(&text.place, fault).help(format!(
                "one of {}",
                template::PLACEHOLDERS.map(|word| format!("`${{{word}}}`")).join(", ")
            ));
        }
    }

    fn value<T>(&mut self, text: &Placed<String>, parse: fn(&str) -> Result<T, InvalidValue>) -> Option<T> {
        parse(&text.value).map_err(|unfit| unfit.note(&text.place, self.diagnostics)).ok()
    }

    fn headers(&mut self, headers: &BTreeMap<String, Node>) -> BTreeMap<String, Text> {
        let mut bound = BTreeMap::new();
        for (name, node) in headers {
            if http::header::HeaderName::from_bytes(name.as_bytes()).is_err() {
                self.diagnostics.error(&node.place, format!("`{name}` cannot name a header"));
            }
            let text = self.text(node);
            if let Some(Text::Plain(value)) = &text
                && http::header::HeaderValue::from_str(value).is_err()
            {
                self.diagnostics.error(&node.place, "a header holds no line breaks or control characters");
            }
            bound.extend(text.map(|text| (name.to_ascii_lowercase(), text)));
        }
        bound
    }

    /// A text, or a reference to a secret.
    fn text(&mut self, node: &Node) -> Option<Text> {
        match &node.value {
            Value::Text(text) => {
                self.template(&Placed { value: text.clone(), place: node.place.clone() });
                Some(Text::Plain(text.clone()))
            }
            Value::Int(_) | Value::Float(_) | Value::Bool(_) => {
                Some(Text::Plain(node.place.text().to_owned()))
            }
            _ => {
                let secret = read(node, self.diagnostics)?;
                Some(Text::Secret(self.secret(secret)))
            }
        }
    }

    /// A reference to a secret, with its path resolved relative to the workflow file.
    fn secret(&self, secret: SecretRef) -> SecretRef {
        match secret {
            SecretRef::File(path) => SecretRef::File(self.directory.join(path)),
            other => other,
        }
    }

    // ── names ──

    pub(super) fn region(&mut self, name: &Placed<String>) -> Option<RegionId> {
        let config = self.config;
        self.named(name, "region", "regions", &config.regions, |alias| alias.region)
    }

    fn service(&mut self, name: &Placed<String>) -> Option<ServiceId> {
        let config = self.config;
        self.named(name, "service", "services", &config.services, |alias| alias.service)
    }

    /// A cluster, and the region if the name is an alias that stands for one.
    fn cluster(&mut self, name: &Placed<String>) -> Option<(ClusterId, Option<RegionId>)> {
        let config = self.config;
        let cluster = self.named(name, "cluster", "clusters", &config.clusters, |alias| alias.cluster)?;
        let direct = config.clusters.id(&name.value).is_some();
        let alias = config.aliases.get(&name.value).filter(|_| !direct);
        Some((cluster, alias.and_then(|alias| alias.region)))
    }

    fn named<I: Index, T>(
        &mut self,
        name: &Placed<String>,
        kind: &str,
        section: &str,
        things: &Named<I, T>,
        by_alias: impl Fn(&Alias) -> Option<I>,
    ) -> Option<I> {
        let alias = self.config.aliases.get(&name.value);
        if let Some(id) = things.id(&name.value).or_else(|| by_alias(alias?)) {
            return Some(id);
        }
        if alias.is_some() {
            self.diagnostics
                .error(&name.place, format!("alias `{}` stands for no {kind}", name.value))
                .help(format!("give it a `{kind}` under `aliases:` in the configuration"));
            return None;
        }
        let aliases = self.config.aliases.iter().filter(|(_, alias)| by_alias(alias).is_some());
        let known = things.names().chain(aliases.map(|(name, _)| name.as_str()));
        let help = match nearest(&name.value, known) {
            Some(near) => format!("did you mean `{near}`?"),
            None => format!("declare it under `{section}:`, or as one of `aliases:`, in the configuration"),
        };
        self.diagnostics.error(&name.place, format!("there is no {kind} `{}`", name.value)).help(help);
        None
    }
}

impl From<&Channel> for Receiver {
    fn from(channel: &Channel) -> Self {
        match channel {
            Channel::Webhook(hook) => Self::Webhook {
                url: Text::from(&hook.url),
                headers: hook.headers.iter().map(|(name, value)| (name.clone(), Text::from(value))).collect(),
            },
            Channel::Slack(url) => Self::Slack { slack: Text::from(url) },
            Channel::Pagerduty { url, key } => {
                Self::Pagerduty { pagerduty: PagerdutyService { url: url.clone(), key: Text::from(key) } }
            }
            Channel::Mail(server) => Self::Mail {
                mail: Mailboxes {
                    server: server.server.clone(),
                    tls: server.tls,
                    login: server.login.as_ref().map(|(user, password)| (user.clone(), Text::from(password))),
                    from: server.from.clone(),
                    to: server.to.clone(),
                },
            },
        }
    }
}

impl From<&HeaderValue> for Text {
    fn from(value: &HeaderValue) -> Self {
        match value {
            HeaderValue::Plain(text) => Self::Plain(text.clone()),
            HeaderValue::Secret(secret) => Self::Secret(secret.clone()),
        }
    }
}
