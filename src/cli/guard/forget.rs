//! `guard --forget`. It lifts a bar, which a guard's own login for etcd may not be allowed to do.

use std::path::Path;

use pointsman_agent::forget;
use pointsman_bundle::forget_identity;
use pointsman_config::EtcdStore;

const HINT: &str = "If etcd denies this, run the command as root on the database host, or at a site \
                    other than the witness.";

/// `store` has the guard's login. `config` is the path of the configuration file.
pub(super) async fn run(
    store: &EtcdStore,
    config: &Path,
    cluster: &str,
    region: &str,
) -> Result<String, String> {
    let [certificate, key] = forget_identity(cluster, region).map(|it| config.with_file_name(it));
    if certificate.exists() {
        let mut privileged = store.clone();
        privileged.access.identity = Some((certificate, key));
        privileged.user = None;

        // etcd knows that login only once a site has its new bundle. Until then, the guard's is enough.
        if let Ok(done) = forget(&privileged, cluster, region).await {
            return Ok(done);
        }
    }

    let result = forget(store, cluster, region).await;
    result.map_err(|why| format!("{why}\n{HINT}"))
}
