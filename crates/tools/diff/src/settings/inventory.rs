//! Lists the things in a setup with their settings, in a form that does not depend on IDs.
//!
//! The model's structs are destructured without `..`, so that a new setting does not compile until
//! it is compared.

use std::collections::BTreeMap;
use std::fmt::{Debug, Display};

use pointsman_base::{ClusterId, RegionId, ServiceId, show_span};
use pointsman_config::Pool;
use pointsman_config::{
    AllDown, Api, ApiCredential, ApiRole, Check, CheckKind, Cluster, Config, DnsCheck, Failback,
    HostPort, Layers, Load, Oidc, Policy, Region, ReturnTrigger, Schedule, Scheduled, Scope,
    Service, Steering, SwitchedBy, TcpCheck, TlsCheck, Trigger, WorkflowUse, ZoneFile,
};
use pointsman_decide::Setup;
use pointsman_workflow::Workflow;
use serde::{Deserialize, Serialize};
use url::Url;

use crate::answer::records_of;

/// A kind of thing in a configuration.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Section {
    /// A top-level key that has no other section.
    Setting,
    /// A zone.
    Zone,
    /// A region.
    Region,
    /// A cluster.
    Cluster,
    /// A pool.
    Pool,
    /// A service.
    Service,
    /// A check.
    Check,
    /// A workflow.
    Workflow,
    /// What starts a workflow: a flip, a return or a schedule.
    Trigger,
}

impl Section {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Setting => "setting",
            Self::Zone => "zone",
            Self::Region => "region",
            Self::Cluster => "cluster",
            Self::Pool => "pool",
            Self::Service => "service",
            Self::Check => "check",
            Self::Workflow => "workflow",
            Self::Trigger => "trigger",
        }
    }
}

/// One setting of a thing.
pub(super) struct Field {
    pub(super) label: String,
    pub(super) value: String,
    pub(super) shown: Shown,
    /// What the value is made from, if the value depends on more than the setting. Equal origins
    /// count as no change.
    pub(super) origin: Option<String>,
}

/// How a change of a setting is reported.
pub(super) enum Shown {
    /// With the old and the new value.
    Value,
    /// Without values, which are long or may contain secrets.
    Label,
    /// Only if no changed answer shows it.
    Policy,
    /// With values, but only if no changed answer shows this region.
    Records(String),
}

fn shown(label: &str, value: impl Display) -> Field {
    Field {
        label: label.to_owned(),
        value: value.to_string(),
        shown: Shown::Value,
        origin: None,
    }
}

/// Compares by `Debug`, because many settings hold patterns, which have no equality.
fn hidden(label: &str, value: impl Debug) -> Field {
    Field {
        label: label.to_owned(),
        value: format!("{value:?}"),
        shown: Shown::Label,
        origin: None,
    }
}

fn optional(label: &str, value: Option<impl Display>) -> Field {
    shown(
        label,
        value.map_or_else(|| "none".to_owned(), |value| value.to_string()),
    )
}

pub(super) struct Inventory<'a> {
    config: &'a Config,
    pub(super) items: BTreeMap<(Section, String), Vec<Field>>,
}

impl<'a> Inventory<'a> {
    /// Leaves out the services that are unchanged in the `other` setup.
    pub(super) fn of(setup: &'a Setup, other: &Setup) -> Self {
        let config = &*setup.config;
        let mut all = Self {
            config,
            items: BTreeMap::new(),
        };
        all.top_level();
        config.zones.iter().for_each(|zone| all.zone(zone));
        config
            .regions
            .iter()
            .for_each(|(id, region)| all.region(config.regions.name(id), region));
        config
            .clusters
            .iter()
            .for_each(|(id, cluster)| all.cluster(config.clusters.name(id), cluster));
        config.pools.values().for_each(|pool| all.pool(pool));
        let changed = config
            .services
            .iter()
            .filter(|(id, _)| !setup.has_service_like(*id, other));
        changed.for_each(|(id, service)| all.service(id, service));
        config
            .checks
            .iter()
            .for_each(|(id, check)| all.check(config.checks.name(id), check));
        setup
            .workflows
            .iter()
            .zip(&config.workflows)
            .for_each(|(workflow, workflow_entry)| all.workflow(workflow, workflow_entry));
        all
    }

    fn add(&mut self, section: Section, name: &str, fields: Vec<Field>) {
        let mut names =
            std::iter::once(name.to_owned()).chain((2..).map(|nth| format!("{name} ({nth})")));
        let name = names.find(|name| !self.items.contains_key(&(section, name.clone())));
        self.items
            .insert((section, name.expect("the numbers do not end")), fields);
    }

    fn name(&self, region: RegionId) -> &'a str {
        self.config.regions.name(region)
    }

    fn top_level(&mut self) {
        let Config {
            mode,
            site,
            sites,
            site_regions,
            // Each site compares its own mode.
            observers: _,
            // Each service shows its own.
            disabled: _,
            evidence,
            listen,
            tls,
            api,
            dns,
            dns_options,
            resolvers,
            missing_name,
            keys,
            geo,
            alertmanagers,
            self_check,
            follow,
            reload_guard,
            global_services,
            agents,
            aliases,
            channels,
            subscriptions,
            team_only_channels,
            traces,
            console_url,
            outbound_proxy,
            suspended,
            store,
            // These have sections of their own, or follow from other settings.
            zones: _,
            clusters: _,
            groups: _,
            pools: _,
            regions: _,
            checks: _,
            services: _,
            workflows: _,
            exposed: _,
            secrets: _,
            digest: _,
            blank_keys: _,
            scopes: _,
            teams: _,
            channel_teams: _,
            general_channels: _,
        } = self.config;
        let config = self.config;
        let located: Vec<_> = site_regions
            .iter()
            .map(|(site, region)| (site, self.name(*region)))
            .collect();
        let keys: Vec<_> = keys
            .iter()
            .map(|key| (&key.name, key.algorithm, &key.secret))
            .collect();
        let mut dns_options = dns_options.clone();
        let cookie_secrets: Vec<_> = dns_options
            .cookies
            .secrets
            .drain(..)
            .map(|(secret, _)| secret)
            .collect();
        let geo_files: Vec<_> = geo.files().map(|file| &file.path).collect();
        let aliases = aliases.iter().map(|(name, alias)| {
            let cluster = alias.cluster.map(|id| config.clusters.name(id));
            (
                name,
                cluster,
                alias.region.map(|id| self.name(id)),
                alias.service.map(|id| config.services.name(id)),
            )
        });
        let watched = global_services.as_ref().map(|it| {
            let regions: Vec<_> = it.regions.iter().map(|id| self.name(*id)).collect();
            (
                regions,
                &it.claims,
                it.per_namespace_max,
                &it.gateways,
                &it.public_addresses,
            )
        });
        let settings = [
            ("global_services", vec![hidden("rules", watched)]),
            (
                "mode",
                vec![shown("from", format!("{mode:?}").to_lowercase())],
            ),
            (
                "site",
                vec![
                    shown("name", &site.name),
                    hidden("options", (site.location, site.probes_max)),
                ],
            ),
            (
                "sites",
                vec![shown("names", sites.join(" ")), hidden("regions", located)],
            ),
            ("evidence", vec![shown("sites", evidence)]),
            ("listen", vec![hidden("addresses", listen)]),
            (
                "tls",
                vec![hidden(
                    "files",
                    tls.as_ref().map(|tls| (&tls.certificate, &tls.key)),
                )],
            ),
            (
                "dns",
                vec![
                    hidden("options", (dns, dns_options, cookie_secrets)),
                    hidden("resolvers", resolvers),
                    hidden("missing_name", missing_name),
                ],
            ),
            ("keys", vec![hidden("TSIG keys", keys)]),
            (
                "geo",
                vec![
                    hidden("files", geo_files),
                    shown("check_every", show_span(geo.check_every)),
                ],
            ),
            (
                "self_check",
                vec![optional(
                    "at_least",
                    self_check.as_ref().map(|it| it.at_least),
                )],
            ),
            ("follow", vec![shown("enabled", follow)]),
            (
                "reload_guard",
                vec![
                    shown("enforce", reload_guard.enforce),
                    shown("strict", reload_guard.strict),
                    shown("max_removed_percent", reload_guard.max_removed_percent),
                    shown("min_names", reload_guard.min_names),
                ],
            ),
            (
                "aliases",
                vec![hidden("targets", aliases.collect::<Vec<_>>())],
            ),
            ("console_url", vec![hidden("url", console_url)]),
            ("outbound_proxy", vec![hidden("options", outbound_proxy)]),
            ("suspended access", vec![shown("grants", suspended.len())]),
            ("traces", vec![hidden("endpoint", traces)]),
            ("store", vec![hidden("options", store)]),
        ];
        settings
            .into_iter()
            .for_each(|(name, fields)| self.add(Section::Setting, name, fields));
        self.entries("alertmanagers", alertmanagers);
        self.entries("agents", agents);
        let channels = channels.iter().map(|(name, channel)| {
            let audience = (subscriptions.get(name), team_only_channels.contains(name));
            (name.clone(), (channel, audience))
        });
        self.entries("channels", &channels.collect());
        self.api(api);
    }

    fn api(&mut self, api: &Api) {
        let Api {
            tls,
            client_ca,
            http_has_tls,
            http_requires_login,
            roles,
            credentials,
            oidc,
            sign_in_for,
            trusted_proxies,
            named_workflows: _,
        } = api;
        let fields = vec![
            hidden("tls", tls.as_ref().map(|tls| (&tls.certificate, &tls.key))),
            hidden("client_ca", client_ca.as_ref().map(|(path, _)| path)),
            shown("http.tls", http_has_tls),
            shown("http.require_login", http_requires_login),
            shown("sign_in_for", show_span(*sign_in_for)),
            shown("trusted_proxies", format!("{trusted_proxies:?}")),
        ];
        self.add(Section::Setting, "api", fields);
        if let Some(Oidc {
            issuer,
            client_id,
            client_secret,
            ca,
            scopes,
            groups_claim,
            groups,
            persons,
        }) = oidc
        {
            let fields = vec![
                shown("issuer", issuer),
                shown("client_id", client_id),
                hidden("client_secret", client_secret),
                hidden("ca", ca),
                shown("scopes", scopes.join(" ")),
                shown("groups_claim", groups_claim),
                shown("groups", format!("{groups:?}")),
                shown("persons", format!("{persons:?}")),
            ];
            self.add(Section::Setting, "api.oidc", fields);
        }

        let names = |scope: &Scope| match scope {
            Scope::All => "all".to_owned(),
            Scope::Only(names) => format!("[{}]", Vec::from_iter(names.iter().cloned()).join(", ")),
        };
        for (
            name,
            ApiRole {
                allow,
                team,
                services,
                regions,
                workflows,
            },
        ) in roles
        {
            let mut fields = vec![
                shown(
                    "allow",
                    allow
                        .iter()
                        .map(|action| action.as_str())
                        .collect::<Vec<_>>()
                        .join(" "),
                ),
                shown("team", team.as_deref().unwrap_or("none")),
                shown("regions", names(regions)),
            ];

            // A new service of a team is no change of its role.
            let listed = |scope| match team {
                Some(_) => "those of the team".to_owned(),
                None => names(scope),
            };
            fields.push(shown("services", listed(services)));
            fields.push(shown("workflows", listed(workflows)));
            self.add(Section::Setting, &format!("api.roles.{name}"), fields);
        }

        for (
            name,
            ApiCredential {
                holder,
                is_program,
                proof,
                expires,
                roles,
            },
        ) in credentials
        {
            let fields = vec![
                shown(
                    "holder",
                    format!(
                        "{} {holder}",
                        if *is_program { "program" } else { "person" }
                    ),
                ),
                hidden("token or certificate name", proof),
                optional("expires", *expires),
                shown("roles", Vec::from_iter(roles.iter().cloned()).join(" ")),
            ];
            self.add(Section::Setting, &format!("api.credentials.{name}"), fields);
        }
    }

    fn entries(&mut self, key: &str, entries: &BTreeMap<String, impl Debug>) {
        for (name, entry) in entries {
            self.add(
                Section::Setting,
                &format!("{key}.{name}"),
                vec![hidden("options", entry)],
            );
        }
    }

    fn zone(&mut self, zone: &ZoneFile) {
        // The records and the clients of views are compared elsewhere.
        let ZoneFile {
            name,
            source: _,
            views: _,
            watch_name_servers,
            follow,
            serial,
            primary,
            transfer,
            updates,
            dnssec,
            place: _,
        } = zone;
        let signing = dnssec
            .as_ref()
            .map(|it| (&it.policy, &it.directory, &it.parent, it.ask_every));
        let fields = vec![
            optional("watch_name_servers", *watch_name_servers),
            shown("follow", follow),
            shown("serial", format!("{serial:?}").to_lowercase()),
            optional("primary", primary.as_ref()),
            hidden("transfer", transfer),
            hidden("updates", updates),
            shown("signed", dnssec.is_some()),
            hidden("dnssec", signing),
        ];
        self.add(Section::Zone, &name.to_string(), fields);
    }

    fn region(&mut self, name: &str, region: &Region) {
        let Region {
            location,
            capacity,
            load,
            capacity_hook,
            kubernetes,
            layers,
            place: _,
        } = region;
        let fields = vec![
            optional(
                "location",
                location.map(|at| format!("{},{}", at.latitude, at.longitude)),
            ),
            optional("capacity", *capacity),
            hidden(
                "load source",
                load.as_ref().map(
                    |Load {
                         source,
                         target: _,
                         stale_after: _,
                     }| source,
                ),
            ),
            optional(
                "load target",
                load.as_ref()
                    .map(|load| format!("{:.1}%", load.target * 100.0)),
            ),
            optional(
                "load stale_after",
                load.as_ref().map(|load| show_span(load.stale_after)),
            ),
            hidden("capacity_hook", capacity_hook),
            hidden("kubernetes", kubernetes),
            hidden("checks that must pass", self.votes(layers)),
        ];
        self.add(Section::Region, name, fields);
    }

    /// The layers that do not simply need all their checks.
    fn votes(&self, layers: &Layers) -> Vec<(u64, Vec<(&str, u32)>)> {
        let partial = layers.values().filter(|layer| !layer.needs_all());
        let named = |(check, weight): &(_, u32)| (&**self.config.checks.name(*check), *weight);
        partial
            .map(|layer| (layer.needed, layer.votes.iter().map(named).collect()))
            .collect()
    }

    fn cluster(&mut self, name: &str, cluster: &Cluster) {
        let Cluster {
            kind,
            groups,
            schedule,
            time_to_truth,
            failover_after,
            silent_means,
            lag,
            place: _,
        } = cluster;
        let groups = groups.iter().map(|group| &self.config.groups[*group]);
        let members = groups.flat_map(|group| {
            group.members.iter().map(|member| {
                (
                    group.inside.is_some(),
                    self.name(member.region),
                    &member.endpoint,
                )
            })
        });
        let mut fields = vec![
            hidden("system or its options", kind),
            hidden("members", members.collect::<Vec<_>>()),
            shown("time_to_truth", show_span(*time_to_truth)),
            shown(
                "failover_after",
                failover_after.map_or_else(|| "none".to_owned(), |it| show_span(it.get())),
            ),
            hidden("silent_means", silent_means),
            hidden("lag", lag),
        ];
        fields.extend(schedule_fields(schedule));
        self.add(Section::Cluster, name, fields);
    }

    fn service(&mut self, id: ServiceId, service: &Service) {
        let name = self.config.services.name(id);
        let Service {
            policy,
            regions,
            ecs,
            publish,
            switched_by,
            layers,
            ttl,
            all_down,
            failback,
            steering:
                Steering {
                    ramp,
                    wait_max,
                    forgive,
                    floor,
                    spill,
                },
            objectives,
            // Changed answers show these.
            names: _,
            salt: _,
            answers: _,
            aliases: _,
            pools,
            // It follows from the others.
            digest: _,
            // These only locate warnings.
            rules: _,
            nearest: _,
            place: _,
        } = service;
        let votes = layers.values().flat_map(|layers| self.votes(layers));
        let disabled = regions
            .iter()
            .filter(|it| self.config.disabled.contains(&(id, **it)));
        let disabled = Vec::from_iter(disabled.map(|region| self.name(*region)));
        let mut fields = vec![
            Field {
                shown: Shown::Policy,
                ..shown("policy", self.policy(policy))
            },
            optional(
                "disabled",
                (!disabled.is_empty()).then(|| disabled.join(", ")),
            ),
            shown("ecs", ecs),
            shown("publish", format!("{publish:?}").to_lowercase()),
            shown(
                "switched_by",
                if *switched_by == SwitchedBy::Health {
                    "health"
                } else {
                    "workflow"
                },
            ),
            hidden("checks that must pass", votes.collect::<Vec<_>>()),
            optional("ttl.min", (!ttl.counts_down()).then(|| show_span(ttl.min))),
            shown("ttl.max", show_span(ttl.max)),
            shown(
                "all_down",
                match all_down {
                    AllDown::ServeAll => "serve_all",
                    AllDown::ServeFirst => "serve_first",
                    AllDown::Nodata => "nodata",
                    AllDown::Servfail => "servfail",
                },
            ),
            match failback {
                Failback::Auto { after } => {
                    shown("failback", format!("after {}", show_span(*after)))
                }
                Failback::Manual => shown("failback", "manual"),
            },
            optional("failback over", ramp.map(show_span)),
            optional("failback after_max", wait_max.map(show_span)),
            optional("failback forgive", forgive.map(show_span)),
            optional("serve_at_least", floor.map(|percent| format!("{percent}%"))),
            shown("spill", spill),
            shown(
                "pools",
                format!(
                    "[{}]",
                    Vec::from_iter(pools.values().map(|it| &**self.config.pools.name(it.id)))
                        .join(", ")
                ),
            ),
            optional("rto", objectives.rto.map(show_span)),
        ];
        fields.extend(regions.iter().map(|region| Field {
            label: format!("records of {}:", self.name(*region)),
            value: records_of(self.config, service, &Default::default(), *region).join(", "),
            shown: Shown::Records(self.name(*region).to_owned()),
            origin: None,
        }));
        self.add(Section::Service, name, fields);
    }

    fn pool(
        &mut self,
        Pool {
            id,
            region,
            members,
            at_least,
            answer_at_most,
        }: &Pool,
    ) {
        let disabled = members.iter().filter(|member| member.is_disabled);
        let disabled = Vec::from_iter(disabled.map(|member| member.address.to_string()));
        let mut fields = vec![
            optional(
                "disabled",
                (!disabled.is_empty()).then(|| disabled.join(", ")),
            ),
            shown("region", self.name(*region)),
            shown("at_least", at_least),
            shown("answer_at_most", answer_at_most),
        ];
        fields.extend(
            members
                .iter()
                .map(|it| shown(&format!("weight of {}", it.address), it.weight)),
        );
        self.add(Section::Pool, self.config.pools.name(*id), fields);
    }

    fn policy(&self, policy: &Policy) -> String {
        let own = match policy {
            Policy::Region(region) => return self.name(*region).to_owned(),
            Policy::Failover(_) => "failover".to_owned(),
            Policy::All(_) => "all".to_owned(),
            Policy::Several { count, .. } => format!("several {count}"),
            Policy::Weighted(parts) => {
                format!(
                    "weighted {:?}",
                    parts.iter().map(|it| it.0).collect::<Vec<_>>()
                )
            }
            Policy::Geo(geo) => {
                format!(
                    "geo {:?}",
                    geo.rules.iter().map(|rule| &rule.who).collect::<Vec<_>>()
                )
            }
            Policy::Nearest(regions)
            | Policy::Fastest(pointsman_config::Fastest { regions, .. }) => {
                format!(
                    "{} {:?}",
                    policy.as_str(),
                    regions
                        .iter()
                        .map(|(id, at)| (self.name(*id), at))
                        .collect::<Vec<_>>()
                )
            }
            Policy::Sticky(sticky) => {
                let among: Vec<_> = sticky
                    .among
                    .iter()
                    .map(|(weight, label, _)| (weight, label))
                    .collect();
                format!("sticky {among:?} {:?} {:?}", sticky.prefix, sticky.salt)
            }
        };
        format!(
            "{own} {:?}",
            policy
                .parts()
                .map(|part| self.policy(part))
                .collect::<Vec<_>>()
        )
    }

    fn check(&mut self, name: &str, check: &Check) {
        // The name says which region and layer it belongs to.
        let Check {
            region: _,
            pool: _,
            layer: _,
            monitoring_only,
            kind,
            schedule,
        } = check;
        let mut options = kind.clone();
        let target = take_target(&mut options, self.config);
        let mut fields = vec![
            shown("target", target),
            hidden("options", options),
            shown("monitoring_only", monitoring_only),
        ];
        fields.extend(schedule_fields(schedule));
        self.add(Section::Check, name, fields);
    }

    fn workflow(&mut self, workflow: &Workflow, workflow_entry: &WorkflowUse) {
        let WorkflowUse {
            file: _,
            name: _,
            scope,
            after,
            channels,
            when,
            returns,
            activate,
            deactivate,
            parameters,
            schedules,
            token,
            place: _,
        } = workflow_entry;
        let config = self.config;
        let name = &workflow.name;
        let region = |label, region: Option<RegionId>| {
            optional(label, region.map(|id| config.regions.name(id)))
        };
        let fields = vec![
            // The hash includes absolute paths.
            Field {
                origin: Some(workflow.place.source().text().to_owned()),
                ..hidden("stages", &workflow.hash)
            },
            region("activate", *activate),
            region("deactivate", *deactivate),
            hidden("parameters", parameters),
            hidden("webhook", token),
            optional(
                "scope",
                (*scope == pointsman_config::ScopeKind::Own).then_some("own"),
            ),
            optional(
                "after",
                Some(Vec::from_iter(after.iter().map(|(name, _)| &**name)).join(", "))
                    .filter(|it| !it.is_empty()),
            ),
            optional(
                "channels",
                (*channels != config.general_channels)
                    .then(|| Vec::from_iter(channels.clone()).join(", ")),
            ),
        ];
        self.add(Section::Workflow, name, fields);
        for trigger in when {
            let Trigger {
                region: flips,
                turns: _,
                hold,
                cooldown,
                has_own_cooldown,
                lost_host_skips_cooldown,
                activate,
                deactivate,
                place: _,
            } = trigger;
            let default = if *has_own_cooldown {
                ""
            } else {
                " (default; not after planned moves)"
            };
            let fields = vec![
                shown("turns", trigger.describe_turns()),
                shown("for", show_span(*hold)),
                shown("cooldown", format!("{}{default}", show_span(*cooldown))),
                shown("lost_host_skips_cooldown", lost_host_skips_cooldown),
                region("activate", *activate),
                region("deactivate", *deactivate),
            ];
            let turns = if trigger.leaves() {
                "fails"
            } else {
                "recovers"
            };
            self.add(
                Section::Trigger,
                &format!("{name} when {} {turns}", self.name(*flips)),
                fields,
            );
        }

        for ReturnTrigger {
            region,
            cluster,
            hold,
            even_if_stopped,
            place: _,
        } in returns
        {
            let fields = vec![
                shown("cluster", config.clusters.name(*cluster)),
                shown("for", show_span(*hold)),
                shown("even_if_stopped", even_if_stopped),
            ];
            self.add(
                Section::Trigger,
                &format!("{name} when {} returns", self.name(*region)),
                fields,
            );
        }

        for Scheduled {
            when,
            from,
            to,
            if_writer_of,
            drill,
            place: _,
        } in schedules
        {
            let fields = vec![
                shown("at", when),
                hidden("days", (&when.weekdays, &when.days, &when.except)),
                region("to", *to),
                optional(
                    "if_writer_of",
                    if_writer_of.map(|id| config.clusters.name(id)),
                ),
                hidden("drill", drill),
            ];
            self.add(
                Section::Trigger,
                &format!("{name} on schedule from {}", self.name(*from)),
                fields,
            );
        }
    }
}

fn schedule_fields(schedule: &Schedule) -> [Field; 7] {
    let Schedule {
        interval,
        timeout,
        rise,
        fall,
        retry,
        error_limit,
        hold,
        jitter,
        source,
    } = schedule;
    [
        shown("interval", show_span(*interval)),
        shown("timeout", show_span(*timeout)),
        shown("rise", rise),
        shown("fall", fall),
        optional(
            "error_limit",
            error_limit.map(|percent| format!("{percent}%")),
        ),
        shown("hold_connection", hold),
        hidden("retry, jitter or source", (retry, jitter, source)),
    ]
}

/// Describes the target of a check, and blanks it so that the options remain.
fn take_target(kind: &mut CheckKind, config: &Config) -> String {
    match kind {
        CheckKind::Tcp(TcpCheck { address, .. })
        | CheckKind::Tls(TlsCheck { address, .. })
        | CheckKind::Dns(DnsCheck {
            server: address, ..
        }) => std::mem::replace(
            address,
            HostPort {
                host: String::new(),
                port: 0,
            },
        )
        .to_string(),
        CheckKind::Icmp(icmp) => std::mem::take(&mut icmp.host),
        CheckKind::Http(http) => take_url(&mut http.url),
        CheckKind::Grpc(grpc) => take_url(&mut grpc.url),
        CheckKind::Cluster(cluster) => config
            .clusters
            .name(std::mem::replace(cluster, ClusterId(0)))
            .to_string(),
        CheckKind::Exec(_)
        | CheckKind::Prometheus(_)
        | CheckKind::Kubernetes(_)
        | CheckKind::Push(_)
        | CheckKind::Alertmanager(_) => String::new(),
    }
}

/// The login and the query may be secret, so they count as options.
fn take_url(url: &mut Url) -> String {
    let target = url.origin().ascii_serialization() + url.path();
    let _ = (
        url.set_host(Some("target")),
        url.set_port(None),
        url.set_path(""),
    );
    target
}
