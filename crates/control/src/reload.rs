//! Applies a new configuration, or one zone file: on SIGHUP, or on request over the control socket.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::Diagnostics;
use pointsman_config::ZoneFile;
use pointsman_decide::{self as decide, Compiled, INLINE_NAMES_MAX, Setup};
use pointsman_io::Clock;
use pointsman_log::{error, info, warn};
use pointsman_sys as sys;
use pointsman_wire::Name;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

use super::change::refusal;
use super::handle::{DaemonStopped, Handle, ReloadRefused};
use super::run::no_upgrade;
use super::shared_keys::fetch_keys;
use super::{aliases, signatures};

/// For how long a reload waits for the addresses of new alias targets.
const ALIASES_WAIT: Duration = Duration::from_secs(10);
/// How often a reload compiles the updates that have arrived since it last did.
const CATCH_UPS_MAX: usize = 8;

/// Reloads the configuration that the daemon was started with. A bad configuration never replaces a good one.
///
/// A zone whose file has errors keeps its current version. Everything else is applied if it is valid together with that
/// version. The configuration and the workflows refer to each other, so they are applied together or not at all. An
/// operator can also reload a single zone, regardless of errors elsewhere.
#[derive(Debug)]
pub struct Reloader {
    path: PathBuf,
    pub(super) handle: Handle,
    /// Lets one reload run at a time: two that read the files at once could be applied in the wrong order.
    pub(super) turn: Mutex<()>,
}

impl Reloader {
    /// For a daemon and its configuration file.
    pub fn new(path: PathBuf, handle: Handle) -> Self {
        Self { path, handle, turn: Mutex::new(()) }
    }

    /// Reads all files and applies them if they are valid. Returns the changes. `accepted`: hashes that the reload guard
    /// has printed.
    ///
    /// # Errors
    /// All errors in the files, rendered for a person, and what happens now: the old configuration stays, or
    /// the old version of some zones does.
    pub async fn reload(&self, accepted: Vec<String>) -> Result<String, ReloadRefused> {
        let path = self.path.clone();
        if let Ok((config, _)) = sys::load_config(&path)
            && let Err(why) = fetch_keys(&config).await
        {
            warn!("{why}");
        }
        info!(event = "daemon.reloading", path = %path.display(), "reading {}", path.display());
        let read = move |before: &Setup| sys::load_to_serve(&path, Some(before), &accepted);
        let said = self.apply(None, read, "the running configuration is unchanged").await?;
        match self.settle().await? {
            None => Ok(said),
            Some(refused) => Err(ReloadRefused {
                message: format!("{}; everything else: {said}", refused.message),
                ..refused
            }),
        }
    }

    /// Saves the served version of each zone for the next start. Returns the zones whose files were refused,
    /// with their errors, if there are any.
    ///
    /// # Errors
    /// The daemon has ended.
    pub async fn settle(&self) -> Result<Option<ReloadRefused>, String> {
        let (setup, _) = self.keep_zones(None).await.map_err(|gone| gone.to_string())?;
        for (zone, diagnostics) in &setup.refused {
            let why = diagnostics.brief();
            error!(event = "zone.refused", %zone, "{zone} {}: {why}", setup.in_place_of(zone));
        }
        Ok(refused(&setup, |_| true))
    }

    /// Hands over to a new process. The served version of each zone is saved first: if the new process finds
    /// a zone file broken it serves the saved version, which must not be older than what is served now.
    /// `wait`: how long to wait for running stages.
    ///
    /// # Errors
    /// The daemon has ended.
    pub async fn upgrade(&self, wait: Duration) -> Result<Result<String, String>, DaemonStopped> {
        self.keep_signatures().await?;
        match self.keep_zones(None).await? {
            (_, Ok(())) => self.handle.upgrade(wait).await,
            (_, Err(why)) => Ok(Err(no_upgrade(&why))),
        }
    }

    /// Saves the signatures of updated names. A successor has little time to sign them, because it reads them from the
    /// store.
    async fn keep_signatures(&self) -> Result<(), DaemonStopped> {
        let query = self.handle.query(|daemon, _| {
            (Arc::clone(daemon.setup()), Arc::clone(daemon.image()), daemon.keys_in_force())
        });
        let (setup, image, keys) = query.await?;
        if setup.image.lags_by_more_than(INLINE_NAMES_MAX, image.updates()) {
            // After a failure the successor signs them.
            let _ = spawn_blocking(move || signatures::sign_image(&setup, &image, &keys, None)).await;
        }
        Ok(())
    }

    /// Saves the file of one zone as it is served, or of all. Returns the setup that is served, and whether saving
    /// worked.
    async fn keep_zones(
        &self,
        only: Option<Name>,
    ) -> Result<(Arc<Setup>, Result<(), String>), DaemonStopped> {
        let _turn = self.turn.lock().await;
        let setup = self.handle.query(|daemon, _| Arc::clone(daemon.setup())).await?;
        let served = Arc::clone(&setup);
        let kept = tokio::task::spawn_blocking(move || sys::keep_zones(&served, only.as_ref())).await;
        let kept = kept.unwrap_or_else(|why| Err(why.to_string()));
        if let Err(why) = &kept {
            warn!(
                event = "zone.not_kept",
                "the served zones could not be saved, so a start with an invalid zone file cannot fall back to them: {why}"
            );
        }
        Ok((setup, kept))
    }

    /// Reads the file of one zone and applies it if it is valid. Returns the changes.
    ///
    /// # Errors
    /// There is no such zone, or all errors in its file, rendered for a person.
    pub async fn reload_zone(&self, zone: &str, accepted: Vec<String>) -> Result<String, ReloadRefused> {
        let name = Name::parse(zone).map_err(|why| format!("`{zone}` is not a domain name: {why}"))?;
        info!(event = "daemon.reloading", zone = %name, "reading the zone {name}");
        let known = self.handle.query(|daemon, _| daemon.setup().config.zones.clone()).await;
        let known = known.map_err(|gone| gone.to_string())?;
        if known.iter().all(|zone| zone.name != name) {
            let names: Vec<_> = known.iter().map(|zone| zone.name.to_string()).collect();
            return Err(format!("there is no zone {name}; there are {}", names.join(", ")).into());
        }
        let itself = name.clone();
        let read = move |before: &Setup| {
            let (setup, warnings) = sys::reload_zone(before, &itself, &accepted)?;
            Ok((setup.armed(Arc::clone(&before.tsig), Some(before)), warnings))
        };
        let said = self.apply(Some(name.clone()), read, "the served zone is unchanged").await?;
        // Errors in other zones were reported when those were read.
        let (setup, _) = self.keep_zones(Some(name.clone())).await.map_err(|gone| gone.to_string())?;
        refused(&setup, |zone| *zone == name).map_or(Ok(said), Err)
    }

    /// Reads and applies one zone, or everything if `zone` is `None`. `on_error` ends the error message.
    async fn apply(
        &self,
        zone: Option<Name>,
        read: impl FnOnce(&Setup) -> Result<(Arc<Setup>, Diagnostics), Diagnostics> + Send + 'static,
        on_error: &str,
    ) -> Result<String, ReloadRefused> {
        let _turn = self.turn.lock().await;
        let said = self.replace(read, on_error).await;
        // An error means that the daemon has ended, and its records with it.
        let _ = self.handle.reloaded(zone, said.as_ref().map(drop).map_err(Clone::clone)).await;
        said
    }

    async fn replace(
        &self,
        read: impl FnOnce(&Setup) -> Result<(Arc<Setup>, Diagnostics), Diagnostics> + Send + 'static,
        on_error: &str,
    ) -> Result<String, ReloadRefused> {
        let gone = |gone: DaemonStopped| gone.to_string();
        let before = self.handle.query(|daemon, _| Arc::clone(daemon.setup())).await.map_err(gone)?;
        let reads = Arc::clone(&before);
        let setup = load_blocking(move || read(&reads), on_error).await?;
        let shrunk = setup.shrunk.iter().filter(|(zone, now)| before.shrunk.get(*zone) != Some(*now));
        let shrunk: Vec<String> = shrunk.map(|(_, it)| format!("warning: {}", it.description)).collect();
        let next = Arc::clone(&setup);
        let query = self.handle.query(move |daemon, _| {
            let in_force = daemon.signed().into_iter().flat_map(|signed| signed.keys()).cloned();
            (refusal(daemon, &next.config), in_force.collect())
        });
        let (refused, in_force): (_, Vec<_>) = query.await.map_err(gone)?;
        if let Some(why) = refused {
            return Err(why.into());
        }
        // Reloading one zone leaves the keys as they are, taken from the table: those in the setup may have
        // been rolled since. A zone that was vacant has no keys in force, so that they are made.
        let had_keys = |zone: &ZoneFile| {
            let vacant = |setup: &Setup| setup.image.is_vacant(zone.name.as_wire());
            zone.dnssec.is_none() || !vacant(&before) || vacant(&setup)
        };
        let same_keys = Arc::ptr_eq(&before.config, &setup.config) && setup.config.zones.iter().all(had_keys);
        let setup = match same_keys {
            true => setup.with_keys(in_force),
            false => load_blocking(move || sys::make_keys(&setup, Some(&before)), on_error).await?,
        };
        let (compiled, notes) = self.compile(&setup).await?;
        // New alias targets need addresses before the first client asks.
        let next = Arc::clone(&setup);
        let unknown =
            self.handle.query(move |daemon, _| daemon.unknown_aliases(&next)).await.map_err(gone)?;
        let mut found = Vec::new();
        let looked_up = aliases::resolve(unknown, &setup.config, &mut found);
        // Whatever was not found by then is looked up while the new configuration is served.
        let _ = Clock.deadline(ALIASES_WAIT).bound(looked_up).await;
        self.handle.resolved(found).await.map_err(gone)?;
        let compiled = self.catch_up(compiled, &setup).await?;
        let said = self.handle.reconfigure(setup, compiled).await.map_err(gone)??;
        Ok(std::iter::once(said).chain(shrunk).chain(notes).collect::<Vec<_>>().join("\n"))
    }

    /// Puts the stored updates into the zones of a new setup, and signs them. Also returns what the operator must know
    /// about updates in the zones that were read.
    async fn compile(&self, setup: &Arc<Setup>) -> Result<(Compiled, Vec<String>), String> {
        let query = self.handle.query(|daemon, _| {
            (
                Arc::clone(daemon.image()),
                daemon.signed().cloned(),
                daemon.stored_updates().clone(),
                Arc::clone(daemon.setup()),
            )
        });
        let (served, signed, updates, before) = query.await.map_err(|gone| gone.to_string())?;
        let setup = Arc::clone(setup);
        let compiled = spawn_blocking(move || {
            let image = setup.image.reusing(&served).with_updates(&updates);
            let earlier = signed.as_deref().filter(|_| Arc::ptr_eq(&setup.config, &before.config));
            let signed = signatures::sign_image(&setup, &image, &setup.keys, earlier);
            let read = (0..setup.config.zones.len() as u16)
                .filter(|zone| !setup.image.shares_zone(*zone, &before.image));
            let notes = read.flat_map(|zone| {
                let overridden = decide::overridden(&image, zone);
                overridden.iter().for_each(|line| warn!("{line}"));
                decide::conflicts(&image, zone).into_iter().chain(overridden)
            });
            let notes = notes.collect();
            (Compiled { image, signed }, notes)
        });
        compiled.await.map_err(|why| why.to_string())
    }

    /// Adds the updates that were stored during a reload, so that few are left for the control loop.
    async fn catch_up(&self, mut compiled: Compiled, setup: &Setup) -> Result<Compiled, String> {
        for _ in 0..CATCH_UPS_MAX {
            let updates = self.handle.query(|daemon, _| daemon.stored_updates().clone()).await;
            let (updates, config) = (updates.map_err(|gone| gone.to_string())?, Arc::clone(&setup.config));
            if !compiled.image.lags_by_more_than(INLINE_NAMES_MAX, &updates) {
                break;
            }
            let newer = spawn_blocking(move || compiled.with_updates(&updates, &config)).await;
            compiled = newer.map_err(|why| why.to_string())?;
        }
        Ok(compiled)
    }
}

/// Lists the errors in these zones, and what is served instead; `None` if they have none.
fn refused(setup: &Setup, is_wanted: impl Fn(&Name) -> bool) -> Option<ReloadRefused> {
    let (mut messages, mut diagnostics) = (Vec::new(), Diagnostics::default());
    for (zone, errors) in setup.refused.iter().filter(|(zone, _)| is_wanted(zone)) {
        messages.push(format!("{}{zone} {}", errors.render(false), setup.in_place_of(zone)));
        diagnostics.extend(errors.clone());
    }
    let (message, brief) = (messages.join("\n"), diagnostics.brief());
    (!messages.is_empty()).then_some(ReloadRefused { message, brief, diagnostics })
}

/// Runs blocking work on another thread, logs its warnings, and renders its errors for a person.
async fn load_blocking(
    work: impl FnOnce() -> Result<(Arc<Setup>, Diagnostics), Diagnostics> + Send + 'static,
    on_error: &str,
) -> Result<Arc<Setup>, ReloadRefused> {
    match spawn_blocking(work).await.map_err(|why| why.to_string())? {
        Ok((setup, warnings)) => {
            for warning in warnings.iter() {
                pointsman_log::warn!("{warning}");
            }
            Ok(setup)
        }
        Err(diagnostics) => {
            let errors = diagnostics.errors();
            let plural = if errors == 1 { "" } else { "s" };
            let message = format!("{}{errors} error{plural}; {on_error}", diagnostics.render(false));
            Err(ReloadRefused { message, brief: diagnostics.brief(), diagnostics })
        }
    }
}
