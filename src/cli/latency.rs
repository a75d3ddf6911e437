//! `latency build`: turns samples into a latency map.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read as _};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use flate2::bufread::MultiGzDecoder;
use pointsman_base::{Timestamp, rounded_span};
use pointsman_geo::without_embedding;
use pointsman_io::Clock;
use pointsman_latency::{Columns, Map, MapError, RoundTrip, SampleError, Samples, build};
use pointsman_sys::{self as sys, MapUnusable};
use serde::Serialize;
use serde_json::json;

use super::args::{BuildArguments, Common, LatencyCommand, Output};
use super::exit::{Done, Exit};
use super::text::{colour, complain, count, print, print_json};

/// The longest line, in bytes. A sample has about a hundred, and CSV may have other columns.
const LINE_MAX: usize = 16 * 1024;
/// The first byte of a gzip file (RFC 1952), which begins no text.
const GZIP: u8 = 0x1f;
/// The number of malformed lines that are reported with their place.
const MALFORMED_SHOWN: usize = 10;
/// The clocks of web servers may be ahead by this many seconds.
const CLOCK_SKEW: i64 = 3600;

/// What became of the input lines.
#[derive(Default, Serialize)]
struct Lines {
    valid: usize,
    /// The valid lines whose time rounds to 0 ms.
    #[serde(skip)]
    instant: usize,
    outside_window: usize,
    malformed: usize,
    first_malformed: Vec<Malformed>,
}

#[derive(Serialize)]
struct Malformed {
    file: String,
    line: u64,
    error: String,
}

#[derive(Serialize)]
struct Report {
    file: String,
    written: bool,
    built: Timestamp,
    lines: Lines,
    networks: usize,
    networks_kept_one_in: u64,
    /// The number of groups by kind.
    groups: BTreeMap<&'static str, usize>,
    /// The number of groups by their preferred region.
    fastest: BTreeMap<String, usize>,
    previous: Option<Comparison>,
}

#[derive(Serialize)]
struct Comparison {
    groups: usize,
    removed: usize,
    moved: usize,
}

pub(super) fn run(common: &Common, LatencyCommand::Build(arguments): &LatencyCommand) -> Done {
    let (mut config, _) = sys::load_config(&common.config)?;
    let configured = config.geo.latency.take().map(|file| file.path);
    let target = arguments.to.clone().or(configured).ok_or_else(|| {
        let config = common.config.display();
        Exit::No(format!(
            "{config} names no latency map: add `geo: {{latency: FILE}}`, or use `--to FILE`"
        ))
    })?;
    let previous = read_previous(&target)?;
    let (world, warnings) = sys::load_world(&config.geo)?;
    complain(&warnings.render(colour(true)));
    if !world.any_facts(|facts| facts.country.is_some()) {
        complain(
            "warning: no database under `geo:` has countries, so the map has only networks and \
             resolvers",
        );
    }

    let now = arguments.at.unwrap_or_else(|| Clock.now().wall);
    let now = Timestamp::from_second(now.as_second()).unwrap_or(now);
    let regions = config
        .regions
        .ids()
        .map(|region| &**config.regions.name(region));
    let mut samples = Samples::new(regions, usize::from(arguments.memory) << 20);
    let lines = read_all(arguments, now, &mut samples)?;
    let locate = |address| world.lookup(address).facts.place();
    let map = build(
        &samples,
        arguments.min_samples,
        previous.as_ref(),
        locate,
        now,
    );
    if let Some(why) = refusal(arguments, &lines, &map) {
        return Err(
            Exit::No(format!("{} was not written: {why}", target.display()))
                .with_field("lines", json!(lines)),
        );
    }

    if !arguments.dry_run {
        sys::write_latency_map(&target, &map)
            .map_err(|why| Exit::No(format!("cannot write {}: {why}", target.display())))?;
    }

    let report = Report::new(
        &target,
        !arguments.dry_run,
        lines,
        &samples,
        &map,
        previous.as_ref(),
    );
    match common.output {
        Output::Json => print_json(&report),
        Output::Text => print(&report.text()),
    }

    Ok(())
}

/// The map that is replaced. A damaged map is replaced too, but no other file is.
fn read_previous(path: &Path) -> Result<Option<Map>, Exit> {
    let name = path.display();
    match sys::read_latency_map(path) {
        Ok(map) => Ok(Some(map)),
        Err(MapUnusable::Unreadable(why)) if why.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(MapUnusable::Unreadable(why)) => {
            Err(Exit::Missing(format!("cannot read {name}: {why}")))
        }
        Err(MapUnusable::Invalid(MapError::NotAMap))
            if fs::metadata(path).is_ok_and(|it| it.len() > 0) =>
        {
            Err(Exit::No(format!(
                "{name} is not a latency map, so it is not replaced: remove it, or name another \
                 file"
            )))
        }
        Err(MapUnusable::Invalid(why)) => {
            complain(&format!(
                "warning: {name}: {why}; the new map does not keep its orders"
            ));
            Ok(None)
        }
    }
}

fn read_all(
    arguments: &BuildArguments,
    now: Timestamp,
    samples: &mut Samples,
) -> Result<Lines, Exit> {
    let age_max = i64::try_from(arguments.window.as_secs()).unwrap_or(i64::MAX);
    let window = now.as_second().saturating_sub(age_max)..=now.as_second() + CLOCK_SKEW;
    let mut lines = Lines::default();
    let mut read = |path: &PathBuf| {
        if path.as_os_str() == "-" {
            lines.read(
                "standard input",
                plain(io::stdin().lock())?,
                &window,
                samples,
            )
        } else {
            lines.read(
                &path.display().to_string(),
                plain(BufReader::new(File::open(path)?))?,
                &window,
                samples,
            )
        }
    };

    for path in &arguments.files {
        read(path)
            .map_err(|why| Exit::Missing(format!("cannot read {}: {why}", path.display())))?;
    }

    for Malformed { file, line, error } in &lines.first_malformed {
        complain(&format!("warning: {file}:{line}: {error}"));
    }

    Ok(lines)
}

/// Decompresses the input if necessary.
fn plain(mut input: impl BufRead + 'static) -> io::Result<Box<dyn BufRead>> {
    Ok(match input.fill_buf()?.first() {
        Some(&GZIP) => Box::new(BufReader::new(MultiGzDecoder::new(input))),
        _ => Box::new(input),
    })
}

impl Lines {
    fn read(
        &mut self,
        file: &str,
        mut input: impl BufRead,
        window: &RangeInclusive<i64>,
        samples: &mut Samples,
    ) -> io::Result<()> {
        let mut columns = Columns::default();
        let mut text = Vec::new();
        let mut line = 0;
        loop {
            text.clear();
            if input
                .by_ref()
                .take(LINE_MAX as u64)
                .read_until(b'\n', &mut text)?
                == 0
            {
                return Ok(());
            }

            line += 1;
            let added = if text.len() == LINE_MAX && !text.ends_with(b"\n") {
                input.skip_until(b'\n')?;
                Err(SampleError::Fields)
            } else {
                columns
                    .parse(&text)
                    .and_then(|sample| self.add(sample, window, samples))
            };

            if let Err(why) = added {
                self.malformed += 1;
                if self.malformed <= MALFORMED_SHOWN {
                    self.first_malformed.push(Malformed {
                        file: file.to_owned(),
                        line,
                        error: why.to_string(),
                    });
                }
            }
        }
    }

    fn add(
        &mut self,
        sample: Option<RoundTrip<'_>>,
        window: &RangeInclusive<i64>,
        samples: &mut Samples,
    ) -> Result<(), SampleError> {
        match sample {
            None => {}
            Some(sample) if !window.contains(&sample.at) => self.outside_window += 1,
            Some(sample) => {
                let client = without_embedding(sample.client);
                let resolver = sample.resolver.map(without_embedding);
                samples.add(&RoundTrip {
                    client,
                    resolver,
                    ..sample
                })?;
                self.valid += 1;
                self.instant += usize::from(sample.milliseconds == 0);
            }
        }
        Ok(())
    }
}

/// Why a map must not replace the previous one.
fn refusal(arguments: &BuildArguments, lines: &Lines, map: &Map) -> Option<String> {
    let Lines {
        valid,
        instant,
        outside_window,
        malformed,
        ..
    } = *lines;
    let total = valid + outside_window + malformed;
    if malformed > total / 2 {
        Some(format!(
            "{malformed} of {total} lines are malformed; check the log format, and decompress \
             files that are not gzip"
        ))
    } else if valid == 0 {
        let window = rounded_span(arguments.window);
        Some(format!(
            "no sample is from the last {window} ({outside_window} are older, or in the future)"
        ))
    } else if instant > valid / 2 {
        Some(format!(
            "{instant} of {valid} round trips are below 0.5 ms, so they seem to be seconds; write \
             milliseconds, or add the unit, as in 0.023s"
        ))
    } else if map.entries().len() == 0 {
        let needed = arguments.min_samples;
        Some(format!(
            "no group of clients has {needed} samples for each of two regions; collect more than \
             these {valid}, or lower `--min-samples`"
        ))
    } else {
        None
    }
}

impl Report {
    fn new(
        file: &Path,
        written: bool,
        lines: Lines,
        samples: &Samples,
        map: &Map,
        previous: Option<&Map>,
    ) -> Self {
        let mut groups = BTreeMap::new();
        let mut fastest = BTreeMap::<&str, usize>::new();
        for entry in map.entries() {
            *groups.entry(entry.group.kind()).or_default() += 1;
            *fastest
                .entry(entry.first().unwrap_or_default())
                .or_default() += 1;
        }

        Self {
            file: file.display().to_string(),
            written,
            built: map.built(),
            lines,
            networks: samples.networks(),
            networks_kept_one_in: samples.kept_one_in(),
            groups,
            fastest: fastest
                .into_iter()
                .map(|(region, groups)| (region.to_owned(), groups))
                .collect(),
            previous: previous.map(|previous| {
                let (removed, moved) = previous.removed_and_moved(map);
                Comparison {
                    groups: previous.entries().len(),
                    removed,
                    moved,
                }
            }),
        }
    }

    fn text(&self) -> String {
        let Lines {
            valid,
            outside_window,
            malformed,
            ..
        } = self.lines;
        let verb = if self.written { "wrote" } else { "would write" };
        let mut out = format!(
            "{verb} {} with {}\n",
            self.file,
            count(self.groups.values().sum(), "group")
        );
        let mut row = |label: &str, text: &str| out.push_str(&format!("  {label:<10} {text}\n"));
        row(
            "lines",
            &format!("{valid} valid, {outside_window} outside the window, {malformed} malformed"),
        );
        row(
            "networks",
            &match self.networks_kept_one_in {
                1 => self.networks.to_string(),
                all => format!(
                    "{}, only 1 in {all}: raise `--memory` to use all",
                    self.networks
                ),
            },
        );
        row("groups", &counts(&self.groups));
        row("fastest", &counts(&self.fastest));
        if let Some(Comparison {
            groups,
            removed,
            moved,
        }) = self.previous
        {
            row(
                "previous",
                &format!(
                    "{}: {moved} moved to another region, {removed} removed",
                    count(groups, "group")
                ),
            );
        }

        out
    }
}

fn counts(by_name: &BTreeMap<impl AsRef<str>, usize>) -> String {
    let each: Vec<_> = by_name
        .iter()
        .map(|(name, number)| format!("{} {number}", name.as_ref()))
        .collect();
    each.join(", ")
}
