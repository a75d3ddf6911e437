//! Generates the list of limits. Most of the constants are private, so their values are read from
//! the source.

use regex::Regex;

use super::generated::{assert_current, table};
use super::read;

/// What is limited, the file below `crates/`, and the constant or `CONSTANT.field`.
type Limit = (&'static str, &'static str, &'static str);

const CONFIGURATION: &[Limit] = &[
    (
        "configuration or workflow file",
        "daemon/sys/src/files.rs",
        "CONFIG_BYTES_MAX",
    ),
    (
        "included directories",
        "common/config/src/bind/include.rs",
        "DIRECTORIES_MAX",
    ),
    (
        "files in an included directory",
        "daemon/sys/src/included.rs",
        "FILES_MAX",
    ),
    (
        "all included files",
        "common/config/src/bind/include.rs",
        "BYTES_MAX",
    ),
    (
        "levels of a policy",
        "common/config/src/bind/policies.rs",
        "DEPTH_MAX",
    ),
    (
        "elements of a policy",
        "common/config/src/bind/policies.rs",
        "PARTS_MAX",
    ),
    (
        "records per service, region and type",
        "common/config/src/bind/records.rs",
        "RECORDS_MAX",
    ),
    (
        "addresses of a pool",
        "common/config/src/model/pools.rs",
        "MEMBERS_MAX",
    ),
    (
        "members of a cluster's group",
        "common/config/src/bind/clusters.rs",
        "MEMBERS_MAX",
    ),
    (
        "addresses of a canary's group",
        "common/config/src/bind/systems/canaries.rs",
        "ENTRY_POINTS_MAX",
    ),
    (
        "geo databases, and network lists",
        "common/config/src/bind/geo.rs",
        "FILES_MAX",
    ),
    (
        "list of networks",
        "daemon/sys/src/geo.rs",
        "LIST_BYTES_MAX",
    ),
    ("latency map", "daemon/sys/src/latency.rs", "SIZE_MAX"),
    (
        "spec of a `GlobalService`",
        "traffic/kube-services/src/object.rs",
        "SPEC_BYTES_MAX",
    ),
    (
        "name of a `GlobalService`",
        "traffic/kube-services/src/object.rs",
        "NAME_BYTES_MAX",
    ),
    (
        "shortest check interval",
        "common/config/src/bind/schedule.rs",
        "INTERVAL_MIN",
    ),
    (
        "longest check interval",
        "common/config/src/bind/schedule.rs",
        "INTERVAL_MAX",
    ),
    (
        "`reload --confirm-within`",
        "daemon/control/src/reload/trial.rs",
        "TRIAL_MAX",
    ),
];

const DNS: &[Limit] = &[
    ("zone file", "daemon/sys/src/read.rs", "ZONE_BYTES_MAX"),
    (
        "line of a zone file",
        "dns/zone/src/read.rs",
        "LINE_OCTETS_MAX",
    ),
    (
        "depth of `$INCLUDE`",
        "dns/zone/src/read.rs",
        "INCLUDE_DEPTH_MAX",
    ),
    (
        "records per `$GENERATE`",
        "dns/zone/src/generate.rs",
        "LINES_MAX",
    ),
    (
        "bytes of a UDP response",
        "dns/query/src/transport.rs",
        "UDP_PAYLOAD",
    ),
    (
        "concurrent zone transfers",
        "dns/serve/src/transfer_slots.rs",
        "TRANSFERS_MAX",
    ),
    (
        "concurrent zone transfers per client",
        "dns/serve/src/transfer_slots.rs",
        "TRANSFERS_PER_CLIENT_MAX",
    ),
    (
        "addresses per alias target and family",
        "dns/publish/src/aliases.rs",
        "ADDRESSES_MAX",
    ),
    (
        "resolvers",
        "common/config/src/bind/dns_options.rs",
        "RESOLVERS_MAX",
    ),
    (
        "updated records per zone, without etcd",
        "dns/publish/src/updates/accept.rs",
        "EMBEDDED_MAX.records",
    ),
    (
        "updated data per zone, without etcd",
        "dns/publish/src/updates/accept.rs",
        "EMBEDDED_MAX.octets",
    ),
    (
        "updated records per zone, with etcd",
        "dns/publish/src/updates/accept.rs",
        "SHARED_MAX.records",
    ),
    (
        "updated data per zone, with etcd",
        "dns/publish/src/updates/accept.rs",
        "SHARED_MAX.octets",
    ),
    (
        "record sets of one update, with etcd",
        "dns/publish/src/updates/accept.rs",
        "VALUE_OCTETS_MAX",
    ),
    (
        "changes or prerequisites per update",
        "dns/update/src/request.rs",
        "RECORDS_MAX",
    ),
    (
        "queued updates per site",
        "daemon/control/src/updates.rs",
        "PENDING_MAX",
    ),
];

const STATE: &[Limit] = &[
    (
        "stages per workflow",
        "failover/workflow/src/file/mod.rs",
        "STAGES_MAX",
    ),
    (
        "attempts per stage",
        "failover/workflow/src/file/policy.rs",
        "ATTEMPTS_MAX",
    ),
    (
        "timeout of a stage",
        "failover/workflow/src/file/policy.rs",
        "SPAN_MAX",
    ),
    (
        "open executions",
        "failover/workflow/src/engine/terms.rs",
        "EXECUTIONS_MAX",
    ),
    (
        "finished executions kept",
        "failover/workflow/src/engine/mod.rs",
        "SETTLED_MAX",
    ),
    (
        "finished executions kept in etcd",
        "daemon/sites/src/journal.rs",
        "ENDED_MAX",
    ),
    (
        "`--expires` of an order",
        "daemon/order/src/order.rs",
        "OVERRIDE_SPAN_MAX",
    ),
    (
        "journal records, besides open executions",
        "daemon/store/src/tables.rs",
        "RECORDS_MAX",
    ),
    (
        "journal size, besides open executions",
        "daemon/store/src/tables.rs",
        "OCTETS_MAX",
    ),
    (
        "recorded answers for `explain --at`",
        "daemon/store/src/frames.rs",
        "OCTETS_MAX",
    ),
    (
        "`history --limit`",
        "daemon/report/src/history/list.rs",
        "LIMIT_MAX",
    ),
    (
        "services whose answers sites compare",
        "daemon/sites/src/report.rs",
        "LISTED_MAX",
    ),
    (
        "databases whose roles sites compare",
        "daemon/decide/src/databases/elsewhere.rs",
        "REPORTED_MAX",
    ),
    (
        "measurement of a drain",
        "daemon/decide/src/situation/load/drain/measurement.rs",
        "SPAN_MAX",
    ),
    (
        "measured drains kept",
        "daemon/decide/src/situation/load/drain/drains.rs",
        "DRAINS_MAX",
    ),
];

const HTTP: &[Limit] = &[
    (
        "connections to `listen.http`",
        "daemon/admin/src/ports.rs",
        "CONNECTIONS_MAX",
    ),
    (
        "connections to the control socket",
        "daemon/admin/src/socket.rs",
        "CONNECTIONS_MAX",
    ),
    (
        "connections to each serving listener",
        "common/config/src/model/listen.rs",
        "POLLERS_MAX",
    ),
    (
        "line of an agent check",
        "daemon/admin/src/serving/agent_check.rs",
        "LINE_BYTES_MAX",
    ),
    (
        "`push` report",
        "daemon/admin/src/inbound.rs",
        "REPORT_BYTES_MAX",
    ),
    (
        "load report",
        "daemon/admin/src/load.rs",
        "REPORT_BYTES_MAX",
    ),
    (
        "request to a workflow's webhook",
        "daemon/admin/src/start.rs",
        "BYTES_MAX",
    ),
    (
        "Alertmanager notification",
        "daemon/admin/src/inbound.rs",
        "NOTIFICATION_BYTES_MAX",
    ),
];

/// The value of an expression of integers, `*` and `<<`.
fn evaluate(expression: &str) -> u64 {
    if let Some((value, shift)) = expression.split_once("<<") {
        return evaluate(value) << evaluate(shift);
    }

    let factors = expression
        .split('*')
        .map(|factor| factor.trim().replace('_', "").parse::<u64>());
    factors
        .product::<Result<_, _>>()
        .unwrap_or_else(|why| panic!("cannot evaluate `{expression}`: {why}"))
}

fn with_commas(number: u64) -> String {
    match number {
        0..1000 => number.to_string(),
        _ => format!("{},{:03}", with_commas(number / 1000), number % 1000),
    }
}

/// The value of a constant, in the largest unit that divides it.
fn value(file: &str, name: &str) -> String {
    let start = match name.split_once('.') {
        Some((constant, field)) => format!("const {constant}:[^;]*{field}:"),
        None => format!("const {name}:[^=]*="),
    };
    let pattern = Regex::new(&format!(r"{start}\s*(?:[\w:]*from_(\w+)\()?([^;,)}}]+)")).unwrap();
    let source = read(format!("crates/{file}"));
    let found = pattern
        .captures(&source)
        .unwrap_or_else(|| panic!("{file} has no constant {name}"));
    let is_size = ["BYTES", "OCTETS", "SIZE"]
        .iter()
        .any(|word| name.to_uppercase().contains(word));
    let units: &[(u64, &str)] = match found.get(1).map(|unit| unit.as_str()) {
        Some("secs") => &[(3600, " h"), (60, " min"), (1, " s")],
        Some("millis") => &[(1, " ms")],
        Some(unit) => panic!("{name} has the unknown unit `{unit}`"),
        None if is_size => &[
            (1 << 30, " GiB"),
            (1 << 20, " MiB"),
            (1 << 10, " KiB"),
            (1, " bytes"),
        ],
        None => &[(1, "")],
    };

    let number = evaluate(&found[2]);
    let (size, unit) = units
        .iter()
        .find(|(size, _)| number.is_multiple_of(*size))
        .unwrap();
    with_commas(number / size) + unit
}

#[test]
fn the_list_of_limits_is_current() {
    let mut parts = vec![
        "These limits are fixed. Those that you can change are among the [keys](keys.md).\n"
            .to_owned(),
    ];
    for (title, limits) in [
        ("Configuration", CONFIGURATION),
        ("DNS", DNS),
        ("Workflows and state", STATE),
        ("HTTP", HTTP),
    ] {
        let rows = limits
            .iter()
            .map(|&(item, file, name)| [item.to_owned(), value(file, name)]);
        parts.push(format!("## {title}\n\n{}", table(["Item", "Limit"], rows)));
    }

    assert_current("reference/limits.md", "Limits", &parts.join("\n"));
}
