//! `convert`: converts another DNS server's configuration.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use pointsman_base::SourceText;
use pointsman_convert::{self as convert, Converted, Files};
use pointsman_sys as sys;

use super::args::{Common, ConvertCommand};
use super::exit::{Done, Exit};
use super::text::{complain, count, print_message};

/// The site, unless `--site` names it.
const SITE: &str = "ns1";

/// The files of this machine.
struct Disk;

impl Files for Disk {
    fn read(&self, path: &Path) -> Result<Arc<SourceText>, String> {
        // Reading a device or a pipe could hang.
        match fs::metadata(path) {
            Ok(metadata) if !metadata.is_file() => Err("it is not a file".to_owned()),
            Ok(_) => {
                let octets = fs::read(path).map_err(|why| why.to_string())?;
                Ok(SourceText::from_octets(path.display().to_string(), octets))
            }
            Err(why) => Err(why.to_string()),
        }
    }

    fn list(&self, path: &Path) -> Option<Vec<PathBuf>> {
        let entries = fs::read_dir(path).ok()?.flatten();
        let shown = entries.filter(|entry| !entry.file_name().to_string_lossy().starts_with('.'));
        let mut files: Vec<_> = shown
            .map(|entry| entry.path())
            .filter(|path| path.is_file())
            .collect();
        files.sort();
        Some(files)
    }

    fn exists(&self, path: &Path) -> bool {
        path.is_file()
    }
}

pub(super) fn run(common: &Common, command: &ConvertCommand) -> Done {
    let ConvertCommand::Gdnsd { directory, to } = command;
    let missing = |path: &Path, why: io::Error| Exit::Missing(format!("{}: {why}", path.display()));

    // Paths in the new files must be absolute, so that the geo databases are found from any
    // directory.
    let home = directory
        .canonicalize()
        .map_err(|why| missing(directory, why))?;
    if fs::read_dir(to).is_ok_and(|mut entries| entries.next().is_some()) || to.is_file() {
        return Err(Exit::No(format!(
            "{} is not empty: name a new directory",
            to.display()
        )));
    }

    let site = common.site.as_deref().unwrap_or(SITE);
    let converted = convert::gdnsd(&Disk, &home, site)
        .map_err(|why| Exit::No(String::new()).caused_by(&why))?;
    let Converted {
        files,
        notes,
        counts: [services, zones, left_out],
    } = converted;
    for (path, text) in &files {
        let path = to.join(path);
        let directory = path.parent().unwrap_or(to);
        fs::create_dir_all(directory).map_err(|why| missing(directory, why))?;
        fs::write(&path, text).map_err(|why| missing(&path, why))?;
    }

    complain(
        &notes
            .iter()
            .map(|note| format!("{note}\n"))
            .collect::<String>(),
    );
    let config = to.join("pointsman.yaml");

    // gdnsd serves some zones with errors that Pointsman refuses.
    if let Err(diagnostics) = sys::load(&config) {
        let description = "was written, but has errors: correct them there, or in gdnsd's files \
                           and convert again";
        return Err(Exit::No(format!("{} {description}", config.display())).caused_by(&diagnostics));
    }

    let gone = if left_out == 0 {
        String::new()
    } else {
        format!("; {} left out, see above", count(left_out, "name"))
    };
    let zones = count(zones, "zone");
    let services = count(services, "service");
    print_message(
        common.output,
        &format!("{}: {zones}, {services}{gone}", config.display()),
    );
    Ok(())
}
