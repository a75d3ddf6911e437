//! Reads the secrets of TSIG keys.

use std::sync::Arc;

use pointsman_base::{Diagnostics, from_base64};
use pointsman_config::Config;
use pointsman_io::{is_withheld, read_secret_now};
use pointsman_transfer::{NamedSecret, SECRET_OCTETS_MIN, TsigKeys};

/// Reads the secret of every key that the configuration names.
///
/// # Errors
/// Every secret that is missing or invalid. Messages never contain its value.
pub(super) fn load_transfer_keys(config: &Config) -> Result<Arc<TsigKeys>, Diagnostics> {
    let mut diagnostics = Diagnostics::default();
    let mut keys = Vec::new();
    for key in &config.keys {
        let secret = match read_secret_now(&key.secret) {
            Ok(secret) => secret,
            Err(_) if is_withheld(config, &key.secret) => continue,
            Err(why) => {
                diagnostics.error(&key.place, format!("key {}: {}", key.name, why.description));
                continue;
            }
        };

        let octets = from_base64(secret.reveal());
        let is_base64 = octets.is_some();
        let octets = octets.unwrap_or_default();
        if !is_base64 {
            diagnostics
                .error(
                    &key.place,
                    format!(
                        "key {}: the secret in {} is not base 64",
                        key.name, key.secret
                    ),
                )
                .help(
                    "it must hold only the text that `tsig-keygen` or `keymgr -t` prints after \
                     `secret`, without quotes",
                );
        } else if octets.len() < SECRET_OCTETS_MIN {
            let message = format!(
                "key {}: the secret in {} has {} octets; fewer than {SECRET_OCTETS_MIN} can be \
                 guessed",
                key.name,
                key.secret,
                octets.len()
            );
            diagnostics
                .error(&key.place, message)
                .help("make another: `tsig-keygen NAME`");
        } else {
            keys.push(NamedSecret::new(key.name.clone(), key.algorithm, &octets));
        }
    }

    diagnostics
        .unless_fatal(Some(Arc::new(TsigKeys::new(keys))))
        .map(|(ring, _)| ring)
}

/// Suspends the keys whose secrets are missing or invalid, so that they do not keep DNS down.
pub(super) fn suspend_unusable_keys(config: &mut Config) {
    let Err(errors) = load_transfer_keys(config) else {
        return;
    };
    let usable = config
        .keys
        .iter()
        .filter(|key| errors.iter().all(|error| error.place != key.place));
    config.suspend_keys_except(&usable.map(|key| key.name.clone()).collect::<Vec<_>>());
}
