//! Whether the files are valid and in use.

use pointsman_base::Diagnostics;
use pointsman_config::SerialPolicy;
use pointsman_decide::Setup;
use pointsman_decide::view::Status;

use crate::Urgency::{Error, Warning};
use crate::dns::{file_serial, served_serial};
use crate::{Diagnosis, Kind};

/// The errors and warnings of `check`.
pub fn diagnosed(diagnostics: &Diagnostics) -> Vec<Diagnosis> {
    let each = diagnostics.iter().map(|it| {
        let fix = it
            .help
            .as_deref()
            .unwrap_or("correct the file; `pointsman check` shows the line");
        Diagnosis::new(
            if it.is_error() { Error } else { Warning },
            Kind::Diagnostic,
            format!("{}: {}", it.place, it.message),
            fix,
        )
    });
    each.collect()
}

/// The changes on disk that the daemon does not serve.
pub fn unapplied(on_disk: &Setup, served: &Setup, status: &Status) -> Vec<Diagnosis> {
    let kept = on_disk
        .config
        .zones
        .iter()
        .filter(|it| it.serial == SerialPolicy::Keep && it.updates.is_empty());
    let zones = kept.filter_map(|zone| {
        let new = file_serial(on_disk, &zone.name)?;
        let old = served_serial(status, &zone.name)?;
        (new != old).then(|| {
            format!(
                "{} has serial {new}, but the daemon serves {old}",
                zone.describe_source()
            )
        })
    });
    let main = (on_disk.fingerprint() != served.fingerprint())
        .then(|| "the configuration on disk is not the one that the daemon runs".to_owned());
    let fix = "review the change with `pointsman diff`, and apply it with `pointsman reload`";
    main.into_iter()
        .chain(zones)
        .map(|message| Diagnosis::new(Warning, Kind::NotReloaded, message, fix))
        .collect()
}
