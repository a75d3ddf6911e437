//! `options`: what the daemon listens on, and its limits.

use std::net::{IpAddr, SocketAddr};

use pointsman_base::Diagnostics;

use super::error::{Read, invalid};
use super::vscf::{Entry, Kind, Value, VscfMap};
use super::yaml::scalar;

/// The options that are carried over.
const KNOWN: [&str; 13] = [
    "listen",
    "dns_port",
    "zones_default_ttl",
    "max_ttl",
    "min_ttl",
    "max_ncache_ttl",
    "tcp_timeout",
    "edns_client_subnet",
    "chaos_response",
    "nsid",
    "nsid_ascii",
    "disable_cookies",
    "max_nocookie_response",
];
/// Options without a counterpart, each with a hint.
const NO_COUNTERPART: [(&str, &str); 23] = [
    (
        "udp_threads",
        "one thread per processor answers UDP, unless `dns: udp_threads` is set",
    ),
    ("tcp_threads", "all processors serve TCP"),
    (
        "tcp_clients_per_thread",
        "`dns: tcp_connections_max` limits connections",
    ),
    (
        "tcp_backlog",
        "the system's limit applies: net.core.somaxconn",
    ),
    ("tcp_fastopen", "TCP Fast Open is not offered"),
    (
        "tcp_pad",
        "answers over TLS, HTTPS and QUIC are padded automatically",
    ),
    (
        "tcp_proxy",
        "write the address under `listen: proxy`, with the balancers that may connect",
    ),
    (
        "tcp_control",
        "`listen: http` serves status and metrics; only the control socket accepts orders",
    ),
    (
        "disable_tcp_dso",
        "Pointsman does not support DNS Stateful Operations",
    ),
    (
        "udp_rcvbuf",
        "the system's default applies: net.core.rmem_default",
    ),
    (
        "udp_sndbuf",
        "the system's default applies: net.core.wmem_default",
    ),
    (
        "zones_strict_data",
        "`pointsman check` reports all errors and warnings",
    ),
    (
        "zones_rfc1035_threads",
        "zones are read one after the other",
    ),
    (
        "lock_mem",
        "systemd's `MemorySwapMax=0` keeps memory from being swapped out",
    ),
    ("disable_text_autosplit", "long texts are always split"),
    (
        "max_edns_response",
        "answers over UDP have at most 1232 octets",
    ),
    (
        "max_edns_response_v6",
        "answers over UDP have at most 1232 octets",
    ),
    (
        "acme_challenge_ttl",
        "send challenges as dynamic updates: see `updates` of a zone",
    ),
    (
        "acme_challenge_dns_ttl",
        "send challenges as dynamic updates: see `updates` of a zone",
    ),
    (
        "cookie_key_file",
        "the secret has a different format: see `dns: cookies: secrets`",
    ),
    (
        "run_dir",
        "the control socket is created next to the configuration, or in systemd's runtime \
         directory",
    ),
    (
        "state_dir",
        "state is kept next to the configuration; `pointsman region` replaces `admin_state`",
    ),
    (
        "experimental_no_chain",
        "an answer with a CNAME includes the target's records if the target is in the zone",
    ),
];
/// Options of gdnsd 2, which gdnsd 3 ignores with a warning.
const RETIRED: [&str; 20] = [
    "any_mitigation",
    "http_listen",
    "http_port",
    "http_timeout",
    "include_optional_ns",
    "log_stats",
    "max_addtl_rrsets",
    "max_cname_depth",
    "max_http_clients",
    "max_response",
    "plugin_search_path",
    "priority",
    "realtime_stats",
    "udp_recv_width",
    "username",
    "weaker_security",
    "zones_rfc1035_auto",
    "zones_rfc1035_auto_interval",
    "zones_rfc1035_quiesce",
    "zones_strict_startup",
];
/// Limits of `dns: unverified_udp_max`.
const UNVERIFIED: std::ops::RangeInclusive<u32> = 512..=1232;

/// The converted options.
pub struct Options {
    /// Addresses to serve DNS at, in YAML.
    pub listen: Vec<String>,
    /// Keys of `dns`, in YAML.
    pub dns: Vec<String>,
    pub ttls: Ttls,
    /// Whether the query's client subnet (ECS) is used.
    pub ecs: bool,
    pub notes: Diagnostics,
}

/// Limits of TTLs in seconds.
pub struct Ttls {
    pub default: u32,
    pub min: u32,
    pub max: u32,
    pub max_ncache: u32,
}

impl Options {
    pub fn read(options: Option<&Value>) -> Read<Self> {
        let none = VscfMap::default();
        let map = options.map(Value::map).transpose()?.unwrap_or(&none);
        let mut notes = Diagnostics::default();
        let names: Vec<_> = KNOWN
            .into_iter()
            .chain(NO_COUNTERPART.map(|(name, _)| name))
            .chain(RETIRED)
            .collect();
        map.only(&names, "gdnsd")?;
        map.entries.iter().for_each(|entry| note(entry, &mut notes));
        let min = map.number("min_ttl", 0..=86400, 5)?;
        let ttls = Ttls {
            default: map.number("zones_default_ttl", 1..=i32::MAX as u32, 86400)?,
            min,
            max: map.number("max_ttl", 3600..=(1 << 28) - 1, 3_600_000)?,
            max_ncache: map.number("max_ncache_ttl", 10..=86400, 10800)?.max(min),
        };
        let port = map.number("dns_port", 1..=65535, 53)? as u16;
        let listen = match map.get("listen") {
            None => any(port),
            Some(value) => listen(value, port, &mut notes)?,
        };
        Ok(Self {
            listen,
            dns: dns(map, &mut notes)?,
            ttls,
            ecs: map.flag("edns_client_subnet", true)?,
            notes,
        })
    }
}

fn note(Entry { key, place, .. }: &Entry, notes: &mut Diagnostics) {
    if let Some((_, instead)) = NO_COUNTERPART.iter().find(|(name, _)| name == key) {
        notes
            .warn(place, format!("`{key}` has no counterpart"))
            .help(*instead);
    } else if RETIRED.contains(&key.as_str()) {
        notes
            .warn(place, format!("`{key}` is left out"))
            .help("gdnsd 3 ignores it too");
    }
}

fn any(port: u16) -> Vec<String> {
    [format!("0.0.0.0:{port}"), format!("[::]:{port}")]
        .map(|address| scalar(&address))
        .into()
}

fn listen(value: &Value, port: u16, notes: &mut Diagnostics) -> Read<Vec<String>> {
    let address =
        |text: &str, value: &Value| match (text.parse::<SocketAddr>(), text.parse::<IpAddr>()) {
            (Ok(address), _) => Ok(scalar(&address.to_string())),
            (_, Ok(address)) => Ok(scalar(&SocketAddr::new(address, port).to_string())),
            _ => invalid(
                &value.place,
                format!("`{text}` is not an address"),
                "write 192.0.2.1, or \"[2001:db8::1]:53\" with a port",
            ),
        };

    let mut all = Vec::new();
    match &value.kind {
        Kind::Text(text) if text == "any" => return Ok(any(port)),
        Kind::Map(map) => {
            for entry in &map.entries {
                let settings = entry.value.map()?;
                settings.entries.iter().for_each(|entry| note(entry, notes));
                if let Some(timeout) = settings.get("tcp_timeout") {
                    notes
                        .warn(&timeout.place, "`tcp_timeout` applies to all addresses")
                        .help("write `dns: tcp_idle`");
                }

                if !settings.flag("tcp_proxy", false)? {
                    all.push(address(&entry.key, &entry.value)?);
                }
            }
        }
        _ => {
            for value in value.list() {
                all.push(address(value.text()?, value)?);
            }
        }
    }

    if all.is_empty() {
        invalid(
            &value.place,
            "no address is left to serve DNS at",
            "add one to `listen`",
        )
    } else {
        Ok(all)
    }
}

fn dns(map: &VscfMap, notes: &mut Diagnostics) -> Read<Vec<String>> {
    let mut dns = Vec::new();
    if map.get("tcp_timeout").is_some() {
        // gdnsd waits twice as long as the timeout that it advertises to clients.
        dns.push(format!(
            "tcp_idle: {}s",
            2 * map.number("tcp_timeout", 5..=1800, 37)?
        ));
    }

    if let Some(text) = map.get("chaos_response") {
        let text = scalar(text.text()?);
        dns.push(format!("chaos: {{id: {text}, version: {text}}}"));
    }
    if let Some(text) = map.get("nsid_ascii") {
        dns.push(format!("nsid: {}", scalar(text.text()?)));
    }

    if let Some(hex) = map.get("nsid") {
        let digits = hex.text()?.as_bytes().chunks(2);
        let octets = digits
            .map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap_or("-"), 16).ok());
        match octets
            .collect::<Option<Vec<u8>>>()
            .filter(|octets| octets.iter().all(|octet| (b' '..=b'~').contains(octet)))
        {
            Some(octets) => dns.push(format!(
                "nsid: {}",
                scalar(&String::from_utf8_lossy(&octets))
            )),
            None => drop(
                notes
                    .warn(&hex.place, "`nsid` is not printable text")
                    .help("write a text as `dns: nsid`"),
            ),
        }
    }

    if map.flag("disable_cookies", false)? {
        dns.push("cookies: {handling: off}".to_owned());
    }

    if let Some(value) = map.get("max_nocookie_response") {
        let octets = map.number("max_nocookie_response", 0..=1024, 0)?;
        if octets > 0 {
            dns.push(format!(
                "unverified_udp_max: {}",
                octets.clamp(*UNVERIFIED.start(), *UNVERIFIED.end())
            ));
        }

        if (1..*UNVERIFIED.start()).contains(&octets) {
            notes
                .warn(
                    &value.place,
                    "answers without a cookie have up to 512 octets",
                )
                .help("512 is the minimum in Pointsman");
        }
    }

    Ok(dns)
}
