//! Adds the known Kubernetes objects to a configuration that was just read.

use std::sync::Arc;

use pointsman_base::{Diagnostics, SourceSpan};
use pointsman_decide::Setup;

use crate::kept_configuration::Kept;
use crate::previous_zone::Older;

/// The setup with the objects that are served, or were served last, as far as its files allow them.
pub(super) fn with_objects(
    setup: Arc<Setup>,
    older: Older<'_>,
    warnings: &mut Diagnostics,
) -> Arc<Setup> {
    let ledger = match older {
        Older::Nowhere => return setup,
        Older::Served(served) => Arc::clone(&served.declared.ledger),
        Older::Kept => Arc::new(
            Kept::of(&setup.config)
                .declared()
                .unwrap_or_else(|why| {
                    if let Some(file) = setup.sources.texts.values().next() {
                        let message = format!(
                            "GlobalService objects are unknown until their clusters respond: {why}"
                        );
                        warnings.warn(&SourceSpan::whole(file), message);
                    }
                    None
                })
                .unwrap_or_default(),
        ),
    };
    if ledger.is_empty() {
        setup
    } else {
        setup.with_declared(ledger, older.served())
    }
}
