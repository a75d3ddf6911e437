//! Makes an agent's description follow its server to another data directory, unit, program or
//! address.
//!
//! Only those values are replaced, so that the operator's other settings and comments stay.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use pointsman_agent::ServerProcess;
use pointsman_base::SourceText;
use pointsman_config::yaml::{self, Node, Value};
use pointsman_config::{CopyMethod, DatabaseHost, HostPort, HostProduct};
use pointsman_sys as sys;

use super::local_server::{LocalServer, default_work, named_option_file};
use super::restarts::{ServerRestarts, units_to_stop_and_start};
use super::writable::unit_lacks_directory;
use crate::error::{FileOperation, Result, refusal};
use crate::systemd::{literal, property, unit_of};

/// The keys below which a description has the settings of its product.
const PRODUCTS: [&str; 3] = ["postgres", "mariadb", "mysql"];

/// A value that does not fit the running server, with the value that does.
enum Correction {
    /// A key of the product, such as `data`.
    Product(&'static str, PathBuf),
    Work(PathBuf),
    Address(HostPort),
    /// The units in the `systemctl` command of this key.
    Units(&'static str, Vec<String>),
}

/// The file of an agent, in the directory of the configuration.
pub(super) fn path_of(directory: &Path, name: &str) -> PathBuf {
    directory.join(format!("agent-{name}.yaml"))
}

/// The description of an installed agent; `None` if there is none, or it is invalid.
pub(crate) fn described_server(directory: &Path, name: &str) -> Option<DatabaseHost> {
    let (described, _) = sys::load_database_host(&path_of(directory, name)).ok()?;
    Some(described)
}

/// Whether an installed agent has another data directory, program or unit than this server, or may
/// not write in all of its directories.
pub(crate) fn manages_other_server(directory: &Path, name: &str, server: ServerProcess) -> bool {
    let Some(described) = described_server(directory, name) else {
        return false;
    };

    let unit = unit_of(&server);
    let restarts = ServerRestarts::of_agent(name);
    !corrections(&described, server, unit.as_deref()).is_empty()
        || unit_lacks_directory(name, &described)
        || unit.is_some_and(|unit| restarts.controls_other_unit(&described.start, &unit))
}

/// The new text of a description; `None` if it fits the server.
pub(super) fn corrected(
    path: &Path,
    described: &DatabaseHost,
    local: &LocalServer<'_>,
) -> Result<Option<String>> {
    let server = local.process;
    let mut corrections = corrections(described, server, local.unit.as_deref());
    if described.server != *local.configured.address {
        corrections.push(Correction::Address(local.configured.address.clone()));
    }
    if corrections.is_empty() {
        return Ok(None);
    }

    let by_hand = |why: &str| {
        let path = path.display();
        refusal!(
            "{path} describes the former server, and {why}: correct or delete that file, and \
             repeat this command"
        )
    };
    if has_commands_of_former_server(described, &corrections) {
        return Err(by_hand("its `stop` or `start` names that server's files"));
    }

    if let HostProduct::Mysql(own) = &described.product
        && matches!(own.copy, CopyMethod::Clone { .. })
        && server
            .executable()
            .is_some_and(|it| it.ends_with("mariadbd"))
    {
        return Err(by_hand("that was MySQL, while this one is MariaDB"));
    }

    let text = fs::read_to_string(path);
    let text = text.map_err(FileOperation::Read.failed_on(path))?;
    let changed = with_corrections(&text, &corrections);
    changed
        .map(Some)
        .ok_or_else(|| by_hand("its layout cannot be edited automatically"))
}

/// The directory `work` of a description, once it has followed the server.
pub(super) fn corrected_work(described: &DatabaseHost, server: ServerProcess) -> PathBuf {
    let mut all = corrections(described, server, None).into_iter();
    let moved = all.find_map(|it| match it {
        Correction::Work(path) => Some(path),
        Correction::Product(..) | Correction::Address(_) | Correction::Units(..) => None,
    });
    moved.unwrap_or_else(|| described.work.clone())
}

fn corrections(
    described: &DatabaseHost,
    server: ServerProcess,
    unit: Option<&str>,
) -> Vec<Correction> {
    let is_same = |one: &Path, other: &Path| one.canonicalize().ok() == other.canonicalize().ok();
    let mut corrections = Vec::new();

    // A rejoin renames the data directory, so a link at its former place will not do.
    if let Some(data) = server.directory()
        && (!is_same(&described.data, &data) || described.data.is_symlink())
    {
        // It must be on the file system of the data. Another place is the operator's choice.
        if described.work == default_work(&described.data) {
            corrections.push(Correction::Work(default_work(&data)));
        }
        corrections.push(Correction::Product("data", data));
    }

    match (&described.product, server.executable()) {
        (HostProduct::Postgres(own), Some(program))
            if !is_same(&own.programs.join("postgres"), &program) =>
        {
            let programs = program.parent().unwrap_or(&program).to_owned();
            corrections.push(Correction::Product("programs", programs));
        }
        (HostProduct::Mysql(own), Some(program)) if !is_same(&own.program, &program) => {
            corrections.push(Correction::Product("program", program));
        }
        _ => {}
    }

    if let HostProduct::Mysql(own) = &described.product
        && let Some(options) = named_option_file(server).map(PathBuf::from)
        && !is_same(&own.options, &options)
    {
        corrections.push(Correction::Product("options", options));
    }

    if let Some(unit) = unit
        && let [program, _, .., named] = &described.start[..]
        && program == "systemctl"
        && property(named, "Id").ok() != property(unit, "Id").ok()
    {
        let [stop, start] = units_to_stop_and_start(unit);
        corrections.push(Correction::Units("stop", stop));
        corrections.push(Correction::Units("start", start));
    }
    corrections
}

/// Whether a command that the operator has written, such as `pg_ctl`, would act on the former server.
fn has_commands_of_former_server(described: &DatabaseHost, corrections: &[Correction]) -> bool {
    let mut words = described.stop.iter().chain(&described.start);
    let is_corrected = |key| {
        let mut all = corrections.iter();
        all.any(|it| matches!(it, Correction::Product(known, _) if *known == key))
    };

    let mut former = Vec::new();
    if is_corrected("data") {
        former.push(&described.data);
    }
    if let HostProduct::Postgres(own) = &described.product
        && is_corrected("programs")
    {
        former.push(&own.programs);
    }

    words.any(|word| {
        let path = Path::new(word.rsplit('=').next().unwrap_or(word));
        former.iter().any(|it| path.starts_with(it))
    })
}

/// `None` if a value is not written in a form that can be replaced.
fn with_corrections(text: &str, corrections: &[Correction]) -> Option<String> {
    let parse = |text: &str| yaml::parse(&SourceText::new("description", text)).ok();

    let mut text = text.to_owned();
    for correction in corrections {
        let (span, _) = correction.find(&parse(&text)?)?;
        let wanted = correction.values();
        text.replace_range(span, &Vec::from_iter(wanted.iter().map(literal)).join(", "));

        let (_, written) = correction.find(&parse(&text)?)?;
        if written != wanted {
            return None;
        }
    }
    Some(text)
}

impl Correction {
    fn values(&self) -> Vec<String> {
        match self {
            Self::Product(_, path) | Self::Work(path) => vec![path.display().to_string()],
            Self::Address(address) => vec![address.to_string()],
            Self::Units(_, units) => units.clone(),
        }
    }

    /// Where a file has the values that are to be replaced, and those values.
    fn find(&self, file: &Node) -> Option<(Range<usize>, Vec<String>)> {
        let nodes = match self {
            Self::Product(key, _) => {
                let product = PRODUCTS.iter().find_map(|it| file.get(it))?;
                std::slice::from_ref(product.get(key)?)
            }
            Self::Work(_) => std::slice::from_ref(file.get("work")?),
            Self::Address(_) => std::slice::from_ref(file.get("server")?),
            Self::Units(key, _) => match &file.get(key)?.value {
                Value::List(words) => words.get(2..)?,
                _ => return None,
            },
        };

        let mut values = Vec::new();
        for node in nodes {
            let Value::Text(value) = &node.value else {
                return None;
            };
            values.push(value.clone());
        }

        let span = nodes.first()?.place.span().start..nodes.last()?.place.span().end;
        Some((span, values))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_outdated_values_are_replaced() {
        let text = "# größer\npostgres: {data: /old, programs: '/15/bin'}  # ours\n\
                    work: \"/old-pointsman\"\nstop: [systemctl, stop, a.socket, a]\nkeep_for: 1d\n";
        let corrections = [
            Correction::Product("data", "/new, #2".into()),
            Correction::Product("programs", "/16/bin".into()),
            Correction::Work("/work".into()),
            Correction::Units("stop", vec!["b".to_owned()]),
        ];
        assert_eq!(
            with_corrections(text, &corrections).unwrap(),
            "# größer\npostgres: {data: \"/new, #2\", programs: \"/16/bin\"}  # ours\n\
             work: \"/work\"\nstop: [systemctl, stop, \"b\"]\nkeep_for: 1d\n"
        );
    }

    #[test]
    fn a_list_that_would_be_misread_is_not_edited() {
        let units = Correction::Units("stop", vec!["b.socket".to_owned(), "b".to_owned()]);
        let text = "stop:\n  - systemctl\n  - stop\n  - a\n";
        assert_eq!(with_corrections(text, &[units]), None);
    }
}
