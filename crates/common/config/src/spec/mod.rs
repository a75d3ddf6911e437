//! The configuration file as types, one field for each key. [`super::bind`] turns them into
//! [`super::Config`].

mod agents;
mod api;
mod channels;
mod checks;
mod clusters;
mod file;
mod geo;
mod global_services;
mod listen;
mod load;
mod pools;
mod regions;
mod schedule;
mod services;
mod sites;
mod store;
mod values;
mod workflows;
mod zones;

pub use agents::*;
pub use api::*;
pub use channels::*;
pub use checks::*;
pub use clusters::*;
pub use file::*;
pub use geo::*;
pub use global_services::*;
pub use listen::*;
pub use load::*;
pub use pools::*;
pub use regions::*;
pub use schedule::*;
pub use services::*;
pub use sites::*;
pub use store::*;
pub use values::*;
pub use workflows::*;
pub use zones::*;
