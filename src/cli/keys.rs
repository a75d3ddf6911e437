//! `keys`: works on the key files of signed zones. A daemon that uses the same files checks them
//! every few seconds, and does what is due.

use pointsman_base::Timestamp;
use pointsman_config::{Config, Dnssec, ZoneFile};
use pointsman_decide::OrderKind;
use pointsman_io::Clock;
use pointsman_sign::{
    KeyRing, KeyState, KeyTransition, KeyView, ParentView, Role, WaitFor, ZoneKeysView,
};
use pointsman_sys::{self as sys, KeyDirectory};
use pointsman_wire::{Name, RecordType, ShowRdata};

use super::args::{Common, KeyFilesCommand, KeyRole, KeysCommand, Output};
use super::exit::{Done, Exit};
use super::order;
use super::text::{
    Cell, Paint, Table, ago, colour, complain, painted, print, print_json, print_message,
};

pub(super) fn run(common: &Common, command: KeysCommand) -> Done {
    match command {
        KeysCommand::Continue { without, why } => {
            order::give(common, why, OrderKind::RollWithout { site: without })
        }
        KeysCommand::OnFiles(command) => on_files(common, command),
    }
}

fn on_files(common: &Common, command: KeyFilesCommand) -> Done {
    let (config, warnings) = sys::load_config(&common.config).map_err(|diagnostics| {
        let what = if diagnostics.is_unreadable() {
            "cannot be read"
        } else {
            "has errors"
        };
        Exit::unusable(&diagnostics, format!("{} {what}", common.config.display()))
    })?;
    complain(&warnings.render(colour(true)));
    let context = KeyContext {
        config,
        now: Clock.now().wall,
        output: common.output,
    };
    match command {
        KeyFilesCommand::List => context.list(),
        KeyFilesCommand::Status { zone } => context.status(&zone),
        KeyFilesCommand::Ds { zone } => context.ds(&zone),
        KeyFilesCommand::Generate { zone } => context.generate(&zone),
        KeyFilesCommand::Import { zone, files } => {
            context.change(&zone, |directory, ring, dnssec| {
                let layout = dnssec.policy.layout;
                let taken = directory.import(ring, layout, &files, context.now)?;
                let tags: Vec<_> = taken
                    .iter()
                    .map(|key| format!("{} {}", key.role, key.tag))
                    .collect();
                Ok(format!("has imported active keys: {}", tags.join(", ")))
            })
        }
        KeyFilesCommand::Roll { zone, role } => context.roll(&zone, role),
        KeyFilesCommand::DsSeen { zone, tag } => context.change(&zone, |_, ring, _| {
            let turns = ring
                .ds_seen(tag, context.now)
                .map_err(|why| why.to_string())?;
            Ok(if turns.is_empty() {
                format!("the parent points at {tag}: noted")
            } else {
                describe_turns(&turns)
            })
        }),
        KeyFilesCommand::Advance { zone } => context.advance(&zone),
        KeyFilesCommand::Unsign {
            zone,
            ds_gone: true,
            ..
        } if context.forgets(&zone)? => {
            print_message(
                common.output,
                &format!("{zone} now counts as a zone that never had keys"),
            );
            Ok(())
        }
        KeyFilesCommand::Unsign {
            zone,
            ds_gone,
            cancel,
        } => context.change(&zone, |_, ring, dnssec| {
            let message = match (ds_gone, cancel) {
                (_, true) => ring.stay_signed().map(|()| "it stays signed".to_owned()),
                (true, _) => ring.ds_gone(context.now).map(|()| {
                    let free = ring
                        .free_at(&dnssec.policy, context.now)
                        .map_or(String::new(), shown);
                    format!(
                        "may have its DS record in caches until {free}; do not remove `dnssec:` \
                         from the zone before then"
                    )
                }),
                _ => ring.unsign(context.now).map(|()| {
                    "CDS and CDNSKEY ask the parent to delete its DS record; you may have to ask \
                     it yourself as well; when it is gone: `pointsman keys unsign --ds-gone`"
                        .to_owned()
                }),
            };
            message.map_err(|why| why.to_string())
        }),
    }
}

/// What all `keys` commands work with.
struct KeyContext {
    config: Config,
    now: Timestamp,
    output: Output,
}

impl KeyContext {
    /// Finds a signed zone by its name.
    fn zone(&self, text: &str) -> Result<(&Name, &Dnssec), Exit> {
        let name = Name::parse(text)
            .map_err(|why| Exit::No(format!("`{text}` is not a domain name: {why}")))?;
        let zone = self.config.zones.iter().find(|zone| zone.name == name);
        let zone = zone.ok_or_else(|| Exit::No(format!("the configuration has no zone {name}")))?;
        let unsigned = || {
            Exit::No(format!(
                "{name} is not signed; give it `dnssec: {{}}` in the configuration"
            ))
        };
        Ok((&zone.name, zone.dnssec.as_ref().ok_or_else(unsigned)?))
    }

    /// Forgets the lost keys of a zone that is no longer signed. Returns `false` if the zone is
    /// still signed, or is not known to have lost any keys.
    fn forgets(&self, text: &str) -> Result<bool, Exit> {
        let is_it = |zone: &ZoneFile| Name::parse(text).is_ok_and(|name| name == zone.name);
        match self
            .config
            .zones
            .iter()
            .find(|zone| zone.dnssec.is_none() && is_it(zone))
        {
            Some(zone) => sys::forget_lost_keys(&self.config, &zone.name).map_err(Exit::Missing),
            None => Ok(false),
        }
    }

    fn many_sites(&self) -> bool {
        self.config.sites.len() > 1
    }

    fn ring(&self, dnssec: &Dnssec) -> Result<KeyRing, Exit> {
        let ring = KeyDirectory::peek(&dnssec.directory).map_err(Exit::Missing)?;
        Ok(ring.unwrap_or_default())
    }

    fn view(&self, zone: &Name, dnssec: &Dnssec) -> Result<ZoneKeysView, Exit> {
        Ok(ZoneKeysView::of(
            zone,
            &self.ring(dnssec)?,
            &dnssec.policy,
            self.now,
        ))
    }

    /// Changes a zone's keys while they are locked. With several sites, no daemon advances the
    /// keys, so that is done here too.
    fn change(
        &self,
        zone: &str,
        change: impl FnOnce(&KeyDirectory, &mut KeyRing, &Dnssec) -> Result<String, String>,
    ) -> Done {
        let (zone, dnssec) = self.zone(zone)?;
        let directory = KeyDirectory::lock(&dnssec.directory).map_err(Exit::Missing)?;
        let mut ring = directory.ring().map_err(Exit::Missing)?;
        let mut message = change(&directory, &mut ring, dnssec)
            .map_err(|why| Exit::No(format!("{zone}: {why}")))?;
        if self.many_sites() {
            // Keys that are copied by hand count as served from now on: `propagation` covers the
            // time until all sites have the files. For shared keys, the leader site knows when they
            // do.
            let serve = |ring: &mut KeyRing| {
                if !self.config.store.shares_keys() {
                    ring.put_in_force(self.now);
                }
            };
            serve(&mut ring);
            let turns = ring.step(&dnssec.policy, self.now);
            serve(&mut ring);
            if !turns.is_empty() {
                message = [message, describe_turns(&turns)]
                    .into_iter()
                    .filter(|description| !description.is_empty())
                    .collect::<Vec<_>>()
                    .join("; ");
            }
        }

        directory.save(&ring).map_err(Exit::Missing)?;
        drop(directory);
        let view = ZoneKeysView::of(zone, &ring, &dnssec.policy, self.now);
        match self.output {
            Output::Json => print_json(&view),
            Output::Text => {
                print(&format!("{zone} {message}\n"));
                if self.config.store.shares_keys() {
                    print("the local daemon distributes the keys to all sites within seconds\n");
                } else if self.many_sites() {
                    print(&format!(
                        "now copy {} to all sites\n",
                        dnssec.directory.display()
                    ));
                }

                print(&format!("\n{}", show_zones(&[view], self.now, false)));
            }
        }

        Ok(())
    }

    fn generate(&self, zone: &str) -> Done {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        let runtime = runtime
            .map_err(|why| Exit::Missing(format!("cannot start the async runtime: {why}")))?;

        // A first installation may generate its keys before etcd runs.
        if let Err(why) = runtime.block_on(pointsman_control::fetch_keys(&self.config)) {
            complain(&format!(
                "warning: {why}\n\
                 if another site has keys for {zone}, do not serve new ones: validators would \
                 reject them\n"
            ));
        }

        self.change(zone, |directory, ring, dnssec| {
            let mut made = Vec::new();
            while let Some(role) = ring.wants(&dnssec.policy, self.now) {
                let tag = directory.generate(ring, dnssec.policy.algorithm, role, self.now)?;
                made.push(format!("{role} {tag}"));
            }

            if made.is_empty() {
                Err("it already has its keys; `pointsman keys roll` replaces one".to_owned())
            } else {
                Ok(format!("has new keys: {}", made.join(", ")))
            }
        })
    }

    fn roll(&self, zone: &str, role: Option<KeyRole>) -> Done {
        self.change(zone, |directory, ring, dnssec| {
            let roles = dnssec.policy.layout.roles();
            let role = role.map_or(roles[roles.len() - 1], |role| match role {
                KeyRole::Csk => Role::Csk,
                KeyRole::Ksk => Role::Ksk,
                KeyRole::Zsk => Role::Zsk,
            });
            if !roles.contains(&role) {
                return Err(format!("it has no {role}"));
            }

            ring.can_roll(role).map_err(|why| why.to_string())?;
            let tag = directory.generate(ring, dnssec.policy.algorithm, role, self.now)?;
            Ok(format!("has a new {role}: {tag}"))
        })
    }

    fn advance(&self, zone: &str) -> Done {
        if !self.many_sites() || self.config.store.shares_keys() {
            return Err(Exit::No(
                "the daemon advances these keys automatically".to_owned(),
            ));
        }
        self.change(zone, |directory, ring, dnssec| {
            // A key whose lifetime is over gets a successor, as the daemon does it with one site.
            let mut made = Vec::new();
            while let Some(role) = ring.wants(&dnssec.policy, self.now) {
                let tag = directory.generate(ring, dnssec.policy.algorithm, role, self.now)?;
                made.push(format!("has a new {role}: {tag}"));
            }
            Ok(made.join("; "))
        })
    }

    fn list(&self) -> Done {
        let views =
            sys::signed_zones(&self.config).map(|(zone, dnssec)| self.view(&zone.name, dnssec));
        self.show(views.collect::<Result<_, _>>()?)
    }

    fn status(&self, zone: &str) -> Done {
        let (zone, dnssec) = self.zone(zone)?;
        let view = self.view(zone, dnssec)?;
        if let Output::Json = self.output {
            print_json(&view);
            return Ok(());
        }
        print(&format!("keys in {}\n", dnssec.directory.display()));
        self.show(vec![view])
    }

    fn show(&self, views: Vec<ZoneKeysView>) -> Done {
        match self.output {
            Output::Json => print_json(&views),
            Output::Text => print(&show_zones(&views, self.now, false).to_string()),
        }
        Ok(())
    }

    /// Prints the DS records that the parent should have, in zone file format.
    fn ds(&self, zone: &str) -> Done {
        let (zone, dnssec) = self.zone(zone)?;
        let ring = self.ring(dnssec)?;
        let mut records = Vec::new();
        for record in ring.entries() {
            let key = sys::signing_key(&dnssec.directory, record).map_err(Exit::Missing)?;
            let rdata = key.ds_rdata(zone);
            records.push(
                ShowRdata {
                    rtype: RecordType::DS,
                    rdata: &rdata,
                }
                .to_string(),
            );
        }

        if records.is_empty() {
            let coming = ring.keys.iter().find(|key| key.role.is_entry());
            let until =
                coming.and_then(|key| ring.wait_of(key.tag, &dnssec.policy, self.now)?.until);
            return Err(Exit::No(match until {
                Some(until) => format!(
                    "{zone} has no key that the parent may point at before {}: caches may still \
                     hold older records of the zone",
                    shown(until)
                ),
                None => format!(
                    "{zone} has no key that the parent may point at; `pointsman keys status \
                     {zone}` says why"
                ),
            }));
        }

        let ttl = dnssec.policy.timing.ds_ttl.as_secs();
        match self.output {
            Output::Json => {
                print_json(&serde_json::json!({"zone": zone, "ttl": ttl, "ds": records}));
            }
            Output::Text => {
                let lines = records
                    .iter()
                    .map(|ds| format!("{zone} {ttl} IN DS {ds}\n"));
                print(&lines.collect::<String>());
            }
        }

        Ok(())
    }
}

/// The keys of zones as a table.
pub(super) fn show_zones(zones: &[ZoneKeysView], now: Timestamp, with_parent: bool) -> Table {
    let row = |zone: &ZoneKeysView, key: &KeyView| -> Vec<Cell> {
        let paint = match key.state {
            KeyState::Active => Paint::Good,
            KeyState::Removed => Paint::Dim,
            _ => Paint::Warn,
        };
        vec![
            zone.zone.to_string().into(),
            key.record.tag.to_string().into(),
            key.record.role.as_str().into(),
            key.record.algorithm.as_str().into(),
            painted(key.state.as_str(), paint),
            ago(key.since, now).into(),
            waits(zone, key, now).into(),
        ]
    };

    let rows: Vec<_> = zones
        .iter()
        .flat_map(|zone| zone.keys.iter().map(move |key| row(zone, key)))
        .collect();
    let mut out = String::new();
    for zone in zones {
        if zone.keys.is_empty() {
            out.push_str(&format!("{} has no keys yet\n", zone.zone));
        }
        if let Some(trouble) = &zone.trouble {
            out.push_str(&format!("{}: {trouble}\n", zone.zone));
        }

        match (zone.unsign, zone.unsigned_from) {
            (None, _) => {}
            (Some(_), None) => {
                out.push_str(&format!(
                    "{} goes unsigned once its DS is gone at the parent\n",
                    zone.zone
                ));
            }
            (Some(_), Some(from)) => {
                out.push_str(&format!(
                    "{} may go unsigned from {} on\n",
                    zone.zone,
                    shown(from)
                ));
            }
        }

        if with_parent {
            out.push_str(&format!("{}: {}\n", zone.zone, parent(&zone.parent, now)));
        }
    }

    Table::new(
        &[
            "ZONE",
            "KEY",
            "ROLE",
            "ALGORITHM",
            "STATE",
            "FOR",
            "WAITS FOR",
        ],
        rows,
    )
    .with_notes(out)
}

fn parent(view: &ParentView, now: Timestamp) -> String {
    match view {
        ParentView::Unknown => "the parent's DS records are not known".to_owned(),
        ParentView::Without { at } => format!("the parent had no DS {} ago", ago(*at, now)),
        ParentView::Agrees { at, tags } => {
            let tags: Vec<_> = tags.iter().map(u16::to_string).collect();
            format!(
                "the parent pointed at {} {} ago",
                tags.join(", "),
                ago(*at, now)
            )
        }
        ParentView::Differs { at, why } => format!("{why} ({} ago)", ago(*at, now)),
    }
}

fn waits(zone: &ZoneKeysView, key: &KeyView, now: Timestamp) -> String {
    let Some(wait) = key.waits else {
        return "-".to_owned();
    };

    let until = wait.until.map_or(String::new(), |until| {
        if until <= now {
            ": due".to_owned()
        } else {
            format!(" until {}", shown(until))
        }
    });
    match wait.what {
        WaitFor::Service => "every site to serve it".to_owned(),
        WaitFor::Caches => format!("caches to learn of it{until}"),
        WaitFor::Parent => {
            let name = &zone.zone;
            let tag = key.record.tag;
            format!("its DS at the parent: keys ds {name}, then keys ds-seen {name} {tag}")
        }
        WaitFor::Successor => format!("its successor{until}"),
        WaitFor::Oblivion => format!("caches to forget it{until}"),
        WaitFor::Deletion => format!("deletion of its file{until}"),
    }
}

fn describe_turns(turns: &[KeyTransition]) -> String {
    let description = turns.iter().map(|turn| match turn.to {
        Some(state) => format!("{} {} is {} now", turn.role, turn.tag, state.as_str()),
        None => format!("{} {} is forgotten", turn.role, turn.tag),
    });
    description.collect::<Vec<_>>().join(", ")
}

fn shown(at: Timestamp) -> String {
    at.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}
