//! Applies a new configuration, or one zone file: on SIGHUP, on request, or when followed files
//! change.

mod backup;
mod declared;
mod follow;
mod keep;
mod probe;
mod trial;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::Diagnostics;
use pointsman_config::{Config, ZoneFile};
use pointsman_decide::{self as decide, Compiled, INLINE_NAMES_MAX, Setup, TrafficConditions};
use pointsman_diff::Diff;
use pointsman_io::Clock;
use pointsman_kube_services::AcceptedObjects;
use pointsman_log::{error, info, warn};
use pointsman_sys::{self as sys, HazardFinding, HazardVerdict, Review, Saved};
use pointsman_wire::Name;
use pointsman_workflow::By;
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, watch};
use tokio::task::spawn_blocking;

use super::change::refusal;
use super::file_change::Stamps;
use super::handle::{DaemonStopped, Handle, ReloadRefused};
use super::run::no_upgrade;
use super::shared_keys::fetch_keys;
use super::{aliases, signatures};
pub(super) use keep::keep_config;
use pointsman_base::listed;
pub use trial::TRIAL_MAX;
use trial::TrialState;

/// For how long a reload waits for the addresses of new alias targets.
const ALIASES_WAIT: Duration = Duration::from_secs(10);
/// How often a reload compiles the updates that have arrived since it last did.
const CATCH_UPS_MAX: usize = 8;

/// What to reload, and how.
#[derive(Clone, Debug)]
pub struct ReloadRequest {
    /// `None`: everything.
    pub zone: Option<String>,
    /// Hashes that the reload guard has printed.
    pub accepted: Vec<String>,
    /// The change is rolled back unless it is confirmed within this time.
    pub confirm_within: Option<Duration>,
    /// Who asks, and why. The reason may be empty.
    pub by: By,
}

impl ReloadRequest {
    fn unattended(zone: Option<&Name>, reason: &str) -> Self {
        let zone = zone.map(ToString::to_string);
        Self {
            zone,
            accepted: Vec::new(),
            confirm_within: None,
            by: By::daemon(reason),
        }
    }

    /// The zone to reload; `None`: everything.
    fn zone_in<'c>(&self, config: &'c Config) -> Result<Option<&'c ZoneFile>, String> {
        let Some(zone) = &self.zone else {
            return Ok(None);
        };

        let name =
            Name::parse(zone).map_err(|why| format!("`{zone}` is not a domain name: {why}"))?;
        config
            .zones
            .iter()
            .find(|zone| zone.name == name)
            .map(Some)
            .ok_or_else(|| {
                let names: Vec<_> = config
                    .zones
                    .iter()
                    .map(|zone| zone.name.to_string())
                    .collect();
                format!("there is no zone {name}; there are {}", names.join(", "))
            })
    }

    /// Ends the message of a refusal.
    fn on_error(&self) -> &'static str {
        if self.zone.is_some() {
            "the served zone is unchanged"
        } else {
            "the running configuration is unchanged"
        }
    }
}

/// The result of a reload.
#[derive(Clone, Debug, Serialize)]
pub struct Reloaded {
    /// For the operator: one line, then the changes and what needs attention.
    #[serde(rename = "said")]
    pub message: String,
    /// Empty for a confirmation.
    #[serde(flatten)]
    pub review: Review,
}

impl Reloaded {
    fn new(
        headline: String,
        changes: Diff,
        hazards: Vec<HazardFinding>,
        notes: Vec<String>,
    ) -> Self {
        let warned = hazards
            .iter()
            .filter(|finding| finding.verdict == HazardVerdict::Warned);
        let notes: Vec<_> = warned
            .map(|it| format!("warning: {}", it.hazard.description))
            .chain(notes)
            .collect();
        let parts = [
            headline,
            changes.details(Diff::SUMMARY_ENTRIES),
            notes.join("\n"),
        ];
        let parts: Vec<_> = parts
            .iter()
            .map(|part| part.trim_end())
            .filter(|part| !part.is_empty())
            .collect();
        Self {
            message: parts.join("\n\n"),
            review: Review::new(Some(changes), hazards),
        }
    }
}

/// What a daemon serves, for a comparison in another process.
#[derive(Debug, Serialize, Deserialize)]
pub struct Served {
    /// With its zones, and without secrets.
    pub configuration: Saved,
    /// Health and orders.
    pub conditions: TrafficConditions,
    /// The Kubernetes objects; `None` if there are none, and from an earlier release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub objects: Option<Arc<AcceptedObjects>>,
}

/// A change that has passed all checks.
struct Prepared {
    before: Arc<Setup>,
    setup: Arc<Setup>,
    changes: Diff,
    hazards: Vec<HazardFinding>,
    /// `None`: the reload does not concern the trial.
    trial: Option<TrialState>,
}

/// Reloads the configuration that the daemon was started with. A bad configuration never replaces a
/// good one.
///
/// A zone whose file has errors keeps its current version. Everything else is applied if it is
/// valid together with that version. The configuration and the workflows refer to each other, so
/// they are applied together or not at all. An operator can also reload a single zone, regardless
/// of errors elsewhere.
#[derive(Debug)]
pub struct Reloader {
    path: PathBuf,
    pub(super) handle: Handle,
    /// Lets one reload run at a time: two that read the files at once could be applied in the wrong
    /// order.
    pub(super) turn: Mutex<TrialState>,
    /// The hashes of held deletions of Kubernetes objects that were accepted and are not applied
    /// yet.
    accepted_deletions: std::sync::Mutex<Vec<String>>,
    /// The stamps of the files when they were last read for a reload or the start; empty if they
    /// are unknown.
    read: watch::Sender<Stamps>,
}

impl Reloader {
    /// For a daemon and its configuration file.
    pub fn new(path: PathBuf, handle: Handle) -> Self {
        Self {
            path,
            handle,
            turn: Mutex::default(),
            accepted_deletions: std::sync::Mutex::default(),
            read: watch::Sender::default(),
        }
    }

    /// Reads all files, or that of one zone, and applies them if they are valid.
    ///
    /// # Errors
    /// All errors in the files, rendered for a person, and what happens now: the old configuration
    /// stays, or the old version of some zones does.
    pub async fn reload(&self, request: ReloadRequest) -> Result<Reloaded, ReloadRefused> {
        let config = self
            .handle
            .query(|daemon, _| Arc::clone(&daemon.setup().config))
            .await?;
        let zone = request.zone_in(&config)?.map(|zone| zone.name.clone());
        match &zone {
            Some(name) => {
                info!(event = "daemon.reloading", zone = %name, "reading the zone {name}")
            }
            None => {
                self.fetch_keys().await;
                self.log_reading();
            }
        }

        let mut state = self.turn.lock().await;
        if zone.is_none() {
            self.note_reading().await?;
        }

        let prepared = self.prepare(&state, &request).await;
        self.complete(&mut state, request, zone, prepared).await
    }

    /// Fetches the shared keys of the zones that the files sign.
    async fn fetch_keys(&self) {
        // A large configuration takes long to read, and a reload cannot change the store.
        if self
            .handle
            .config()
            .store
            .etcd
            .as_ref()
            .is_none_or(|etcd| etcd.secret.is_none())
        {
            return;
        }

        let path = self.path.clone();
        if let Ok(Ok((config, _))) = blocking(move || sys::load_config(&path)).await
            && sys::zones_without_keys(&config).next().is_some()
            && let Err(why) = fetch_keys(&config).await
        {
            warn!("{why}");
        }
    }

    fn log_reading(&self) {
        let path = self.path.display();
        info!(event = "daemon.reloading", %path, "reading {path}");
    }

    /// Applies a prepared change, and reports the result, or why the change could not be prepared.
    async fn complete(
        &self,
        state: &mut TrialState,
        request: ReloadRequest,
        zone: Option<Name>,
        prepared: Result<Prepared, ReloadRefused>,
    ) -> Result<Reloaded, ReloadRefused> {
        let mut applied = match prepared {
            Ok(prepared) => self.apply(state, &request, zone.clone(), prepared).await,
            Err(why) => Err(why),
        };
        if let (Err(why), None) = (&mut applied, &zone) {
            why.message.extend(self.warn_of_kept_access().await);
        }

        self.handle.saved().await?;
        let outcome = applied.as_ref().map(drop).map_err(Clone::clone);
        self.handle
            .reloaded(zone.clone(), outcome, Some(request.by))
            .await?;
        let (setup, reloaded) = applied?;
        if zone.is_none() {
            log_refused(&setup);
        }

        unless_refused(&setup, zone.as_ref(), "applied; ", reloaded)
    }

    /// The warning that a refused reload has not ended the access that the configuration file no
    /// longer grants.
    async fn warn_of_kept_access(&self) -> Option<String> {
        let served = self.handle.config();
        if served.api.credentials.is_empty() && served.api.oidc.is_none() {
            return None;
        }

        let path = self.path.clone();
        let kept = match blocking(move || sys::load_config(&path)).await.ok()? {
            Ok((new, _)) => Some(listed(&pointsman_diff::revoked_access(
                &served.api,
                &new.api,
            )))
            .filter(|it| !it.is_empty())?,
            Err(_) => "any API credential".to_owned(),
        };

        Some(format!(
            "\nwarning: the reload has not removed {kept}; `pointsman api revoke` ends access at \
             once"
        ))
    }

    /// A reload that no client waits for. Its result is logged. Returns whether it has succeeded.
    pub async fn reload_unattended(&self, zone: Option<&Name>, reason: &str) -> bool {
        let request = ReloadRequest::unattended(zone, reason);
        // Errors are logged where the reload is refused.
        self.reload(request)
            .await
            .inspect(|reloaded| info!("reloaded: {}", reloaded.message))
            .is_ok()
    }

    /// Returns what [`Self::reload`] would, and changes nothing.
    ///
    /// # Errors
    /// Why the reload would be refused.
    pub async fn preview(&self, request: ReloadRequest) -> Result<Reloaded, ReloadRefused> {
        let state = self.turn.lock().await;
        let Prepared {
            before,
            setup,
            changes,
            hazards,
            ..
        } = self.prepare(&state, &request).await?;
        let zone = request.zone_in(&before.config)?.map(|zone| &zone.name);
        let deletions = self.held_deletions(&request.accepted).await?;
        let headline = format!("dry run: {}", deletions.headline(changes.headline()));
        drop(state);
        let probed =
            probe::changed_checks(Arc::clone(&before.config), Arc::clone(&setup.config)).await;
        unless_refused(
            &setup,
            zone,
            "",
            Reloaded::new(
                headline,
                changes,
                hazards,
                [deletions.warnings, probed].concat(),
            ),
        )
    }

    /// A copy of what is served.
    ///
    /// # Errors
    /// The daemon has ended.
    pub async fn copy_served(&self) -> Result<Served, ReloadRefused> {
        let (setup, conditions) = self.served().await?;
        let objects = self
            .handle
            .query(|daemon, _| Arc::clone(daemon.ledger()))
            .await?;
        let objects = Some(objects).filter(|objects| !objects.is_empty());
        Ok(Served {
            configuration: blocking(move || Saved::of(&setup)).await?,
            conditions,
            objects,
        })
    }

    async fn served(&self) -> Result<(Arc<Setup>, TrafficConditions), DaemonStopped> {
        self.handle
            .query(|daemon, _| (Arc::clone(daemon.setup()), daemon.conditions()))
            .await
    }

    /// Saves what a daemon has started with, and logs the zones whose files were refused.
    pub async fn settle(&self) {
        let _turn = self.turn.lock().await;
        // An error means that the daemon has ended.
        if let Ok((setup, _)) = self.keep(None).await {
            log_refused(&setup);
        }
    }

    /// Hands over to a new process. The served version of each zone is saved first: if the new
    /// process finds a zone file broken it serves the saved version, which must not be older than
    /// what is served now. `wait`: how long to wait for running stages.
    ///
    /// # Errors
    /// The daemon has ended.
    pub async fn upgrade(&self, wait: Duration) -> Result<Result<String, String>, DaemonStopped> {
        self.keep_signatures().await?;
        let kept = {
            let _turn = self.turn.lock().await;
            self.keep(None).await?
        };
        match kept {
            (_, Ok(())) => self.handle.upgrade(wait).await,
            (_, Err(why)) => Ok(Err(no_upgrade(&why))),
        }
    }

    /// Saves the signatures of updated names. A successor has little time to sign them, because it
    /// reads them from the store.
    async fn keep_signatures(&self) -> Result<(), DaemonStopped> {
        let query = self.handle.query(|daemon, _| {
            (
                Arc::clone(daemon.setup()),
                Arc::clone(daemon.publisher().image()),
                daemon.publisher().keys_in_force(),
            )
        });
        let (setup, image, keys) = query.await?;
        if setup
            .image
            .lags_by_more_than(INLINE_NAMES_MAX, image.updates())
        {
            // After a failure the successor signs them.
            let _ =
                spawn_blocking(move || signatures::sign_image(&setup, &image, &keys, None)).await;
        }

        Ok(())
    }

    async fn prepare(
        &self,
        state: &TrialState,
        request: &ReloadRequest,
    ) -> Result<Prepared, ReloadRefused> {
        let (before, conditions) = self.served().await?;
        let zone = request
            .zone_in(&before.config)?
            .map(|zone| zone.name.clone());
        let path = self.path.clone();
        let accepted = request.accepted.clone();
        let served = Arc::clone(&before);
        let (loaded, review) = blocking(move || {
            sys::load_to_reload(&path, zone.as_ref(), &served, &conditions, &accepted)
        })
        .await?;
        let refused = |why: ReloadRefused| why.with_review(review.clone());
        let setup = reported(loaded, request.on_error()).map_err(refused)?;
        self.ensure_applicable(&setup).await.map_err(refused)?;
        let changes = review.changes.unwrap_or_default();
        let trial = state.after(request, [&before, &setup], &changes, Clock.now())?;
        Ok(Prepared {
            before,
            setup,
            changes,
            hazards: review.hazards,
            trial,
        })
    }

    async fn ensure_applicable(&self, setup: &Arc<Setup>) -> Result<(), ReloadRefused> {
        let setup = Arc::clone(setup);
        self.handle
            .query(move |daemon, _| refusal(daemon, &setup))
            .await?
            .map_or(Ok(()), |why| Err(why.into()))
    }

    /// Returns the setup that is served afterwards, once it is saved.
    async fn apply(
        &self,
        state: &mut TrialState,
        request: &ReloadRequest,
        zone: Option<Name>,
        Prepared {
            before,
            setup,
            changes,
            hazards,
            trial,
        }: Prepared,
    ) -> Result<(Arc<Setup>, Reloaded), ReloadRefused> {
        let deletions = self.held_deletions(&request.accepted).await?;
        let headline =
            HazardFinding::with_accepted(deletions.headline(changes.headline()), &hazards);
        let mut notes = Vec::new();
        let tried = trial.as_ref().filter(|trial| trial.is_pending());
        if let Some(next) = tried {
            self.begin_trial(state, next).await?;
        }

        let prefix = if tried.is_some() { "unconfirmed: " } else { "" };
        let change = (format!("{prefix}{headline}"), request.by.clone());
        match self
            .replace(&before, setup, change, request.on_error())
            .await
        {
            Ok(more) => notes.extend(more),
            Err(why) => {
                // Undoes `begin_trial`.
                self.enter(state, state.clone()).await?;
                return Err(why);
            }
        }

        self.accept_deletions(deletions.hashes);
        notes.extend(deletions.warnings);
        let (served, kept) = self.keep(zone).await?;
        notes.extend(kept.err().map(|why| {
            format!("warning: the change could not be saved for the next start: {why}")
        }));
        if let Some(next) = trial {
            self.enter(state, next).await?;
            notes.extend(state.instructions(&served));
        }

        Ok((served, Reloaded::new(headline, changes, hazards, notes)))
    }

    /// Serves another setup. Returns what the operator must know. `on_error` ends the error
    /// message.
    async fn replace(
        &self,
        before: &Arc<Setup>,
        setup: Arc<Setup>,
        change: (String, By),
        on_error: &str,
    ) -> Result<Vec<String>, ReloadRefused> {
        let before = Arc::clone(before);
        let query = self.handle.query(|daemon, _| {
            daemon
                .publisher()
                .signed()
                .into_iter()
                .flat_map(|signed| signed.keys())
                .cloned()
                .collect::<Vec<_>>()
        });
        let in_force = query.await?;

        // Reloading one zone leaves the keys as they are, taken from the table: those in the setup
        // may have been rolled since. A zone that was vacant has no keys in force, so that they are
        // made.
        let had_keys = |zone: &ZoneFile| {
            let vacant = |setup: &Setup| setup.image.is_vacant(zone.name.as_wire());
            zone.dnssec.is_none() || !vacant(&before) || vacant(&setup)
        };
        let same_keys = Arc::ptr_eq(before.file_config(), setup.file_config())
            && setup.config.zones.iter().all(had_keys);
        let setup = if same_keys {
            setup.with_keys(in_force.clone())
        } else {
            load_blocking(move || sys::make_keys(&setup, Some(&before)), on_error).await?
        };
        let is_lost = |zone: &&Name| in_force.iter().any(|keys| keys.zone() == *zone);
        if !same_keys && let Some(zone) = setup.awaits_keys.iter().find(is_lost) {
            return Err(format!(
                "the key files of {zone} are gone: {}; {on_error}",
                sys::FIND_KEYS
            )
            .into());
        }

        let (compiled, notes) = self.compile(&setup).await?;

        // New alias targets need addresses before the first client asks.
        let next = Arc::clone(&setup);
        let unknown = self
            .handle
            .query(move |daemon, _| daemon.aliases().unknown_aliases(&next))
            .await?;
        let mut found = Vec::new();
        let looked_up = aliases::resolve(unknown, &setup.config, &mut found);

        // Whatever was not found by then is looked up while the new configuration is served.
        let _ = Clock.deadline(ALIASES_WAIT).bound(looked_up).await;
        self.handle.resolved(found).await?;
        let compiled = self.catch_up(compiled, &setup).await?;
        let doubts = self.handle.reconfigure(setup, compiled, change).await??;
        Ok(doubts.into_iter().chain(notes).collect())
    }

    /// Puts the stored updates into the zones of a new setup, and signs them. Also returns what the
    /// operator must know about updates in the zones that were read.
    async fn compile(&self, setup: &Arc<Setup>) -> Result<(Compiled, Vec<String>), String> {
        let query = self.handle.query(|daemon, _| {
            (
                Arc::clone(daemon.publisher().image()),
                daemon.publisher().signed().cloned(),
                daemon.stored_updates().clone(),
                Arc::clone(daemon.setup()),
            )
        });
        let (served, signed, updates, before) = query.await.map_err(|gone| gone.to_string())?;
        let setup = Arc::clone(setup);
        let compiled = spawn_blocking(move || {
            let image = setup.image.reusing(&served).with_updates(&updates);
            let earlier = if Arc::ptr_eq(setup.file_config(), before.file_config()) {
                signed.as_deref()
            } else {
                None
            };
            let signed = signatures::sign_image(&setup, &image, &setup.keys, earlier);
            let read = (0..setup.config.zones.len() as u16)
                .filter(|zone| !setup.image.shares_zone(*zone, &before.image));
            let notes = read.flat_map(|zone| {
                let overridden = decide::overridden(&image, zone);
                overridden.iter().for_each(|line| warn!("{line}"));
                decide::conflicts(&image, zone)
                    .into_iter()
                    .chain(overridden)
            });
            let notes = notes.collect();
            (Compiled { image, signed }, notes)
        });
        compiled.await.map_err(|why| why.to_string())
    }

    /// Adds the updates that were stored during a reload, so that few are left for the control
    /// loop.
    async fn catch_up(&self, mut compiled: Compiled, setup: &Setup) -> Result<Compiled, String> {
        for _ in 0..CATCH_UPS_MAX {
            let updates = self
                .handle
                .query(|daemon, _| daemon.stored_updates().clone())
                .await;
            let updates = updates.map_err(|gone| gone.to_string())?;
            let config = Arc::clone(&setup.config);
            if !compiled.image.lags_by_more_than(INLINE_NAMES_MAX, &updates) {
                break;
            }

            let newer = spawn_blocking(move || compiled.with_updates(&updates, &config)).await;
            compiled = newer.map_err(|why| why.to_string())?;
        }
        Ok(compiled)
    }
}

fn log_refused(setup: &Setup) {
    for (zone, diagnostics) in &setup.refused {
        let why = diagnostics.brief();
        error!(event = "zone.refused", %zone, "{zone} {}: {why}", setup.in_place_of(zone));
    }
}

/// Fails with the errors of the refused zones, and what is served instead. `only`: the zone that
/// was read; errors in the others were reported when those were read. `outcome` says what became of
/// the other files.
fn unless_refused(
    setup: &Setup,
    only: Option<&Name>,
    outcome: &str,
    reloaded: Reloaded,
) -> Result<Reloaded, ReloadRefused> {
    let mut messages = Vec::new();
    let mut diagnostics = Diagnostics::default();
    for (zone, errors) in setup
        .refused
        .iter()
        .filter(|(zone, _)| only.is_none_or(|only| only == *zone))
    {
        messages.push(format!(
            "{}{zone} {}",
            errors.render(false),
            setup.in_place_of(zone)
        ));
        diagnostics.extend(errors.clone());
    }

    if messages.is_empty() {
        return Ok(reloaded);
    }

    let rest = if only.is_none() {
        format!("; everything else: {outcome}{}", reloaded.message)
    } else {
        String::new()
    };
    Err(
        ReloadRefused::in_files(messages.join("\n") + &rest, diagnostics)
            .with_review(reloaded.review),
    )
}

async fn compare(setups: [&Arc<Setup>; 2], conditions: TrafficConditions) -> Result<Diff, String> {
    let [old, new] = setups.map(Arc::clone);
    blocking(move || pointsman_diff::compare(&old, &new, &conditions)).await
}

/// Runs blocking work on another thread. The error is that of a panic.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, String> {
    spawn_blocking(work).await.map_err(|why| why.to_string())
}

/// [`reported`] for blocking work.
async fn load_blocking(
    work: impl FnOnce() -> Result<(Arc<Setup>, Diagnostics), Diagnostics> + Send + 'static,
    on_error: &str,
) -> Result<Arc<Setup>, ReloadRefused> {
    reported(blocking(work).await?, on_error)
}

/// Logs the warnings of a load, and renders its errors for a person.
fn reported(
    loaded: Result<(Arc<Setup>, Diagnostics), Diagnostics>,
    on_error: &str,
) -> Result<Arc<Setup>, ReloadRefused> {
    match loaded {
        Ok((setup, warnings)) => {
            for warning in warnings.iter() {
                pointsman_log::warn!("{warning}");
            }
            Ok(setup)
        }
        Err(diagnostics) => {
            let errors = diagnostics.errors();
            let plural = if errors == 1 { "" } else { "s" };
            let message = format!(
                "{}{errors} error{plural}; {on_error}",
                diagnostics.render(false)
            );
            Err(ReloadRefused::in_files(message, diagnostics))
        }
    }
}
