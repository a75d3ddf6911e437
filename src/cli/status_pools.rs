//! The tables of pools, of their addresses, and of the drains within a region.

use pointsman_base::listed;
use pointsman_decide::view::{AddressState, PoolView, Status};
use pointsman_report::problems::Entry as _;

use super::status_tables::{ROWS_MAX, severity_paint};
use super::text::{Paint, Table, ago, painted};

/// One row for each pool, the worst first. A lost region fails all its pools, so even rows with a
/// problem are limited.
pub(super) fn pools(status: &Status, in_full: bool) -> Option<Table> {
    let mut pools = Vec::from_iter(&status.pools);
    pools.sort_by_key(|pool| (!pool.has_problem(), pool.severity()));
    let mut notes = String::new();
    if !in_full && pools.len() > ROWS_MAX {
        let rest = pools.split_off(ROWS_MAX);
        let more = rest.len();
        let problems = rest.iter().filter(|pool| pool.has_problem()).count();
        notes = format!(
            "… and {more} more, {problems} with a problem; `status NAME` or `--output json` lists \
             them\n"
        );
    }

    let rows = pools.iter().map(|pool| {
        let paint = pool.severity().map_or(Paint::Good, severity_paint);
        vec![
            pool.name.as_str().into(),
            pool.region.as_str().into(),
            painted(format!("{}/{}", pool.usable, pool.total), paint),
            pool.at_least.as_str().into(),
            describe(pool).into(),
        ]
    });
    let headings = &["POOL", "REGION", "USABLE", "AT LEAST", "WHY"];
    (!pools.is_empty()).then(|| Table::new(headings, rows.collect()).with_notes(notes))
}

fn describe(pool: &PoolView) -> String {
    let states = AddressState::NOTABLE.into_iter().filter_map(|state| {
        let first = pool.in_state(state).next()?;
        let addresses: Vec<_> = pool
            .in_state(state)
            .map(|it| it.address.to_string())
            .collect();
        let has_one_cause = pool.in_state(state).all(|it| it.why == first.why);
        let why = if has_one_cause {
            format!(" ({})", first.why)
        } else {
            String::new()
        };
        Some(format!("{}: {}{why}", state.as_str(), listed(&addresses)))
    });
    let short = pool.below_minimum.then(|| "below its minimum".to_owned());
    Vec::from_iter(short.into_iter().chain(states)).join(" · ")
}

pub(super) fn drains(status: &Status) -> Option<Table> {
    let rows = status.part_drains.iter().map(|drain| {
        vec![
            painted(drain.target.to_string(), Paint::Warn),
            ago(status.at, drain.expires).into(),
            drain.owner.as_str().into(),
            drain.reason.as_str().into(),
        ]
    });
    (!status.part_drains.is_empty())
        .then(|| Table::new(&["DRAINED", "ENDS IN", "BY", "WHY"], rows.collect()))
}

/// A pool of one service with all its addresses, for `explain`.
pub(super) fn addresses(pool: &PoolView) -> String {
    let PoolView {
        name,
        region,
        total,
        usable,
        at_least,
        answer_at_most,
        ..
    } = pool;
    let rows = pool.addresses.iter().map(|it| {
        let paint = match it.state {
            AddressState::Healthy => Paint::Good,
            AddressState::Drained | AddressState::Unknown => Paint::Warn,
            AddressState::Failed => Paint::Bad,
        };
        vec![
            it.address.to_string().into(),
            if it.answered == Some(true) {
                painted("yes", Paint::Good)
            } else {
                painted("no", Paint::Dim)
            },
            painted(it.state.as_str(), paint),
            it.weight.to_string().into(),
            it.why.as_str().into(),
        ]
    });
    let table = Table::new(
        &["ADDRESS", "ANSWERED", "STATE", "WEIGHT", "WHY"],
        rows.collect(),
    );
    let limit = if answer_at_most < total {
        format!(", at most {answer_at_most} in one answer")
    } else {
        String::new()
    };
    format!(
        "pool {name} in {region}: {usable} of {total} usable, at least {at_least} needed{limit}\n\
         {table}"
    )
}
