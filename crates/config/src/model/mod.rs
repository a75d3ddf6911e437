//! The configuration as the rest of the program sees it: names are resolved to ids, texts are parsed, limits are
//! checked, and nothing in it can be wrong.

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
mod regions;
mod services;
mod sites;
mod store;
mod told;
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
pub use regions::*;
pub use services::*;
pub use sites::*;
pub use store::*;
pub use told::*;
pub use workflows::*;
pub use zones::*;
