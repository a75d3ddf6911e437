//! Which `GlobalService` objects are served: claims, owners, agreement between clusters, and
//! deletions.
#![allow(clippy::unwrap_used, reason = "tests")]

mod routes;
mod targets;

use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{SourceText, Timestamp};
use pointsman_config::{Config, Environment};
use pointsman_kube_services::{
    ClusterObjects, Inputs, ObjectKey, ObjectKind, Pointing, Reconciled, StatusReason, reconcile,
    services, status_writes,
};
use pointsman_table::Image;
use pointsman_wire::Name;
use serde_json::{Value, json};

const CONFIG: &str = "\
version: 1
mode: answer
site: {name: a}
listen: {dns: []}
zones: [{name: x.test, file: x}]
regions:
  eu: {kubernetes: {context: eu}, layers: {reach: [{tcp: {address: '127.0.0.1:1'}}]}}
  us: {kubernetes: {context: us}, layers: {reach: [{tcp: {address: '127.0.0.1:2'}}]}}
services: {file: {names: [file.apps.x.test], policy: eu, answers: {eu: {a: [192.0.2.9]}}}}
global_services:
  per_namespace_max: 20
  gateways: {mesh: {service: blog/web, namespaces: [shop]}}
  public_addresses: {eu: {10.0.0.0/8: [203.0.113.1], 10.0.0.5: [203.0.113.5]}}
  claims: [{namespaces: [shop, blog], names: ['*.apps.x.test']}]
";
const ZONE: &str = "$TTL 60\n@ SOA ns h 1 60 60 60 60\n@ NS ns\nns A 192.0.2.53\n\
                    static.apps A 192.0.2.8\ncut.apps NS ns.other.\n";

fn parse(text: &str) -> Result<Config, String> {
    let around = Environment {
        directory: "/x".into(),
        state: None,
        runtime: None,
        processors: 1,
        site: None,
    };
    let parsed = pointsman_config::parse(&SourceText::new("c.yaml", text), &around);
    parsed
        .map(|(config, _)| config)
        .map_err(|why| why.to_string())
}

fn image(config: &Config, records: &str) -> Arc<Image> {
    let text = SourceText::new("x", format!("{ZONE}{records}"));
    let apex = Name::parse("x.test").unwrap();
    let zone = pointsman_zone::parse(&text, &apex, &mut |_: &Path| Err(String::new()))
        .unwrap()
        .0;
    Image::build(&[zone], config).unwrap().0
}

#[derive(Clone)]
struct Site {
    config: Config,
    image: Arc<Image>,
    clusters: BTreeMap<String, Arc<ClusterObjects>>,
    outcome: Reconciled,
    is_follower: bool,
    now: Timestamp,
}

fn object(namespace: &str, name: &str, host: &str) -> Value {
    json!({
        "metadata": {"namespace": namespace, "name": name, "generation": 1},
        "spec": {
            "names": [format!("{host}.x.test")], "policy": {"failover": ["eu", "us"]},
            "targetRef": {"kind": "Service", "name": "web"},
        },
    })
}

fn with(mut object: Value, key: &str, value: Value) -> Value {
    object["spec"][key] = value;
    object
}

impl Site {
    fn new() -> Self {
        let config = parse(CONFIG).unwrap();
        let image = image(&config, "");
        let clusters = ["eu", "us"]
            .map(|region| (region.to_owned(), Arc::default()))
            .into();
        let outcome = Reconciled::default();
        let now = Timestamp::UNIX_EPOCH;
        let mut site = Self {
            config,
            image,
            clusters,
            outcome,
            is_follower: false,
            now,
        };
        for (region, namespace) in [
            ("eu", "shop"),
            ("us", "shop"),
            ("eu", "blog"),
            ("us", "blog"),
        ] {
            let status = json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}});
            let service =
                json!({"metadata": {"namespace": namespace, "name": "web"}, "status": status});
            site.put(region, ObjectKind::Service, &service);
            site.endpoints(region, namespace, &json!([{"conditions": {"ready": true}}]));
        }

        site
    }

    fn event(&mut self, region: &str, kind: ObjectKind, object: &Value, is_deleted: bool) {
        Arc::make_mut(self.clusters.get_mut(region).unwrap()).apply(
            kind,
            &object.to_string(),
            is_deleted,
        );
        self.after(0, &[]);
    }

    fn put(&mut self, region: &str, kind: ObjectKind, object: &Value) {
        self.event(region, kind, object, false);
    }

    fn apply(&mut self, region: &str, object: &Value) {
        self.put(region, ObjectKind::GlobalService, object);
    }

    fn endpoints(&mut self, region: &str, namespace: &str, endpoints: &Value) {
        let labels = json!({"kubernetes.io/service-name": "web"});
        let metadata = json!({"namespace": namespace, "name": "web-1", "labels": labels});
        self.put(
            region,
            ObjectKind::EndpointSlice,
            &json!({"metadata": metadata, "endpoints": endpoints}),
        );
    }

    fn after(&mut self, seconds: u64, accepted: &[String]) {
        self.now += Duration::from_secs(seconds);
        let Self {
            config,
            image,
            clusters,
            is_follower,
            now,
            ..
        } = &*self;
        let is_follower = *is_follower;
        let now = *now;
        let inputs = Inputs {
            config,
            image,
            clusters,
            is_follower,
            has_updates: true,
            accepted,
            now,
        };

        // Through JSON, as over a restart.
        let ledger =
            serde_json::from_str(&serde_json::to_string(&self.outcome.ledger).unwrap()).unwrap();
        self.outcome = reconcile(&reconcile(&ledger, inputs).ledger, inputs);
    }

    /// Each service with its policy's regions.
    fn served(&self) -> Vec<String> {
        let all = services(&self.config, &self.image, &self.outcome.ledger).into_iter();
        all.map(|(key, service)| {
            let regions: Vec<_> = service
                .regions
                .iter()
                .map(|id| &**self.config.regions.name(*id))
                .collect();
            format!("{key} {}", regions.join(","))
        })
        .collect()
    }

    fn reason(&self, namespace: &str, name: &str, region: &str) -> Option<StatusReason> {
        Some(
            self.outcome
                .rejected
                .get(&ObjectKey::new(namespace, name))?
                .get(region)?
                .reason,
        )
    }

    fn unready(&self) -> Vec<&str> {
        self.outcome
            .ledger
            .unready()
            .map(|(_, region, _)| region)
            .collect()
    }

    /// The status of an object in `eu`, if all services point there.
    fn status(&self, namespace: &str, name: &str) -> Value {
        let to_eu = Pointing {
            regions: vec!["eu".to_owned()],
            why: String::new(),
        };
        let served = services(&self.config, &self.image, &self.outcome.ledger).into_iter();
        let pointing: HashMap<_, _> = served
            .map(|(key, _)| (key.service().to_owned(), to_eu.clone()))
            .collect();
        let is_it = |key: &ObjectKey, _: &str| *key == ObjectKey::new(namespace, name);
        let mut writes = status_writes(
            ("eu", &self.clusters["eu"]),
            &self.outcome,
            &pointing,
            is_it,
            self.now,
        );
        writes.next().unwrap().patch["status"].clone()
    }

    /// Checks the addresses of `shop/web` in `eu`, the reason of its condition `Ready`, and whether
    /// `eu` is withdrawn.
    #[track_caller]
    fn expect(&self, addresses: &str, reason: &str) {
        let status = self.status("shop", "web");
        assert_eq!(
            [&status["addresses"], &status["conditions"][1]["reason"]],
            [addresses, reason],
            "{status}"
        );
        assert_eq!(
            self.unready() == ["eu"],
            matches!(reason, "NoGateway" | "NoReadyEndpoints")
        );
        assert_eq!(
            self.outcome.ledger.remembered().count(),
            usize::from(reason == "Unknown")
        );
    }

    fn cannot_read(&mut self, kind: ObjectKind) {
        Arc::make_mut(self.clusters.get_mut("eu").unwrap())
            .cannot_read(kind, "it fails".to_owned());
        self.after(0, &[]);
    }

    /// The objects with the status that this site would write in `eu`.
    fn with_status<const N: usize>(&self, objects: [&Value; N]) -> [Value; N] {
        let none = HashMap::new();
        let writes = status_writes(
            ("eu", &self.clusters["eu"]),
            &self.outcome,
            &none,
            |_, _| true,
            self.now,
        );
        let writes: Vec<_> = writes.collect();
        objects.map(|object| {
            let write = writes
                .iter()
                .find(|it| object["metadata"]["namespace"] == it.key.namespace())
                .unwrap();
            let mut object = object.clone();
            object["status"] = write.patch["status"].clone();
            object
        })
    }
}

#[test]
fn a_bad_object_affects_only_itself() {
    let mut site = Site::new();
    site.apply("eu", &object("shop", "good", "good.apps"));
    let bad = || object("shop", "bad", "bad.apps");
    let nested = |depth| (0..depth).fold(json!("eu"), |inner, _| json!({"failover": [inner]}));
    for (object, reason) in [
        (object("shop", "bad", "www"), StatusReason::NameNotAllowed),
        (object("shop", "bad", "apps"), StatusReason::NameNotAllowed),
        (object("shop", "bad", "good.apps"), StatusReason::NameTaken),
        (object("shop", "bad", "GOOD.apps"), StatusReason::NameTaken),
        (object("shop", "bad", "file.apps"), StatusReason::NameTaken),
        (
            object("shop", "bad", "static.apps"),
            StatusReason::NameTaken,
        ),
        (object("shop", "bad", "a.cut.apps"), StatusReason::NameTaken),
        (
            object("shop", "bad", "\u{1b}[2J.apps"),
            StatusReason::Invalid,
        ),
        (
            with(bad(), "policy", json!({"failover": ["mars\u{1b}[2J"]})),
            StatusReason::Invalid,
        ),
        (
            with(bad(), "policy", json!({"exec": "/bin/true"})),
            StatusReason::Invalid,
        ),
        (with(bad(), "policy", nested(55)), StatusReason::Invalid),
        (with(bad(), "policy", nested(100)), StatusReason::Invalid),
        (
            with(bad(), "policy", json!({"failover": vec!["eu"; 100_000]})),
            StatusReason::Invalid,
        ),
        (with(bad(), "layers", json!({})), StatusReason::Invalid),
        (
            with(bad(), "ttl", json!({"min": "9s", "max": "1s"})),
            StatusReason::Invalid,
        ),
    ] {
        site.apply("eu", &object);
        let rejection = &site.outcome.rejected[&ObjectKey::new("shop", "bad")]["eu"];
        assert_eq!(rejection.reason, reason, "{rejection:?}");
        assert!(!rejection.message.contains('\u{1b}'), "{rejection:?}");
        assert_eq!(site.served(), ["shop/good eu,us"]);
    }

    site.apply("eu", &object("other", "any", "any.apps"));
    assert_eq!(
        site.reason("other", "any", "eu"),
        Some(StatusReason::NameNotAllowed)
    );
    (0..20).for_each(|nth| {
        site.apply(
            "eu",
            &object("shop", &format!("n{nth}"), &format!("n{nth}.apps")),
        );
    });
    assert_eq!(
        site.reason("shop", "n19", "eu"),
        Some(StatusReason::TooManyObjects)
    );
}

#[test]
fn a_change_takes_effect_when_it_is_valid_and_all_clusters_have_it() {
    let mut site = Site::new();
    let old = object("shop", "web", "web.apps");
    let new = with(old.clone(), "policy", json!({"failover": ["us", "eu"]}));
    site.apply("eu", &old);
    site.apply("us", &old);
    site.apply("eu", &new);
    assert_eq!(
        site.reason("shop", "web", "eu"),
        Some(StatusReason::ClustersDisagree)
    );
    assert_eq!(site.reason("shop", "web", "us"), None);
    let away = site.clusters.remove("us").unwrap();
    site.after(3600, &[]);
    assert_eq!(
        site.served(),
        ["shop/web eu,us"],
        "an outage completes no rollout"
    );
    site.clusters.insert("us".to_owned(), away);
    site.apply("us", &new);
    assert_eq!(site.served(), ["shop/web us,eu"]);

    let invalid = with(old, "policy", json!({"failover": ["mars"]}));
    site.apply("eu", &invalid);
    site.apply("us", &invalid);
    assert_eq!(site.served(), ["shop/web us,eu"]);
    let [with_status] = site.with_status([&invalid]);
    let mut new_site = Site::new();
    new_site.apply("eu", &with_status);
    assert_eq!(
        new_site.served(),
        ["shop/web us,eu"],
        "a site without state starts from the status"
    );
}

#[test]
fn the_first_owner_keeps_a_name_at_all_sites() {
    let [shop, blog] = ["shop", "blog"].map(|namespace| object(namespace, "web", "web.apps"));
    let mut leader = Site::new();
    let mut follower = Site {
        is_follower: true,
        ..Site::new()
    };
    [&shop, &blog]
        .into_iter()
        .for_each(|object| leader.apply("eu", object));
    [&blog, &shop]
        .into_iter()
        .for_each(|object| follower.apply("eu", object));
    assert_eq!(
        (leader.served(), follower.served()),
        (vec!["shop/web eu,us".into()], vec!["blog/web eu,us".into()])
    );
    for object in leader.with_status([&shop, &blog]) {
        follower.apply("eu", &object);
    }

    let mut new_site = Site {
        outcome: Reconciled::default(),
        is_follower: false,
        ..follower.clone()
    };
    new_site.after(0, &[]);
    assert_eq!(
        (follower.served(), new_site.served()),
        (leader.served(), leader.served())
    );

    leader.event("eu", ObjectKind::GlobalService, &shop, true);
    leader.after(5, &[]);
    assert_eq!(leader.served(), ["blog/web eu,us"]);
    leader.config = parse(&CONFIG.replace("file.apps", "web.apps")).unwrap();
    assert_eq!(leader.served(), [""; 0], "files come first");
}

#[test]
fn a_site_without_state_keeps_refusals_until_it_has_listed_all_clusters() {
    let mut site = Site::new();
    let old = object("shop", "web", "web.apps");
    let new = with(old.clone(), "policy", json!({"failover": ["us", "eu"]}));
    let owner = object("shop", "api", "api.apps");
    let thief = object("blog", "api", "api.apps");
    for (region, object) in [("us", &old), ("eu", &new), ("us", &owner), ("eu", &thief)] {
        site.apply(region, object);
    }

    for object in site.with_status([&new, &thief]) {
        site.apply("eu", &object);
    }

    let mut new_site = Site {
        outcome: Reconciled::default(),
        ..site.clone()
    };
    let away = new_site.clusters.remove("us").unwrap();
    new_site.after(0, &[]);
    assert_eq!(new_site.served(), ["shop/web eu,us"]);
    new_site.clusters.insert("us".to_owned(), away);
    new_site.after(0, &[]);
    assert_eq!(new_site.served(), site.served());

    new_site.event("us", ObjectKind::GlobalService, &owner, true);
    new_site.after(5, &[]);
    assert_eq!(new_site.reason("blog", "api", "eu"), None);
}

#[test]
fn a_wildcard_protects_its_names_unless_a_claim_is_narrower() {
    let mut site = Site::new();
    site.apply("eu", &object("blog", "early", "early.shop.apps"));
    site.apply("eu", &object("shop", "all", "*.shop.apps"));
    site.apply("eu", &object("shop", "pool", "*.apps"));
    site.image = image(&site.config, "* A 192.0.2.7\n*.tenants.apps A 192.0.2.7\n");
    for (namespace, host, reason) in [
        ("blog", "a.shop.apps", Some(StatusReason::NameTaken)),
        ("blog", "*.a.shop.apps", Some(StatusReason::NameTaken)),
        ("blog", "a.b.tenants.apps", Some(StatusReason::NameTaken)),
        ("shop", "a.shop.apps", None),
        ("blog", "free.apps", None),
    ] {
        site.apply("eu", &object(namespace, "new", host));
        assert_eq!(
            site.reason(namespace, "new", "eu"),
            reason,
            "{namespace}: {host}"
        );
    }

    assert_eq!(site.reason("blog", "early", "eu"), None);

    site.config =
        parse(&CONFIG.replace("'*.apps.x.test'", "'*.apps.x.test', a.tenants.apps.x.test"))
            .unwrap();
    site.apply("eu", &object("blog", "new", "a.tenants.apps"));
    assert_eq!(site.reason("blog", "new", "eu"), None);
}

#[test]
fn a_name_that_was_taken_before_the_object_had_an_address_stays_taken() {
    let mut site = Site::new();
    let target = json!({"kind": "Service", "name": "late"});
    site.apply(
        "eu",
        &with(object("shop", "web", "web.apps"), "targetRef", target),
    );

    // Services are compiled with the zone's file, which lacks the records of dynamic updates.
    let file = std::mem::replace(
        &mut site.image,
        image(&site.config, "web.apps A 192.0.2.7\n"),
    );
    let status = json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}});
    site.put(
        "eu",
        ObjectKind::Service,
        &json!({"metadata": {"namespace": "shop", "name": "late"}, "status": status}),
    );
    assert_eq!(
        site.reason("shop", "web", "eu"),
        Some(StatusReason::NameTaken)
    );
    assert!(services(&site.config, &file, &site.outcome.ledger).is_empty());
}

#[test]
fn an_empty_server_changes_nothing() {
    let mut site = Site::new();
    site.apply("eu", &object("shop", "web", "web.apps"));
    let before = Arc::clone(&site.outcome.ledger);
    site.put(
        "eu",
        ObjectKind::Service,
        &json!({"metadata": {"namespace": "shop", "name": "web"}}),
    );
    site.clusters.insert("eu".to_owned(), Arc::default());
    site.after(0, &[]);
    site.after(3600, &["another".to_owned()]);
    assert!(site.outcome.ledger.compiles_like(&before) && site.unready().is_empty());
    site.after(0, &[site.outcome.held["eu"].hash.clone()]);
    assert!(site.outcome.ledger.is_empty());
}

#[test]
fn a_held_deletion_completes_no_rollout() {
    let mut site = Site::new();
    let old = object("shop", "web", "web.apps");
    site.apply("eu", &old);
    site.apply(
        "us",
        &with(old, "policy", json!({"failover": ["us", "eu"]})),
    );
    site.clusters.insert("eu".to_owned(), Arc::default());
    site.after(3600, &[]);
    assert_eq!(site.served(), ["shop/web eu,us"]);
    site.after(0, &[site.outcome.held["eu"].hash.clone()]);
    assert_eq!(site.served(), ["shop/web us,eu"]);
}

#[test]
fn deletions_beyond_the_guard_are_held_even_if_they_are_slow() {
    let objects: Vec<_> = (0..20)
        .map(|nth| object("shop", &format!("n{nth}"), &format!("n{nth}.apps")))
        .collect();
    for (pause, left) in [(1, 20), (10, 14)] {
        let mut site = Site::new();
        objects.iter().for_each(|object| site.apply("eu", object));
        for object in &objects {
            site.event("eu", ObjectKind::GlobalService, object, true);
            site.after(pause, &[]);
        }

        site.after(3600, &[]);
        assert_eq!(
            (site.served().len(), site.outcome.held["eu"].objects),
            (left, left)
        );
        site.endpoints("eu", "shop", &Value::Null);
        assert_eq!(
            site.unready().len(),
            left,
            "held objects still follow their endpoints"
        );
        objects.iter().for_each(|object| site.apply("eu", object));
        assert!(site.outcome.held.is_empty());
    }
}

#[test]
fn a_strict_guard_holds_the_loss_of_one_namespace() {
    for (guard, blogs, held) in [
        ("strict: true", 3, 3),
        ("strict: true", 1, 0),
        ("strict: false", 3, 0),
    ] {
        let config = parse(&format!(
            "{CONFIG}reload_guard: {{enforce: true, {guard}}}\n"
        ))
        .unwrap();
        let mut site = Site {
            config,
            ..Site::new()
        };
        let nth = |namespace, nth| {
            object(
                namespace,
                &format!("n{nth}"),
                &format!("{namespace}{nth}.apps"),
            )
        };

        let deleted: Vec<_> = (0..blogs)
            .map(|it| nth("blog", it))
            .chain([nth("shop", 0)])
            .collect();
        (1..20)
            .map(|it| nth("shop", it))
            .chain(deleted.clone())
            .for_each(|object| site.apply("eu", &object));
        deleted
            .iter()
            .for_each(|object| site.event("eu", ObjectKind::GlobalService, object, true));
        site.after(10, &[]);
        assert_eq!(site.served().len(), 19 + held, "{guard}, {blogs}");
        let hashes: Vec<_> = site
            .outcome
            .held
            .values()
            .map(|held| held.hash.clone())
            .collect();
        site.after(1, &hashes);
        assert_eq!(site.served().len(), 19);
    }
}

#[test]
fn routes_give_addresses_and_backends() {
    let metadata = json!({"namespace": "shop", "name": "web"});
    let path = |service: &str| json!({"paths": [{"backend": {"service": {"name": service}}}]});
    let ingress = json!({
        "metadata": metadata,
        "spec": {"rules": [{"host": "web.apps.x.test", "http": path("web")}, {"host": "b.test", "http": path("b")}]},
        "status": {"loadBalancer": {"ingress": [{"hostname": "lb.example.net"}]}},
    });
    let parent = json!({
        "parentRef": {"namespace": "edge", "name": "public"}, "conditions": [{"type": "Accepted", "status": "True"}],
    });
    let route = json!({
        "metadata": metadata,
        "spec": {"parentRefs": [parent["parentRef"]], "rules": [{"backendRefs": [{"name": "web"}, {"name": "canary"}]}]},
        "status": {"parents": [parent]},
    });
    let gateway = json!({"metadata": {"namespace": "edge", "name": "public"}, "status": {"addresses": [{"value": "2001:db8::1"}]}});
    for (word, kind, target) in [
        ("Ingress", ObjectKind::Ingress, ingress),
        ("HTTPRoute", ObjectKind::HttpRoute, route),
    ] {
        let mut site = Site::new();
        let web = with(
            object("shop", "web", "web.apps"),
            "targetRef",
            json!({"kind": word, "name": "web"}),
        );
        site.put("eu", ObjectKind::Gateway, &gateway);
        site.apply("eu", &web);
        assert!(site.served().is_empty());
        site.put("eu", kind, &target);
        assert!(
            site.served().len() == 1 && site.unready().is_empty(),
            "{word}"
        );
        site.apply(
            "eu",
            &with(web.clone(), "requiredServices", json!(["web", "canary"])),
        );
        assert_eq!(site.unready(), ["eu"]);
        site.apply("eu", &web);
        site.endpoints("eu", "shop", &json!([{"conditions": {"ready": false}}]));
        assert_eq!(site.unready(), ["eu"]);
    }
}

#[test]
fn the_configuration_is_checked() {
    for (from, to, complaint) in [
        ("'*.apps.x.test'", "'*.y.test'", "is in none of the zones"),
        ("[shop, blog]", "[Shop]", "cannot name a namespace"),
        (
            ", layers: {reach: [{tcp: {address: '127.0.0.1:2'}}]}",
            "",
            "but has no checks",
        ),
        ("blog/web", "web", "NAMESPACE/NAME"),
        ("10.0.0.0/8", "10.0.0.0/80", "`10.0.0.0/80`"),
        ("10.0.0.0/8", "10.0.0.5/32", "twice"),
        ("[203.0.113.5]", "[lb.example.net]", "`lb.example.net`"),
        ("[203.0.113.5]", "[]", "`10.0.0.5`"),
        ("public_addresses: {eu", "public_addresses: {ue", "`ue`"),
        ("per_namespace_max: 20", "regions: []", "no region to watch"),
    ] {
        let error = parse(&CONFIG.replace(from, to)).unwrap_err();
        assert!(error.contains(complaint), "{error}");
    }
}
