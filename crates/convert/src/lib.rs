//! Converts a gdnsd 3 configuration to a Pointsman configuration.
//!
//! ```text
//! config ─ vscf ─► options ─────────────────────────────────────┐
//!                  service_types ─ monitors ─► checks           ├─ write ─► pointsman.yaml
//!                  plugins ─ groups, datacenters, geo ─► plans ─┤
//! zones/ ─ zones ─► DYNA, DYNC ─ services ──────────────────────┘
//!              └──► all other records ────────────────────────────────────► zones/
//! ```
//!
//! gdnsd monitors addresses, and Pointsman monitors regions; `plan` maps one to the other. Every difference in
//! behaviour is reported as a warning among the [`Diagnostics`] and as a comment in the new files. An error means that
//! the input is invalid. The crate reads only through [`Files`], and writes nothing.

mod datacenters;
mod error;
mod files;
mod geo;
mod groups;
mod monitors;
mod options;
mod plan;
mod services;
mod target;
mod vscf;
mod write;
mod yaml;
mod zones;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use pointsman_base::{Diagnostics, SourceSpan, SourceText};

use error::{Read, invalid};
pub use files::Files;
use vscf::{Map, Value};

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
    let config = if files.exists(&path) { vscf::read(files, &path)? } else { Map::default() };
    config.only(&["options", "service_types", "plugins"], "gdnsd")?;
    let options = options::Options::read(config.get("options"))?;
    let types = monitors::ServiceTypes::read(config.get("service_types"))?;
    let none = Map::default();
    let plugins = config.get("plugins").map(Value::map).transpose()?.unwrap_or(&none);
    let of_plugins = datacenters::check_plugins(plugins)?;
    let maps = geo::maps(files, &home.join("geoip"), plugins)?;
    let resources = datacenters::Resources { plugins, types: &types, maps: &maps };
    let mut services = services::Services::new(&resources);
    let zones_home = home.join("zones");
    let mut zones = zones::Zones { files, home: &zones_home, ttls: &options.ttls, texts: BTreeMap::new() };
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
    let counts = [services.all.len(), apexes.len(), services.left_out.iter().len()];
    let mut notes = Diagnostics::default();
    let of_maps = maps.iter().map(|map| &map.notes);
    let of_services = services.all.iter().map(|service| &service.notes);
    for more in [&options.notes, &types.notes, &of_plugins].into_iter().chain(of_maps).chain(of_services) {
        notes.extend(more.clone());
    }
    notes.extend(services.left_out.clone());
    notes.extend(forced_states(files, config.get("options"))?);
    let config = write::Config {
        home,
        site,
        options: &options,
        types: &types,
        plugins: &of_plugins,
        maps: &maps,
        services: &services.all,
        zones: &apexes,
    };
    let mut new = config.files();
    new.extend(texts.into_iter().map(|(path, text)| (Path::new("zones").join(path), text)));
    Ok(Converted { files: new, notes: notes.sorted(), counts })
}

/// A warning for each state that gdnsd's `admin_state` forces. Orders are no part of a configuration, so without one
/// a datacenter that was taken out would get clients again.
fn forced_states(files: &dyn Files, options: Option<&Value>) -> Read<Diagnostics> {
    let directory = options.map(Value::map).transpose()?.and_then(|options| options.get("state_dir"));
    let path = Path::new(directory.map_or(Ok("/var/lib/gdnsd"), Value::text)?).join("admin_state");
    let mut notes = Diagnostics::default();
    if !files.exists(&path) {
        return Ok(notes);
    }
    for entry in &vscf::read(files, &path)?.entries {
        let state = entry.value.text()?;
        let order = if state.to_ascii_uppercase().starts_with("DOWN") { "drain" } else { "force" };
        notes
            .warn(
                &entry.place,
                format!("`{}` is forced {state} in gdnsd, and not in the new configuration", entry.key),
            )
            .help(format!("before you delegate the zone, run `pointsman region {order}` for its regions"));
    }
    Ok(notes)
}

#[cfg(test)]
mod tests;
