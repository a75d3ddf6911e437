//! Makes a backup of the running site.

use std::sync::Arc;

use pointsman_decide::Knowledge;
use pointsman_log::info;
use pointsman_sys::backup;

use super::{Reloader, blocking};

impl Reloader {
    /// Returns a backup of the store, the keys and the saved configuration.
    ///
    /// # Errors
    /// The site has no state to back up, or a file cannot be read.
    pub async fn backup(&self) -> Result<Vec<u8>, String> {
        let _guard = self.reload_lock.lock().await;
        let query = self.handle.query(|daemon, running| {
            let config = Arc::clone(&daemon.setup().config);
            let gap = daemon.storage().knowledge().and_then(Knowledge::gap);
            (config, running.journal.clone(), gap.cloned())
        });
        let (config, store, gap) = query.await.map_err(|stopped| stopped.to_string())?;

        // Refuse an empty backup, because a scheduled job would replace a good backup with it.
        if let Some(gap) = gap {
            return Err(format!(
                "this site has no shared state, because {gap}; back up another site"
            ));
        }

        let store = store.ok_or("this site's store is not open; `pointsman status` shows why")?;
        let archive = blocking(move || {
            let file = backup::scratch_file(&config)?;
            store.copy_to(&file).map_err(|why| why.to_string())?;
            backup::pack(&config, file)
        })
        .await??;

        info!(
            event = "store.backup",
            bytes = archive.len(),
            "a backup was made, with the private keys"
        );
        Ok(archive)
    }
}
