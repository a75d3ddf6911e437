//! Included directories: their sections are added to the configuration's tree.
//!
//! This happens before a site's overrides apply, so that a site overrides an included service like
//! any other.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use pointsman_base::{Diagnostics, SourceSpan, SourceText, nearest, stable_hash};

use super::environment::Environment;
use crate::BlankKey;
use crate::read::{Placed, keys_of, read};
use crate::spec;
use crate::yaml::{self, Key, Node, Value};

/// Returns the configuration files of a directory in a fixed order, or why they cannot be read.
pub type ReadDirectory<'a> = dyn FnMut(&Path) -> Result<Vec<Arc<SourceText>>, String> + 'a;

/// The top-level keys of an included file.
pub(crate) const INCLUDED_KEYS: [&str; 4] = ["services", "workflows", "clusters", "channels"];
const ONLY_THESE: &str =
    "an included file may have only `services`, `workflows`, `clusters` and `channels`";

const DIRECTORIES_MAX: usize = 256;
/// The limit for all included files together.
const BYTES_MAX: usize = 64 << 20;

/// The files that a configuration includes.
#[derive(Default)]
pub(super) struct Included {
    /// The directory of each file, by the file's name in messages.
    directories: HashMap<String, PathBuf>,
    /// What the files add to the digest. It holds no path, because sites may keep the files in
    /// different places.
    fingerprint: Vec<u8>,
    pub blank_keys: Vec<BlankKey>,
}

impl Included {
    /// The directory of the included file that holds a place. `None` for the main file.
    pub fn directory_of(&self, place: &SourceSpan) -> Option<&Path> {
        self.directories
            .get(place.source().name())
            .map(PathBuf::as_path)
    }

    /// A team is named after its file.
    pub fn teams(&self) -> BTreeMap<String, String> {
        let team = |file: &str| {
            Path::new(file)
                .file_stem()
                .unwrap_or_default()
                .to_string_lossy()
                .into_owned()
        };
        self.directories
            .keys()
            .map(|file| (file.clone(), team(file)))
            .collect()
    }

    /// The digest of the main file together with the included ones.
    pub fn digest(&self, main: &SourceText) -> u64 {
        let digest = stable_hash(main.text().as_bytes());
        if self.fingerprint.is_empty() {
            return digest;
        }
        stable_hash(&[&digest.to_be_bytes(), self.fingerprint.as_slice()].concat())
    }

    fn add(&mut self, nth_directory: usize, directory: &Path, file: &SourceText) {
        let name = Path::new(file.name())
            .file_name()
            .unwrap_or_default()
            .to_string_lossy();
        for part in [format!("{nth_directory}/{name}").as_str(), file.text()] {
            self.fingerprint
                .extend(stable_hash(part.as_bytes()).to_be_bytes());
        }

        self.directories
            .insert(file.name().to_owned(), directory.to_owned());
    }
}

/// Adds the included files to the tree. `None` if one of them cannot be read or is not YAML: the
/// rest is then not checked, because every reference to that file's services would be reported too.
pub(super) fn merge(
    tree: &mut Node,
    environment: &Environment,
    read_directory: &mut ReadDirectory<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<Included> {
    let mut included = Included::default();
    let Some(named) = tree.get("include") else {
        return Some(included);
    };

    let directories = directories(named, environment, diagnostics)?;
    let main = Arc::clone(tree.place.source());
    let mut defined = HashMap::new();
    for section in INCLUDED_KEYS {
        let keys = tree.get(section).into_iter().flat_map(Node::keys);
        defined.extend(keys.map(|key| ((section.to_owned(), key.text.clone()), key.place.clone())));
    }

    let mut bytes = 0;
    let mut is_complete = true;
    for (
        nth,
        Placed {
            value: directory,
            place,
        },
    ) in directories.iter().enumerate()
    {
        let files = match read_directory(directory) {
            Ok(files) => files,
            Err(why) => {
                diagnostics.error(
                    place,
                    format!("cannot include {}: {why}", directory.display()),
                );
                is_complete = false;
                continue;
            }
        };

        if files.iter().any(|file| file.text() == main.text()) {
            diagnostics
                .error(
                    place,
                    format!(
                        "cannot include {}: it contains this file",
                        directory.display()
                    ),
                )
                .help("move the files to include into a directory of their own, such as `conf.d`");
            return None;
        }

        bytes += files.iter().map(|file| file.text().len()).sum::<usize>();
        if bytes > BYTES_MAX {
            diagnostics.error(
                place,
                format!("the included files have more than {} MiB", BYTES_MAX >> 20),
            );
            return None;
        }

        for file in &files {
            included.add(nth, directory, file);
            match yaml::parse(file) {
                Ok(part) => {
                    included.blank_keys.extend(BlankKey::all(&part));
                    diagnostics.extend(yaml::tag_warnings(file));
                    add_file(tree, part, &mut defined, diagnostics);
                }
                Err(more) => {
                    diagnostics.extend(more);
                    is_complete = false;
                }
            }
        }
    }

    is_complete.then_some(included)
}

/// The directories that `include` names. `None` if there is an error in it.
fn directories(
    named: &Node,
    environment: &Environment,
    diagnostics: &mut Diagnostics,
) -> Option<Vec<Placed<PathBuf>>> {
    let errors_before = diagnostics.errors();
    let written: Vec<Placed<PathBuf>> = read(named, diagnostics)?;
    if written.len() > DIRECTORIES_MAX {
        diagnostics.error(
            &named.place,
            format!("at most {DIRECTORIES_MAX} directories can be included"),
        );
        return None;
    }

    let mut directories: Vec<Placed<PathBuf>> = Vec::new();
    for Placed { value, place } in written {
        let directory = environment.path(&value);
        if value.to_string_lossy().contains('*') {
            diagnostics
                .error(&place, "`include` takes directories, not patterns")
                .help("name the directory; its `*.yaml` and `*.yml` files are read");
        } else if directories.iter().any(|known| known.value == directory) {
            diagnostics.error(&place, format!("{} is included twice", directory.display()));
        }

        directories.push(Placed {
            value: directory,
            place,
        });
    }

    (diagnostics.errors() == errors_before).then_some(directories)
}

/// Adds one file's sections to the tree. `defined`: where each name so far is defined, by section.
fn add_file(
    tree: &mut Node,
    file: Node,
    defined: &mut HashMap<(String, String), SourceSpan>,
    diagnostics: &mut Diagnostics,
) {
    let sections = match file.value {
        Value::Map(sections) => sections,
        Value::Null => return,
        _ => {
            diagnostics
                .error(
                    &file.place,
                    format!("expected a mapping, found {}", file.value.kind()),
                )
                .help(ONLY_THESE);
            return;
        }
    };

    if let Some((stages, _)) = sections.iter().find(|(key, _)| key.text == "stages") {
        diagnostics
            .error(
                &stages.place,
                "this is a workflow file, which cannot be in an included directory",
            )
            .help(
                "move it to a subdirectory, and name it there: `workflows: [{file: \
                 workflows/NAME.yaml}]`",
            );
        return;
    }

    for (key, section) in sections {
        match key.text.as_str() {
            "services" | "clusters" | "channels" => {
                add_named(tree, &key, section, defined, diagnostics);
            }
            "workflows" => add_workflows(tree, &key, section, diagnostics),
            _ => refuse_key(&key, tree.place.source().name(), diagnostics),
        }
    }
}

fn add_named(
    tree: &mut Node,
    key: &Key,
    section: Node,
    defined: &mut HashMap<(String, String), SourceSpan>,
    diagnostics: &mut Diagnostics,
) {
    let entries = match section.value {
        Value::Map(entries) => entries,
        Value::Null => return,
        _ => {
            let found = section.shown();
            diagnostics.error(
                &section.place,
                format!("expected a mapping from names, found {found}"),
            );
            return;
        }
    };

    // If the main file's section is of another type, reading the tree reports that.
    let Some(Value::Map(all)) = section_of(tree, key, Value::Map(Vec::new())) else {
        return;
    };

    let kind = key.text.trim_end_matches('s');
    for (name, entry) in entries {
        let id = (key.text.clone(), name.text.clone());
        if let Some(first) = defined.get(&id) {
            diagnostics
                .error(
                    &name.place,
                    format!("{kind} `{}` is already defined at {first}", name.text),
                )
                .help(format!(
                    "rename or remove one of them; an included file cannot override a {kind}"
                ));
        } else {
            defined.insert(id, name.place.clone());
            all.push((name, entry));
        }
    }
}

fn add_workflows(tree: &mut Node, key: &Key, section: Node, diagnostics: &mut Diagnostics) {
    let workflows = match section.value {
        Value::List(workflows) => workflows,
        Value::Map(_) => vec![section],
        Value::Null => return,
        _ => {
            diagnostics
                .error(
                    &section.place,
                    format!("expected a list, found {}", section.shown()),
                )
                .help("write `workflows: [{file: workflows/NAME.yaml}]`");
            return;
        }
    };

    let place = tree
        .get(&key.text)
        .map_or(&key.place, |own| &own.place)
        .clone();
    let Some(all) = section_of(tree, key, Value::List(Vec::new())) else {
        return;
    };

    // A single entry may be written without a list around it.
    if matches!(all, Value::Map(_)) {
        *all = Value::List(vec![Node {
            place,
            value: std::mem::replace(all, Value::Null),
        }]);
    }

    if let Value::List(all) = all {
        all.extend(workflows);
    }
}

/// A section of the main file, which is set to `empty` if it is missing or has no value.
fn section_of<'t>(tree: &'t mut Node, key: &Key, empty: Value) -> Option<&'t mut Value> {
    let Value::Map(sections) = &mut tree.value else {
        return None;
    };

    if sections.iter().all(|(known, _)| known.text != key.text) {
        sections.push((
            key.clone(),
            Node {
                place: key.place.clone(),
                value: Value::Null,
            },
        ));
    }

    let (_, section) = sections
        .iter_mut()
        .find(|(known, _)| known.text == key.text)?;
    if section.value == Value::Null {
        section.value = empty;
    }

    Some(&mut section.value)
}

fn refuse_key(key: &Key, main: &str, diagnostics: &mut Diagnostics) {
    let name = key.text.as_str();
    if keys_of::<spec::File>().contains(&name) {
        diagnostics
            .error(
                &key.place,
                format!("`{name}` belongs in the main configuration file, {main}"),
            )
            .help(ONLY_THESE);
        return;
    }

    let help = match nearest(name, INCLUDED_KEYS) {
        Some(near) => format!("did you mean `{near}`?"),
        None => format!("{ONLY_THESE}; a service goes under `services:`"),
    };
    diagnostics
        .error(&key.place, format!("unknown key `{name}`"))
        .help(help);
}
