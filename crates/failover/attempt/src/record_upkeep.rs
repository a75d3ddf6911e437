//! Changes the record of a writer between moves, on behalf of the leader site.

use futures_util::future::try_join;
use pointsman_etcd_protocol::messages::Operation;
use pointsman_store_protocol::guards::RecordChange;

use crate::bars::while_leading;
use crate::etcd;
use crate::guards::ClusterGuards;
use crate::platform::{AttemptProgress, Platform};

/// The author of the bar that follows a promotion by hand.
const BY_HAND: &str = "a promotion by hand";

/// Makes a change that `site` has decided on, unless what it has relied on has changed since.
///
/// # Errors
/// The change was not made, or its result is unknown. The site decides again after its next round.
pub async fn change_record<P: Platform>(
    agents: &P,
    change: &RecordChange,
    site: &str,
) -> Result<(), String> {
    let guards = ClusterGuards::new(agents, &change.cluster);
    let (leads, seen) = try_join(
        while_leading(agents, site),
        guards.read_record(change.series),
    )
    .await?;
    if seen.record != change.from {
        return Err("it has changed meanwhile".to_owned());
    }

    let mut transaction = guards.record_change(&seen, change.to.as_ref())?;
    transaction.when.push(leads);

    // The old writer may have started since the site's last round. A bar would kill it, although it
    // may have commits that exist nowhere else.
    if let Some(region) = &change.barred {
        let stored = guards.read(region).await?;
        if !stored.rule_out_primary() {
            return Err(format!("the primary in {region} may be running"));
        }

        transaction
            .when
            .extend(guards.seen(region, &stored).into_conditions());
        let bar = Operation::put(guards.bar_key(region), BY_HAND.to_owned(), 0);
        transaction.then.push(bar.into());
    }

    if !etcd::write(agents, transaction).await?.succeeded {
        return Err("it, a guard or the leader has changed meanwhile".to_owned());
    }
    agents.note(AttemptProgress::Recorded(change));
    Ok(())
}
