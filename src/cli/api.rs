//! `api`: creates and revokes tokens, shows a credential's permissions, and prints the OpenAPI
//! document.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;

use pointsman_admin::{self as admin, NewToken, Whoami};
use pointsman_base::{legible, legible_lines};
use pointsman_config::Scope;
use pointsman_decide::{AccessRecord, OrderKind, Revocable, moment};
use serde_json::json;

use super::args::{AccessArguments, ApiCommand, Common, Output, TokenArguments};
use super::exit::{Done, Exit};
use super::text::table;
use super::text::{print, print_json};
use super::{client, order};

pub(super) fn run(common: &Common, command: ApiCommand) -> Done {
    match command {
        ApiCommand::Token(arguments) => token(common, arguments),
        ApiCommand::Whoami => whoami(common),
        ApiCommand::Revoke(arguments) => change_access(common, arguments, OrderKind::Revoke),
        ApiCommand::Reinstate(arguments) => change_access(common, arguments, OrderKind::Reinstate),
        ApiCommand::Revoked => revoked(common),
        ApiCommand::Openapi => {
            print_json(&admin::openapi());
            Ok(())
        }
    }
}

fn change_access(
    common: &Common,
    arguments: AccessArguments,
    order: fn(Revocable) -> OrderKind,
) -> Done {
    let AccessArguments {
        credential,
        person,
        why,
    } = arguments;
    let target = person.map_or_else(
        || Revocable::Credential(credential.unwrap_or_default()),
        Revocable::Person,
    );
    order::give(common, why, order(target))
}

fn revoked(common: &Common) -> Done {
    let records: Vec<AccessRecord> = client::get(common, "/v1/revocations", &[])?;
    let row = |it: &AccessRecord| {
        [
            it.target.kind(),
            &legible(it.target.name()),
            &moment(it.at),
            &it.owner,
            &it.reason,
        ]
        .map(Into::into)
        .into()
    };

    match common.output {
        Output::Json => print_json(&records),
        Output::Text if records.is_empty() => print("nothing is revoked\n"),
        Output::Text => print(&table(
            &["KIND", "NAME", "SINCE", "BY", "REASON"],
            &Vec::from_iter(records.iter().map(row)),
        )),
    }

    Ok(())
}

fn token(common: &Common, arguments: TokenArguments) -> Done {
    let TokenArguments {
        name,
        person,
        program,
        roles,
        expires,
        file,
    } = arguments;
    let NewToken { token, sha256 } = admin::new_token().map_err(Exit::Missing)?;
    if let Some(path) = &file {
        let opened = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(path);
        opened
            .and_then(|mut file| writeln!(file, "{token}"))
            .map_err(|why| Exit::Missing(format!("cannot create {}: {why}", path.display())))?;
    }

    let kind = if person.is_some() {
        "person"
    } else {
        "program"
    };
    let holder = person.or(program).unwrap_or_default();
    let expires = order::from_now(expires)
        .strftime("%Y-%m-%dT%H:%M:%SZ")
        .to_string();
    if common.output == Output::Json {
        let entry =
            json!({kind: holder, "token_sha256": sha256, "expires": expires, "roles": roles});
        print_json(
            &json!({"name": name, "token": file.is_none().then_some(token), "credential": entry}),
        );
        return Ok(());
    }

    let place = match file {
        Some(path) => format!("The token is in {}.", path.display()),
        None => format!("The token is shown only once:\n\n    {token}"),
    };
    let roles = roles.join(", ");
    print(&format!(
        "{place}\n\n\
         Add this entry to `api.credentials` at every site, and run `pointsman reload`:\n\n    \
         {name}:\n      {kind}: {holder}\n      token_sha256: \"{sha256}\"\n      \
         expires: {expires}\n      \
         roles: [{roles}]\n"
    ));
    Ok(())
}

fn whoami(common: &Common) -> Done {
    let holder: Whoami = client::get(common, "/v1/whoami", &[])?;
    if common.output == Output::Json {
        print_json(&holder);
        return Ok(());
    }

    let until = holder
        .expires
        .map(|expires| format!(", valid until {expires}"))
        .unwrap_or_default();
    let mut lines = vec![format!("{}{until}", holder.owner)];
    for (name, role) in &holder.roles {
        let actions: Vec<_> = role.allow.iter().map(|action| action.as_str()).collect();
        lines.push(format!("role {name}: {}", actions.join(", ")));
        if let Some(team) = &role.team {
            lines.push(format!("  only the team {team}"));
        }
        for (kind, scope) in [
            ("services", &role.services),
            ("regions", &role.regions),
            ("workflows", &role.workflows),
        ] {
            if *scope == Scope::NONE {
                lines.push(format!("  no {kind}"));
            } else if let Scope::Only(names) = scope {
                lines.push(format!(
                    "  only {kind}: {}",
                    Vec::from_iter(names.iter().cloned()).join(", ")
                ));
            }
        }
    }

    print(&format!("{}\n", legible_lines(&lines.join("\n"))));
    Ok(())
}
