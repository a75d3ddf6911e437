//! Steering by load: the controller of spill, and the forecast of where a region's load would go.
//!
//! `flows` derives from the policies where clients can go, `spill` turns load into the portion of
//! clients that each region keeps, `round` decides when, and `sharing` makes sites agree on it.
//! `forecast` adds up the load after a loss, and `rebalance` connects them with the rest of the
//! state. Load only ever changes portions and refuses orders; it never changes health and never
//! starts a workflow.

mod balancer;
mod before_loss;
mod explain;
pub(crate) mod flows;
mod forecast;
mod rebalance;
mod round;
mod view;

pub(crate) use balancer::{Balancer, KEY};
pub use forecast::{Destination, LossForecast, Range};
pub use view::SteeringView;
