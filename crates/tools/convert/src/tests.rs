//! Tests of the conversion as a whole, on files in memory.

use std::sync::Arc;

use super::*;

/// Files by their paths.
pub(super) struct Texts<'t>(pub &'t [(&'t str, &'t str)]);

impl Files for Texts<'_> {
    fn read(&self, path: &Path) -> Result<Arc<SourceText>, String> {
        let found = self.0.iter().find(|(name, _)| Path::new(name) == path);
        found
            .map(|(name, text)| SourceText::new(*name, *text))
            .ok_or("there is none".to_owned())
    }

    fn list(&self, path: &Path) -> Option<Vec<PathBuf>> {
        let inside = self
            .0
            .iter()
            .filter(|(name, _)| Path::new(name).starts_with(path) && Path::new(name) != path);
        let mut direct: Vec<_> = inside
            .clone()
            .map(|(name, _)| PathBuf::from(name))
            .collect();
        direct.retain(|file| file.parent() == Some(path));
        direct.sort();
        (inside.count() > 0).then_some(direct)
    }

    fn exists(&self, path: &Path) -> bool {
        self.0.iter().any(|(name, _)| Path::new(name) == path)
    }
}

const ZONE: &str = "@ SOA ns1 h 1 3600 600 86400 60\n@ NS ns1\nns1 A 192.0.2.1\n";

/// Converts these plugins and extra zone records, and returns one of the new files.
fn converted(plugins: &str, records: &str, file: &str) -> String {
    let config = format!(
        "service_types => {{ web => {{ plugin => http_status, ok_thresh => 1 }}, ssh => {{ plugin \
         => tcp_connect, port => 22, ok_thresh => 1 }} }}\nplugins => {{ {plugins} }}"
    );
    let zone = format!("{ZONE}{records}");
    let files = [
        ("g/config", config.as_str()),
        ("g/zones/example.com", &zone),
        ("g/zones/d/more", "$TTL 7\nx.@F A 192.0.2.2\n"),
    ];
    let converted =
        gdnsd(&Texts(&files), Path::new("g"), "a").unwrap_or_else(|why| panic!("{why}"));
    String::from_utf8(converted.files[Path::new(file)].clone()).unwrap()
}

#[test]
fn policies_end_with_what_gdnsd_answers_if_all_is_down() {
    let addresses = "service_types => [ web, ssh ], a => 192.0.2.1, b => 192.0.2.2";
    for (plugins, record, policy, all_down) in [
        (
            format!("multifo => {{ x => {{ {addresses} }} }}"),
            "multifo!x",
            "{all: [x.a, x.b]}",
            "serve_all",
        ),
        (
            "simplefo => { x => { service_types => web, secondary => 192.0.2.1, primary => \
             192.0.2.2 } }"
                .to_owned(),
            "simplefo!x",
            "{failover: [x.primary, x.secondary]}",
            "serve_first",
        ),
        (
            format!(
                "metafo => {{ resources => {{ x => {{ datacenters => [ d, e ], dcmap => {{ d => {{ \
                 {addresses} }}, e => {{ {addresses} }} }} }} }} }}"
            ),
            "metafo!x",
            "{failover: [{all: [d.a, d.b]}, {all: [e.a, e.b]}, d.unchecked]}",
            "serve_first",
        ),
        (
            "multifo => { x => [ 192.0.2.1, 192.0.2.2 ] }".to_owned(),
            "multifo!x",
            "x",
            "serve_first",
        ),
    ] {
        let text = converted(
            &plugins,
            &format!("www 60 DYNA {record}\n"),
            "pointsman.yaml",
        );
        assert!(
            text.contains(&format!("policy: {policy}\n")),
            "{policy}: {text}"
        );
        assert!(
            text.contains(&format!("all_down: {all_down}\n")),
            "{all_down}: {text}"
        );
    }
}

#[test]
fn an_address_below_the_threshold_depends_on_the_others() {
    let weights = "service_types => [ web, ssh ], a => [ 192.0.2.1, 10 ], b => [ 192.0.2.2, 30 ]";
    let text = converted(
        &format!("weighted => {{ x => {{ {weights} }} }}"),
        "www DYNA weighted!x\n",
        "pointsman.yaml",
    );
    let region = |name: &str| {
        text.split(&format!("\n  {name}:\n"))
            .nth(1)
            .unwrap()
            .split("\n  x.")
            .next()
            .unwrap()
            .to_owned()
    };

    assert!(region("x.a").contains("at_least: 20"), "{text}");
    assert!(!region("x.b").contains("at_least"), "{text}");
}

/// Converts one resource, which is monitored by `web` unless it names other service types.
fn resource(plugin: &str, body: &str) -> String {
    let plugins = format!("{plugin} => {{ service_types => web, x => {{ {body} }} }}");
    converted(
        &plugins,
        &format!("www DYNA {plugin}!x\n"),
        "pointsman.yaml",
    )
}

fn addresses(count: usize) -> String {
    (1..=count)
        .map(|n| format!("{n} => 192.0.2.{n}\n"))
        .collect()
}

const DUAL_STACK_WEIGHTS: &str = "addrs_v4 => { a => [ 192.0.2.1, 1 ], b => [ 192.0.2.2, 3 ] }
    addrs_v6 => { a => [ 2001:db8::1, 1 ], b => [ 2001:db8::2, 1 ] }";

#[test]
fn monitored_addresses_become_a_pool() {
    let weights = "a => [ 192.0.2.1, 55 ], b => [ 192.0.2.2, 45 ]";
    for (plugin, body, part) in [
        ("multifo", addresses(32), "at_least: 50%\n\n"),
        (
            "multifo",
            addresses(40),
            "at_least: 50%\n    answer_at_most: 40\n",
        ),
        (
            "multifo",
            addresses(3) + "up_thresh => 0.29",
            "at_least: 29%",
        ),
        (
            "multifo",
            addresses(2) + "service_types => [ up, ssh ]",
            "address: \"${address}:22\"",
        ),
        ("weighted", weights.to_owned(), "192.0.2.1: 55\n"),
        (
            "weighted",
            format!("{weights}, up_thresh => 0.55"),
            "at_least: 55.00000001%",
        ),
        (
            "weighted",
            weights.replace("55", "45") + ", multi => true",
            "- 192.0.2.1\n",
        ),
        (
            "weighted",
            DUAL_STACK_WEIGHTS.to_owned(),
            "\"2001:db8::2\": 1\n",
        ),
    ] {
        let text = resource(plugin, &body);
        assert!(
            text.contains("x: {pool: x}") && text.contains(part),
            "{part}: {text}"
        );
        assert!(
            !text.contains("layers") && !text.contains("# g/config"),
            "{text}"
        );
    }
}

#[test]
fn a_resource_that_no_pool_can_express_says_why() {
    let dual_stack = |setting| {
        format!(
            "addrs_v4 => {{ {} {setting} }}, addrs_v6 => [ ::1, ::2 ]",
            addresses(2)
        )
    };
    for (body, why) in [
        (
            addresses(2) + "service_types => [ web, ssh ]",
            "only one service type",
        ),
        (
            addresses(2) + "service_types => down",
            "cannot pass its addresses",
        ),
        (addresses(2) + "ignore_health => true", "no `ignore_health`"),
        (
            addresses(2) + "again => 192.0.2.1",
            "each address only once",
        ),
        (addresses(129) + "up_thresh => 0.001", "at most 128"),
        (dual_stack("up_thresh => 1"), "same settings"),
        (dual_stack("service_types => ssh"), "same settings"),
    ] {
        let text = resource("multifo", &body);
        assert!(
            text.contains(why) && !text.contains("pools:"),
            "{why}: {text}"
        );
    }
}

#[test]
fn the_last_resort_of_a_pool_keeps_its_addresses_and_weights() {
    for (datacenter, last_resort) in [
        (addresses(2), "d.unchecked"),
        (addresses(40), "{all: [d.1.unchecked, d.2.unchecked]}"),
        (
            format!("plugin => weighted, {DUAL_STACK_WEIGHTS}"),
            "{weighted: [{weight: 2, to: d.1.unchecked}, {weight: 2, to: d.2.unchecked}, {weight: \
             4, to: d.3.unchecked}]}",
        ),
    ] {
        let plugins = format!(
            "geoip => {{ maps => {{ m => {{ datacenters => [ d, e ], nets => {{ 10.0.0.0/8 => e }} }} }}
               resources => {{ x => {{ map => m, service_types => web, dcmap => {{ d => {{ {datacenter} }}, e => ::9 }} }} }} }}"
        );
        let text = converted(&plugins, "www DYNA geoip!x\n", "pointsman.yaml");
        assert!(
            text.contains(&format!("default: {{failover: [d, e, {last_resort}]}}")),
            "{text}"
        );
    }
}

#[test]
fn a_datacenter_inherits_the_settings_of_its_plugin_last() {
    let plugins = "multifo => { service_types => ssh, up_thresh => 0.1 }
        metafo => { up_thresh => 0.7, resources => { x => {
            datacenters => [ d, e ], dcmap => { d => [ 192.0.2.1, 192.0.2.2 ], e => sorry.example.net. }
        } } }";
    let text = converted(plugins, "www DYNC metafo!x\n", "pointsman.yaml");
    assert!(
        ["${address}:22", "at_least: 70%", "  e: {}"]
            .iter()
            .all(|part| text.contains(part)),
        "{text}"
    );
}

#[test]
fn what_gdnsd_tolerates_is_converted() {
    let long = "k".repeat(253);
    let zone = format!(
        "{}sub NS ns.example.net.\nns.example.net. A 192.0.2.9\n  AAAA ::9\n\
         key TXT \"\\\"{long}\\059rest\"\nwww DYNA geoip!r\n",
        ZONE.replace(" h 1 ", " h 20260101000001 ")
    );
    let config = "options => { http_listen => 127.0.0.1, state_dir => s }
        plugins => { geoip => {
          maps => { m => { geoip2_db => db, datacenters => [a, b], map => { eu => { default => [b, a], gb => [a] } } } }
          resources => { r => { map => m, dcmap => { a => 192.0.2.1, b => 192.0.2.2 } } } } }";
    let state = "geoip/m/a => DOWN";
    let files = [
        ("g/config", config),
        ("g/zones/example.com", &zone),
        ("g/geoip/db", ""),
        ("s/admin_state", state),
    ];
    let converted =
        gdnsd(&Texts(&files), Path::new("g"), "a").unwrap_or_else(|why| panic!("{why}"));
    let file = |name: &str| String::from_utf8(converted.files[Path::new(name)].clone()).unwrap();
    let all = file("zones/example.com") + &file("pointsman.yaml") + &converted.notes.to_string();
    for part in [
        " h 740264769 ",
        "\n; ns.example.net. A 192.0.2.9\n",
        "\n;   AAAA ::9\n",
        &format!("{long}\\059\" \"rest\"\n"),
        "countries: [GB]",
        "continents: [EU]",
        "`http_listen` is left out",
        "`geoip/m/a` is forced DOWN",
    ] {
        assert!(all.contains(part), "{part}: {all}");
    }
}

#[test]
fn zones_keep_all_but_what_only_gdnsd_understands() {
    let records = "\
; a comment
www 60/5 ( DYNA ; why
  multifo!x )
    MX 10 ns1
fixed 60/5 DYNA static!y
null 60 DYNA null
low 1 A 192.0.2.3
$INCLUDE d/more sub.@Z
text TXT \"a;b\" x.@Z
";
    let plugins = "null => {}, static => { y => 2001:db8::1 }, multifo => { x => 192.0.2.1 }";
    let text = converted(plugins, records, "zones/example.com");
    let expected = "\
; a comment
; www 60/5 ( DYNA ; why
;   multifo!x )
www.example.com.    MX 10 ns1
fixed 60 AAAA 2001:db8::1
null 60 A 0.0.0.0
null.example.com. 60 AAAA ::
low 5 A 192.0.2.3
$INCLUDE \"d/more\" sub.example.com.
$TTL 86400
text TXT \"a;b\" x.@Z
";
    assert_eq!(text, format!("$TTL 86400\n{ZONE}{expected}"));
    assert_eq!(
        converted(plugins, records, "zones/d/more"),
        "$TTL 7\nx.sub.example.com. A 192.0.2.2\n"
    );
}

#[test]
fn weighted_groups_keep_the_share_of_each_address() {
    let a = "a => [ 192.0.2.1, 2 ]";
    let b = "b => [ 192.0.2.2, 2 ]";
    let c = "c => [ 192.0.2.3, 1 ]";
    for (resource, policy, note) in [
        (
            format!("g => {{ {a}, {b} }}, h => {{ {c} }}"),
            "{weighted: [{weight: 4, to: x.g}, {weight: 1, to: x.h.c}]}",
            None,
        ),
        (
            format!("service_types => web, g => {{ {a}, {b} }}, h => {{ {c} }}"),
            "{failover: [{weighted: [{weight: 4, to: {all: [x.g.a, x.g.b]}}, {weight: 1, to: \
             x.h.c}]}, {weighted: [{weight: 4, to: x.g.unchecked}, {weight: 1, to: \
             x.h.c.unchecked}]}]}",
            Some("a group keeps its full weight"),
        ),
        (
            format!("g => {{ {a}, {c} }}"),
            "{weighted: [{weight: 2, to: x.g.a}, {weight: 1, to: x.g.c}]}",
            Some("in a group with unequal weights"),
        ),
        (
            format!("service_types => web, g => {{ {a}, {b} }}"),
            "x",
            None,
        ),
        (
            format!("multi => true, g => {{ {a} }}, h => {{ {b} }}"),
            "x",
            None,
        ),
        (
            format!("multi => true, g => {{ {a}, {b} }}, h => {{ {a} }}"),
            "x",
            Some("one address of each group"),
        ),
        (
            format!("multi => true, g => {{ {a}, {b} }}, h => {{ {c} }}"),
            "{weighted: [{weight: 2, to: x.g.a}, {weight: 2, to: x.g.b}, {weight: 1, to: x.h.c}]}",
            Some("with `multi` and unequal weights"),
        ),
        (
            format!(
                "g => {{ a => [ 192.0.2.1, 900000 ], b => [ 192.0.2.2, 900000 ] }}, h => {{ {b} }}"
            ),
            "{weighted: [{weight: 900000, to: x.g}, {weight: 1, to: x.h.b}]}",
            None,
        ),
    ] {
        let plugins = format!("weighted => {{ x => {{ {resource} }} }}");
        let text = converted(&plugins, "www 60 DYNA weighted!x\n", "pointsman.yaml");
        assert!(
            text.contains(&format!("policy: {policy}\n")),
            "{resource}: {text}"
        );
        let found = text.lines().find(|line| line.starts_with("    # g/config"));
        assert_eq!(found.is_some(), note.is_some(), "{resource}: {text}");
        assert!(
            text.contains(note.unwrap_or_default()),
            "{resource}: {text}"
        );
    }
}

#[test]
fn admin_state_becomes_commands_for_the_matching_regions() {
    let config = "options => { state_dir => s }
        service_types => { web => { plugin => http_status }, ssh => { plugin => tcp_connect, port => 22 } }
        plugins => {
            multifo => { plain => { a => 192.0.2.1, b => 192.0.2.2 } }
            simplefo => { pair => { service_types => [ web, ssh ], primary => 192.0.2.3, secondary => 192.0.2.4 } }
            geoip => { service_types => web, maps => { m => { datacenters => [ eu, us ] } }, resources => {
                one => { map => m, dcmap => { eu => 192.0.2.5, us => [ 192.0.2.6, 192.0.2.7 ] } }
                two => { map => m, dcmap => { eu => 192.0.2.8, us => 192.0.2.9 } }
            } }
            metafo => { resources => { outer => {
                datacenters => [ in, out ], dcmap => { in => %geoip!two, out => 192.0.2.10 }
            } } }
        }";
    let records = "a DYNA multifo!plain\nb DYNA simplefo!pair\nc DYNA geoip!one\nd DYNA geoip!two\n\
         e DYNA metafo!outer\n";
    let zone = format!("{ZONE}{records}");
    for (state, commands, note) in [
        (
            "192.0.2.1/up => DOWN",
            "drain plain.a",
            "`pointsman region drain plain.a --expires 72h",
        ),
        (
            "192.0.2.3/ssh => down/30",
            "drain pair.primary",
            "expires after 72h",
        ),
        (
            "\"192.0.2.[3-4]/*\" => UP, 192.0.2.4/web => DOWN",
            "force pair.primary, drain pair.secondary",
            "",
        ),
        ("192.0.2.3/ssh => UP", "", "only for some checks"),
        (
            "geoip/two/eu => UP, geoip/m/eu => DOWN",
            "force two.eu, drain one.eu",
            "",
        ),
        ("*/one/us => DOWN", "drain one.us", ""),
        ("geoip/one/us => UP", "force one.us", ""),
        (
            "metafo/outer/in => UP",
            "",
            "a datacenter of several regions",
        ),
        (
            "192.0.2.6/web => DOWN",
            "drain 192.0.2.6",
            "`pointsman address drain 192.0.2.6 --expires 72h",
        ),
        ("192.0.2.6/web => UP", "", "an address of a pool"),
        // The regions that `geoip!two` uses directly keep serving.
        (
            "metafo/outer/in => DOWN",
            "drain two.eu-2, drain two.us-2",
            "",
        ),
        ("*/nowhere => DOWN", "", "needs no command"),
    ] {
        let files = [
            ("g/config", config),
            ("g/zones/example.com", &zone),
            ("s/admin_state", state),
        ];
        let converted =
            gdnsd(&Texts(&files), Path::new("g"), "a").unwrap_or_else(|why| panic!("{why}"));
        let script = converted
            .files
            .get(Path::new("admin_state.sh"))
            .cloned()
            .unwrap_or_default();
        let script = String::from_utf8(script).unwrap();
        let found = script.lines().filter_map(|line| {
            line.strip_prefix("pointsman \"$@\" ")?
                .split_once(' ')?
                .1
                .split(" --")
                .next()
        });
        assert_eq!(found.collect::<Vec<_>>().join(", "), commands, "{state}");
        assert!(
            converted.notes.to_string().contains(note),
            "{state}: {}",
            converted.notes
        );
    }
}
