//! Sites that share a configuration: this site's identity, its overrides, and the shared store.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Diagnostics, RegionId, SourceText};

use super::Binder;
use crate::model::{EtcdStore, Site, Store};
use crate::read::Placed;
use crate::spec;
use crate::yaml::{self, Key, Node, Value};

/// The default of the site's `probes_max`. Each probe holds a socket open.
const PROBES_MAX: usize = 8192;
/// The default lease: how long the leader site may be unresponsive before another site takes over.
const LEASE: Duration = Duration::from_secs(5);
/// etcd grants no lease that is shorter than its election timeout.
const LEASE_MIN: Duration = Duration::from_secs(2);
const LEASE_MAX: Duration = Duration::from_secs(60);

/// The top-level keys that a site cannot override.
pub(crate) const SAME_AT_ALL_SITES: [&str; 5] = ["version", "site", "sites", "evidence", "include"];
/// The keys of a site's entry that override those of `site`.
pub(crate) const OF_THE_SITE: [&str; 2] = ["location", "probes_max"];

/// A site, as `sites` lists it.
#[derive(Debug)]
pub(super) struct ListedSite {
    pub name: Placed<String>,
    /// The region that it lies in.
    region: Option<Placed<String>>,
}

/// The sites of a file, before any of them is chosen.
#[derive(Debug, Default)]
pub struct SiteList {
    /// The site that the file names as its own.
    pub own: Option<String>,
    /// The sites that `sites` lists.
    pub listed: Vec<String>,
    overriding: HashSet<String>,
}

impl SiteList {
    /// Empty if the file is not YAML.
    pub fn of(source: &Arc<SourceText>) -> Self {
        let Ok(tree) = yaml::parse(source) else {
            return Self::default();
        };

        let mut sites = Self {
            own: tree.at(&["site", "name"]).map(name),
            ..Self::default()
        };
        match tree.get("sites").map(|sites| &sites.value) {
            Some(Value::List(names)) => sites.listed.extend(names.iter().map(name)),
            Some(Value::Map(entries)) => {
                for (site, about) in entries {
                    sites.listed.push(site.text.clone());
                    sites.overriding.extend(
                        about
                            .keys()
                            .any(|key| key.text != "region")
                            .then(|| site.text.clone()),
                    );
                }
            }
            _ => {}
        }

        sites
    }

    /// Whether a site has settings of its own.
    pub fn overrides(&self, site: &str) -> bool {
        self.overriding.contains(site)
    }
}

fn name(node: &Node) -> String {
    text(node).unwrap_or_else(|| node.place.text().to_owned())
}

/// The text of a node, if it is one.
pub(super) fn text(node: &Node) -> Option<String> {
    match &node.value {
        Value::Text(text) => Some(text.clone()),
        _ => None,
    }
}

/// The sites whose entries in `sites` set the mode `observe`.
pub(super) fn observers(tree: &Node) -> Vec<String> {
    let Some(Value::Map(entries)) = tree.get("sites").map(|sites| &sites.value) else {
        return Vec::new();
    };
    let observing = entries
        .iter()
        .filter(|(_, about)| about.get("mode").and_then(text).as_deref() == Some("observe"));
    observing.map(|(site, _)| site.text.clone()).collect()
}

/// Applies this site's entry in `sites` on top of the common configuration. `named` is the site's
/// name if the caller overrides the name in the file.
pub(super) fn choose(tree: &mut Node, named: Option<&str>, diagnostics: &mut Diagnostics) {
    // If the file has the same name, errors keep pointing at it.
    let in_file = tree.at(&["site", "name"]).and_then(text);
    if let Some(name) = named.filter(|name| in_file.as_deref() != Some(name)) {
        let name = Node {
            place: tree.place.clone(),
            value: Value::Text(name.to_owned()),
        };
        put(tree, &["site", "name"], &name);
    }

    let name = tree.get("site").and_then(|site| text(site.get("name")?));
    let Some(sites) = tree.get("sites").cloned() else {
        return;
    };
    let Value::Map(entries) = &sites.value else {
        return;
    };

    let mut listed = Vec::new();
    for (site, about) in entries {
        let mut about = about.clone();
        if let Value::Map(keys) = &mut about.value {
            let (shared, own) = std::mem::take(keys)
                .into_iter()
                .partition(|(key, _)| key.text == "region");
            *keys = shared;
            for (key, node) in own {
                if SAME_AT_ALL_SITES.contains(&key.text.as_str()) {
                    diagnostics.error(
                        &key.place,
                        format!("`{}` must be the same at all sites", key.text),
                    );
                } else if name.as_deref() == Some(&site.text) {
                    match key.text.as_str() {
                        own if OF_THE_SITE.contains(&own) => put(tree, &["site", own], &node),
                        section => replace(tree, section, &key, &node),
                    }
                }
            }
        }

        listed.push((site.clone(), about));
    }

    let listed = Node {
        place: sites.place.clone(),
        value: Value::Map(listed),
    };
    put(tree, &["sites"], &listed);
}

/// Replaces the keys of a section by those of a site. A section that is no mapping is replaced as a
/// whole.
fn replace(tree: &mut Node, section: &str, key: &Key, own: &Node) {
    let is_map = |node: Option<&Node>| {
        matches!(
            node,
            Some(Node {
                value: Value::Map(_),
                ..
            })
        )
    };
    match &own.value {
        Value::Map(keys) if is_map(tree.get(section)) => {
            for (key, node) in keys {
                put(tree, &[section, &key.text], node);
            }
        }
        _ => put_at(tree, key, own),
    }
}

fn put(tree: &mut Node, path: &[&str], node: &Node) {
    let [first, rest @ ..] = path else { return };
    let key = Key {
        place: node.place.clone(),
        text: (*first).to_owned(),
    };
    if rest.is_empty() {
        return put_at(tree, &key, node);
    }

    let mut inner = tree.get(first).cloned().unwrap_or(Node {
        place: node.place.clone(),
        value: Value::Map(Vec::new()),
    });
    put(&mut inner, rest, node);
    put_at(tree, &key, &inner);
}

fn put_at(tree: &mut Node, key: &Key, node: &Node) {
    let Value::Map(entries) = &mut tree.value else {
        return;
    };
    match entries.iter_mut().find(|(known, _)| known.text == key.text) {
        Some((_, known)) => known.clone_from(node),
        None => entries.push((key.clone(), node.clone())),
    }
}

impl Binder<'_> {
    /// Reads `sites`: a list of names, or a mapping with what differs at each.
    pub(super) fn site_list(&mut self, sites: Node) -> Vec<ListedSite> {
        let mut listed = Vec::new();
        match sites.value {
            Value::List(names) => {
                for node in names {
                    match text(&node) {
                        Some(value) => {
                            listed.push(ListedSite {
                                name: Placed {
                                    value,
                                    place: node.place,
                                },
                                region: None,
                            });
                        }
                        None => {
                            self.diagnostics.error(
                                &node.place,
                                format!("expected the name of a site, found {}", node.shown()),
                            );
                        }
                    }
                }
            }
            Value::Map(entries) => {
                for (key, about) in entries {
                    let region = about.get("region").and_then(|region| {
                        Some(Placed {
                            value: text(region)?,
                            place: region.place.clone(),
                        })
                    });
                    listed.push(ListedSite {
                        name: Placed {
                            value: key.text,
                            place: key.place,
                        },
                        region,
                    });
                }
            }
            _ => {
                self.diagnostics
                    .error(
                        &sites.place,
                        format!("expected a list of sites, found {}", sites.shown()),
                    )
                    .help(
                        "write `sites: [fra1, ams1]`, or a mapping with what differs at each site",
                    );
            }
        }

        let mut seen = HashSet::new();
        for ListedSite { name, .. } in &listed {
            self.validate_name(name, "a site");
            if !seen.insert(name.value.clone()) {
                self.diagnostics.error(
                    &name.place,
                    format!("site `{}` is listed twice", name.value),
                );
            }
        }

        listed
    }

    /// This site, and all that share the configuration.
    pub(super) fn site(
        &mut self,
        site: spec::Site,
        listed: Option<Vec<ListedSite>>,
    ) -> (Site, Vec<ListedSite>) {
        self.validate_name(&site.name, "a site");
        let location = site.location.map(|location| self.location(&location));
        let probes_max = self.within(&site.probes_max, 1..=100_000, PROBES_MAX);
        let name = site.name.value.clone();
        let alone = || {
            vec![ListedSite {
                name: site.name.clone(),
                region: None,
            }]
        };
        let listed = listed.unwrap_or_else(alone);
        if !listed.iter().any(|listed| listed.name.value == name) {
            self.diagnostics
                .error(&site.name.place, format!("`sites` does not list `{name}`"))
                .help("`sites` lists every site that shares this configuration, this one too");
        }

        (
            Site {
                name,
                location,
                probes_max,
            },
            listed,
        )
    }

    /// The names of all sites, and the regions in which some of them lie.
    pub(super) fn located(
        &mut self,
        sites: Vec<ListedSite>,
    ) -> (Vec<String>, BTreeMap<String, RegionId>) {
        let mut located = BTreeMap::new();
        for site in &sites {
            if let Some(region) = site.region.as_ref().and_then(|region| self.region(region)) {
                located.insert(site.name.value.clone(), region);
            }
        }

        (
            sites.into_iter().map(|site| site.name.value).collect(),
            located,
        )
    }

    /// How many sites must see a region lost before a workflow starts for it.
    pub(super) fn evidence(
        &mut self,
        evidence: Option<spec::Evidence>,
        sites: &[String],
        located: &BTreeMap<String, RegionId>,
        store: &Store,
    ) -> usize {
        let majority = sites.len() / 2 + 1;
        let needed = match evidence {
            Some(evidence) if sites.len() > 1 => {
                self.within(&Some(evidence.sites), 2..=sites.len(), majority)
            }
            Some(evidence) => {
                self.diagnostics
                    .warn(
                        &evidence.sites.place,
                        "`evidence` has no effect with a single site",
                    )
                    .help("`sites` lists every site that shares this configuration");
                return 1;
            }
            None => majority,
        };

        if store.etcd.is_some() && sites.len() > 1 {
            for (id, region) in self.regions.iter() {
                let outside = sites
                    .iter()
                    .filter(|site| located.get(*site) != Some(&id))
                    .count();
                if outside < needed {
                    let name = self.regions.name(id);
                    self.diagnostics
                        .warn(
                            &region.place,
                            format!(
                                "{outside} of {} sites are outside {name}, but {needed} must \
                                 confirm its loss: no workflow starts automatically for this \
                                 region",
                                sites.len()
                            ),
                        )
                        .help(
                            "an operator must approve instead; add a site outside the region for \
                             automatic starts",
                        );
                }
            }
        }

        needed
    }

    pub(super) fn store(&mut self, store: Option<spec::Store>) -> Store {
        let spec::Store { embedded, etcd } = store.unwrap_or_default();
        let path = embedded.map_or_else(
            || self.environment.default_state(),
            |it| self.path(&it.path),
        );
        Store {
            path,
            etcd: etcd.map(|etcd| self.etcd_store(etcd)),
        }
    }

    pub(super) fn etcd_store(&mut self, etcd: spec::EtcdStore) -> EtcdStore {
        let endpoints: Vec<_> = etcd
            .endpoints
            .value
            .iter()
            .filter_map(|text| self.base_url(text))
            .collect();
        if etcd.endpoints.value.is_empty() {
            self.diagnostics
                .error(&etcd.endpoints.place, "no endpoint of etcd is named")
                .help(
                    "write `endpoints: [\"https://etcd-1.example.net:2379\"]`, with every member",
                );
        }

        let mut prefix = etcd
            .prefix
            .map_or_else(|| "/pointsman/".to_owned(), |prefix| prefix.value);
        if !prefix.ends_with('/') {
            prefix.push('/');
        }

        let lease = etcd.lease.map_or(LEASE, |lease| {
            if !(LEASE_MIN..=LEASE_MAX).contains(&lease.value.0) {
                self.diagnostics
                    .error(&lease.place, "`lease` must be between 2s and 60s");
            }
            lease.value.0
        });
        let user = self.etcd_user(etcd.username, etcd.password);
        let secret = etcd.secret.map(|secret| self.secret(secret));
        let retain_history = etcd.compaction.map(|spec::Compaction { retain }| {
            if retain.value.0 < LEASE_MIN {
                self.diagnostics
                    .error(&retain.place, "`retain` must be at least 2s")
                    .help("write `retain: 1h`");
            }
            retain.value.0
        });
        EtcdStore {
            endpoints,
            prefix,
            access: self.access(etcd.tls),
            user,
            lease,
            secret,
            retain_history,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use pointsman_base::SourceText;

    use crate::{Config, Environment, control_socket, parse};

    const FILE: &str = "\
version: 1
mode: act
sites:
  fra1: {region: eu, location: {latitude: 50, longitude: 8}}
  nyc1: {listen: {dns: [\"127.0.0.2:53\"], control: nyc1.sock}, store: {embedded: {path: nyc1}}}
  sin1:
listen: {dns: [\"127.0.0.1:53\"], http: \"127.0.0.1:8053\", control: here.sock}
regions:
  eu: {layers: {reach: [{tcp: {address: \"127.0.0.1:9\"}}]}}
store: {etcd: {endpoints: [\"http://127.0.0.1:2379\"], prefix: /gtm}}
";

    fn environment(site: Option<&str>) -> Environment {
        let site = site.map(str::to_owned);
        Environment {
            directory: "/etc/x".into(),
            state: None,
            runtime: None,
            processors: 1,
            site,
        }
    }

    fn load(text: &str, site: Option<&str>) -> Result<(Config, Vec<String>), String> {
        match parse(&SourceText::new("c.yaml", text), &environment(site)) {
            Ok((config, warnings)) => {
                Ok((config, warnings.iter().map(ToString::to_string).collect()))
            }
            Err(diagnostics) => Err(diagnostics.render(false)),
        }
    }

    #[test]
    fn one_file_serves_all_sites() {
        let (fra, warnings) = load(FILE, Some("fra1")).unwrap();
        assert_eq!(warnings, [""; 0]);
        assert_eq!(
            (fra.site.name.as_str(), fra.sites.len(), fra.evidence),
            ("fra1", 3, 2)
        );
        assert_eq!(fra.site.location.unwrap().latitude, 50.0);
        assert_eq!(fra.site_regions.keys().collect::<Vec<_>>(), ["fra1"]);
        assert_eq!(fra.listen.dns[0].to_string(), "127.0.0.1:53");
        let etcd = fra.store.etcd.unwrap();
        assert_eq!(
            (etcd.prefix.as_str(), etcd.lease),
            ("/gtm/", Duration::from_secs(5))
        );
        let (nyc, _) = load(FILE, Some("nyc1")).unwrap();
        assert_eq!(
            (
                nyc.listen.dns[0].to_string().as_str(),
                nyc.listen.http.is_some()
            ),
            ("127.0.0.2:53", true)
        );
        assert!(nyc.store.path.ends_with("nyc1") && nyc.store.etcd.is_some());
        let socket =
            |site| control_socket(&SourceText::new("c.yaml", FILE), &environment(site)).unwrap();
        assert!(
            socket(Some("nyc1")).ends_with("nyc1.sock")
                && socket(Some("sin1")).ends_with("here.sock")
        );
        assert!(
            load(FILE, Some("ams1"))
                .unwrap_err()
                .contains("`sites` does not list `ams1`")
        );
        assert!(load(FILE, None).unwrap_err().contains("--site fra1"));
    }

    #[test]
    fn the_sites_that_may_judge_a_region_must_be_enough() {
        let two = FILE.replace("  sin1:\n", "");
        let (config, warnings) = load(&two, Some("nyc1")).unwrap();
        assert_eq!(config.evidence, 2);
        assert!(
            warnings[0].contains("1 of 2 sites are outside eu, but 2 must confirm its loss"),
            "{warnings:?}"
        );
        let asked = |sites: &str| {
            load(
                &format!("{FILE}evidence: {{sites: {sites}}}\n"),
                Some("fra1"),
            )
        };
        assert_eq!(asked("3").unwrap().0.evidence, 3);
        assert!(asked("1").unwrap_err().contains("1 is not between 2 and 3"));
    }

    #[test]
    fn what_is_the_same_everywhere_cannot_differ() {
        let text = FILE.replace("  sin1:", "  sin1: {evidence: {sites: 2}}");
        assert!(
            load(&text, Some("fra1"))
                .unwrap_err()
                .contains("`evidence` must be the same at all sites")
        );
    }
}
