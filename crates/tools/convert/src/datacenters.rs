//! Resources that choose among datacenters: `metafo` and `geoip`. Each datacenter is a resource of
//! another plugin.

use pointsman_base::{Diagnostics, SourceSpan, nearest};

use super::admin_state::AdminState;
use super::error::{Read, invalid, no_counterpart};
use super::geo::{GeoMap, Order};
use super::groups::{self, Settings, Use};
use super::monitors::ServiceTypes;
use super::plan::{Place, Plan};
use super::target::Target;
use super::vscf::{Kind, Value, VscfMap};

/// How deep resources may refer to each other. Policies may be nested 8 deep.
const DEPTH_MAX: usize = 6;
/// Plugins whose resources list addresses.
const GROUPS: [&str; 4] = ["simplefo", "multifo", "weighted", "static"];
/// All plugins that come with gdnsd.
const PLUGINS: [&str; 12] = [
    "simplefo",
    "multifo",
    "weighted",
    "static",
    "metafo",
    "geoip",
    "null",
    "reflect",
    "http_status",
    "tcp_connect",
    "extmon",
    "extfile",
];

/// All resources of a configuration.
pub struct Resources<'c> {
    pub plugins: &'c VscfMap,
    pub types: &'c ServiceTypes,
    pub maps: &'c [GeoMap],
    pub admin_state: &'c AdminState,
}

/// What a DYNA or DYNC record refers to.
pub struct Answer {
    pub plan: Plan,
    /// Whether the query's client subnet (ECS) is used.
    pub ecs: bool,
}

/// A resource of `metafo` or `geoip`, with what it inherits.
struct Choice<'c> {
    name: &'c str,
    value: &'c Value,
    dcmap: &'c VscfMap,
    /// The hashes of the plugin and of the resource, whose settings the datacenters inherit.
    outer: [&'c VscfMap; 2],
    plugin: Option<&'c Value>,
}

impl<'c> Choice<'c> {
    /// The settings of its datacenters, on top of the defaults in a hash.
    fn settings(&self, defaults: Option<&'c VscfMap>) -> Read<Settings<'c>> {
        defaults
            .into_iter()
            .chain(self.outer)
            .try_fold(Settings::default(), Settings::within)
    }
}

impl<'c> Resources<'c> {
    /// Returns the plan of `PLUGIN!RESOURCE`. `place` is the location of that reference.
    pub fn answer(
        &self,
        plugin: &str,
        name: &str,
        place: &SourceSpan,
        notes: &mut Diagnostics,
    ) -> Read<Answer> {
        self.resolve(plugin, name, place, None, 0, notes)
    }

    /// `datacenter` is the datacenter that refers to the resource, if there is one.
    fn resolve(
        &self,
        plugin: &str,
        name: &str,
        place: &SourceSpan,
        datacenter: Option<Use<'_>>,
        depth: usize,
        notes: &mut Diagnostics,
    ) -> Read<Answer> {
        if depth > DEPTH_MAX {
            return invalid(
                place,
                "resources are nested too deeply",
                "check whether a resource refers to itself",
            );
        }

        let Some(config) = self.plugins.get(plugin) else {
            let message = format!("the plugin `{plugin}` is not configured");
            let help = if name.is_empty() {
                "add it under `plugins`".to_owned()
            } else {
                format!("add it under `plugins`, with its resource `{name}`")
            };
            return invalid(place, message, help);
        };

        let config = config.map()?;
        if GROUPS.contains(&plugin) {
            let value = find(config, name, plugin, place)?;
            let used = datacenter.unwrap_or(Use {
                name,
                resource: None,
            });
            let settings = Settings::default().within(config)?;
            let plan = groups::plan(
                plugin,
                value,
                settings,
                self.types,
                self.admin_state,
                used,
                notes,
            )?;
            return Ok(Answer { plan, ecs: true });
        }

        if !["metafo", "geoip"].contains(&plugin) {
            return no_counterpart(
                place,
                format!("`{plugin}` has no counterpart"),
                "`pointsman explain NAME --client ADDRESS` shows which region a client gets",
            );
        }

        let Some(resources) = config.get("resources") else {
            return invalid(
                place,
                format!("`{plugin}` has no `resources`"),
                format!("add them, with `{name}`"),
            );
        };

        // `RESOURCE/DATACENTER` selects one datacenter, regardless of the state of the others.
        let (name, only) = name
            .split_once('/')
            .map_or((name, None), |(name, only)| (name, Some(only)));
        let value = find(resources.map()?, name, plugin, place)?;
        let map = value.map()?;
        let Some(dcmap) = map.get("dcmap") else {
            return invalid(
                &value.place,
                "this resource has no `dcmap`",
                "add the addresses of its datacenters",
            );
        };

        let choice = Choice {
            name: &resources
                .map()?
                .entries
                .iter()
                .find(|entry| entry.key == name)
                .expect("it was found")
                .key,
            value,
            dcmap: dcmap.map()?,
            outer: [config, map],
            plugin: map.get("plugin").or(config.get("plugin")),
        };
        if let Some(only) = only {
            let used = Use {
                name: only,
                resource: None,
            };
            let entry = find(choice.dcmap, only, name, place)?;
            return Ok(Answer {
                plan: self.datacenter(&choice, entry, used, depth, notes)?,
                ecs: true,
            });
        }

        let skips = map.flag("skip_first", false)? || config.flag("skip_first", false)?;
        match plugin {
            "metafo" => {
                let Some(list) = map.get("datacenters").or(config.get("datacenters")) else {
                    return invalid(
                        &value.place,
                        "this resource has no `datacenters`",
                        "list them in their order",
                    );
                };

                let plan = self.in_order(&choice, &list.strings()?, skips, None, depth, notes)?;
                Ok(Answer { plan, ecs: true })
            }
            _ => self.by_place(
                &choice,
                skips,
                config.flag("undefined_datacenters_ok", false)?,
                depth,
                notes,
            ),
        }
    }

    /// Plans a failover to the first of these datacenters that is up.
    fn in_order(
        &self,
        choice: &Choice<'c>,
        names: &[&str],
        skips: bool,
        map: Option<&GeoMap>,
        depth: usize,
        notes: &mut Diagnostics,
    ) -> Read<Plan> {
        let names = if skips && names.len() > 1 {
            &names[1..]
        } else {
            names
        };
        let mut parts = Vec::new();
        for name in names {
            let entry = find(choice.dcmap, name, choice.name, &choice.value.place)?;
            let used = Use {
                name,
                resource: Some(choice.name),
            };
            let mut plan = self.datacenter(choice, entry, used, depth, notes)?;
            if let (Plan::Place(place), Some(map)) = (&mut plan, map) {
                place.location = map.coordinates.get(*name).cloned();
            }

            let plugin = if map.is_some() { "geoip" } else { "metafo" };

            // An entry for the resource takes precedence over one for its map.
            let forced = |owner: &str| self.admin_state.get(&format!("{plugin}/{owner}/{name}"));
            match forced(choice.name).or_else(|| forced(&map?.name)) {
                // gdnsd still omits the failed addresses of a datacenter that is forced UP. Forced
                // regions would not.
                Some(up) if !up.is_down && !matches!(plan, Plan::Place(_)) => {
                    self.admin_state.ignore(up);
                }
                Some(forced) => plan.force(forced),
                None => {}
            }

            parts.push(plan);
        }

        match Plan::first(parts) {
            Some(plan) if map.is_none() || !matches!(plan, Plan::Geo(..)) => Ok(plan),
            _ => no_counterpart(
                &choice.value.place,
                "this resource selects by client location more than once",
                "write the service by hand, with a single `geo` policy",
            ),
        }
    }

    fn by_place(
        &self,
        choice: &Choice<'c>,
        skips: bool,
        undefined_ok: bool,
        depth: usize,
        notes: &mut Diagnostics,
    ) -> Read<Answer> {
        let Some(name) = choice.value.map()?.get("map") else {
            return invalid(
                &choice.value.place,
                "this resource names no `map`",
                "add `map => NAME`",
            );
        };

        let Some(map) = self
            .maps
            .iter()
            .find(|map| Ok(map.name.as_str()) == name.text().map_err(drop))
        else {
            return invalid(
                &name.place,
                "there is no such map",
                "add it under `maps` of `geoip`",
            );
        };

        let mut plan = |order: &Order| -> Read<Plan> {
            let (Order::List(names) | Order::Nearest(names)) = order;
            let defined = names.iter().map(String::as_str);
            let defined: Vec<_> = defined
                .filter(|name| !undefined_ok || choice.dcmap.get(name).is_some())
                .collect();
            if defined.is_empty() {
                let message =
                    "some clients are sent to datacenters that this resource does not define";
                return no_counterpart(
                    &choice.value.place,
                    message,
                    "a Pointsman policy must have a region for every client: write the service by \
                     hand",
                );
            }

            let is_nearest = matches!(order, Order::Nearest(_));
            let plan = self.in_order(
                choice,
                &defined,
                skips && !is_nearest,
                Some(map),
                depth,
                notes,
            )?;
            match plan {
                Plan::First(parts) if is_nearest => self.nearest(parts, skips, choice.value),
                plan => Ok(plan),
            }
        };

        let default = plan(&map.default)?;
        let rules: Vec<(String, Plan)> = map
            .rules
            .iter()
            .map(|(who, order)| Ok((who.clone(), plan(order)?)))
            .collect::<Read<_>>()?;
        let plan = if rules.is_empty() {
            default
        } else {
            Plan::Geo(rules, Box::new(default))
        };
        Ok(Answer {
            plan,
            ecs: !map.ignores_ecs,
        })
    }

    fn nearest(&self, parts: Vec<Plan>, skips: bool, value: &Value) -> Read<Plan> {
        if skips {
            let message =
                "`skip_first` skips the nearest datacenter, which the `nearest` policy cannot do";
            return no_counterpart(
                &value.place,
                message,
                "write the service by hand, with a `geo` policy",
            );
        }

        let places = parts.into_iter().map(|part| match part {
            // The last resort of each datacenter must be a single region too.
            Plan::Place(place) if place.large_or_weighted_pool().is_none() => Some(place),
            _ => None,
        });
        match places.collect::<Option<Vec<Place>>>() {
            Some(places) => Ok(Plan::Nearest(places)),
            None => no_counterpart(
                &value.place,
                "`nearest` chooses among single regions, and a datacenter here has weights, more \
                 than 32 addresses, or addresses that do not form a pool",
                "write the service by hand, with one region and one pool per datacenter",
            ),
        }
    }

    /// One datacenter: a reference to another resource, addresses, a name, or a hash for another
    /// plugin.
    fn datacenter(
        &self,
        choice: &Choice<'c>,
        value: &'c Value,
        used: Use<'_>,
        depth: usize,
        notes: &mut Diagnostics,
    ) -> Read<Plan> {
        let plugin = choice
            .plugin
            .map(Value::text)
            .transpose()?
            .unwrap_or("multifo");
        match &value.kind {
            Kind::Text(text) if text.starts_with(['%', '!']) => {
                let (named, resource) = text
                    .trim_start_matches('%')
                    .split_once('!')
                    .unwrap_or((text, ""));
                let plugin = if named.is_empty() { plugin } else { named };
                Ok(self
                    .resolve(plugin, resource, &value.place, Some(used), depth + 1, notes)?
                    .plan)
            }
            Kind::Map(map) => {
                let plugin = map
                    .get("plugin")
                    .map(Value::text)
                    .transpose()?
                    .unwrap_or(plugin);
                if !GROUPS.contains(&plugin) {
                    let near = nearest(plugin, GROUPS)
                        .map_or(String::new(), |near| format!(", such as `{near}`"));
                    return invalid(
                        &value.place,
                        format!("`{plugin}` cannot be configured here"),
                        format!("name a plugin with addresses{near}"),
                    );
                }

                let entries = map
                    .entries
                    .iter()
                    .filter(|entry| entry.key != "plugin")
                    .cloned();
                let value = Value {
                    place: value.place.clone(),
                    kind: Kind::Map(VscfMap {
                        entries: entries.collect(),
                    }),
                };
                groups::plan(
                    plugin,
                    &value,
                    self.inherited(plugin, choice)?,
                    self.types,
                    self.admin_state,
                    used,
                    notes,
                )
            }
            // gdnsd resolves a single name without `multifo`.
            Kind::Text(_) if matches!(Target::parse(value)?, Target::Name(_)) => groups::plan(
                "multifo",
                value,
                choice.settings(None)?,
                self.types,
                self.admin_state,
                used,
                notes,
            ),
            _ => groups::plan(
                "multifo",
                value,
                self.inherited("multifo", choice)?,
                self.types,
                self.admin_state,
                used,
                notes,
            ),
        }
    }

    /// gdnsd adds a datacenter to the resources of its plugin, so the datacenter also inherits that
    /// plugin's settings.
    fn inherited(&self, plugin: &str, choice: &Choice<'c>) -> Read<Settings<'c>> {
        choice.settings(self.plugins.get(plugin).map(Value::map).transpose()?)
    }

    /// The address or name of a resource of `static`, which needs no service; `None` for other
    /// plugins.
    pub fn fixed(&self, plugin: &str, name: &str, place: &SourceSpan) -> Read<Option<Vec<Target>>> {
        match (plugin, self.plugins.get(plugin)) {
            ("null", _) => Ok(Some(vec![
                Target::Address(std::net::Ipv4Addr::UNSPECIFIED.into()),
                Target::Address(std::net::Ipv6Addr::UNSPECIFIED.into()),
            ])),
            ("static", Some(config)) => {
                let value = find(config.map()?, name, plugin, place)?;
                Ok(Some(vec![Target::parse(value)?]))
            }
            _ => Ok(None),
        }
    }
}

fn find<'m>(map: &'m VscfMap, name: &str, whose: &str, place: &SourceSpan) -> Read<&'m Value> {
    if let Some(value) = map.get(name) {
        return Ok(value);
    }
    let near = nearest(name, map.entries.iter().map(|entry| entry.key.as_str()));
    let help = near.map_or("add it, or remove what refers to it".to_owned(), |near| {
        format!("did you mean `{near}`?")
    });
    invalid(place, format!("`{whose}` has no `{name}`"), help)
}

/// Rejects plugins that are not part of gdnsd. Returns warnings about settings that have no
/// counterpart.
pub fn check_plugins(plugins: &VscfMap) -> Read<Diagnostics> {
    let mut notes = Diagnostics::default();
    for entry in &plugins.entries {
        let key = entry.key.as_str();
        if !PLUGINS.contains(&key) {
            let near = nearest(key, PLUGINS)
                .map_or(String::new(), |near| format!("; did you mean `{near}`?"));
            let help = format!(
                "remove the plugin from a copy of the configuration, convert the copy, and write \
                 the plugin's services by hand{near}"
            );
            return invalid(
                &entry.place,
                format!("`{key}` is not a plugin of gdnsd"),
                help,
            );
        }

        if let ("extmon", Kind::Map(map)) = (key, &entry.value.kind)
            && let Some(value) = map.get("helper_failure_action")
        {
            notes
                .warn(&value.place, "`helper_failure_action` has no counterpart")
                .help("the daemon runs programs itself, without a helper");
        }
    }

    Ok(notes)
}
