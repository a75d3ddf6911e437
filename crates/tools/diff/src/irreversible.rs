//! Finds the changes that an automatic rollback must not undo.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_config::{Api, Config, LiteralSecret, SerialPolicy, ZoneFile, literal_secrets};
use pointsman_decide::Setup;

/// Why a rollback from `new` to `old` would do harm; empty if it would not. `changed_zones`: those
/// whose records differ.
pub fn irreversible(old: &Setup, new: &Setup, changed_zones: &[String]) -> Vec<String> {
    let mut reasons = Vec::new();
    let kept = credentials(new);
    let revoked = credentials(old)
        .into_iter()
        .filter(|(identity, _)| !kept.contains_key(identity));
    reasons.extend(revoked.map(|(_, what)| format!("a rollback would restore {what}")));
    let revoked = revoked_access(&old.config.api, &new.config.api);
    reasons.extend(
        revoked
            .iter()
            .map(|what| format!("a rollback would restore {what}")),
    );
    reasons.extend(
        old.config
            .suspended
            .iter()
            .map(|what| format!("a rollback would restore {what}")),
    );
    let before = signing(&old.config);
    let after = signing(&new.config);
    let resigned: BTreeSet<_> = before
        .symmetric_difference(&after)
        .map(|(zone, _)| zone)
        .collect();
    reasons.extend(
        resigned
            .iter()
            .map(|zone| format!("a rollback would undo a change to the signing of {zone}")),
    );
    let has_secondaries =
        |zone: &ZoneFile| zone.serial == SerialPolicy::Keep && !zone.transfer.allow.is_empty();
    for zone in &old.config.zones {
        let Some(after) = new
            .config
            .zones
            .iter()
            .find(|after| after.name == zone.name)
        else {
            continue;
        };

        // A followed file stays as it is. Any other zone returns to its saved version, whatever was
        // served since.
        let returns = match (zone.follow, after.follow) {
            (true, true) => zone.source != after.source,
            (false, true) => true,
            (_, false) => changed_zones.contains(&zone.name.to_string()),
        };
        if returns && (has_secondaries(zone) || has_secondaries(after)) {
            reasons.push(format!(
                "a rollback would lower the serial of {}, so secondary servers would keep the \
                 change (`serial: increment` prevents that)",
                zone.name
            ));
        }
    }

    reasons.sort();
    reasons.dedup();
    reasons
}

/// Everything that authenticates or authorises somebody: an identity, and a description without
/// secrets.
fn credentials(setup: &Setup) -> BTreeMap<String, String> {
    let config = &setup.config;
    let mut all = BTreeMap::new();
    let mut add = |identity: String, what: String| drop(all.insert(identity, what));
    for secret in &config.secrets {
        add(
            format!("secret {secret}"),
            format!("the use of the {secret}"),
        );
    }

    for key in &config.keys {
        add(
            format!("key {} {:?} {}", key.name, key.algorithm, key.secret),
            format!("the TSIG key {}", key.name),
        );
    }

    for zone in &config.zones {
        let name = &zone.name;
        for rule in &zone.transfer.allow {
            add(
                format!("transfer {name} {rule:?}"),
                format!("a permission to transfer {name}"),
            );
        }

        for rule in &zone.updates {
            add(
                format!("update {name} {rule:?}"),
                format!("a permission to update {name}"),
            );
        }
    }

    for (workflow, workflow_entry) in setup.workflows.iter().zip(&config.workflows) {
        if let Some(token) = &workflow_entry.token {
            add(
                format!("start {} {token}", workflow.name),
                format!("the token that starts {}", workflow.name),
            );
        }
    }

    if let Some(tls) = &config.tls {
        add(
            format!("tls {:?}", tls.key),
            "the previous TLS key".to_owned(),
        );
    }

    if let Some(tls) = &config.api.tls {
        add(
            format!("api tls {:?}", tls.key),
            "the previous TLS key of the API".to_owned(),
        );
    }

    if let Some((ca, _)) = &config.api.client_ca {
        add(
            format!("client ca {ca:?}"),
            "the previous client CA of the API".to_owned(),
        );
    }

    for source in setup.sources.texts.values() {
        let secrets = literal_secrets(source)
            .into_iter()
            .filter(|secret| !secret.is_in_comment);
        for LiteralSecret { range: secret, .. } in secrets {
            let (line, _) = source.line_column(secret.start);
            let what = format!(
                "the secret that was written in line {line} of {}",
                source.name()
            );
            add(format!("written {}", &source.text()[secret]), what);
        }
    }

    all
}

/// The access to the API that `old` grants and `new` does not.
pub fn revoked_access(old: &Api, new: &Api) -> Vec<String> {
    let mut revoked = Vec::new();
    if new.http_requires_login && !old.http_requires_login {
        revoked.push("reading from `listen.http` without a login".to_owned());
    }

    for (name, before) in &old.credentials {
        let after = new.credentials.get(name).filter(|after| {
            (&after.proof, &after.holder, after.is_program)
                == (&before.proof, &before.holder, before.is_program)
        });
        let Some(after) = after else {
            revoked.push(format!("the API credential {name}"));
            continue;
        };

        if after
            .expires
            .is_some_and(|after| before.expires.is_none_or(|before| before > after))
        {
            revoked.push(format!("the later expiry of the API credential {name}"));
        }

        revoked.extend(lost_permissions(
            name,
            (old, &before.roles),
            (new, &after.roles),
        ));
    }

    if let Some(before) = &old.oidc {
        let after = new
            .oidc
            .as_ref()
            .filter(|after| after.has_same_users(before));
        for (group, roles) in &before.groups {
            let name = format!("the group {group}");
            match after.and_then(|after| after.groups.get(group)) {
                Some(kept) => revoked.extend(lost_permissions(&name, (old, roles), (new, kept))),
                None => revoked.push(format!("single sign-on for {name}")),
            }
        }
    }

    revoked
}

/// What the first roles allow and the second ones do not.
fn lost_permissions(
    holder: &str,
    (old, before): (&Api, &BTreeSet<String>),
    (new, after): (&Api, &BTreeSet<String>),
) -> Vec<String> {
    let mut lost = Vec::new();
    for role in before.iter().filter_map(|name| old.roles.get(name)) {
        let is_kept = |action| {
            after
                .iter()
                .filter_map(|name| new.roles.get(name))
                .filter(|other| other.covers(role))
                .any(|other| other.has(action))
        };

        let actions = role.allow.iter().filter(|action| !is_kept(**action));
        lost.extend(
            actions.map(|action| format!("the permission `{}` of {holder}", action.as_str())),
        );
    }

    lost
}

fn signing(config: &Config) -> BTreeSet<(String, String)> {
    let signed = config
        .zones
        .iter()
        .filter_map(|zone| Some((&zone.name, zone.dnssec.as_ref()?)));
    signed
        .map(|(name, it)| {
            (
                name.to_string(),
                format!("{:?} {:?}", it.policy, it.directory),
            )
        })
        .collect()
}
