//! The routes that the page reads. Each returns what one view shows, so its size does not depend on the number of
//! services.

mod items;
mod lists;
mod overview;
mod paging;
mod source;

use axum::Router;
use axum::routing::get;
use pointsman_control::Handle;

use source::Source;

pub(super) fn routes<S>(handle: Handle) -> Router<S> {
    Router::new()
        .route("/v1/page/overview", get(overview::overview))
        .route("/v1/page/search", get(lists::search))
        .route("/v1/page/problems", get(lists::problems))
        .route("/v1/page/regions", get(lists::regions))
        .route("/v1/page/services", get(lists::services))
        .route("/v1/page/clusters", get(lists::clusters))
        .route("/v1/page/executions", get(lists::executions))
        .route("/v1/page/timeline", get(lists::timeline))
        .route("/v1/page/region", get(items::region))
        .route("/v1/page/service", get(items::service))
        .route("/v1/page/cluster", get(items::cluster))
        .route("/v1/page/execution", get(items::execution))
        .with_state(Source::new(handle))
}
