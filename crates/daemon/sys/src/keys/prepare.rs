//! Manages the keys of all signed zones: makes those that are missing, and advances rollovers that
//! are due.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use pointsman_base::{Diagnostics, SourceSpan, SourceText, Timestamp};
use pointsman_config::{Config, Dnssec, Mode, ZoneFile};
use pointsman_sign::{KeyPolicy, KeyRing, KeyTransition, Role, ZoneKeys};
use pointsman_wire::Name;

use super::directory::{KeyDirectory, zone_keys};
use super::known::Known;
use crate::handover::Predecessor;
use crate::previous_zone::Older;
use crate::zones::{Refused, all_of};

/// Result of [`step_keys`].
#[derive(Debug)]
pub struct SteppedKeys {
    /// Tag and role of each key that was made.
    pub made: Vec<(u16, Role)>,
    /// Keys that changed their state.
    pub turns: Vec<KeyTransition>,
    /// State of all keys afterwards.
    pub ring: KeyRing,
}

/// Advances a zone's keys: makes those that are missing or due for replacement, and moves on those
/// that have waited long enough. Changes are on disk afterwards, but not in force until the daemon
/// serves them.
///
/// # Errors
/// A message with advice; nothing has changed then.
pub fn step_keys(
    directory: &KeyDirectory,
    policy: &KeyPolicy,
    now: Timestamp,
) -> Result<SteppedKeys, String> {
    let before = directory.ring()?;
    let mut ring = before.clone();
    if let Some(why) = policy_mismatch(&ring, policy) {
        return Err(why);
    }

    let mut made = Vec::new();
    while let Some(role) = ring.wants(policy, now) {
        made.push((
            directory.generate(&mut ring, policy.algorithm, role, now)?,
            role,
        ));
    }

    let turns = ring.step(policy, now);
    if ring != before {
        directory.save(&ring)?;
    }

    Ok(SteppedKeys { made, turns, ring })
}

/// Explains why existing keys do not match the configuration's algorithm or roles; `None` if they
/// do. Changing them in place would leave a while in which some validators see a broken zone.
fn policy_mismatch(ring: &KeyRing, policy: &KeyPolicy) -> Option<String> {
    let mut keys = ring
        .keys
        .iter()
        .filter(|key| key.state().0 < pointsman_sign::KeyState::Removed);
    let other = keys.find(|key| {
        key.algorithm != policy.algorithm || !policy.layout.roles().contains(&key.role)
    })?;
    Some(format!(
        "key {} is a {} for {}, which does not match the configuration: revert `algorithm` and \
         `keys`, or go unsigned first (`pointsman keys unsign`) and start again in another \
         directory",
        other.tag, other.role, other.algorithm
    ))
}

/// Makes missing keys and advances existing ones, for all signed zones, before they are loaded to
/// be served. Returns the zones without usable keys, which may become vacant, with the reasons; and
/// warnings that name the keys it made.
///
/// With several sites it does nothing: every site uses the key files that an operator gave it. If a
/// zone has no keys, but was signed before (by the previous configuration, or by the note of an
/// earlier daemon), no new ones are made: the keys are lost, and an operator has to decide.
/// `awaited`: zones that the shared store may have keys for.
///
/// # Errors
/// The keys of a zone that may not become vacant cannot be made or advanced.
pub(crate) fn prepare_keys(
    config: &Config,
    older: Older<'_>,
    awaited: &BTreeSet<Name>,
    now: Timestamp,
) -> Result<(Refused, Diagnostics), Diagnostics> {
    let mut keyless = Refused::new();
    let mut diagnostics = Diagnostics::default();

    // A daemon in `observe` mode serves nothing, so no change of keys could ever come into force.
    if config.sites.len() > 1 || config.mode == Mode::Observe {
        return Ok((keyless, diagnostics));
    }

    let known = Known::read(config).unwrap_or_else(|_| presumed(config));

    // All zones are checked before any key is made.
    for (zone, dnssec) in signed_zones(config) {
        if !awaited.contains(&zone.name)
            && let Err(why) = still_there(&zone.name, dnssec, older, &known, now)
        {
            keyless
                .entry(zone.name.clone())
                .or_default()
                .error(&dnssec.place, why);
        }
    }

    if !keyless.keys().all(|name| older.may_vacate(name)) {
        return Err(all_of(keyless));
    }

    for (zone, dnssec) in signed_zones(config) {
        if keyless.contains_key(&zone.name) || awaited.contains(&zone.name) {
            continue;
        }

        let was_signed =
            signed_before(older, &zone.name).is_some() || known.directory(&zone.name).is_some();
        let moved = KeyDirectory::lock(&dnssec.directory).and_then(|directory| {
            if !was_signed {
                restart_waiting_times(&directory)?;
            }
            step_keys(&directory, &dnssec.policy, now)
        });
        match moved {
            Ok(SteppedKeys { made, .. }) if made.is_empty() => {}
            Ok(SteppedKeys { made, .. }) => {
                let keys: Vec<_> = made
                    .iter()
                    .map(|(tag, role)| format!("{role} {tag}"))
                    .collect();
                let keys = keys.join(", ");
                let directory = dnssec.directory.display();
                diagnostics
                    .warn(
                        &dnssec.place,
                        format!("{} has new keys in {directory}: {keys}", zone.name),
                    )
                    .help(
                        "back up that directory; `pointsman keys status` shows when to update the \
                         DS record at the parent",
                    );
            }
            // A full or read-only disk is no reason to stop answering: the existing keys can still
            // sign.
            Err(why) if peek_keys(&dnssec.directory).is_ok_and(|ring| ring.is_some()) => {
                diagnostics
                    .warn(
                        &dnssec.place,
                        format!("{} is signed with its existing keys: {why}", zone.name),
                    )
                    .help("rollovers are paused until the keys can be written again");
            }
            Err(why) => {
                keyless
                    .entry(zone.name.clone())
                    .or_default()
                    .error(&dnssec.place, why);
            }
        }
    }

    if !keyless.keys().all(|name| older.may_vacate(name)) {
        diagnostics.extend(all_of(keyless));
        return Err(diagnostics);
    }

    let zones = signed_zones(config).filter_map(|(zone, dnssec)| {
        // A zone whose keys are lost keeps its entry, which is the only evidence that it had any.
        // One that never had keys gets no entry.
        let directory = if keyless.contains_key(&zone.name) || awaited.contains(&zone.name) {
            known.directory(&zone.name)?
        } else {
            &dnssec.directory
        };
        Some((&zone.name, directory))
    });
    let given_up = config.zones.iter().filter(|zone| zone.dnssec.is_none());
    let given_up = given_up.filter_map(|zone| Some((&zone.name, lost_before(&known, &zone.name)?)));
    match Known::new(zones.chain(given_up)).save(config) {
        Err(why) if older.served().is_some() => return Err(about(config, why)),
        // At a start this is only a warning: without a daemon no query would be answered, and the
        // note can be written later.
        Err(why) => drop(diagnostics.warn(&elsewhere(config.state_directory()), why).help(
            "until this file is written, the daemon may not detect at startup that a zone's keys \
             were lost",
        )),
        Ok(()) => {}
    }

    Ok((keyless, diagnostics))
}

/// Directory where the keys of a zone should be; `None` unless the zone had keys and they are gone.
fn lost_before<'k>(known: &'k Known, zone: &Name) -> Option<&'k Path> {
    known
        .directory(zone)
        .filter(|directory| matches!(peek_keys(directory), Ok(None)))
}

/// Records an operator's statement that no parent points any more to the lost keys of a zone that
/// is no longer signed. Returns `false` if no keys are known to be lost.
///
/// # Errors
/// The note of signed zones cannot be read or written.
pub fn forget_lost_keys(config: &Config, zone: &Name) -> Result<bool, String> {
    let known = Known::read(config)?;
    if lost_before(&known, zone).is_some() {
        known.without(zone).save(config).map(|()| true)
    } else {
        Ok(false)
    }
}

/// The note to assume if it cannot be read: every signed zone may have had keys, so that only an
/// operator can have new ones made.
fn presumed(config: &Config) -> Known {
    Known::new(signed_zones(config).map(|(zone, dnssec)| (&zone.name, dnssec.directory.as_path())))
}

/// An error that belongs to no place in the configuration; it is reported for the state directory.
fn about(config: &Config, what: String) -> Diagnostics {
    let mut diagnostics = Diagnostics::default();
    diagnostics.error(&elsewhere(config.state_directory()), what);
    diagnostics
}

fn elsewhere(path: &Path) -> SourceSpan {
    SourceSpan::whole(&SourceText::new(path.display().to_string(), ""))
}

/// Refuses to make new keys for a zone whose keys are in use but gone.
fn still_there(
    zone: &Name,
    dnssec: &Dnssec,
    older: Older<'_>,
    known: &Known,
    now: Timestamp,
) -> Result<(), String> {
    let served = signed_before(older, zone);
    let Some(old) = served
        .map(|served| served.directory.as_path())
        .or_else(|| known.directory(zone))
    else {
        return Ok(());
    };

    if peek_keys(&dnssec.directory)?.is_some() {
        return Ok(());
    }
    if peek_keys(old)?.is_some_and(|ring| is_free(&ring, &policy_of(served, &ring), now)) {
        return Ok(());
    }

    Err(lost(zone, &dnssec.directory))
}

/// The signed zones whose directories have no keys.
pub fn zones_without_keys(config: &Config) -> impl Iterator<Item = &Name> {
    let lacking =
        signed_zones(config).filter(|(_, dnssec)| matches!(peek_keys(&dnssec.directory), Ok(None)));
    lacking.map(|(zone, _)| &zone.name)
}

/// Whether the daemon may make the first keys of a zone: it is the only site, and has not signed
/// the zone before.
pub fn may_make_first_keys(config: &Config, zone: &Name) -> bool {
    config.sites.len() == 1
        && Known::read(config).is_ok_and(|known| known.directory(zone).is_none())
}

/// What to do about a zone that has no keys at this site. New keys would break a zone that has some
/// elsewhere.
pub const FIND_KEYS: &str = "get the keys from another site, through etcd or by copying the \
     directory, or from a backup; for a zone that was never signed, see \"Sign a zone\" in the \
     manual";

/// The policy that a zone's keys follow. Without a previous configuration the times are those
/// stored with the keys.
fn policy_of(before: Option<&Dnssec>, ring: &KeyRing) -> KeyPolicy {
    match before {
        Some(before) => before.policy,
        None => KeyPolicy {
            timing: ring.timing.unwrap_or_default(),
            ..KeyPolicy::default()
        },
    }
}

/// The message for a zone that is served with keys whose files are gone.
pub fn lost(zone: &Name, directory: &Path) -> String {
    format!(
        "{zone} is signed with keys that are no longer in {}: put that directory back, or a copy \
         of it; new keys would not match the parent's DS record",
        directory.display()
    )
}

/// Checks whether a zone is to be served without signatures, or not at all, while others still rely
/// on them: a parent with a DS record for the zone's keys, or a cache that knows of it (RFC 6781
/// §4.4). The state of the keys is read from their directory: the one in the previous
/// configuration, else the one that an earlier daemon noted, else the default one.
pub(crate) fn check_dropped(
    config: &Config,
    older: Older<'_>,
    now: Timestamp,
    diagnostics: &mut Diagnostics,
) {
    if config.mode == Mode::Observe {
        return;
    }

    let known =
        Known::read(config).unwrap_or_else(|why| {
            diagnostics.warn(&elsewhere(config.state_directory()), why).help(
            "the file is rewritten when the daemon starts; until then a zone without keys is \
             assumed to have lost them",
        );
            presumed(config)
        });
    check_removed(config, older, &known, now, diagnostics);

    // A daemon that this process takes over from may still sign with keys whose files are gone.
    let takes_over = older.served().is_none() && Predecessor::is_there();
    for zone in config.zones.iter().filter(|zone| zone.dnssec.is_none()) {
        let name = &zone.name;
        let before = signed_before(older, name);
        let usual = config.store.key_directory(name);
        let noted = known.directory(name).unwrap_or(&usual);
        let directory = before.map_or(noted, |before| &before.directory);
        let message = match peek_keys(directory) {
            Ok(None) if before.is_none() && known.directory(name).is_none() => continue,
            Ok(None) if before.is_none() => {
                let message = format!(
                    "{name} has no `dnssec:`, and was signed with keys that are no longer in {}: \
                     as long as its parent has a DS record for it, validators reject its answers \
                     as bogus",
                    directory.display()
                );
                let diagnostic = if takes_over {
                    diagnostics.error(&zone.place, message)
                } else {
                    diagnostics.warn(&zone.place, message)
                };
                diagnostic.help(format!(
                    "restore the keys and `dnssec:`; or have the DS record deleted, and then \
                     confirm with `pointsman keys unsign {name} --ds-gone`"
                ));
                continue;
            }
            Ok(Some(ring)) if is_free(&ring, &policy_of(before, &ring), now) => continue,
            Ok(None) => lost(name, directory),
            Ok(Some(_)) => format!(
                "{name} has no `dnssec:`, but the keys in {} show that it is signed: validators \
                 would reject its unsigned answers as bogus",
                directory.display()
            ),
            Err(why) => why,
        };

        diagnostics.error(&zone.place, message).help(format!(
            "restore `dnssec:`, run `pointsman keys unsign {name}`, and remove `dnssec:` when \
             `pointsman keys status` says that the zone may go unsigned"
        ));
    }
}

/// The same check for zones that are no longer in the configuration. An operator who moves a zone
/// to other servers moves its keys too, and then there is nothing to check here.
fn check_removed(
    config: &Config,
    older: Older<'_>,
    known: &Known,
    now: Timestamp,
    diagnostics: &mut Diagnostics,
) {
    let served: Vec<_> = served_signed(older)
        .map(|(zone, dnssec)| (zone.name.clone(), dnssec.directory.as_path()))
        .collect();
    let noted = known
        .zones()
        .filter(|(zone, _)| served.iter().all(|(other, _)| other != zone));
    for (name, directory) in served.iter().cloned().chain(noted) {
        if config.zones.iter().any(|zone| zone.name == name) {
            continue;
        }

        let policy = |ring: &KeyRing| policy_of(signed_before(older, &name), ring);
        let message = match peek_keys(directory) {
            Ok(None) => continue,
            Ok(Some(ring)) if is_free(&ring, &policy(&ring), now) => continue,
            Ok(Some(_)) => format!(
                "{name} is no longer among the zones, but the keys in {} show that its parent may \
                 still have a DS record for it",
                directory.display()
            ),
            Err(why) => why,
        };

        diagnostics
            .error(&elsewhere(directory), message)
            .help(format!(
                "restore the zone, run `pointsman keys unsign {name}`, and remove the zone when \
                 `pointsman keys status` says that it may go unsigned; or, if other servers sign \
                 it with these keys now, move the directory away"
            ));
    }
}

/// How a zone is signed in the setup that is being served; `None` if it is not signed.
fn signed_before<'a>(older: Older<'a>, zone: &Name) -> Option<&'a Dnssec> {
    served_signed(older)
        .find(|(signed, _)| signed.name == *zone)
        .map(|(_, dnssec)| dnssec)
}

/// The zones that are currently served with signatures.
fn served_signed(older: Older<'_>) -> impl Iterator<Item = (&ZoneFile, &Dnssec)> {
    let served = older
        .served()
        .filter(|served| served.config.mode != Mode::Observe);
    served.into_iter().flat_map(|served| {
        signed_zones(&served.config)
            .filter(|(zone, _)| !served.image.is_vacant(zone.name.as_wire()))
    })
}

/// The state of the keys in a directory; `None` if there are no keys.
fn peek_keys(directory: &Path) -> Result<Option<KeyRing>, String> {
    Ok(KeyDirectory::peek(directory)?.filter(|ring| !ring.keys.is_empty()))
}

/// Restarts the waiting times of keys that were made, and abandoned before any parent could point
/// to them. Since then the zone was served without signatures, and caches have to forget that
/// before a parent may point to the keys.
fn restart_waiting_times(directory: &KeyDirectory) -> Result<(), String> {
    let mut ring = directory.ring()?;
    if ring.restart_waits() {
        directory.save(&ring)
    } else {
        Ok(())
    }
}

/// Whether nobody relies on these keys: the parent never received a DS record for a key in the
/// zone, or removed it long enough ago.
fn is_free(ring: &KeyRing, policy: &KeyPolicy, now: Timestamp) -> bool {
    !ring.is_entered() || ring.free_at(policy, now).is_some_and(|free| free <= now)
}

/// Reads the keys of all signed zones for the signer. With a single site, a zone without keys is
/// left out: the daemon makes them when it starts. Also returns the zones whose keys cannot be
/// read, or are missing although there are several sites.
pub(crate) fn load_keys(config: &Config, now: Timestamp) -> (Vec<Arc<ZoneKeys>>, Refused) {
    let mut loaded = Vec::new();
    let mut keyless = Refused::new();
    let many = config.sites.len() > 1;
    for (zone, dnssec) in signed_zones(config) {
        let mut diagnostics = Diagnostics::default();
        match keys_of(&zone.name, dnssec, many, now) {
            Ok(Some(keys)) => loaded.push(Arc::new(keys)),
            Ok(None) if !many => {}
            Ok(None) => {
                let name = &zone.name;
                let directory = dnssec.directory.display();
                diagnostics
                    .error(
                        &dnssec.place,
                        format!(
                            "{name} has no keys in {directory}, and with several sites no daemon \
                             makes any"
                        ),
                    )
                    .help(FIND_KEYS);
            }
            Err(why) => drop(diagnostics.error(&dnssec.place, why)),
        }

        if !diagnostics.is_empty() {
            keyless.insert(zone.name.clone(), diagnostics);
        }
    }

    (loaded, keyless)
}

fn keys_of(
    zone: &Name,
    dnssec: &Dnssec,
    many: bool,
    now: Timestamp,
) -> Result<Option<ZoneKeys>, String> {
    let Some(mut ring) =
        KeyDirectory::peek(&dnssec.directory)?.filter(|ring| !ring.keys.is_empty())
    else {
        return Ok(None);
    };

    if let Some(why) = policy_mismatch(&ring, &dnssec.policy) {
        return Err(why);
    }

    // Keys that were made before the first start are returned in the state that they will have
    // after it.
    if !many && !ring.keys.iter().any(|key| key.state().0.is_published()) {
        ring.in_force = true;
        ring.step(&dnssec.policy, now);
    }
    if !ring.keys.iter().any(|key| key.state().0.is_published()) {
        return Ok(None);
    }

    zone_keys(zone, dnssec, &ring).map(Some)
}

/// The zones for which the configuration has `dnssec`.
pub fn signed_zones(config: &Config) -> impl Iterator<Item = (&ZoneFile, &Dnssec)> {
    config
        .zones
        .iter()
        .filter_map(|zone| Some((zone, zone.dnssec.as_ref()?)))
}
