//! Writes `pointsman.yaml`.

use std::net::{IpAddr, SocketAddr};

use pointsman_base::show_span;
use pointsman_config::{FailoverAfter, HostPort};

use crate::answers::Etcd;
use crate::blueprint::{API_PORT, Agent, ApplicationKind, Blueprint, DnsListen, SERVING_PORT};
use crate::database::{DatabaseServers, System};
use crate::file_names::{
    AGENT_CERTIFICATE, API_CERTIFICATE, API_KEY, CA, CHANNEL_SECRET, CONSOLE_TOKEN,
    HEARTBEAT_PASSWORD, MONITOR_PASSWORD, PASSWORD, REJOIN, REJOIN_PASSWORD, WORKFLOW,
};
use crate::grants::{MONITOR_USER, REJOIN_USER};
use crate::values::{ConsoleLogin, Host, Label, NameServer};
use crate::yaml::{list, scalar};

/// The name of the database in the configuration.
pub(crate) const CLUSTER: &str = "db";
/// The Kubernetes Secret that has a kubeconfig for each region, and the channel's secret.
pub(crate) const KUBECONFIGS: &str = "pointsman-clusters";

/// The settings of a website's checks. Compared with the defaults, they notice a frozen server
/// sooner, and ignore more of its brief pauses, for 2.5 times as many probes.
pub const WEBSITE_CHECKS: &str = "{interval: 2s, fall: 3, retry_interval: 300ms, error_limit: 20%}";

const HEAD: &str = "\
version: 1
mode: act                       # observe: only report · answer: also serve DNS · act: also run workflows
reload_guard: {enforce: true, strict: true}   # refuses changes that are likely to hurt
";

const TEAMS_BODY: &str = "      \
      body:                     # Microsoft Teams posts only a card
        type: message
        attachments:
          - contentType: application/vnd.microsoft.card.adaptive
            content:
              type: AdaptiveCard
              version: \"1.2\"
              body:
                - type: RichTextBlock
                  inlines:
                    - {type: TextRun, text: \"${text}\"}
";
const NO_CHANNEL: &str = "\
# Add a channel, so that somebody is notified when a region fails or a workflow needs an operator:
# channels: {on-call: {slack: {url: {file: slack.url}, subscribe: health}}}
";
const NO_CONSOLE_URL: &str = "\
# Once operators can reach the console, add its address, so that notifications link to it:
# console_url: https://pointsman.example.com/
";

pub(crate) fn write(plan: &Blueprint, login: Option<&ConsoleLogin>) -> String {
    let after_change = if plan.has_bundles() {
        "run `pointsman bundle`, and install the bundles"
    } else {
        "run `pointsman diff` and then `pointsman reload`"
    };
    let application = match &plan.application {
        ApplicationKind::Website => String::new(),
        ApplicationKind::Database(database) => cluster(plan, database),
        ApplicationKind::Kubernetes { namespace } => format!(
            "global_services:                # teams can declare more names with GlobalService \
             objects\n  \
             claims: [{{namespaces: [{}], names: [\"*.apps.{}\"]}}]\n",
            namespace.as_ref().map_or("default".to_owned(), scalar),
            plan.zone
        ),
    };

    let sections: [&str; _] = [
        &format!("# Written by `pointsman init`. After a change, {after_change}.\n{HEAD}"),
        &sites(plan),
        &dns(plan),
        &defaults(plan),
        &regions(plan),
        &application,
        &(service(plan) + &primary_service(plan).unwrap_or_default()),
        &(workflows(plan) + &way_back(plan)),
        &agents(plan),
        &channels(plan),
        &console_link(plan),
        &login.map(console).unwrap_or_default(),
    ];
    sections
        .into_iter()
        .filter(|it| !it.is_empty())
        .collect::<Vec<_>>()
        .join("\n")
}

fn binds_public_address(plan: &Blueprint) -> bool {
    plan.listen == DnsListen::PublicAddress && !plan.is_in_pods()
}

fn dns_address(plan: &Blueprint, server: &NameServer) -> String {
    scalar(SocketAddr::new(plan.answers.local_address(server), 53))
}

fn sites(plan: &Blueprint) -> String {
    if let [only] = &plan.answers.name_servers[..] {
        return format!("site: {{name: {}}}\n", scalar(&only.site)) + &store(&plan.answers.etcd);
    }

    let rule = if plan.answers.has_separate_sites() {
        "Each decides alone, and an order applies only to the site that gets it."
    } else {
        "A site has no vote on the loss of the region that it runs in."
    };
    let mut out = format!("# All sites use this file. {rule}\nsites:\n");
    for server in &plan.answers.name_servers {
        let region = server
            .region
            .iter()
            .map(|region| format!("region: {}", scalar(region)));
        let listen = binds_public_address(plan)
            .then(|| format!("listen: {{dns: [{}]}}", dns_address(plan, server)));
        out += &format!(
            "  {}: {{{}}}\n",
            scalar(&server.site),
            region.chain(listen).collect::<Vec<_>>().join(", ")
        );
    }

    if let Some(witness) = &plan.answers.witness {
        out += &format!(
            "  {}: {{mode: observe, listen: {{dns: []}}}}   # the witness: it checks the regions \
             and votes\n",
            scalar(&witness.site)
        );
    }

    out + &store(&plan.answers.etcd)
}

fn store(etcd: &Etcd) -> String {
    if etcd.endpoints.is_empty() {
        return String::new();
    }

    let members = if etcd.is_own {
        "`pointsman install` runs a member at each of these sites"
    } else {
        "one member at each site, with --auto-compaction-retention=1h"
    };
    let mut out = format!(
        "store:\n  etcd:                         # {members}\n    endpoints: {}\n",
        list(
            etcd.endpoints
                .iter()
                .map(|url| url.0.as_str().trim_end_matches('/'))
        )
    );
    let identity = etcd
        .identity
        .iter()
        .flat_map(|(cert, key)| [("cert", cert), ("key", key)]);
    let files = etcd.ca.iter().map(|ca| ("ca", ca)).chain(identity);
    let files: Vec<_> = files
        .map(|(key, path)| format!("{key}: {}", scalar(path.display())))
        .collect();
    if !files.is_empty() {
        out += &format!("    tls: {{{}}}\n", files.join(", "));
    }

    out
}

fn dns(plan: &Blueprint) -> String {
    let (port, http) = if plan.is_in_pods() {
        (5353, "0.0.0.0:8053")
    } else {
        (53, "127.0.0.1:8053")
    };
    let addresses = match &plan.answers.name_servers[..] {
        [only] if binds_public_address(plan) => format!("[{}]", dns_address(plan, only)),
        _ if binds_public_address(plan) => {
            "[]                       # set for each site above".to_owned()
        }
        servers => {
            let ipv6 = servers
                .iter()
                .any(|it| it.address.is_ipv6())
                .then_some("[::]");
            let all = list(
                ["0.0.0.0"]
                    .into_iter()
                    .chain(ipv6)
                    .map(|host| format!("{host}:{port}")),
            );
            if plan.is_in_pods() {
                all
            } else {
                format!(
                    "{all:<24} # if a local resolver uses port 53, list this machine's addresses"
                )
            }
        }
    };

    let mut out = format!(
        "listen:\n  dns: {addresses}\n  http: {:<23} # console and metrics, without a login\n",
        plan.answers.http.map_or_else(|| scalar(http), scalar)
    );
    let any = if plan.answers.site_hosts().any(|it| it.contains(':')) {
        "[::]"
    } else {
        "0.0.0.0"
    };
    if plan.database().is_some() {
        let address = scalar(format!("{any}:{SERVING_PORT}"));
        out += &format!(
            "  serving: {address:<20} # tells front proxies which region serves, without a login\n"
        );
    }

    if plan.has_api() {
        let address = scalar(format!("{any}:{API_PORT}"));
        if plan.has_bundles() {
            out += &format!("  api: {address:<24} # the console and the API, with a login\n");
        } else {
            out += &format!(
                "  api: {address:<24} # for the guards; commands there need a credential\n\
                 api: {{tls: {{certificate: {API_CERTIFICATE}, key: {API_KEY}}}}}\n"
            );
        }
    }

    let mut options = Vec::from_iter(
        plan.answers
            .resolver
            .map(|it| format!("resolvers: [{}]", scalar(it))),
    );
    options.push("missing_name: fail".to_owned());
    if plan.is_in_pods() {
        options.push("shutdown_delay: 10s".to_owned());
        out += "follow: true                    # applies a changed ConfigMap\n";
    }

    let dns = format!("dns: {{{}}}", options.join(", "));
    out += &format!("{dns:<31} # a check fails if only its region's name has no address\n");

    // Sites watch each other by default, unless they listen on another port than 53.
    let watch = if plan.is_in_pods() && plan.answers.name_servers.len() > 1 {
        ", watch_name_servers: true"
    } else {
        ""
    };
    out + &format!(
        "zones: [{{name: {}, file: {}{watch}}}]\n",
        scalar(&plan.zone),
        scalar(plan.zone_file())
    )
}

fn defaults(plan: &Blueprint) -> String {
    if !matches!(plan.application, ApplicationKind::Website) {
        return String::new();
    }

    format!(
        "defaults:                       # clients leave a region after 3 failed probes in a row, \
         or 6 of 30\n  check: {WEBSITE_CHECKS}\n"
    )
}

fn regions(plan: &Blueprint) -> String {
    let check = plan.answers.check.as_ref().map(|url| &url.0);
    let url = scalar(check.map_or_else(
        || format!("https://{}/", plan.answers.name),
        ToString::to_string,
    ));
    let port = check
        .and_then(url::Url::port_or_known_default)
        .unwrap_or(443);
    let mut out =
        "regions:                        # a region is healthy while all of its layers pass\n"
            .to_owned();
    for region in &plan.answers.regions {
        out += &format!("  {}:\n", scalar(&region.name));
        if plan.is_in_pods() {
            out += &format!(
                "    kubernetes: {{kubeconfig: {{file: \
                 /etc/pointsman-secrets/{KUBECONFIGS}/{}.kubeconfig}}}}\n",
                region.name
            );
        }

        let connect = scalar(HostPort {
            host: region.host.to_string(),
            port,
        });
        out += &format!(
            "    layers:\n      service: [{{http: {{url: {url}, connect: {connect}}}}}]\n"
        );
        if plan.database().is_some() {
            out += &format!("      quorum: [{CLUSTER}]\n");
        }
    }

    out
}

fn cluster(plan: &Blueprint, database: &DatabaseServers) -> String {
    let product = database.system.properties();
    let key = product.key;
    let has_conninfo = match database.system {
        System::Postgres => true,
        System::Mysql | System::Mariadb | System::Redis => false,
    };
    let sslmode = match (&database.ca, database.has_tls) {
        (Some(_), _) => "verify-full",
        (None, true) => "require",
        (None, false) => "prefer",
    };
    let member = |address: &HostPort| {
        if has_conninfo {
            format!(
                "host={} port={} user=pointsman sslmode={sslmode}",
                address.host, address.port
            )
        } else {
            address.to_string()
        }
    };

    let mut out = format!("clusters:\n  {CLUSTER}:\n    {key}:\n      across:\n");
    for region in &plan.answers.regions {
        let servers = database
            .servers
            .iter()
            .filter(|it| it.region == region.name);
        out += &format!(
            "        {}: {}\n",
            scalar(&region.name),
            list(servers.map(|it| member(&it.address)))
        );
    }

    if !has_conninfo {
        out += "      user: pointsman\n";
    }

    out += &format!("      password: {{file: {PASSWORD}}}\n");
    out += &format!(
        "      monitor: {{user: {MONITOR_USER}, password: {{file: {MONITOR_PASSWORD}}}}}   # the \
         checks' login\n"
    );
    if let Some(ca) = database.ca.as_ref().map(|ca| scalar(ca.display())) {
        out += &if has_conninfo {
            format!("      ca: {ca}\n")
        } else {
            format!("      tls: {{ca: {ca}}}\n")
        };
    }

    if plan.has_agents() && matches!(database.system, System::Mysql | System::Mariadb) {
        out += &format!(
            "      replication: {{user: {REJOIN_USER}, password: {{file: {REJOIN_PASSWORD}}}}}\n"
        );
    }

    out.extend(database.patroni.iter().map(|it| it.yaml()));
    out.extend(
        database
            .sentinels
            .iter()
            .map(|it| it.yaml(&database.writer.region)),
    );
    if database.is_synchronous {
        out += "      replication: synchronous   # commits wait for the standby, so that a failover \
                loses none\n";
    }
    if database.patroni.is_none() && database.sentinels.is_none() {
        out += &format!(
            "      failover_after: {}   # a primary that is cut off or stalled for longer is replaced\n",
            show_span(FailoverAfter::USUAL.get())
        );
    }
    out += "      hold_connection: true   # notices a dead server at once; takes one more session \
            for each site\n";
    out += "      silent_means: no_quorum   # a primary that neither the sites nor its standbys \
            hear starts the failover\n";
    out += "      crashing_writer: fail_over   # so does a primary that keeps crashing\n";
    if product.restarts_read_only {
        out += "      restarted_writer: reopen   # a primary that has only restarted accepts writes \
                again\n";
    }
    if product.supports_heartbeat {
        out += &format!(
            "      heartbeat: {{user: pointsman_heartbeat, password: {{file: {HEARTBEAT_PASSWORD}}}}}   # or \
             cannot commit\n"
        );
    }

    if database.spans_regions() {
        return out;
    }

    if plan.has_guards() {
        return out
            + "      unreachable_writer: ask   # if neither a fence nor a guard stops the old \
               primary, a promotion waits for approval\n";
    }

    out + "      unreachable_writer: ask   # if the old primary cannot be fenced, a promotion waits \
         for approval\n"
}

fn service(plan: &Blueprint) -> String {
    let service = plan.service_in_yaml();
    let [first, second] = plan.regions_in_yaml();
    let name = scalar(&plan.service);
    let mut out = format!(
        "services:\n  {service}:\n    names: [{name}]\n    \
         policy: {{failover: [{first}, {second}]}}\n"
    );
    if plan.database().is_some() {
        out += "    switched_by: workflow       # clients move only after the primary has moved\n";
        out += "    publish: both               # in DNS, and on `listen.serving`\n";
    }

    out += "    answers:\n";
    for region in &plan.answers.regions {
        out += &answer(&region.name, &region.host);
    }

    out
}

/// Continues `services`.
fn primary_service(plan: &Blueprint) -> Option<String> {
    let service = plan.primary_service_in_yaml()?;
    let name = scalar(plan.answers.primary_name.as_ref()?);
    let [first, second] = plan.regions_in_yaml();

    let mut out = format!(
        "  {service}:\n    names: [{name}]\n    \
         policy: {{failover: [{first}, {second}]}}\n    \
         switched_by: workflow       # this name leads to the database's primary\n    \
         answers:\n"
    );
    for server in &plan.database()?.servers {
        out += &answer(&server.region, &server.host());
    }

    Some(out)
}

fn answer(region: &Label, host: &Host) -> String {
    let records = match host {
        Host::Address(IpAddr::V4(address)) => format!("a: [{address}]"),
        Host::Address(IpAddr::V6(address)) => format!("aaaa: [\"{address}\"]"),
        Host::Name(name) => format!("alias: {}", scalar(name)),
    };
    format!("      {}: {{{records}}}\n", scalar(region))
}

fn workflows(plan: &Blueprint) -> String {
    if plan.answers.has_separate_sites() {
        return format!(
            "workflows:\n  \
             - file: {WORKFLOW}         # for drills; it moves only the answers of the site that \
             runs it\n"
        );
    }
    if plan.database().is_none() {
        return format!(
            "workflows:\n  \
             - file: {WORKFLOW}         # for drills and planned moves; answers follow health \
             without it\n"
        );
    }

    let [first, second] = plan.regions_in_yaml();
    let lost = "turns: [no_quorum, unreachable], for: 10s";
    format!(
        "workflows:
  - file: {WORKFLOW}
    scope: own
    when:
      # A failback must not delay the next failover. The other trigger's cooldown (1h) prevents repeated moves.
      - {{region: {first}, {lost}, cooldown: 0s}}
      - {{region: {second}, {lost}, lost_host_skips_cooldown: true}}
"
    )
}

/// Continues the entry of the failover.
fn way_back(plan: &Blueprint) -> String {
    let [first, second] = plan.regions_in_yaml();
    let mut out = String::new();
    if let Some(time) = plan.failback() {
        out +=
            "    # The failback, in UTC. To postpone it by up to 72h, drain its target region.\n";
        out += &format!(
            "    schedule: {{from: {second}, to: {first}, if_writer_of: {CLUSTER}, at: \
             \"{time}\"}}\n"
        );
    }

    if plan.rejoins() {
        out += &format!("  - file: {REJOIN}\n    when:\n");

        // A guard keeps a replaced writer stopped.
        let stopped = if plan.has_guards() {
            ", even_if_stopped: true"
        } else {
            ""
        };
        for region in [first, second] {
            out +=
                &format!("      - {{region: {region}, returns: {CLUSTER}, for: 10s{stopped}}}\n");
        }
    }

    out
}

fn agents(plan: &Blueprint) -> String {
    if !plan.has_agents() {
        return String::new();
    }

    let mut out =
        "agents:                         # they run the rejoin on the database hosts\n".to_owned();
    let ca = if plan.has_bundles() {
        CA
    } else {
        AGENT_CERTIFICATE
    };
    for Agent { name, address, .. } in plan.agents() {
        let token = plan.token_file(&name);
        out += &format!(
            "  {name}: {{url: \"https://{address}\", ca: {ca}, token: {{file: {token}}}}}\n"
        );
    }

    out
}

/// Notifications link to the console. The most urgent ones are sent when the preferred region is
/// lost, so the link leads to a site outside that region if there is one.
fn console_link(plan: &Blueprint) -> String {
    let servers = &plan.answers.name_servers;
    let preferred = &plan.answers.regions[0].name;
    let outside = servers
        .iter()
        .find(|it| it.region.as_ref() != Some(preferred));

    match outside.or(servers.first()) {
        Some(server) if plan.has_bundles() => {
            let address = SocketAddr::new(plan.answers.local_address(server), API_PORT);
            format!(
                "console_url: \"https://{address}/\"   # notifications link to the console at {}\n",
                server.site
            )
        }
        _ => NO_CONSOLE_URL.to_owned(),
    }
}

fn console(
    ConsoleLogin {
        sha256, expires, ..
    }: &ConsoleLogin,
) -> String {
    format!(
        "\
api:
  tls: {{certificate: {API_CERTIFICATE}, key: {API_KEY}}}
  roles:
    operator:
      allow: [read, read_config, export_zones, test_readiness, drain, force, release, dial, run, drill,
              approve, steer, resolve, automation, override_guards, revoke]
  credentials:                  # `pointsman api token` makes one for each further person
    console:                    # its token is in {CONSOLE_TOKEN}
      person: admin
      token_sha256: \"{sha256}\"
      expires: {expires}
      roles: [operator]
"
    )
}

fn channels(plan: &Blueprint) -> String {
    let Some(channel) = &plan.answers.channel else {
        return NO_CHANNEL.to_owned();
    };
    let [kind, key] = channel.keys;
    let body = if channel.is_teams { TEAMS_BODY } else { "" };

    let directory = if plan.is_in_pods() {
        format!("/etc/pointsman-secrets/{KUBECONFIGS}/")
    } else {
        String::new()
    };
    format!(
        "\
channels:
  on-call:
    {kind}:
      {key}: {{file: {directory}{CHANNEL_SECRET}}}
      subscribe: health         # failed regions; with `outages`, only services without a working region
{body}"
    )
}
