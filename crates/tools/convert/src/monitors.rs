//! `service_types`: how gdnsd monitors an address or a name, as checks of Pointsman.

use std::collections::BTreeMap;

use pointsman_base::Diagnostics;

use super::error::{Read, invalid};
use super::pool::ADDRESS;
use super::target::Target;
use super::vscf::{Value, VscfMap};
use super::yaml::{host, list, scalar};

/// Keys that every service type may have.
const COMMON: [&str; 6] = [
    "plugin",
    "up_thresh",
    "ok_thresh",
    "down_thresh",
    "interval",
    "timeout",
];
/// Looks a state up in a file of `extfile`, whose lines are `192.0.2.1 => UP/300`, and exits with 0
/// if it is UP.
const EXTFILE_SCRIPT: &str = r#"{ sub(/[#;].*/, ""); gsub(/[",]/, " "); sub(/=>?/, " ") }
$1 == item { state = toupper($2) } END { exit (state !~ /^UP/) }"#;
/// The base directory of a relative `file` of `extfile`.
const EXTFILE_HOME: &str = "/var/lib/gdnsd/extfile/";

/// All service types of a configuration.
pub struct ServiceTypes {
    types: BTreeMap<String, ServiceType>,
    /// Warnings about differences from gdnsd's behaviour.
    pub notes: Diagnostics,
}

struct ServiceType {
    monitor: Monitor,
    /// The keys that say when to probe and what changes the verdict.
    schedule: String,
}

enum Monitor {
    Up,
    Down,
    Http {
        port: u32,
        path: String,
        vhost: Option<String>,
        codes: Vec<u32>,
    },
    Tcp {
        port: u32,
    },
    Program(Vec<String>),
    File {
        path: String,
        missing: &'static str,
    },
}

impl ServiceTypes {
    pub fn read(types: Option<&Value>) -> Read<Self> {
        let mut all = Self {
            types: BTreeMap::new(),
            notes: Diagnostics::default(),
        };
        for (name, monitor) in [("up", Monitor::Up), ("down", Monitor::Down)] {
            let schedule = "interval: 10s, timeout: 5s, rise: 1, fall: 1".to_owned();
            all.types
                .insert(name.to_owned(), ServiceType { monitor, schedule });
        }

        for entry in types
            .map(Value::map)
            .transpose()?
            .into_iter()
            .flat_map(|types| &types.entries)
        {
            if all.types.contains_key(&entry.key) {
                return invalid(
                    &entry.place,
                    format!("`{}` is built in", entry.key),
                    "give it another name",
                );
            }

            let read = all.one(&entry.value)?;
            all.types.insert(entry.key.clone(), read);
        }

        Ok(all)
    }

    fn one(&mut self, value: &Value) -> Read<ServiceType> {
        let map = value.map()?;
        let Some(plugin) = map.get("plugin") else {
            return invalid(
                &value.place,
                "this service type has no `plugin`",
                "name one, such as `http_status`",
            );
        };

        let known = |own: &[&str]| map.only(&[&COMMON, own].concat(), "this service type");
        let monitor = match plugin.text()? {
            "http_status" => {
                known(&["port", "url_path", "vhost", "ok_codes"])?;
                let codes = match map.get("ok_codes") {
                    Some(codes) => codes.list().iter().map(status).collect::<Read<Vec<_>>>()?,
                    None => vec![200],
                };
                let text = |key: &str| map.get(key).map(Value::text).transpose();
                let path = text("url_path")?.unwrap_or("/").to_owned();
                let vhost = text("vhost")?.map(str::to_owned);
                Monitor::Http {
                    port: map.number("port", 1..=65535, 80)?,
                    path,
                    vhost,
                    codes,
                }
            }
            "tcp_connect" => {
                known(&["port"])?;
                if map.get("port").is_none() {
                    return invalid(&value.place, "`tcp_connect` needs a `port`", "add it");
                }
                Monitor::Tcp {
                    port: map.number("port", 1..=65535, 0)?,
                }
            }
            "extmon" => self.program(map, value)?,
            "extfile" => self.file(map, value)?,
            "static" => {
                known(&["state", "ttl"])?;
                match map
                    .get("state")
                    .map(Value::text)
                    .transpose()?
                    .unwrap_or("UP")
                    .to_ascii_uppercase()
                    .as_str()
                {
                    "DOWN" => Monitor::Down,
                    _ => Monitor::Up,
                }
            }
            "null" => Monitor::Down,
            other => {
                let message = format!("gdnsd has no plugin `{other}` that monitors");
                return invalid(
                    &plugin.place,
                    message,
                    "convert a copy with `plugin => static`, and write a check such as `exec` in \
                     its place afterwards",
                );
            }
        };

        Ok(ServiceType {
            schedule: self.schedule(map, value, &monitor)?,
            monitor,
        })
    }

    fn program(&mut self, map: &VscfMap, value: &Value) -> Read<Monitor> {
        map.only(
            &[&COMMON[..], &["cmd", "direct", "max_proc"]].concat(),
            "this service type",
        )?;
        let Some(command) = map.get("cmd") else {
            return invalid(
                &value.place,
                "`extmon` needs a `cmd`",
                "add the program that it runs",
            );
        };

        if let Some(limit) = map.get("max_proc") {
            self.notes
                .warn(&limit.place, "`max_proc` has no counterpart")
                .help("Pointsman runs at most 32 programs at once and queues the others");
        }

        Ok(Monitor::Program(
            command.strings()?.into_iter().map(str::to_owned).collect(),
        ))
    }

    fn file(&mut self, map: &VscfMap, value: &Value) -> Read<Monitor> {
        map.only(
            &[&COMMON[..], &["file", "direct", "def_down", "def_ttl"]].concat(),
            "this service type",
        )?;
        let Some(file) = map.get("file") else {
            return invalid(
                &value.place,
                "`extfile` needs a `file`",
                "add the file that has the states",
            );
        };

        self.notes
            .warn(
                &file.place,
                "the file is read at each `interval` and must have one `item => STATE` per line; \
                 its TTLs are ignored",
            )
            .help("a `push` check reacts immediately: see docs/reference/checks.md");
        let path = std::path::Path::new(EXTFILE_HOME)
            .join(file.text()?)
            .display()
            .to_string();
        Ok(Monitor::File {
            path,
            missing: if map.flag("def_down", false)? {
                "DOWN"
            } else {
                "UP"
            },
        })
    }

    fn schedule(&mut self, map: &VscfMap, value: &Value, monitor: &Monitor) -> Read<String> {
        let interval = map.number("interval", 2..=3600, 10)?;
        let timeout = map
            .number("timeout", 1..=3600, (interval / 2).max(1))?
            .min(interval);
        let thresh = |key, default| map.number(key, 1..=65535, default);
        let mut rise = thresh("up_thresh", 20)?;
        let ok = thresh("ok_thresh", 10)?;
        let mut fall = thresh("down_thresh", 10)?;
        if map.flag("direct", false)? {
            rise = 1;
            fall = 1;
        } else if ok > 1 && fall > 1 && !matches!(monitor, Monitor::Up | Monitor::Down) {
            let message = format!(
                "Pointsman marks a target as failed after {fall} consecutive failures; gdnsd also \
                 counts isolated failures, until {ok} consecutive successes (`ok_thresh`)"
            );
            self.notes.warn(&value.place, message).help(
                "lower `fall` if a target that fails intermittently must be taken out of service",
            );
        }

        Ok(format!(
            "interval: {interval}s, timeout: {timeout}s, rise: {rise}, fall: {fall}"
        ))
    }

    /// Returns the checks, in YAML, with which the named service types monitor a target. A target
    /// without checks is always up.
    pub fn checks(&self, names: &Value, target: &Target) -> Read<Vec<String>> {
        let mut checks = Vec::new();
        for name in names.list() {
            let Some(service_type) = self.types.get(name.text()?) else {
                let message = format!("there is no service type `{}`", name.text()?);
                let near =
                    pointsman_base::nearest(name.text()?, self.types.keys().map(String::as_str));
                let help = near.map_or("add it under `service_types`".to_owned(), |near| {
                    format!("did you mean `{near}`?")
                });
                return invalid(&name.place, message, help);
            };

            let by_address = matches!(
                service_type.monitor,
                Monitor::Http { .. } | Monitor::Tcp { .. }
            );
            if by_address && matches!(target, Target::Name(_)) {
                let message = format!(
                    "`{}` monitors addresses, and {target} is a name",
                    name.text()?
                );
                return invalid(
                    &name.place,
                    message,
                    "use `extmon` for names, as gdnsd requires too",
                );
            }

            let check = service_type.check(&target.to_string());
            checks.extend(check.filter(|check| !checks.contains(check)));
        }

        Ok(checks)
    }

    /// The check of a pool for the first of the named service types that probes anything. `None` if
    /// a pool would not pass the address to the check as gdnsd does.
    pub fn pool_check(&self, names: &Value, has_ipv6: bool) -> Option<String> {
        let mut named = names
            .list()
            .iter()
            .filter_map(|name| self.types.get(name.text().ok()?));
        let (monitor, check) = named.find_map(|it| Some((&it.monitor, it.check(ADDRESS)?)))?;

        // A pool puts an IPv6 address in brackets in these positions, and `extmon` does not.
        let gets_brackets = has_ipv6
            && matches!(monitor, Monitor::Program(_))
            && (check.contains(&format!("//{ADDRESS}")) || check.contains(&format!("{ADDRESS}:")));
        (check.contains(ADDRESS) && !gets_brackets).then_some(check)
    }
}

impl ServiceType {
    /// The check of an address or a name in YAML; `None` if there is nothing to probe.
    fn check(&self, item: &str) -> Option<String> {
        self.monitor
            .check(item)
            .map(|check| format!("{{{check}, {}}}}}", self.schedule))
    }
}

fn status(code: &Value) -> Read<u32> {
    match code.text()?.parse() {
        Ok(status) if (100..600).contains(&status) => Ok(status),
        _ => invalid(
            &code.place,
            "invalid HTTP status code",
            "write codes such as 200",
        ),
    }
}

impl Monitor {
    /// The check in YAML, without its schedule and closing braces; `None` if there is nothing to
    /// probe.
    fn check(&self, item: &str) -> Option<String> {
        Some(match self {
            Self::Up => return None,
            Self::Down => "exec: {argv: [/bin/false]".to_owned(),
            Self::Http {
                port,
                path,
                vhost,
                codes,
            } => {
                let url = scalar(&format!("http://{}:{port}{path}", host(item)));
                let vhost = vhost.as_ref().map_or(String::new(), |vhost| {
                    format!(", headers: {{host: {}}}", scalar(vhost))
                });
                format!("http: {{url: {url}{vhost}, status: {}", list(codes))
            }
            Self::Tcp { port } => format!(
                "tcp: {{address: {}",
                scalar(&format!("{}:{port}", host(item)))
            ),
            // gdnsd treats every non-zero exit code as a failure; Pointsman only 1.
            Self::Program(command) => {
                let run = ["/bin/sh", "-c", "\"$@\" || exit 1", "sh"]
                    .map(str::to_owned)
                    .into_iter();
                let command = command
                    .iter()
                    .map(|argument| argument.replace("%%ITEM%%", item));
                format!(
                    "exec: {{argv: {}",
                    list(run.chain(command).map(|argument| scalar(&argument)))
                )
            }
            Self::File { path, missing } => {
                let item = format!("item={item}");
                let state = format!("state={missing}");
                let argv = [
                    "/usr/bin/awk",
                    "-v",
                    &item,
                    "-v",
                    &state,
                    EXTFILE_SCRIPT,
                    path,
                ];
                format!("exec: {{argv: {}", list(argv.map(scalar)))
            }
        })
    }
}
