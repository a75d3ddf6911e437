//! Resolves a workflow, the configuration and two regions into a [`Plan`].

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{ClusterId, RegionId};
use pointsman_config::{
    ClusterKind, Config, DatabaseTarget, Endpoint, HeaderValue, Kubernetes, PostgresTls, WithoutStandby,
    is_workload, parse_url,
};

use super::ends::{Ends, Wish, other};
use super::file::template;
use super::plan::{Plan, PlannedStage, Undo};
use super::{
    ApplicationOp, BootstrapOp, CapacityHook, CapacityOp, DatabaseNode, DatabaseOp, DatabaseRole, DialOp,
    LostCommits, MysqlOp, OnFailure, Op, Provider, RejoinOp, RemoteAgent, RemoteOp, Shares, Side, Spec,
    Stage, StagePolicy, Target, Text, Until, Workflow, Workloads,
};

/// Why no plan can be made.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Unplannable {
    /// What is missing.
    pub message: String,
    /// How to fix it, if that is known.
    pub help: Option<String>,
    /// The position of the stage; `None` if the error is about the move itself.
    pub stage: Option<usize>,
}

impl Unplannable {
    fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), help: None, stage: None }
    }

    fn help(mut self, help: impl Into<String>) -> Self {
        self.help = Some(help.into());
        self
    }
}

impl Workflow {
    /// Completes the source and the target of a move. Regions that `wish` names take precedence. A default that equals
    /// the opposite end is ignored, so that the same file can also move back. `fit` returns whether a region may be the
    /// target.
    ///
    /// # Errors
    /// An end cannot be determined, or both ends are the same region.
    pub fn ends(
        &self,
        config: &Config,
        wish: Wish,
        fit: &dyn Fn(RegionId) -> bool,
    ) -> Result<Ends, Unplannable> {
        let named = match &self.activate {
            Target::Named(region) => Some(*region).filter(|region| Some(*region) != wish.deactivate),
            _ => None,
        };
        let activate = wish.activate.or(named);
        let deactivate = wish
            .deactivate
            .or(self.deactivate.filter(|region| Some(*region) != activate))
            .or(activate.and_then(|to| other(config, to)));
        let deactivate = deactivate.ok_or_else(|| {
            Unplannable::new("the source region is not known").help("name it with `deactivate`")
        })?;
        let activate = match (activate, &self.activate) {
            (Some(region), _) => region,
            (None, Target::FirstFit(order)) => {
                let mut candidates = order.iter().copied().filter(|region| *region != deactivate);
                candidates.find(|region| fit(*region)).ok_or_else(|| {
                    Unplannable::new("no possible target region is healthy")
                        .help("to move anyway, name the target with `activate`")
                })?
            }
            (None, _) => other(config, deactivate).ok_or_else(|| {
                Unplannable::new("the target region is not known").help("name it with `activate`")
            })?,
        };
        if activate == deactivate {
            let name = config.regions.name(activate);
            return Err(Unplannable::new(format!("`{name}` cannot be both the source and the target")));
        }
        Ok(Ends { activate, deactivate })
    }

    /// Resolves every stage for a move.
    ///
    /// # Errors
    /// What the configuration lacks for it.
    pub fn plan(&self, config: &Config, ends: Ends) -> Result<Plan, Unplannable> {
        let planned = |stage: &Stage| -> Result<PlannedStage, Unplannable> {
            let op = self.op(config, stage, &stage.spec, ends)?;
            let (left_out, only) = (stage.when.left_out(config, ends), stage.when.only.clone());
            let (name, needs) = (stage.name.clone(), stage.needs.clone());
            Ok(PlannedStage { name, needs, policy: stage.policy, op, left_out, only })
        };
        let each = self.stages.iter().enumerate();
        let stages: Vec<PlannedStage> = each
            .map(|(at, stage)| planned(stage).map_err(|why| Unplannable { stage: Some(at), ..why }))
            .collect::<Result<_, _>>()?;
        let finally = self.finally.iter().map(planned).collect::<Result<_, _>>()?;
        let rollback = self.rollback(config, ends, &stages)?;
        Ok(Plan {
            workflow: self.name.clone(),
            hash: self.hash.clone(),
            activate: config.regions.name(ends.activate).to_string(),
            deactivate: config.regions.name(ends.deactivate).to_string(),
            timeout: self.timeout,
            stages,
            rollback,
            finally,
            drill: None,
        })
    }

    /// The rollback stages, in reverse order. Empty if no stage has `on_failure: rollback`.
    fn rollback(
        &self,
        config: &Config,
        ends: Ends,
        planned: &[PlannedStage],
    ) -> Result<Vec<Undo>, Unplannable> {
        if self.stages.iter().all(|stage| stage.policy.on_failure != OnFailure::Rollback) {
            return Ok(Vec::new());
        }
        let mut undos = Vec::new();
        for of in self.in_order().into_iter().rev() {
            let stage = &self.stages[of];
            let op = match (&stage.rollback, &planned[of].op) {
                (Some(spec), _) => self
                    .op(config, stage, spec, ends)
                    .map_err(|why| Unplannable { stage: Some(of), ..why })?,
                (None, op) => match op.undone(&stage.name, config.regions.name(ends.deactivate)) {
                    Some(op) => op,
                    None => continue,
                },
            };
            // A failed rollback must not go unnoticed.
            let policy = StagePolicy { on_failure: OnFailure::Pause, ..stage.policy };
            undos.push(Undo { of, stage: PlannedStage::new(stage.undone_by(), Vec::new(), policy, op) });
        }
        Ok(undos)
    }

    fn op(&self, config: &Config, stage: &Stage, spec: &Spec, ends: Ends) -> Result<Op, Unplannable> {
        let mut op = match spec {
            Spec::Capacity { region, percent, hook, extra } => {
                capacity(config, region.of(ends), *percent, hook.as_ref(), extra)?
            }
            Spec::Database { cluster, role, region } => database(config, *cluster, *role, region.of(ends))?,
            Spec::Rejoin { cluster, lost_commits }
                if matches!(config.clusters[*cluster].kind, ClusterKind::Redis(_)) =>
            {
                rejoin_redis(config, *cluster, ends.activate, *lost_commits)?
            }
            Spec::Rejoin { cluster, lost_commits } => rejoin(config, stage, *cluster, *lost_commits)?,
            Spec::Bootstrap(cluster) => bootstrap(config, *cluster)?,
            Spec::Dial { services, shares } => {
                let shares = match shares {
                    Shares::All(side) => BTreeMap::from([(side.of(ends), 100)]),
                    Shares::Part(side, percent) if side.of(ends) != ends.deactivate => {
                        BTreeMap::from([(side.of(ends), *percent), (ends.deactivate, 100 - percent)])
                    }
                    Shares::Part(side, _) => BTreeMap::from([(side.of(ends), 100)]),
                    Shares::Percent(shares) => shares.clone(),
                };
                for id in services {
                    let (name, policy) = (config.services.name(*id), &config.services[*id].regions);
                    if let Some(stranger) = shares.keys().find(|region| !policy.contains(region)) {
                        let stranger = config.regions.name(*stranger);
                        return Err(Unplannable::new(format!(
                            "service `{name}` is not served by region `{stranger}`"
                        ))
                        .help("its policy and its answers must name the region"));
                    }
                }
                let shares =
                    shares.iter().map(|(region, share)| (config.regions.name(*region).to_string(), *share));
                let shares = shares.collect();
                let mut names = services.iter().map(|id| config.services.name(*id).to_string());
                let service = names.next().ok_or_else(|| Unplannable::new("there is no service to dial"))?;
                Op::Dial(DialOp { with: names.collect(), ..DialOp::of(&service, shares) })
            }
            Spec::Fixed(op) => op.clone(),
        };
        let value = |placeholder: &str| match placeholder {
            "activate" => Some(config.regions.name(ends.activate).to_string()),
            "deactivate" => Some(config.regions.name(ends.deactivate).to_string()),
            "stage" => Some(stage.name.clone()),
            "workflow" => Some(self.name.clone()),
            _ => None,
        };
        template::each_text(&mut op, &mut |text| *text = template::fill(text, &value));
        check_filled(&op)?;
        let Some(agent) = stage.runs_on.as_deref().or_else(|| config.carrier(op.agent())) else {
            return Ok(op);
        };
        let agent = template::fill(agent, &value);
        let mut agents = named_agents(config, &agent);
        let Some(RemoteAgent { name, reached }) = agents.next() else {
            let names: Vec<&str> = config.agents.keys().map(String::as_str).collect();
            let there_are = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
            return Err(Unplannable::new(format!("there is no agent `{agent}`"))
                .help(format!("`agents` in the configuration lists them; there are {there_are}")));
        };
        Ok(Op::Remote(RemoteOp { agent: name, reached, op: Box::new(op), also: agents.collect() }))
    }
}

/// The agents that a value of `runs_on` names: one, or with a final `*` all whose names start with the rest.
pub(super) fn named_agents<'a>(
    config: &'a Config,
    pattern: &'a str,
) -> impl Iterator<Item = RemoteAgent> + 'a {
    let matches =
        move |name: &str| pattern.strip_suffix('*').map_or(name == pattern, |start| name.starts_with(start));
    let named = config.agents.iter().filter(move |(name, _)| matches(name));
    named.map(|(name, place)| RemoteAgent { name: name.clone(), reached: place.reached.clone() })
}

impl Side {
    /// The region that this side refers to in a move.
    pub fn of(self, ends: Ends) -> RegionId {
        match self {
            Self::Activated => ends.activate,
            Self::Deactivated => ends.deactivate,
            Self::Region(region) => region,
        }
    }
}

fn capacity(
    config: &Config,
    region: RegionId,
    percent: Option<u32>,
    hook: Option<&(String, BTreeMap<String, Text>)>,
    extra: &BTreeMap<String, serde_json::Value>,
) -> Result<Op, Unplannable> {
    let (name, settings) = (config.regions.name(region), &config.regions[region]);
    // Without a forecast, the region gets its full capacity.
    let op = |from| {
        let fixed = CapacityOp::new(name.to_string(), percent.unwrap_or(100), from);
        Op::Capacity(CapacityOp { by_forecast: percent.is_none(), ..fixed })
    };
    let (url, headers) = match (hook, &settings.capacity_hook, &settings.kubernetes) {
        (Some((url, headers)), ..) => (url.clone(), headers.clone()),
        (None, Some(hook), _) => {
            let HeaderValue::Plain(url) = &hook.url else {
                return Err(Unplannable::new(format!(
                    "the URL of region `{name}`'s capacity hook is a secret"
                ))
                .help("calls are kept in the journal: write the URL out, and keep the secret in a header"));
            };
            let headers = hook.headers.iter().map(|(name, value)| (name.clone(), Text::from(value)));
            (url.clone(), headers.collect())
        }
        (None, None, Some(kubernetes)) => {
            return Ok(op(Provider::Kubernetes { kubernetes: workloads(kubernetes, extra)? }));
        }
        (None, None, None) => {
            return Err(Unplannable::new(format!("there is no capacity hook for region `{name}`")).help(format!(
                "give the stage `hook: {{url: …}}`, or region `{name}` a `capacity_hook: {{url: …}}` or `kubernetes: {{…}}` in the configuration"
            )));
        }
    };
    Ok(op(Provider::Hook(CapacityHook { capacity: settings.capacity, url, headers, extra: extra.clone() })))
}

/// The workloads of a region's Kubernetes cluster, with the stage's overrides.
fn workloads(
    region: &Kubernetes,
    stage: &BTreeMap<String, serde_json::Value>,
) -> Result<Workloads, Unplannable> {
    let Kubernetes { kubeconfig, context, namespace, replicas } = region.clone();
    let mut workloads = Workloads { kubeconfig, context, namespace, replicas };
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
                workloads.replicas = entries.iter().map(read).collect::<Option<_>>().ok_or_else(|| {
                    Unplannable::new("`replicas` must map workloads to numbers of pods")
                        .help("write it like `{deployment/web: 12, statefulset/cart: 3}`")
                })?;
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

/// The databases whose writer these workflows move, each with all its nodes.
pub fn databases(config: &Config, workflows: &[Workflow]) -> Vec<DatabaseOp> {
    let clusters: BTreeSet<ClusterId> = workflows.iter().flat_map(Workflow::clusters).collect();
    let ops = clusters.into_iter().filter_map(|id| {
        let groups = config.clusters[id].groups.iter().map(|group| &config.groups[*group]);
        let region = groups.flat_map(|group| &group.members).next()?.region;
        match database(config, id, DatabaseRole::Reader, region) {
            Ok(Op::Database(op)) => Some(op),
            _ => None,
        }
    });
    ops.collect()
}

fn bootstrap(config: &Config, id: ClusterId) -> Result<Op, Unplannable> {
    let (name, cluster) = (config.clusters.name(id), &config.clusters[id]);
    let ClusterKind::Galera(own) = &cluster.kind else {
        return Err(Unplannable::new(format!("cluster `{name}` is {}, not Galera", cluster.kind.as_str())));
    };
    let [group] = cluster.groups.as_slice() else {
        return Err(Unplannable::new(format!("cluster `{name}` consists of several groups"))
            .help("only one group can be bootstrapped: give each group a cluster of its own"));
    };
    let members = config.groups[*group].members.iter().filter_map(|member| match &member.endpoint {
        Endpoint::Port(address) => Some((config.regions.name(member.region).to_string(), address.clone())),
        _ => None,
    });
    let login = &own.login;
    Ok(Op::Bootstrap(Box::new(BootstrapOp {
        cluster: name.to_string(),
        members: members.collect(),
        user: login.user.clone(),
        password: login.password.clone(),
        tls: login.tls.clone(),
    })))
}

fn rejoin(
    config: &Config,
    stage: &Stage,
    id: ClusterId,
    lost_commits: LostCommits,
) -> Result<Op, Unplannable> {
    if stage.runs_on.is_none() {
        return Err(Unplannable::new(
            "`role: standby` changes the files of a server, so it needs an agent on its host",
        )
        .help("start `pointsman agent run --database FILE` there, and name it in `runs_on`"));
    }
    let mut members = config.clusters[id].groups.iter().flat_map(|group| &config.groups[*group].members);
    match members.next().map(|any| database(config, id, DatabaseRole::Reader, any.region)).transpose()? {
        Some(Op::Database(op)) => {
            let database = DatabaseOp { region: String::new(), ..op };
            Ok(Op::Rejoin(Box::new(RejoinOp { database, lost_commits })))
        }
        _ => Err(Unplannable::new(format!("cluster `{}` has no servers", config.clusters.name(id)))),
    }
}

fn database(config: &Config, id: ClusterId, role: DatabaseRole, region: RegionId) -> Result<Op, Unplannable> {
    let (name, cluster) = (config.clusters.name(id), &config.clusters[id]);
    let Some(failover) = cluster.kind.failover() else {
        let why = format!("cluster `{name}` is {}, whose writer no workflow moves", cluster.kind.as_str());
        return Err(Unplannable::new(why));
    };
    let mut nodes: Vec<DatabaseNode> = Vec::new();
    for group in cluster.groups.iter().map(|group| &config.groups[*group]) {
        if group.inside.is_some() {
            return Err(Unplannable::new(format!(
                "cluster `{name}` has a primary of its own in each region"
            ))
            .help(
                "the writer role moves only within one group over regions: list its nodes under `across`",
            ));
        }
        for member in &group.members {
            let Some(target) = target(&cluster.kind, &member.endpoint) else { continue };
            let region = config.regions.name(member.region).to_string();
            nodes.push(DatabaseNode { region, target });
        }
    }
    let region = config.regions.name(region).to_string();
    if !nodes.iter().any(|node| node.region == region) {
        return Err(Unplannable::new(format!("cluster `{name}` has no node in region `{region}`")));
    }
    let op = DatabaseOp {
        cluster: name.to_string(),
        role,
        region,
        nodes,
        password: None,
        ca: None,
        identity: None,
        patroni: None,
        mysql: None,
        redis: false,
        sentinels: None,
        application: ApplicationOp::default(),
        unreachable_writer: failover.unreachable_writer,
        maximum_lag: failover.maximum_lag,
        writer_log: None,
        refusing: Vec::new(),
        rejoins: Vec::new(),
        may_commit_alone: false,
        owed: None,
        promoted: None,
    };
    Ok(Op::Database(match &cluster.kind {
        ClusterKind::Postgres(own) => DatabaseOp {
            password: own.password.clone(),
            ca: own.ca.as_deref().map(Box::from),
            identity: own.identity.clone().map(Box::new),
            patroni: own.patroni.clone().map(Box::new),
            may_commit_alone: own.without_synchronous_standby == WithoutStandby::Commit,
            application: ApplicationOp {
                roles: own.application.roles.clone(),
                proof: own.application.proof.clone(),
                database: own.application.database.clone().map(Into::into),
            },
            ..op
        },
        ClusterKind::Mysql(own) => {
            let access = own.login.tls.clone().unwrap_or_default();
            DatabaseOp {
                password: own.login.password.clone(),
                ca: access.ca.map(Box::from),
                identity: access.identity.map(Box::new),
                mysql: Some(Box::new(MysqlOp { replication: own.replication.clone() })),
                application: ApplicationOp { proof: own.proof.clone(), ..ApplicationOp::default() },
                ..op
            }
        }
        ClusterKind::Redis(own) => {
            let access = own.tls.clone().unwrap_or_default();
            DatabaseOp {
                password: own.login.password.clone(),
                ca: access.ca.map(Box::from),
                identity: access.identity.map(Box::new),
                redis: true,
                sentinels: own.sentinels.clone(),
                ..op
            }
        }
        _ => op,
    }))
}

/// Redis needs no agent on its hosts, so the stage acts on all servers of a region.
fn rejoin_redis(
    config: &Config,
    id: ClusterId,
    region: RegionId,
    lost_commits: LostCommits,
) -> Result<Op, Unplannable> {
    Ok(match database(config, id, DatabaseRole::Reader, region)? {
        Op::Database(database) => Op::Rejoin(Box::new(RejoinOp { database, lost_commits })),
        other => other,
    })
}

/// A server of a database whose writer can be moved, and the user to log in as.
fn target(kind: &ClusterKind, endpoint: &Endpoint) -> Option<DatabaseTarget> {
    match (kind, endpoint) {
        (ClusterKind::Postgres(_), Endpoint::Postgres(target)) => Some(target.clone()),
        (ClusterKind::Mysql(own), Endpoint::Port(address)) => Some(DatabaseTarget {
            address: address.clone(),
            user: own.login.user.clone(),
            database: String::new(),
            tls: if own.login.tls.is_some() { PostgresTls::VerifyFull } else { PostgresTls::Disable },
        }),
        (ClusterKind::Redis(own), Endpoint::Port(address)) => Some(DatabaseTarget {
            address: address.clone(),
            user: own.login.user.clone().unwrap_or_default(),
            database: String::new(),
            tls: if own.tls.is_some() { PostgresTls::VerifyFull } else { PostgresTls::Disable },
        }),
        _ => None,
    }
}

/// Validates the values that may contain `${…}`, after that is filled in.
fn check_filled(op: &Op) -> Result<(), Unplannable> {
    if let Op::Update(update) = op
        && !update.knows_region()
    {
        let message = format!("there are no records for region `{}`", update.region);
        return Err(Unplannable::new(message).help("list them under `records`"));
    }
    let urls: Vec<&str> = match op {
        Op::Capacity(CapacityOp { from: Provider::Hook(hook), .. }) => vec![&hook.url],
        Op::Capacity(CapacityOp { from: Provider::Kubernetes { .. }, .. }) => Vec::new(),
        Op::Http(http) => {
            std::iter::once(http.url.as_str()).chain(http.observe.iter().map(|o| o.url.as_str())).collect()
        }
        Op::Wait(wait) => {
            let conditions = std::iter::once(&wait.until).chain(wait.holds.as_deref());
            let urls = conditions.filter_map(|until| match until {
                Until::Http { url, .. } | Until::Prometheus { url, .. } => Some(url.as_str()),
                Until::Elapsed(_) | Until::Tcp { .. } => None,
            });
            urls.collect()
        }
        Op::Approval(_)
        | Op::Bootstrap(_)
        | Op::Database(_)
        | Op::Dial(_)
        | Op::Exec(_)
        | Op::Notify(_)
        | Op::Rejoin(_)
        | Op::Remote(_)
        | Op::Update(_) => Vec::new(),
    };
    for url in urls {
        parse_url(url).map_err(|unfit| Unplannable::new(unfit.message))?;
    }
    Ok(())
}
