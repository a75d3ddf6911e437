//! Rewrites zone files: gdnsd's extensions become standard syntax, and dynamic records become
//! services. All other lines are unchanged.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use pointsman_base::{SourceSpan, SourceText};
use pointsman_wire::{Name, seconds};

use super::error::{Read, invalid};
use super::files::Files;
use super::options::Ttls;
use super::services::Services;
use super::target::Target;

/// How deep files may include each other.
const DEPTH_MAX: usize = 8;
/// Octets in one string of a TXT record (RFC 1035 §3.3).
const TEXT_MAX: usize = 255;

/// Rewrites all zones of a configuration.
pub struct Zones<'c> {
    pub files: &'c dyn Files,
    /// The directory of the zone files.
    pub home: &'c Path,
    pub ttls: &'c Ttls,
    /// The new files, by their paths below the directory of zone files.
    pub texts: BTreeMap<PathBuf, Vec<u8>>,
}

/// A record or a directive: a line, or several in parentheses.
struct Entry {
    /// From the start of its first line to the end of its last one.
    range: Range<usize>,
    /// Whether it begins with a blank, and so has the owner of the record before.
    is_indented: bool,
    tokens: Vec<Range<usize>>,
}

/// State of one file while it is read.
struct Scope {
    source: Arc<SourceText>,
    path: PathBuf,
    apex: Name,
    /// The origin that the file began with: `@F`.
    first_origin: Name,
    origin: Name,
    owner: Option<Name>,
    /// The line that named the owner was removed, so the next record must name the owner.
    owner_is_gone: bool,
    ttl: u32,
    /// Whether the file has a `$TTL` directive.
    states_ttl: bool,
    edits: Vec<(Range<usize>, String)>,
}

impl Zones<'_> {
    /// Rewrites the file of a zone. Returns its apex.
    pub fn zone(&mut self, path: &Path, services: &mut Services<'_>) -> Read<Name> {
        let file = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        let source = self.read(path, None)?;
        let name = if file == "ROOT_ZONE" {
            ".".to_owned()
        } else {
            file.replace('@', "/")
        };
        let apex = match Name::parse(&name) {
            Ok(apex) => apex,
            Err(why) => {
                let message = format!("the file name is not a valid zone name: {why}");
                return invalid(
                    &SourceSpan::whole(&source),
                    message,
                    "name the file like its zone",
                );
            }
        };

        let (mut text, _) = self.file(
            source,
            path,
            &apex,
            apex.clone(),
            self.ttls.default,
            0,
            services,
        )?;

        // Without `$TTL` each record has gdnsd's default, and not the TTL of the record before.
        text.splice(0..0, format!("$TTL {}\n", self.ttls.default).into_bytes());
        self.texts.insert(PathBuf::from(file), text);
        Ok(apex)
    }

    fn read(&self, path: &Path, from: Option<&SourceSpan>) -> Read<Arc<SourceText>> {
        self.files.read(path).or_else(|why| {
            let nowhere = SourceSpan::whole(&SourceText::new(path.display().to_string(), ""));
            let message = format!("cannot read {}: {why}", path.display());
            invalid(
                from.unwrap_or(&nowhere),
                message,
                "put the file there, or correct its path",
            )
        })
    }

    /// Returns the new text, and whether it has a `$TTL`. In Pointsman, unlike gdnsd, a `$TTL`
    /// stays in effect after the end of an included file.
    #[allow(
        clippy::too_many_arguments,
        reason = "an included file inherits the state of its parent"
    )]
    fn file(
        &mut self,
        source: Arc<SourceText>,
        path: &Path,
        apex: &Name,
        origin: Name,
        ttl: u32,
        depth: usize,
        services: &mut Services<'_>,
    ) -> Read<(Vec<u8>, bool)> {
        let mut scope = Scope {
            path: path.to_owned(),
            apex: apex.clone(),
            first_origin: origin.clone(),
            origin,
            owner: None,
            owner_is_gone: false,
            ttl,
            states_ttl: false,
            edits: Vec::new(),
            source: Arc::clone(&source),
        };
        for entry in entries(source.octets()) {
            let first = scope.token(&entry, 0).to_ascii_uppercase();
            match first.as_str() {
                "$TTL" if !entry.is_indented => scope.default_ttl(&entry, self.ttls)?,
                "$ORIGIN" if !entry.is_indented => {
                    scope.restate(&entry, 1);
                    scope.origin = scope.name(&entry, 1)?;
                }
                "$INCLUDE" if !entry.is_indented => {
                    self.include(&mut scope, &entry, depth, services)?;
                }
                _ => scope.record(&entry, self.ttls, services)?,
            }
        }

        scope
            .edits
            .sort_by_key(|(range, _)| (range.start, range.end));
        let mut text = Vec::with_capacity(source.octets().len());
        let mut at = 0;
        for (range, new) in scope.edits {
            text.extend_from_slice(&source.octets()[at..range.start]);
            text.extend_from_slice(new.as_bytes());
            at = range.end;
        }

        text.extend_from_slice(&source.octets()[at..]);
        Ok((text, scope.states_ttl))
    }

    fn include(
        &mut self,
        scope: &mut Scope,
        entry: &Entry,
        depth: usize,
        services: &mut Services<'_>,
    ) -> Read<()> {
        let place = scope.place(entry, 1);
        if depth == DEPTH_MAX {
            return invalid(
                &place,
                "includes are nested too deeply",
                "check whether a file includes itself",
            );
        }

        let path = scope
            .path
            .parent()
            .unwrap_or(Path::new(""))
            .join(scope.token(entry, 1).trim_matches('"'));
        let source = self.read(&path, Some(&place))?;
        let origin = if entry.tokens.len() > 2 {
            scope.name(entry, 2)?
        } else {
            scope.origin.clone()
        };
        let (text, states_ttl) = self.file(
            source,
            &path,
            &scope.apex.clone(),
            origin,
            scope.ttl,
            depth + 1,
            services,
        )?;
        let new = self.keep(&path, text);
        scope.edit(entry.tokens[1].clone(), format!("\"{}\"", new.display()));
        if entry.tokens.len() > 2 {
            scope.restate(entry, 2);
        }

        if states_ttl {
            scope.edit(
                entry.range.end..entry.range.end,
                format!("\n$TTL {}", scope.ttl),
            );
        }

        Ok(())
    }

    /// Stores an included file under its own path, with a numeric suffix if that path already has
    /// different text. The text can differ because `@Z` expands differently in each zone.
    fn keep(&mut self, path: &Path, text: Vec<u8>) -> PathBuf {
        let inside = path
            .strip_prefix(self.home)
            .ok()
            .filter(|path| !path.to_string_lossy().contains(".."));
        let own = inside.map_or_else(
            || Path::new("included").join(path.file_name().unwrap_or_default()),
            Path::to_owned,
        );
        let mut free = own.clone();
        let mut number = 1;
        while self.texts.get(&free).is_some_and(|other| *other != text) {
            number += 1;
            free = own.with_file_name(format!(
                "{}.{number}",
                own.file_name().unwrap_or_default().to_string_lossy()
            ));
        }

        self.texts.insert(free.clone(), text);
        free
    }
}

impl Scope {
    fn place(&self, entry: &Entry, token: usize) -> SourceSpan {
        SourceSpan::new(
            &self.source,
            entry.tokens.get(token).unwrap_or(&entry.range).clone(),
        )
    }

    /// A token of an entry, or an empty one.
    fn token(&self, entry: &Entry, token: usize) -> String {
        entry.tokens.get(token).map_or(String::new(), |range| {
            self.source.text()[range.clone()].to_owned()
        })
    }

    fn edit(&mut self, range: Range<usize>, new: String) {
        self.edits.push((range, new));
    }

    /// The absolute name that a token stands for.
    fn absolute(&self, token: &str) -> String {
        let below = |token: &str, origin: &Name| {
            if origin.is_root() {
                format!("{token}.")
            } else {
                format!("{token}.{origin}")
            }
        };

        let special = |token: &str, end: &str, origin: &Name| match token.strip_suffix(end)? {
            "" => Some(origin.to_string()),
            before => Some(below(before.strip_suffix('.')?, origin)),
        };
        match token {
            "@" => self.origin.to_string(),
            _ if token.ends_with('.') && !token.ends_with("\\.") => token.to_owned(),
            _ => special(token, "@Z", &self.apex)
                .or_else(|| special(token, "@F", &self.first_origin))
                .unwrap_or_else(|| below(token, &self.origin)),
        }
    }

    fn name(&self, entry: &Entry, token: usize) -> Read<Name> {
        let text = self.token(entry, token);
        Name::parse(&self.absolute(&text)).or_else(|why| {
            invalid(
                &self.place(entry, token),
                format!("`{text}` is not a name: {why}"),
                "correct it first",
            )
        })
    }

    /// Writes a name with `@Z` or `@F` in full.
    fn restate(&mut self, entry: &Entry, token: usize) {
        let text = self.token(entry, token);
        let is_special = |end: &str| text == end || text.ends_with(&format!(".{end}"));
        if is_special("@Z") || is_special("@F") {
            self.edit(entry.tokens[token].clone(), self.absolute(&text));
        }
    }

    /// Clamps a number of seconds to the limits, and returns the result.
    fn clamp(&mut self, entry: &Entry, token: usize, min: u32, max: u32) -> Read<u32> {
        let text = self.token(entry, token);
        let Some(written) = seconds(text.as_bytes()) else {
            return invalid(
                &self.place(entry, token),
                format!("`{text}` is not a TTL"),
                "write seconds",
            );
        };

        let within = written.clamp(min, max);
        if within != written {
            self.edit(entry.tokens[token].clone(), within.to_string());
        }

        Ok(within)
    }

    fn default_ttl(&mut self, entry: &Entry, ttls: &Ttls) -> Read<()> {
        self.ttl = self.clamp(entry, 1, ttls.min, ttls.max)?;
        self.states_ttl = true;
        Ok(())
    }

    fn record(&mut self, entry: &Entry, ttls: &Ttls, services: &mut Services<'_>) -> Read<()> {
        let mut at = 0;
        if !entry.is_indented {
            self.restate(entry, 0);
            self.owner = Some(self.name(entry, 0)?);
            self.owner_is_gone = false;
            at = 1;
        }

        let Some(owner) = self.owner.clone() else {
            return invalid(
                &self.place(entry, 0),
                "this record has no owner name",
                "begin the line with a name",
            );
        };

        let mut ttl = None;
        let rtype = loop {
            let token = self.token(entry, at);
            match token.as_bytes().first() {
                Some(octet) if octet.is_ascii_digit() => ttl = Some(at),
                _ if token.eq_ignore_ascii_case("IN") => {}
                _ => break token.to_ascii_uppercase(),
            }
            at += 1;
        };

        if ["DYNA", "DYNC"].contains(&rtype.as_str()) {
            return self.dynamic(entry, at, ttl, &owner, ttls, services);
        }

        if !owner.is_at_or_under(&self.apex) {
            self.comment_out(
                entry,
                "; left out: resolvers ignore glue from outside the zone\n",
            );
            return Ok(());
        }

        if let Some(ttl) = ttl {
            self.clamp(entry, ttl, ttls.min, ttls.max)?;
        }

        if rtype == "SOA" && entry.tokens.len() > at + 7 {
            self.clamp(entry, at + 7, ttls.min, ttls.max_ncache)?;
            // gdnsd serves the lowest 32 bits.
            if let Ok(serial @ 0x1_0000_0000..) = self.token(entry, at + 3).parse::<u64>() {
                self.edit(entry.tokens[at + 3].clone(), (serial as u32).to_string());
            }
        }

        for token in at + 1..entry.tokens.len() {
            if rtype == "TXT" {
                self.split_text(entry.tokens[token].clone());
            } else {
                self.restate(entry, token);
            }
        }

        if std::mem::take(&mut self.owner_is_gone) {
            self.edit(entry.range.start..entry.range.start, owner.to_string());
        }

        Ok(())
    }

    /// Cuts a text into strings of at most 255 octets, as gdnsd does.
    fn split_text(&mut self, token: Range<usize>) {
        let source = Arc::clone(&self.source);
        let is_quoted = source.octets()[token.start] == b'"';
        let mut at = token.start + usize::from(is_quoted);
        let end = token.end - usize::from(is_quoted);
        for count in 0_usize.. {
            if at >= end {
                break;
            }
            if count > 0 && count % TEXT_MAX == 0 {
                self.edit(at..at, if is_quoted { "\" \"" } else { " " }.to_owned());
            }

            at += match source.octets()[at..end] {
                [b'\\', b'0'..=b'9', ..] => 4,
                [b'\\', ..] => 2,
                _ => 1,
            };
        }
    }

    /// Turns a record into a comment, below the lines of `note`.
    fn comment_out(&mut self, entry: &Entry, note: &str) {
        let lines = self.source.text()[entry.range.clone()].replace('\n', "\n; ");

        // Discard the other edits of this record.
        while self
            .edits
            .pop_if(|(range, _)| range.start >= entry.range.start)
            .is_some()
        {}

        self.edit(entry.range.clone(), format!("{note}; {lines}"));
        self.owner_is_gone = true;
    }

    /// Comments out a dynamic record, or replaces it with its constant answer. `at` is the index of
    /// its type.
    fn dynamic(
        &mut self,
        entry: &Entry,
        at: usize,
        ttl: Option<usize>,
        owner: &Name,
        ttls: &Ttls,
        services: &mut Services<'_>,
    ) -> Read<()> {
        let place = self.place(entry, at + 1);
        let text = self.token(entry, at + 1);
        let (plugin, resource) = text.split_once('!').unwrap_or((&text, ""));
        let written = ttl.map(|ttl| self.token(entry, ttl));
        let (max, min) = match written
            .as_deref()
            .map(|text| text.split_once('/').unwrap_or((text, "")))
        {
            None => (Some(self.ttl), None),
            Some((max, "")) => (seconds(max.as_bytes()), None),
            Some((max, min)) => (
                seconds(max.as_bytes()),
                Some(seconds(min.as_bytes()).unwrap_or(u32::MAX)),
            ),
        };

        let (Some(max), false) = (max, min.is_some_and(|min| Some(min) > max)) else {
            return invalid(
                &self.place(entry, ttl.unwrap_or(at)),
                "this is not `MAX/MIN` in seconds",
                "write it like 60/5",
            );
        };

        let clamp = |ttl: u32| ttl.clamp(ttls.min, ttls.max);
        let min = clamp(min.unwrap_or(max / 2));
        let max = clamp(max);
        if let Some(targets) = services.resources.fixed(plugin, resource, &place)? {
            self.fixed(entry, at, ttl.map(|ttl| (ttl, max)), owner, &targets);
            return Ok(());
        }

        let added = services.add(owner, (plugin, resource), (max, min), &place)?;
        self.comment_out(
            entry,
            &added
                .err()
                .map(|why| format!("; left out: {why}\n"))
                .unwrap_or_default(),
        );
        Ok(())
    }

    /// Replaces a dynamic record with its constant answer. `ttl` is the index of its TTL and the
    /// maximum TTL.
    fn fixed(
        &mut self,
        entry: &Entry,
        at: usize,
        ttl: Option<(usize, u32)>,
        owner: &Name,
        targets: &[Target],
    ) {
        let record = |target: &Target| match target {
            Target::Address(address) if address.is_ipv4() => format!("A {address}"),
            Target::Address(address) => format!("AAAA {address}"),
            Target::Name(name) => format!("CNAME {name}"),
        };
        if std::mem::take(&mut self.owner_is_gone) {
            self.edit(entry.range.start..entry.range.start, owner.to_string());
        }
        if let Some((token, max)) = ttl {
            self.edit(entry.tokens[token].clone(), max.to_string());
        }

        let further = targets[1..].iter().map(|target| {
            let ttl = ttl.map_or(String::new(), |(_, max)| format!("{max} "));
            format!("\n{owner} {ttl}{}", record(target))
        });
        let end = entry.tokens.get(at + 1).unwrap_or(&entry.tokens[at]).end;
        self.edit(entry.tokens[at].start..end, record(&targets[0]));
        self.edit(entry.range.end..entry.range.end, further.collect());
    }
}

/// Cuts a zone file into its records and directives.
fn entries(text: &[u8]) -> Vec<Entry> {
    let mut entries = Vec::new();
    let mut at = 0;
    while at < text.len() {
        let start = at;
        let mut tokens = Vec::new();
        let mut depth = 0u32;
        while let Some(octet) = text.get(at) {
            match octet {
                b'\n' if depth == 0 => break,
                b';' => {
                    at += text[at..]
                        .iter()
                        .position(|octet| *octet == b'\n')
                        .unwrap_or(text.len() - at);
                }
                b'(' | b')' => {
                    depth = if *octet == b'(' {
                        depth + 1
                    } else {
                        depth.saturating_sub(1)
                    };
                    at += 1;
                }
                octet if octet.is_ascii_whitespace() => at += 1,
                _ => {
                    let end = token_end(text, at);
                    tokens.push(at..end);
                    at = end;
                }
            }
        }

        if !tokens.is_empty() {
            entries.push(Entry {
                range: start..at,
                is_indented: text[start].is_ascii_whitespace(),
                tokens,
            });
        }

        at += 1;
    }

    entries
}

/// Where the token ends that begins at `at`.
fn token_end(text: &[u8], mut at: usize) -> usize {
    let is_quoted = text[at] == b'"';
    at += usize::from(is_quoted);
    while let Some(octet) = text.get(at) {
        match octet {
            b'\\' => at += 1,
            b'"' if is_quoted => return at + 1,
            b'(' | b')' | b';' if !is_quoted => break,
            octet if !is_quoted && octet.is_ascii_whitespace() => break,
            _ => {}
        }
        at += 1;
    }

    at.min(text.len())
}
