//! Turns entries into records: directives, owners, TTLs, classes, types (RFC 1035 §5.1, RFC 2308
//! §4).

use std::path::{Component, Path};
use std::sync::Arc;

use pointsman_base::{SourceSpan, SourceText, nearest};
use pointsman_wire::{
    Class, Name, NameError, RecordType, ShowName, Word, WordKind, Words, append_name,
    is_at_or_under, parse_rdata, seconds,
};

use super::characters::{MisleadingCharacter, replace_lookalikes};
use super::generate::{Range, fill};
use super::group::ZoneBuilder;
use super::hints;
use super::lex::Lexer;
use super::notes::ZoneFindings;

/// Provides the file that `$INCLUDE` names, a path below the zone's directory.
///
/// # Errors
/// A message that says why the file cannot be read.
pub type Include<'i> = dyn FnMut(&Path) -> Result<Arc<SourceText>, String> + 'i;

/// How many levels deep files may include files.
const INCLUDE_DEPTH_MAX: usize = 8;
/// Maximum number of files in a zone.
const FILES_MAX: usize = u16::MAX as usize;
/// Longest file in octets: places in it are stored in 32 bits.
const FILE_OCTETS_MAX: usize = u32::MAX as usize;
/// Longest line in octets. No record needs half of it: its data has 65 535 octets at most.
const LINE_OCTETS_MAX: usize = 1 << 20;
/// Highest TTL in seconds (RFC 2181 §8).
const TTL_MAX: u32 = i32::MAX as u32;

/// Reads a zone's file and the files that it includes.
pub(super) struct Reader<'i> {
    pub(super) builder: ZoneBuilder,
    pub(super) notes: ZoneFindings,
    include: &'i mut Include<'i>,
    /// The files that are being read, the outermost first.
    open: Vec<Arc<SourceText>>,
    /// The TTL from `$TTL`.
    default_ttl: Option<u32>,
    /// The TTL that was stated last (RFC 1035 §5.1: "omitted … default to the last explicitly
    /// stated").
    last_ttl: Option<u32>,
}

/// An error in an entry, with an optional hint. It is reported at the last word read.
struct EntryError {
    message: String,
    help: Option<String>,
}

impl From<String> for EntryError {
    fn from(message: String) -> Self {
        Self {
            message,
            help: None,
        }
    }
}

fn error_with_hint<T>(
    message: impl Into<String>,
    help: impl Into<String>,
) -> Result<T, EntryError> {
    Err(EntryError {
        message: message.into(),
        help: Some(help.into()),
    })
}

const DIRECTIVES: [&str; 4] = ["$ORIGIN", "$TTL", "$INCLUDE", "$GENERATE"];

/// State that belongs to one file while it is read.
struct Scope {
    file: u16,
    /// The name that relative names are relative to.
    origin: Vec<u8>,
    /// The owner of the previous record, if there was one.
    owner: Option<u32>,
}

impl<'i> Reader<'i> {
    pub(super) fn new(apex: &Name, include: &'i mut Include<'i>) -> Self {
        Self {
            builder: ZoneBuilder::new(apex),
            notes: ZoneFindings::default(),
            include,
            open: Vec::new(),
            default_ttl: None,
            last_ttl: None,
        }
    }

    /// Reads a file to its end.
    pub(super) fn file(&mut self, source: &Arc<SourceText>, origin: Vec<u8>) {
        if let Some(at) = source.longer_line(LINE_OCTETS_MAX) {
            let line = source.line(at);
            let (what, help) = if line.contains('\0') {
                (
                    "is full of NULs",
                    "the file was not written completely, for example because of a power cut: \
                     restore it from a backup",
                )
            } else {
                (
                    "is longer than 1 MiB",
                    "split a long record over several lines in parentheses",
                )
            };

            self.notes.error(
                &SourceSpan::new(source, at..at),
                format!("this line {what}"),
                Some(help.to_owned()),
            );
            return;
        }

        if source.text().len() > FILE_OCTETS_MAX || self.builder.files.len() >= FILES_MAX {
            let place = SourceSpan::whole(source);
            self.notes.error(
                &place,
                "the zone is too big: a file has at most 4 GiB, a zone 65535 files",
                None,
            );
            return;
        }

        self.builder.start_file(source);
        let file = (self.builder.files.len() - 1) as u16;
        self.open.push(Arc::clone(source));
        let mut scope = Scope {
            file,
            origin,
            owner: None,
        };
        let (text, lookalikes) = replace_lookalikes(source.octets());
        for MisleadingCharacter {
            at,
            len,
            message,
            help,
        } in lookalikes
        {
            self.notes.warn(
                &SourceSpan::new(source, at..at + len),
                message,
                Some(help.to_owned()),
            );
        }

        for (line, policy) in hints::routed_records(source.text()) {
            let message = format!(
                "Route 53 chooses this record by a {policy} policy, but here it is always answered"
            );
            self.notes.warn(
                &SourceSpan::new(source, line),
                message,
                Some(hints::USE_A_SERVICE.to_owned()),
            );
        }

        let mut lexer = Lexer::new(&text);
        while let Some(blank) = lexer.next_entry() {
            if let Err(EntryError { message, help }) = self.entry(&mut lexer, blank, &mut scope) {
                self.notes
                    .error(&SourceSpan::new(source, lexer.last()), message, help);
            }
            if self.notes.is_at_error_limit() {
                break;
            }
        }

        self.open.pop();
    }

    fn entry(
        &mut self,
        lexer: &mut Lexer<'_>,
        blank: bool,
        scope: &mut Scope,
    ) -> Result<(), EntryError> {
        let Some(first) = lexer.next_word()? else {
            return Ok(());
        };

        let at = lexer.last().start as u32;
        if blank {
            if first.kind == WordKind::Plain && begins_no_data(first.text) {
                return error_with_hint(
                    format!(
                        "this line begins with a blank, so that `{}` is read as a record type",
                        first.shown()
                    ),
                    "start names and directives in the first column; a leading blank repeats the \
                     previous name",
                );
            }

            let owner = scope.owner.ok_or(
                "no owner: this is the first record, so it must start with a name".to_owned(),
            )?;
            return self.record(lexer, first, owner, at, scope);
        }

        if first.kind == WordKind::Plain && first.text.starts_with(b"$") {
            return self.directive(lexer, first, scope);
        }

        let owner = self.owner(first, scope);
        if owner.is_ok() {
            scope.owner = owner.as_ref().ok().copied();
        }

        let owner = owner?;
        let Some(next) = lexer.next_word()? else {
            return error_with_hint(
                "this line has a name but no record",
                "write `name TTL IN type data`; a leading blank repeats the previous owner",
            );
        };

        self.record(lexer, next, owner, at, scope)
    }

    /// Reads the owner and returns its number.
    fn owner(&mut self, word: Word<'_>, scope: &Scope) -> Result<u32, EntryError> {
        if word.kind != WordKind::Plain {
            return Err(format!("\"{}\" is quoted, but a name must not be", word.shown()).into());
        }

        // GoDaddy exports `_sip._tls.@` for `_sip._tls`.
        let text = match word.text.strip_suffix(b".@") {
            Some(relative) if !relative.is_empty() && !relative.ends_with(b"\\") => relative,
            _ => word.text,
        };

        let names = &mut self.builder.names;
        let start = names.len();
        if let Err(why) = append_name(text, &scope.origin, names) {
            names.truncate(start);
            return Err(bad_name(word, why));
        }

        let apex = self.builder.apex.as_wire();
        if !is_at_or_under(&names[start..], apex) {
            let shown = ShowName(&names[start..]).to_string();
            names.truncate(start);
            let apex = &self.builder.apex;
            return error_with_hint(
                format!("{shown} lies outside the zone {apex}"),
                "a name that ends in a dot is absolute",
            );
        }

        Ok(self.builder.intern(start)?)
    }

    /// Reads what follows the owner: TTL and class in any order, type, data.
    fn record(
        &mut self,
        lexer: &mut Lexer<'_>,
        first: Word<'_>,
        owner: u32,
        at: u32,
        scope: &Scope,
    ) -> Result<(), EntryError> {
        let mut ttl = None;
        let mut class = None;
        let mut word = first;
        let rtype = loop {
            if word.kind == WordKind::Plain {
                if hints::is_age(word.text) {
                    word = next(lexer, "a type")?;
                    continue;
                }

                if ttl.is_none() && word.text.first().is_some_and(u8::is_ascii_digit) {
                    ttl = Some(read_ttl(word)?);
                    word = next(lexer, "a type")?;
                    continue;
                }

                if class.is_none()
                    && let Some(read) = Class::parse(word.text)
                {
                    if read != Class::IN {
                        return Err(format!("class {read}: only IN is served").into());
                    }
                    class = Some(read);
                    word = next(lexer, "a type")?;
                    continue;
                }
            }
            break record_type(word)?;
        };

        if ttl.is_some() {
            self.last_ttl = ttl;
        }

        let known = |reader: &Self| ttl.or(reader.default_ttl).or(reader.last_ttl);
        if known(self).is_none() && rtype != RecordType::SOA {
            return error_with_hint(
                "no TTL is known for this record",
                "put a line `$TTL 300` before the first record",
            );
        }

        let data_at = self.builder.data.len();
        if let Err(why) = parse_rdata(rtype, lexer, &scope.origin, &mut self.builder.data) {
            self.builder.data.truncate(data_at);
            return Err(why.into());
        }

        if let (RecordType::TXT | RecordType::SPF | RecordType::CAA, Some(cut)) =
            (rtype, lexer.cut())
        {
            let this = &self.builder.files[usize::from(scope.file)];
            let message = "the text ends here: a `;` outside quotes begins a comment";
            self.notes.warn(
                &SourceSpan::new(this, cut..cut + 1),
                message,
                Some("put all of the text in quotes".into()),
            );
        }

        let mut owner = owner;
        if rtype == RecordType::SOA {
            let octets = self.builder.data[data_at..]
                .last_chunk()
                .copied()
                .unwrap_or_default();

            // If no TTL is stated anywhere, the last number of the SOA record applies, as in BIND
            // and NSD (RFC 1035 §3.3.13).
            self.last_ttl = self
                .last_ttl
                .or(self.default_ttl)
                .or(Some(u32::from_be_bytes(octets).min(TTL_MAX)));
            owner = self.apex_for(owner)?;
        }

        let ttl = known(self).unwrap_or_default();
        Ok(self
            .builder
            .push(owner, rtype, ttl, data_at, scope.file, at)?)
    }

    /// The owner of an SOA record. If the apex was written in full without its final dot, as
    /// Cloudflare does, this is the apex itself.
    fn apex_for(&mut self, owner: u32) -> Result<u32, EntryError> {
        let apex = self.builder.apex.as_wire().to_vec();
        let twice = [&apex[..apex.len() - 1], &apex].concat();
        if self.builder.owner(owner) != twice {
            return Ok(owner);
        }
        let start = self.builder.names.len();
        self.builder.names.extend_from_slice(&apex);
        Ok(self.builder.intern(start)?)
    }

    /// Reads `$GENERATE range name [TTL] [class] type data`.
    fn generate(&mut self, lexer: &mut Lexer<'_>, scope: &Scope) -> Result<(), EntryError> {
        let range = Range::parse(next(lexer, "a range")?.text)?;
        let place = lexer.last();
        let mut words = Vec::new();
        while let Some(word) = lexer.next_word()? {
            words.push(word);
        }

        let this = Arc::clone(&self.builder.files[usize::from(scope.file)]);
        let mut line = Vec::new();
        for number in range.numbers() {
            line.clear();
            for word in &words {
                let quote: &[u8] = if word.kind == WordKind::Quoted {
                    b"\""
                } else {
                    b""
                };
                line.extend_from_slice(quote);
                fill(word.text, number, &mut line)?;
                line.extend_from_slice(quote);
                line.push(b' ');
            }

            if let Err(EntryError { message, help }) =
                self.generated(&line, place.start as u32, scope)
            {
                let line = String::from_utf8_lossy(&line).trim().to_owned();
                self.notes.error(
                    &SourceSpan::new(&this, place),
                    format!("$GENERATE produces `{line}`: {message}"),
                    help,
                );
                break;
            }
        }

        Ok(())
    }

    fn generated(&mut self, line: &[u8], at: u32, scope: &Scope) -> Result<(), EntryError> {
        let mut lexer = Lexer::new(line);
        lexer.next_entry();
        let owner = next(&mut lexer, "a name")?;
        let owner = self.owner(owner, scope)?;
        let first = next(&mut lexer, "a type")?;
        self.record(&mut lexer, first, owner, at, scope)
    }

    fn directive(
        &mut self,
        lexer: &mut Lexer<'_>,
        word: Word<'_>,
        scope: &mut Scope,
    ) -> Result<(), EntryError> {
        match &*word.text.to_ascii_uppercase() {
            b"$ORIGIN" => {
                let word = next(lexer, "a name")?;
                scope.origin = relative_to(word, &scope.origin)?;
            }
            b"$TTL" => self.default_ttl = Some(read_ttl(next(lexer, "a TTL")?)?),
            b"$INCLUDE" => return self.include(lexer, scope),
            b"$GENERATE" => return self.generate(lexer, scope),
            _ => {
                let shown = word.shown();
                return Err(EntryError {
                    help: nearest(&shown, DIRECTIVES).map(|near| format!("did you mean {near}?")),
                    message: format!(
                        "{shown} is not a directive; there are $ORIGIN, $TTL, $INCLUDE and \
                         $GENERATE"
                    ),
                });
            }
        }
        nothing_left(lexer)
    }

    /// Reads `$INCLUDE file [origin]`. Origin and owner of the including file stay as they are.
    fn include(&mut self, lexer: &mut Lexer<'_>, scope: &Scope) -> Result<(), EntryError> {
        let word = next(lexer, "a file")?;
        let mut path = Vec::new();
        word.octets(&mut path)?;
        let path = String::from_utf8(path).map_err(|_| "this path is not UTF-8".to_owned())?;
        let path = Path::new(&path);
        let inside = path
            .components()
            .all(|part| matches!(part, Component::Normal(_) | Component::CurDir));
        if !inside || path.as_os_str().is_empty() {
            return error_with_hint(
                format!("`{}` may lead out of the zone's directory", path.display()),
                "name a file in the directory of the zone file, or below it, without `..`",
            );
        }

        if self.open.len() > INCLUDE_DEPTH_MAX {
            return Err(
                format!("$INCLUDE is nested more than {INCLUDE_DEPTH_MAX} levels deep").into(),
            );
        }

        let file_place = lexer.last();
        let origin = match lexer.next_word()? {
            Some(word) => relative_to(word, &scope.origin)?,
            None => scope.origin.clone(),
        };
        nothing_left(lexer)?;
        let this = Arc::clone(&self.builder.files[usize::from(scope.file)]);
        let source = match (self.include)(path) {
            Ok(source) if self.open.iter().any(|open| open.name() == source.name()) => {
                Err(format!("{} includes itself", source.name()))
            }
            Ok(source) => Ok(source),
            Err(why) => Err(format!("cannot include `{}`: {why}", path.display())),
        };

        match source {
            Ok(source) => self.file(&source, origin),
            Err(message) => self
                .notes
                .error(&SourceSpan::new(&this, file_place), message, None),
        }

        Ok(())
    }
}

/// Whether a word is neither a TTL nor a class nor a type, so that it cannot follow the owner.
fn begins_no_data(word: &[u8]) -> bool {
    let is_data = word.first().is_some_and(u8::is_ascii_digit)
        || Class::parse(word).is_some()
        || type_named(word).is_some()
        || hints::is_age(word);
    !is_data && hints::of_type(&String::from_utf8_lossy(word)).is_none()
}

fn next<'a>(lexer: &mut Lexer<'a>, what: &str) -> Result<Word<'a>, EntryError> {
    lexer
        .next_word()?
        .ok_or_else(|| format!("{what} must follow").into())
}

fn nothing_left(lexer: &mut Lexer<'_>) -> Result<(), EntryError> {
    match lexer.next_word()? {
        None => Ok(()),
        Some(word) => Err(format!("`{}` is one word too many", word.shown()).into()),
    }
}

fn relative_to(word: Word<'_>, origin: &[u8]) -> Result<Vec<u8>, EntryError> {
    let mut name = Vec::new();
    append_name(word.text, origin, &mut name).map_err(|why| bad_name(word, why))?;
    Ok(name)
}

fn bad_name(word: Word<'_>, why: NameError) -> EntryError {
    format!("`{}`: {why}", word.shown()).into()
}

fn read_ttl(word: Word<'_>) -> Result<u32, EntryError> {
    match seconds(word.text) {
        Some(ttl) if ttl <= TTL_MAX => Ok(ttl),
        Some(_) => Err(format!("a TTL is at most {TTL_MAX}").into()),
        None => error_with_hint(
            format!("`{}` is not a TTL", word.shown()),
            "write seconds, or units like 1h30m",
        ),
    }
}

/// The record type of this name. Some servers write ANAME for ALIAS.
fn type_named(word: &[u8]) -> Option<RecordType> {
    let is_alias = || word.eq_ignore_ascii_case(b"ANAME");
    RecordType::parse(word).or_else(|| is_alias().then_some(RecordType::ALIAS))
}

fn record_type(word: Word<'_>) -> Result<RecordType, EntryError> {
    let named = if word.kind == WordKind::Plain {
        type_named(word.text)
    } else {
        None
    };
    match named {
        Some(rtype) if rtype.is_meta() || rtype.0 == 0 => {
            Err(format!("{rtype} exists in messages only, never in a zone").into())
        }
        Some(rtype) => Ok(rtype),
        None => {
            let shown = word.shown();
            if let Some((what, hint)) = hints::of_type(&shown) {
                return error_with_hint(format!("`{shown}` is {what}"), hint);
            }

            let near = nearest(&shown.to_ascii_uppercase(), RecordType::mnemonics())
                .map(|near| format!("did you mean {near}?"));
            let help = near.unwrap_or_else(|| {
                "types without a name are written TYPE65280, with `\\# length hex`".into()
            });
            error_with_hint(format!("`{shown}` is not a record type"), help)
        }
    }
}
