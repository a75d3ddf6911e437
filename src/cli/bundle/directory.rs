//! Reads the operator's directory, and selects the files of each host.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use pointsman_base::{Diagnostics, SecretRef, SourceText};
use pointsman_bundle::{
    FileReader, HostPlan, Mention, ServerPart, files_of_host, mentions, self_hosted_database,
    without_secrets,
};
use pointsman_config::{Config, Reached, literal_secrets, yaml};
use pointsman_decide::Setup;
use pointsman_io::OtherPassword;
use pointsman_scaffold::{
    AGENT_CERTIFICATE, AGENT_KEY, CONFIGURATION, MONITOR_PASSWORD, REJOIN_PASSWORD,
};
use pointsman_sys::{self as sys, ConfigFile, ConfigFiles};

use super::tokens;
use crate::cli::args::CONFIG;
use crate::cli::exit::Exit;
use crate::cli::text::complain;

/// A file for a bundle.
pub(super) struct HostFile {
    pub content: Vec<u8>,
    pub reader: FileReader,
    pub is_executable: bool,
}

pub(super) struct OperatorDirectory {
    pub path: PathBuf,
    /// The configuration as each site reads it.
    pub sites: Vec<Arc<Setup>>,
    /// The main file and the included ones.
    configuration: BTreeMap<String, Arc<SourceText>>,
    /// The other files that a reload reads, such as zones and workflows.
    public: BTreeSet<String>,
    /// The values that name a file of the directory.
    mentions: Vec<Mention>,
    pub included_directories: Vec<String>,
    /// Those of the first site. The others have mostly the same.
    pub warnings: Diagnostics,
}

impl OperatorDirectory {
    /// `path` must be absolute.
    pub fn read(path: &Path) -> Result<Self, Exit> {
        let main = path.join(CONFIGURATION);
        let file = ConfigFile::read(&main)?;
        let mut sites = Vec::new();
        let mut warnings = None;
        for site in &file.sites().listed {
            let (setup, found) = file.check_elsewhere(site)?;
            sites.push(setup);
            warnings.get_or_insert(found);
        }
        if sites.is_empty() {
            sites.push(file.analyse(None)?);
        }

        let mut directory = Self {
            path: path.to_owned(),
            sites,
            configuration: BTreeMap::new(),
            public: BTreeSet::new(),
            mentions: Vec::new(),
            included_directories: Vec::new(),
            warnings: warnings.unwrap_or_default(),
        };
        sys::name_site(directory.config().site.name.clone());
        let read = ConfigFiles::find(&main).all();
        directory.public = read.iter().filter_map(|it| directory.name_of(it)).collect();

        directory.create_tokens().map_err(Exit::Missing)?;
        directory.find_mentions().map_err(Exit::No)?;
        directory.ensure_secrets().map_err(Exit::Missing)?;
        Ok(directory)
    }

    pub fn config(&self) -> &Config {
        &self.sites[0].config
    }

    /// The path below the directory, which becomes /etc/pointsman on the hosts; `None` for a file
    /// elsewhere, which the operator puts on the hosts.
    pub fn name_of(&self, path: &Path) -> Option<String> {
        let installed = Path::new(CONFIG).parent()?;
        let below = path.strip_prefix(&self.path);
        let below = below.or_else(|_| path.strip_prefix(installed)).ok()?;

        let mut parts = Vec::new();
        for component in below.components() {
            match component {
                Component::ParentDir => drop(parts.pop()?),
                Component::Normal(part) => parts.push(part.to_str()?),
                _ => {}
            }
        }
        Some(parts.join("/"))
    }

    fn find_mentions(&mut self) -> Result<(), String> {
        let setup = Arc::clone(&self.sites[0]);
        for source in setup.sources.texts.values() {
            let path = self.path.join(source.name());
            let is_yaml = path
                .extension()
                .is_some_and(|it| it == "yaml" || it == "yml");
            let is_workflow = setup.config.workflows.iter().any(|it| it.file == path);
            let Some(tree) = (is_yaml || is_workflow)
                .then(|| yaml::parse(source).ok())
                .flatten()
            else {
                continue;
            };

            if let Some(name) = self.name_of(&path)
                && !is_workflow
            {
                self.configuration.insert(name, Arc::clone(source));
            }
            for mention in mentions(&tree, is_workflow) {
                self.add_mention(&mention, &path)?;
            }
        }
        Ok(())
    }

    /// A relative path starts at the main file, or at the file that has it.
    fn add_mention(&mut self, mention: &Mention, source: &Path) -> Result<(), String> {
        for path in [
            self.path.join(&mention.file),
            source.with_file_name("").join(&mention.file),
        ] {
            match self.name_of(&path) {
                Some(file) if self.has(&file) => self.mentions.push(Mention {
                    file,
                    ..mention.clone()
                }),
                Some(name) if mention.keys == ["include"] && self.path.join(&name).is_dir() => {
                    self.included_directories.push(name);
                }
                None if Path::new(&mention.file).is_relative() && path.is_file() => {
                    return Err(format!(
                        "{} names {}, which is outside {}: move that file into the directory, or \
                         give its absolute path on the hosts",
                        source.display(),
                        mention.file,
                        self.path.display()
                    ));
                }
                _ => {}
            }
        }
        self.included_directories.dedup();
        Ok(())
    }

    /// The secret files of the configuration that belong in the directory.
    pub fn secrets(&self) -> BTreeSet<String> {
        let secrets = self.sites.iter().flat_map(|setup| &setup.config.secrets);
        let names = secrets.filter_map(|secret| match secret {
            SecretRef::File(path) => self.name_of(path),
            SecretRef::Env(_) | SecretRef::Credential(_) => None,
        });
        names.collect()
    }

    /// Only for the agents that `install` sets up. Any other agent has a token already.
    fn create_tokens(&self) -> Result<(), String> {
        let config = self.config();
        let mut prefixes = Vec::new();
        for (id, cluster) in config.clusters.iter() {
            if self_hosted_database(&cluster.kind).is_some() {
                prefixes.push(format!("{}-", config.clusters.name(id)));
            }
        }

        let mut tokens = BTreeSet::new();
        for (name, agent) in &config.agents {
            if let Reached::Http {
                token: SecretRef::File(path),
                ..
            } = &agent.reached
                && prefixes.iter().any(|it| name.starts_with(it))
            {
                tokens.extend(self.name_of(path));
            }
        }

        let mut missing = self.secrets();
        missing.retain(|name| !self.has(name));
        if missing.is_empty() || !missing.is_subset(&tokens) {
            return Ok(());
        }
        tokens::create_if_new(&self.path, &missing)
    }

    /// A host would lose a secret that its new bundle lacks.
    fn ensure_secrets(&self) -> Result<(), String> {
        match self.secrets().into_iter().find(|name| !self.has(name)) {
            Some(name) => Err(format!(
                "the configuration names the secret {name}, which is not in {}: restore or create \
                 that file",
                self.path.display()
            )),
            None => Ok(()),
        }
    }

    /// Warns of passwords with which the hosts could not log in.
    pub fn warn_of_unusable_passwords(&self) {
        let announced = |name: &str| format!("{name}{}", OtherPassword::Next.suffix());
        for name in self
            .secrets()
            .into_iter()
            .chain([REJOIN_PASSWORD.to_owned()])
            .flat_map(|it| [announced(&it), it])
        {
            if fs::read(self.path.join(&name)).is_ok_and(|it| it.trim_ascii().is_empty()) {
                complain(&format!(
                    "warning: the secret {name} is empty. Write it, and repeat this command"
                ));
            }
        }
    }

    fn has(&self, name: &str) -> bool {
        self.path.join(name).is_file()
    }

    /// The files of a host. `issued`: certificates and keys that replace those in the directory.
    pub fn files_of(
        &self,
        host: &HostPlan,
        issued: BTreeMap<String, (String, FileReader)>,
    ) -> Result<BTreeMap<String, HostFile>, String> {
        let has_identity = |server: &ServerPart| {
            let [certificate, _] = server.guard_identity();
            issued.contains_key(&certificate) || self.has(&certificate)
        };
        let mut readers = files_of_host(host, self.config(), &self.mentions, has_identity);
        for (name, reader) in self.unnamed_files(host) {
            readers.entry(name).or_insert(reader);
        }
        for (name, reader) in readers.clone() {
            readers.insert(name + OtherPassword::Next.suffix(), reader);
        }
        if host.site.is_some() {
            let each = self.public.iter();
            readers.extend(each.map(|name| (name.clone(), self.reader_at_site(host, name))));
        }

        if host.is_witness {
            self.warn_of_written_secrets(host);
        }

        let mut files = BTreeMap::new();
        for (name, reader) in readers {
            if self.has(&name) && !issued.contains_key(&name) {
                files.insert(name.clone(), self.file(&name, reader)?);
            }
        }

        let text_file = |text: String, reader| HostFile {
            content: text.into_bytes(),
            reader,
            is_executable: false,
        };
        files.extend(
            issued
                .into_iter()
                .map(|(name, (text, reader))| (name, text_file(text, reader))),
        );
        if host.site.is_none() {
            let reader = if host.has_database_services() {
                FileReader::Everyone
            } else {
                FileReader::Installer
            };
            for (name, source) in &self.configuration {
                files.insert(name.clone(), text_file(without_secrets(source), reader));
            }
        }
        Ok(files)
    }

    fn warn_of_written_secrets(&self, witness: &HostPlan) {
        for source in self.sites[0].sources.texts.values() {
            let secrets = literal_secrets(source);
            let Some(secret) = secrets.iter().find(|it| !it.is_in_comment) else {
                continue;
            };

            let line = 1 + source.text()[..secret.range.start].matches('\n').count();
            complain(&format!(
                "warning: {}:{line} has a secret, so the witness {} gets it too. Move it to a file \
                 of its own, and write `{{file: NAME}}` there",
                source.name(),
                witness.name
            ));
        }
    }

    /// Sites compare their configurations, so each gets the secrets that are written in them.
    fn reader_at_site(&self, host: &HostPlan, name: &str) -> FileReader {
        let mut sources = self.sites[0].sources.texts.values();
        let source = sources.find(|it| self.name_of(Path::new(it.name())).as_deref() == Some(name));
        if source.is_none_or(|it| literal_secrets(it).is_empty()) {
            FileReader::Everyone
        } else if host.has_database_services() {
            FileReader::DaemonAndDatabase
        } else {
            FileReader::Daemon
        }
    }

    /// The files that agents and guards use, although the configuration does not name them.
    fn unnamed_files(&self, host: &HostPlan) -> Vec<(String, FileReader)> {
        let mut files = Vec::new();
        for server in &host.servers {
            if server.agent.is_some() {
                let identity = [AGENT_CERTIFICATE, AGENT_KEY];
                files.extend(identity.map(|name| (name.to_owned(), FileReader::Database)));
                files.push((REJOIN_PASSWORD.to_owned(), FileReader::Root));
            }
            if let Some(guard) = &server.guard {
                let names = server
                    .guard_identity()
                    .into_iter()
                    .chain(guard.ask_ca.clone());
                files.extend(names.map(|name| (name, FileReader::Database)));
            }
        }

        // Any server may be the writer, on which the users are created.
        if !host.servers.is_empty() {
            let passwords = [REJOIN_PASSWORD, MONITOR_PASSWORD];
            files.extend(passwords.map(|name| (name.to_owned(), FileReader::Installer)));
        }
        files
    }

    fn file(&self, name: &str, reader: FileReader) -> Result<HostFile, String> {
        let path = self.path.join(name);
        let unreadable = |why| format!("cannot read {}: {why}", path.display());
        let content = fs::read(&path).map_err(unreadable)?;
        let mode = path.metadata().map_err(unreadable)?.permissions().mode();

        let is_certificate = std::str::from_utf8(&content).is_ok_and(|text| {
            text.trim_start().starts_with("-----BEGIN CERTIFICATE") && !text.contains("PRIVATE KEY")
        });
        let is_public = is_certificate && reader != FileReader::Installer;
        Ok(HostFile {
            content,
            reader: if is_public {
                FileReader::Everyone
            } else {
                reader
            },
            is_executable: mode & 0o100 != 0,
        })
    }
}
