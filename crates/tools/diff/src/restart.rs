//! Finds the changes that a running daemon cannot apply.

use std::fmt::Debug;

use pointsman_config::Mode;
use pointsman_decide::Setup;

use super::settings::is_same;

/// Why a change needs a restart; `None` if a reload can apply it.
pub fn needs_restart(old: &Setup, new: &Setup) -> Option<String> {
    let files = [old, new].map(|setup| setup.sources.path.as_path());

    // Two checkouts of one configuration have different absolute paths.
    let is_moved = |old: &dyn Debug, new: &dyn Debug| {
        files[0] != files[1] && is_same([&format!("{old:?}"), &format!("{new:?}")], files)
    };
    let [old, new] = [&old.config, &new.config];
    let has_same_store = old.store.path == new.store.path && old.store.etcd == new.store.etcd;
    let settings = [
        (
            "`listen`",
            old.listen == new.listen || is_moved(&old.listen, &new.listen),
        ),
        (
            "`tls` from or to none",
            old.tls.is_some() == new.tls.is_some(),
        ),
        (
            "`api.http.tls`",
            old.api.http_has_tls == new.api.http_has_tls,
        ),
        ("`dns`", old.dns == new.dns),
        ("`site`", old.site.name == new.site.name),
        (
            "`store`",
            has_same_store || is_moved(&old.store, &new.store),
        ),
        (
            "`mode` from or to `observe`",
            (old.mode == Mode::Observe) == (new.mode == Mode::Observe),
        ),
    ];
    let changed: Vec<_> = settings
        .iter()
        .filter(|(_, is_same)| !is_same)
        .map(|(name, _)| *name)
        .collect();
    (!changed.is_empty()).then(|| {
        format!(
            "{} cannot change while running: restart the daemon",
            changed.join(", ")
        )
    })
}
