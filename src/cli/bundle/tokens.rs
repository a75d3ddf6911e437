//! Creates the token of an agent that the operator has added to the configuration.

use std::collections::BTreeSet;
use std::path::Path;

use pointsman_base::hex;
use pointsman_scaffold::BUNDLES;

use super::authority::write_private;
use super::rollout::bundles_in;
use crate::cli::text::complain;

/// `names`: the missing secrets, which must all be tokens of agents. A token that an earlier bundle
/// has was lost, and a new one would lock the sites out until every host is installed. Without
/// earlier bundles, that cannot be ruled out.
pub(super) fn create_if_new(directory: &Path, names: &BTreeSet<String>) -> Result<(), String> {
    let earlier = Vec::from_iter(bundles_in(&directory.join(BUNDLES)));
    let mut bundled = earlier.iter().flat_map(|it| it.contents.keys());
    if earlier.is_empty() || bundled.any(|it| names.contains(it)) {
        return Ok(());
    }

    for name in names {
        let random = ring::rand::generate::<[u8; 32]>(&ring::rand::SystemRandom::new());
        let random = random.map_err(|_| "the system has no random numbers")?;
        let token = format!("{}\n", hex(&random.expose()));
        write_private(&directory.join(name), token.as_bytes())?;
        complain(&format!("Created {name} for a new agent."));
    }
    Ok(())
}
