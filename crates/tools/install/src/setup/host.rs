//! This host, together with the bundle that it gets.

use std::cell::RefCell;
use std::path::PathBuf;

use pointsman_base::{ClusterId, SecretRef};
use pointsman_bundle::{Bundle, HostPlan, Manifest, sha256};
use pointsman_config::{Cluster, Config};
use pointsman_io::read_secret_now;
use pointsman_scaffold::CONFIGURATION;
use pointsman_sys::{self as sys, ConfigFile};
use tokio::runtime::{Builder, Runtime};

use super::program::InstalledProgram;
use super::record::InstallRecord;
use super::staging::Staging;
use crate::error::{InstallError, Result, failure, refusal};
use crate::programs::{self, output_of};

pub(super) const FILES: &str = "/etc/pointsman";
pub(super) const CONFIG: &str = "/etc/pointsman/pointsman.yaml";

pub(super) struct Host {
    pub bundle: Bundle,
    /// The bundle's configuration. Its paths lead to the staged files.
    pub config: Config,
    pub program: InstalledProgram,
    pub runtime: Runtime,
    record: RefCell<InstallRecord>,
    pub staging: Staging,
}

impl Host {
    /// Validates the bundle's configuration with this program, and changes nothing.
    pub fn new(mut bundle: Bundle, record: InstallRecord) -> Result<Self> {
        let staging = Staging::new(&bundle).map_err(InstallError::unavailable)?;

        let site = bundle.manifest.reads_as().unwrap_or_default();
        sys::name_site(site.to_owned());
        let path = staging.path(CONFIGURATION);
        let invalid = InstallError::UnusableBundle;
        if bundle.manifest.host.site.is_some() {
            ConfigFile::read(&path)?
                .analyse(Some(site))
                .map_err(invalid)?;
        }

        let (config, _) = sys::load_config(&path).map_err(invalid)?;
        staging
            .trim_passwords(&mut bundle, &config)
            .map_err(InstallError::unavailable)?;

        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime
            .map_err(|why| failure!("cannot start the async runtime: {why}").unavailable())?;
        Ok(Self {
            config,
            program: InstalledProgram::find()?,
            runtime,
            record: RefCell::new(record),
            bundle,
            staging,
        })
    }

    pub fn manifest(&self) -> &Manifest {
        &self.bundle.manifest
    }

    pub fn plan(&self) -> &HostPlan {
        &self.bundle.manifest.host
    }

    pub fn staged(&self, name: &str) -> PathBuf {
        self.staging.path(name)
    }

    /// A secret of the bundle, if it has that file.
    pub fn secret_file(&self, name: &str) -> Option<SecretRef> {
        let is_there = self.bundle.contents.contains_key(name);
        is_there.then(|| SecretRef::File(self.staged(name)))
    }

    pub fn cluster(&self, name: &str) -> Result<(ClusterId, &Cluster)> {
        let id = self.config.clusters.id(name);
        let id =
            id.ok_or_else(|| refusal!("the bundle's configuration has no cluster `{name}`"))?;
        Ok((id, &self.config.clusters[id]))
    }

    pub fn record(&self) -> InstallRecord {
        self.record.borrow().clone()
    }

    pub fn update_record(&self, change: impl FnOnce(&mut InstallRecord)) -> Result<()> {
        let mut record = self.record.borrow_mut();
        change(&mut record);
        record.save()
    }

    /// Whether a part was last set up with this input.
    pub fn is_set_up(&self, part: &str, input: &str) -> bool {
        self.record.borrow().parts.get(part) == Some(&sha256(input.as_bytes()))
    }

    pub fn mark_set_up(&self, part: &str, input: &str) -> Result<()> {
        self.update_record(|record| {
            record
                .parts
                .insert(part.to_owned(), sha256(input.as_bytes()));
        })
    }

    /// Runs a command of the installed program, with the installed configuration.
    pub fn run(&self, arguments: &[impl AsRef<str>]) -> Result<String> {
        let mut command = programs::command(self.program.path())?;
        for variable in [
            "POINTSMAN_CONFIG",
            "POINTSMAN_CONTROL",
            "POINTSMAN_SITE",
            "POINTSMAN_SERVER",
        ] {
            command.env_remove(variable);
        }

        // A guard would write the name into its unit, and needs none.
        if arguments.first().is_some_and(|it| it.as_ref() != "guard") {
            command.env("POINTSMAN_SITE", &self.config.site.name);
        }
        output_of(command.args(arguments.iter().map(AsRef::as_ref)), "")
    }

    /// Whether an earlier run was interrupted during this change, or has failed in it.
    pub fn is_unfinished(&self, change: &str) -> bool {
        self.record.borrow().unfinished.contains(change)
    }

    /// Makes a change whose first half would hide from the next run that the second is missing.
    pub fn journaled(&self, change: &str, apply: impl FnOnce() -> Result<()>) -> Result<()> {
        self.update_record(|record| record.unfinished.extend([change.to_owned()]))?;
        apply()?;
        self.update_record(|record| record.unfinished.retain(|it| it != change))
    }
}

pub(super) fn reveal(secret: &SecretRef) -> Result<String> {
    let secret = read_secret_now(secret)?;
    Ok(secret.reveal().to_owned())
}
