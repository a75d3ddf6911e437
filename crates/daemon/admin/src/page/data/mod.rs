//! The routes that the page reads. Each returns what one view shows, so its size does not depend on
//! the number of services.

mod items;
mod lists;
mod overview;
mod paging;
mod region_answers;
mod source;
mod viewer;

use pointsman_config::Action;

use crate::access::Permission;
use crate::history;
use crate::route::{Route, get};
use items::Item;
use lists::Filter;

const READ: Permission = Permission::Action(Action::Read);

#[rustfmt::skip]
pub(super) fn routes() -> [Route; 15] {
    [
        get("/v1/page/overview", READ, overview::overview, "For the status page: totals, and the first rows of each list"),
        get("/v1/page/search", READ, lists::search, "For the status page: search results").query::<Filter>(),
        get("/v1/page/problems", READ, lists::problems, "For the status page: problems").query::<Filter>(),
        get("/v1/page/regions", READ, lists::regions, "For the status page: regions").query::<Filter>(),
        get("/v1/page/services", READ, lists::services, "For the status page: services").query::<Filter>(),
        get("/v1/page/clusters", READ, lists::clusters, "For the status page: clusters").query::<Filter>(),
        get("/v1/page/executions", READ, lists::executions, "For the status page: executions").query::<Filter>(),
        get("/v1/page/workflows", READ, lists::workflows, "For the status page: workflows").query::<Filter>(),
        get("/v1/page/strip", READ, history::strip, "For the status page: the last hours").query::<history::StripQuery>(),
        get("/v1/page/timeline", READ, lists::timeline, "For the status page: the timeline").query::<Filter>(),
        get("/v1/page/region", READ, items::region, "For the status page: one region").query::<Item>(),
        get("/v1/page/service", READ, items::service, "For the status page: one service").query::<Item>(),
        get("/v1/page/cluster", READ, items::cluster, "For the status page: one cluster").query::<Item>(),
        get("/v1/page/execution", READ, items::execution, "For the status page: one execution").query::<Item>(),
        get("/v1/page/report", READ, items::report, "For the status page: the report on an execution").query::<Item>(),
    ]
}
