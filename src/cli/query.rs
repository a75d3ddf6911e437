//! `query`: answers a query with the daemon's own code but without a socket, and prints the answer
//! as dig does.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{CheckId, Diagnostics, Index as _, Named, Prefix, hex};
use pointsman_check::{Finding, Sample};
use pointsman_control as control;
use pointsman_decide::{Daemon, Lookup, Restored, Setup};
use pointsman_io::Clock;
use pointsman_policy::explain_fastest;
use pointsman_query::{Asker, Transport, WorkerState, answer};
use pointsman_sys as sys;
use pointsman_table::{Image, Table};
use pointsman_wire::{
    AskEdns, Message, MessageRecord, Name, RecordType, ShowName, ShowRdata, ask_by_edns,
    option_code,
};
use serde_json::{Value, json};

use super::args::{Common, Output, Query};
use super::exit::{Done, Exit};
use super::text::{colour, complain, print, print_json};

/// Enough passes in a row to give any check a stable verdict.
const PASSES: u32 = 20;
/// Room for the longest answer over TCP, so that the whole answer is printed.
const ANSWER_OCTETS_MAX: usize = 65_535;
/// Printed before an answer that was truncated over UDP, in dig's words.
const RETRIED: &str = ";; Truncated, retrying in TCP mode.\n";

/// Printed with `--dnssec`: only the daemon signs answers.
const UNSIGNED: &str = ";; without signatures: only the daemon signs answers\n";

/// Printed for an ALIAS record of a single zone file.
const ALONE: &str = ";; the addresses of an ALIAS record are looked up with a configuration only: \
                     ask without --zone\n";

/// Printed for the name of a service: only the daemon knows the health of regions.
const AS_IF: &str = ";; as if every region were healthy; `pointsman explain NAME` asks the daemon \
                     which one is answered now\n";

/// Printed for the name of a service with a pool.
const POOLED: &str = ";; as if every region and address were healthy; `pointsman explain NAME` \
                      asks the daemon which ones are answered now\n";

pub(super) fn run(common: &Common, query: &Query) -> Done {
    let name = Name::parse(&query.name)
        .map_err(|why| Exit::No(format!("`{}` is not a domain name: {why}", query.name)))?;
    let rtype = RecordType::parse(query.qtype.as_bytes()).ok_or_else(|| {
        Exit::No(format!(
            "`{}` is not a record type; write A, AAAA, SOA … or TYPE65280",
            query.qtype
        ))
    })?;
    let (table, assumption, latency) = match &query.zone {
        Some(file) => (
            zone_table(file, query.origin.as_deref(), &name)?,
            "",
            Vec::new(),
        ),
        None => config_table(&common.config, &name, query)?,
    };

    let over_tcp = query.tcp;
    let mut answered = exchange(&table, query, &name, rtype, over_tcp)?;
    let retried = answered.is_truncated() && !query.udp && !over_tcp;
    if retried {
        answered = exchange(&table, query, &name, rtype, true)?;
    }

    if common.output == Output::Json {
        let mut json = answered.json();
        if !latency.is_empty() {
            json["latency"] = json!(latency);
        }
        print_json(&json);
        return Ok(());
    }

    if retried {
        print(RETRIED);
    }

    print(&answered.message.to_string());
    print(&format!("\n;; MSG SIZE  rcvd: {}\n", answered.octets));
    if query.zone.is_some()
        && table
            .image()
            .aliases()
            .iter()
            .any(|alias| alias.name == name)
    {
        print(ALONE);
    }

    // A zone file without a configuration has no keys.
    if query.dnssec && query.zone.is_none() {
        print(UNSIGNED);
    }

    for line in latency {
        print(&format!(";; {line}\n"));
    }

    print(assumption);
    Ok(())
}

/// An answer, its size and its transport.
struct Answered {
    message: Message,
    octets: usize,
    over_tcp: bool,
}

fn exchange(
    table: &Table,
    query: &Query,
    name: &Name,
    rtype: RecordType,
    over_tcp: bool,
) -> Result<Answered, Exit> {
    let edns = (!query.no_edns).then(|| AskEdns {
        payload: query.bufsize,
        dnssec_ok: query.dnssec,
        options: query.subnet.iter().map(subnet_option).collect(),
    });
    let asked = ask_by_edns(1, name, rtype, edns.as_ref());
    let mut out = vec![0; ANSWER_OCTETS_MAX];
    let transport = if over_tcp {
        Transport::Tcp
    } else {
        Transport::Udp
    };
    let asker = Asker {
        client: query.client,
        transport,
    };
    let mut worker = WorkerState::new(fastrand::Rng::with_seed(1), Clock.seconds());
    let octets = answer(&asked, &mut out, table, &asker, &mut worker)
        .ok_or_else(|| Exit::No("the server would not answer this at all".to_owned()))?;
    let message = Message::read(&out[..octets])
        .map_err(|why| Exit::No(format!("the answer cannot be parsed: {why}")))?;
    Ok(Answered {
        message,
        octets,
        over_tcp,
    })
}

/// The option's family, prefix length, scope 0, and the octets that the prefix covers (RFC 7871
/// §6).
fn subnet_option(subnet: &Prefix) -> (u16, Vec<u8>) {
    let (family, octets) = match subnet.first() {
        IpAddr::V4(v4) => (1, v4.octets().to_vec()),
        IpAddr::V6(v6) => (2, v6.octets().to_vec()),
    };
    let counted = usize::from(subnet.len().div_ceil(8));
    (
        option_code::CLIENT_SUBNET,
        [&[0, family, subnet.len(), 0], &octets[..counted]].concat(),
    )
}

impl Answered {
    fn is_truncated(&self) -> bool {
        self.message.flag_names().any(|word| word == "tc")
    }

    /// The answer as JSON, with dig's names for its parts.
    fn json(&self) -> Value {
        let Message {
            id,
            sections,
            opt,
            questions,
            ..
        } = &self.message;
        let [answer, authority, additional] = sections.each_ref().map(|section| {
            let records = section.iter().map(
                |MessageRecord {
                     owner,
                     rtype,
                     class,
                     ttl,
                     rdata,
                 }| {
                    json!({
                        "name": ShowName(owner).to_string(),
                        "ttl": ttl,
                        "class": class.to_string(),
                        "type": rtype.to_string(),
                        "data": ShowRdata { rtype: *rtype, rdata }.to_string(),
                    })
                },
            );
            records.collect::<Value>()
        });
        let question = questions.first().map(|(name, rtype, class)| {
            json!({"name": ShowName(name).to_string(), "class": class.to_string(), "type": rtype.to_string()})
        });
        let edns = opt.as_ref().map(|opt| {
            let options = opt
                .options
                .iter()
                .map(|(code, value)| json!({"code": code, "data": hex(value)}));
            json!({
                "version": opt.version,
                "dnssec_ok": opt.flags >> 15 != 0,
                "udp": opt.payload,
                "options": options.collect::<Value>(),
            })
        });
        json!({
            "id": id,
            "opcode": self.message.opcode().to_string(),
            "status": self.message.rcode().to_string(),
            "flags": self.message.flag_names().collect::<Vec<_>>(),
            "edns": edns,
            "question": question,
            "answer": answer,
            "authority": authority,
            "additional": additional,
            "octets": self.octets,
            "transport": if self.over_tcp { "tcp" } else { "udp" },
        })
    }
}

/// The table that the configuration gives while nothing is known about its regions, the remark on
/// that if the name belongs to a service, and the reasons of that service's `fastest` policies.
fn config_table(
    path: &Path,
    name: &Name,
    query: &Query,
) -> Result<(Arc<Table>, &'static str, Vec<String>), Exit> {
    let (setup, _) = sys::load(path)?;
    let storeless = Some("a query needs no store".to_owned());
    let assumption = match setup.service_of(name) {
        Some(id) if setup.config.services[id].pools.is_empty() => AS_IF,
        Some(_) => POOLED,
        None => "",
    };
    let latency = setup.service_of(name).map_or_else(Vec::new, |id| {
        let service = &setup.config.services[id];
        let subnet = query
            .subnet
            .filter(|subnet| service.ecs && !query.no_edns && subnet.len() > 0);
        explain_fastest(
            &service.policy,
            &setup.world,
            subnet.map_or(query.client, |subnet| subnet.first()),
        )
    });
    let lookups = resolve_aliases(&setup, name)?;
    let mut daemon = Daemon::new(
        setup,
        Restored::nothing(),
        storeless,
        fastrand::Rng::with_seed(1),
    );
    daemon.resolved(lookups, Clock.now());

    // The TTL depends on how soon an answer could change, and that on results of checks.
    let checks: Vec<CheckId> = daemon.setup().config.checks.ids().collect();
    for check in checks {
        let finding = Finding::Pass(String::new());
        let pass = Sample {
            check,
            finding,
            responded: true,
            depends_on_date: false,
            replied: false,
            took: Duration::ZERO,
        };
        (0..PASSES).for_each(|_| daemon.sample(&pass, Clock.now()));
    }

    let effects = daemon.conclude(Clock.now());
    Ok((
        effects
            .publish
            .expect("the first conclusion always compiles a table"),
        assumption,
        latency,
    ))
}

/// Asks for the addresses of the alias targets that a name is answered with.
fn resolve_aliases(setup: &Setup, name: &Name) -> Result<Vec<Lookup>, Exit> {
    let services = setup.service_of(name).map(|id| &setup.config.services[id]);
    let given = services
        .into_iter()
        .flat_map(|service| service.aliases.values())
        .map(|(target, _)| target);

    // The services after those of the configuration answer for ALIAS records.
    let nth = setup
        .image
        .service(name)
        .and_then(|id| id.position().checked_sub(setup.config.services.len()));
    let records = nth
        .and_then(|nth| setup.image.aliases().get(nth))
        .map(|alias| &alias.target);
    let resolvable = setup.alias_targets();
    let targets: BTreeSet<Name> = given
        .chain(records)
        .filter(|name| resolvable.contains(*name))
        .cloned()
        .collect();
    if targets.is_empty() {
        return Ok(Vec::new());
    }

    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.map_err(|why| Exit::Missing(format!("cannot ask resolvers: {why}")))?;
    let mut lookups = Vec::new();
    runtime.block_on(control::resolve(targets, &setup.config, &mut lookups));
    for lookup in &lookups {
        if let Some(why) = lookup.trouble() {
            let target = setup.config.describe_target(&lookup.target);
            complain(&format!("alias target {target}: {why}\n"));
        }
    }

    Ok(lookups)
}

/// The table of a single zone file, without services. The zone's apex is `origin`, or the one that
/// the file states, or the first parent of the queried name under which the file can be parsed.
fn zone_table(file: &Path, origin: Option<&str>, name: &Name) -> Result<Arc<Table>, Exit> {
    let (stated, guessed) = match origin {
        Some(origin) => (
            Some(Name::parse(origin).map_err(|why| Exit::No(format!("`{origin}`: {why}")))?),
            None,
        ),
        None => {
            let octets = std::fs::read(file)
                .map_err(|why| Exit::Missing(format!("cannot read {}: {why}", file.display())))?;
            (
                stated_origin(&String::from_utf8_lossy(&octets)),
                Some(name.clone()),
            )
        }
    };

    let is_open = stated.is_none();
    let candidates = stated
        .into_iter()
        .chain(std::iter::successors(guessed, Name::parent));
    let mut troubles: Vec<Diagnostics> = Vec::new();
    for apex in candidates {
        match sys::load_zone(file, &apex) {
            Ok((zone, warnings)) => {
                complain(&warnings.render(colour(true)));
                let (image, _) = Image::with_services(&[zone], &Named::default())
                    .map_err(|diagnostics| Exit::No(String::new()).caused_by(&diagnostics))?;
                return Ok(Arc::new(Table::new(
                    pointsman_base::Generation(1),
                    image,
                    Vec::new(),
                )));
            }
            Err(diagnostics) => troubles.push(diagnostics),
        }
    }

    let first = troubles.first().cloned().unwrap_or_default();

    // If the errors are the same under every candidate, the apex is not the cause.
    let depends = troubles.iter().any(|other| *other != first);
    let message = if is_open && depends {
        "the file does not say which zone it is: name its apex with --origin"
    } else {
        ""
    };
    Err(Exit::unusable(&first, message.to_owned()))
}

/// The apex that a file states by `$ORIGIN` before any record, or by the owner of its SOA.
fn stated_origin(text: &str) -> Option<Name> {
    for line in text.lines() {
        let mut words = line
            .split(';')
            .next()
            .unwrap_or_default()
            .split_whitespace();
        match (words.next(), words.next()) {
            (Some("$ORIGIN"), Some(origin)) => return Name::parse(origin).ok(),
            (Some(directive), _) if directive.starts_with('$') => {}
            (Some(owner), Some(_))
                if owner.ends_with('.') && !line.starts_with(char::is_whitespace) =>
            {
                let soa = line
                    .split_whitespace()
                    .any(|word| word.eq_ignore_ascii_case("SOA"));
                return soa.then(|| Name::parse(owner).ok()).flatten();
            }
            (Some(_), _) => return None,
            (None, _) => {}
        }
    }
    None
}
