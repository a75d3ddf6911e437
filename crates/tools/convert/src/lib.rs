//! Converts a gdnsd 3 configuration to a Pointsman configuration.
//!
//! ```text
//! config ─ vscf ─► options ─────────────────────────────────────┐
//!                  service_types ─ monitors ─► checks           ├─ write ─► pointsman.yaml
//!                  plugins ─ groups, datacenters, geo ─► plans ─┤
//! zones/ ─ zones ─► DYNA, DYNC ─ services ──────────────────────┘
//!              └──► all other records ────────────────────────────────────► zones/
//! admin_state ─► overrides of regions ────────────────────────────────────► admin_state.sh
//! ```
//!
//! gdnsd monitors addresses, and Pointsman monitors regions and pools; `plan` maps between them.
//! Every difference in behaviour is reported as a warning among the [`Diagnostics`] and as a
//! comment in the new files. An error means that the input is invalid. The crate reads only through
//! [`Files`], and writes nothing.

mod admin_state;
mod datacenters;
mod error;
mod files;
mod geo;
mod groups;
mod monitors;
mod options;
mod plan;
mod pool;
mod services;
mod target;
mod vscf;
mod write;
mod yaml;
mod zones;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use pointsman_base::{Diagnostics, SourceSpan, SourceText};

use error::invalid;
pub use files::Files;
use vscf::{Value, VscfMap};

/// A converted configuration.
#[derive(Debug)]
pub struct Converted {
    /// The new files by their relative paths; `pointsman.yaml` is one of them.
    pub files: BTreeMap<PathBuf, Vec<u8>>,
    /// Warnings about differences in behaviour, and about names that are no longer answered.
    pub notes: Diagnostics,
    /// The numbers of services, of zones, and of names that are left out.
    pub counts: [usize; 3],
}

/// Converts gdnsd's configuration in a directory. `site` is the name of the new site.
///
/// # Errors
/// The first error in the configuration.
pub fn gdnsd(files: &dyn Files, home: &Path, site: &str) -> Result<Converted, Diagnostics> {
    let path = home.join("config");

    // The file is optional in gdnsd too.
    let config = if files.exists(&path) {
        vscf::read(files, &path)?
    } else {
        VscfMap::default()
    };
    config.only(&["options", "service_types", "plugins"], "gdnsd")?;
    let options = options::Options::read(config.get("options"))?;
    let types = monitors::ServiceTypes::read(config.get("service_types"))?;
    let none = VscfMap::default();
    let plugins = config
        .get("plugins")
        .map(Value::map)
        .transpose()?
        .unwrap_or(&none);
    let of_plugins = datacenters::check_plugins(plugins)?;
    let maps = geo::maps(files, &home.join("geoip"), plugins)?;
    let admin_state = admin_state::AdminState::read(files, config.get("options"))?;
    let resources = datacenters::Resources {
        plugins,
        types: &types,
        maps: &maps,
        admin_state: &admin_state,
    };
    let mut services = services::Services::new(&resources);
    let zones_home = home.join("zones");
    let mut zones = zones::Zones {
        files,
        home: &zones_home,
        ttls: &options.ttls,
        texts: BTreeMap::new(),
    };
    let mut apexes = Vec::new();
    for path in files.list(&zones_home).unwrap_or_default() {
        apexes.push((zones.zone(&path, &mut services)?, path));
    }

    if apexes.is_empty() {
        let place = SourceSpan::whole(&SourceText::new(zones_home.display().to_string(), ""));
        return invalid(
            &place,
            "there are no zone files",
            "name the directory that has `config` and `zones/`",
        );
    }

    let texts = zones.texts;
    let counts = [
        services.all.len(),
        apexes.len(),
        services.left_out.iter().len(),
    ];
    let mut notes = Diagnostics::default();
    let of_maps = maps.iter().map(|map| &map.notes);
    let of_services = services.all.iter().map(|service| &service.notes);
    for more in [&options.notes, &types.notes, &of_plugins]
        .into_iter()
        .chain(of_maps)
        .chain(of_services)
    {
        notes.extend(more.clone());
    }

    notes.extend(services.left_out.clone());
    let regions = write::regions(&services.all);
    let forced = regions
        .iter()
        .filter_map(|(place, name)| Some((name.as_str(), place.forced?)));
    let members = regions
        .keys()
        .flat_map(|place| &place.pool)
        .flat_map(|pool| &pool.members);
    let drained = members.filter_map(|member| Some((member.address, member.drained?)));
    let (of_admin_state, script) =
        admin_state.convert(&forced.collect::<Vec<_>>(), &drained.collect());
    notes.extend(of_admin_state.clone());
    let config = write::Config {
        home,
        site,
        options: &options,
        types: &types,
        plugins: &of_plugins,
        admin_state: &of_admin_state,
        maps: &maps,
        services: &services.all,
        zones: &apexes,
    };
    let mut new = config.files();
    new.extend(
        texts
            .into_iter()
            .map(|(path, text)| (Path::new("zones").join(path), text)),
    );
    new.extend(script.map(|script| (PathBuf::from(admin_state::SCRIPT), script.into_bytes())));
    Ok(Converted {
        files: new,
        notes: notes.sorted(),
        counts,
    })
}

#[cfg(test)]
mod tests;
