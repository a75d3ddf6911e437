//! The validated configuration: names are resolved to IDs, texts are parsed, and limits are checked.

mod agents;
mod channels;
mod checks;
mod clusters;
mod config;
mod geo;
mod kubernetes;
mod lag;
mod layers;
mod listen;
mod matching;
mod passive;
mod regions;
mod services;
mod sites;
mod store;
mod workflows;
mod zones;

pub use agents::*;
pub use channels::*;
pub use checks::*;
pub use clusters::*;
pub use config::*;
pub use geo::*;
pub use kubernetes::*;
pub use lag::*;
pub use layers::*;
pub use listen::*;
pub use matching::*;
pub use passive::*;
pub use regions::*;
pub use services::*;
pub use sites::*;
pub use store::*;
pub use workflows::*;
pub use zones::*;
