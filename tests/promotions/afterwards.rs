//! The day after a move: follows the alerts that remain once all standbys stream, and checks that
//! the database is what it was.

use fastrand::Rng;
use regex::Regex;

use crate::cluster::{Cluster, PATIENCE};
use crate::judge::{Breach, Flag, History};
use crate::layout::{Product, REGIONS};
use crate::rejoin;
use crate::server::Server;
use crate::sites::{list, text};
use crate::story::{now, within};

fn find<'a>(pattern: &str, text: &'a str) -> Vec<regex::Match<'a>> {
    Regex::new(pattern).unwrap().find_iter(text).collect()
}

/// Runs what the alerts advise. Each command must work.
pub fn follow_alerts(
    cluster: &mut Cluster,
    history: &mut History,
    kills: &mut Rng,
    writer: usize,
) -> Result<(), Flag> {
    for alert in list(&cluster.sites.get("/v1/status")["database_alerts"]) {
        let kind = text(&alert["kind"]);
        let advice = format!("{} {}", text(&alert["what"]), text(&alert["command"]));
        match kind {
            "diverged_standbys" if alert["command"].is_string() => {
                rebuild(cluster, history, kills, &advice, writer)?;
            }
            "idle_slots" | "lowered_durability" => run_statements(cluster, &advice)?,
            _ => continue,
        }

        history
            .events
            .insert(format!("afterwards: advice for {kind}"));

        // The advice changes with the next probe, and so may that of the other alerts.
        within(PATIENCE / 6.0, || {
            !list(&cluster.sites.get("/v1/status")["database_alerts"]).contains(alert)
        });
        break;
    }
    Ok(())
}

fn run_statements(cluster: &Cluster, advice: &str) -> Result<(), Flag> {
    for statement in find("(SET GLOBAL|SELECT pg_drop)[^;]*", advice) {
        let named = |it: &&Server| advice[..statement.start()].rfind(&format!("on {}:", name(it)));
        let server = cluster
            .servers
            .iter()
            .map(AsRef::as_ref)
            .max_by_key(named)
            .unwrap();
        cluster
            .story
            .note(format!("in {}: {}", name(server), statement.as_str()));
        server
            .sql(&[statement.as_str()])
            .map_err(|why| Flag(Breach::BadAdvice, format!("{advice}: {why}")))?;
    }
    Ok(())
}

fn name(server: &Server) -> &'static str {
    REGIONS[server.region]
}

fn rebuild(
    cluster: &mut Cluster,
    history: &mut History,
    kills: &mut Rng,
    advice: &str,
    writer: usize,
) -> Result<(), Flag> {
    let confirm = find(r"database confirm db \S+", advice)[0].as_str();
    let region = cluster
        .servers
        .iter()
        .position(|it| confirm.contains(&format!(" {}:", it.host.address)))
        .unwrap();
    let order = find(r"workflow run( [\w-]+)+? --reason", advice).pop();
    let has_worked = match order {
        Some(order) if !history.rebuilt[region] => rejoin::run_by(
            &format!("{} repair", order.as_str()),
            cluster,
            history,
            kills,
            (region, writer),
        )?,
        _ => {
            if !history.rebuilt[region] {
                cluster.rebuild(region, writer).unwrap();
                history.restored[region] = Some(now());
                history.rebuilt[region] = true;
            }
            within(PATIENCE, || {
                cluster
                    .sites
                    .run(&format!("{confirm} --reason rebuilt"))
                    .succeeded()
            })
        }
    };

    has_worked
        .then_some(())
        .ok_or_else(|| Flag(Breach::BadAdvice, advice.to_owned()))
}

/// The first way in which the database differs from what it was.
pub fn difference(cluster: &Cluster, writer: usize) -> Option<String> {
    let own = &cluster.servers[writer];
    let gives = |statements: &[&str], expected: &str| {
        own.sql(statements)
            .is_ok_and(|it| it.concat().join(" ") == expected)
    };
    let durability = "SELECT @@rpl_semi_sync_master_timeout, variable_value FROM \
         information_schema.global_status WHERE variable_name = 'rpl_semi_sync_master_status'";
    if cluster.layout.semi_sync && !gives(&[durability], "900 ON") {
        return Some(format!(
            "semi-synchronous replication: {:?}",
            own.sql(&[durability])
        ));
    }

    if own.product == Product::Postgres {
        let _ = own.sql(&["INSERT INTO churn VALUES (1)", "DELETE FROM churn"]);
        if !within(5.0, || {
            gives(&["VACUUM churn", "SELECT pg_relation_size('churn')"], "0")
        }) {
            return Some("VACUUM removes no rows".to_owned());
        }
    }

    let before = own.rows().ok()?;
    let differs = |standby: &&Server| {
        !within(2.0, || {
            standby.rows().is_ok_and(|it| {
                before.is_subset(&it) && own.rows().is_ok_and(|after| it.is_subset(&after))
            })
        })
    };

    cluster
        .servers
        .iter()
        .map(AsRef::as_ref)
        .find(differs)
        .map(|it| format!("{} has other rows", name(it)))
}

/// Checks that a restore from the round's archive has the writer's rows.
pub fn check_archive(cluster: &Cluster, history: &mut History, writer: usize) -> Result<(), Flag> {
    // A restore or a promotion by hand puts a second history into the archive.
    let is_spoilt = (0..cluster.layout.regions).any(|region| history.was_tampered_with(region));
    let Some(archive) = history.archive.take() else {
        return Ok(());
    };
    if is_spoilt {
        return Ok(());
    }

    match archive.lacked_rows(cluster, &cluster.servers[writer]) {
        Ok(lacked) if lacked.is_empty() => history
            .events
            .insert("afterwards: the archive restores".to_owned()),
        other => {
            return Err(Flag(
                Breach::Changed,
                format!("a restore from the archive lacks {other:?}"),
            ));
        }
    };

    Ok(())
}
