//! `diff`: shows what a change of the configuration does at each site.

use pointsman_base::Diagnostics;
use pointsman_decide::{Setup, TrafficConditions};
use pointsman_diff::{ChangeHazard, Diff};
use pointsman_sys::{Comparison, ConfigFile};
use serde::Serialize;
use serde_json::json;

use super::args::{Common, DiffArguments, FailOn, Output};
use super::change::served;
use super::exit::{Done, Exit};
use super::text::{complain, print, print_json};

/// The result at a site.
#[derive(Clone, PartialEq, Default, Serialize)]
struct Report {
    changes: Diff,
    hazards: Vec<ChangeHazard>,
    /// The hazards that count only with `strict`.
    warnings: Vec<ChangeHazard>,
    guard_enforced: bool,
    /// Why a reload would be refused whatever the guard says.
    refusal: Option<String>,
}

/// The sites that have the same result.
#[derive(Serialize)]
struct Group {
    names: Vec<String>,
    #[serde(flatten)]
    report: Report,
}

pub(super) fn run(common: &Common, arguments: &DiffArguments) -> Done {
    let groups = match arguments.files.as_slice() {
        [old, new] => of_files(
            &ConfigFile::read(old)?,
            &ConfigFile::read(new)?,
            common.site.as_deref(),
        )?,
        files => {
            let (old, conditions) = served(common)?;
            let new = ConfigFile::read(files.first().unwrap_or(&common.config))?;
            let site = &old.config.site.name;
            let sites = new.sites();
            if sites
                .listed
                .iter()
                .any(|other| other != site && sites.overrides(other))
            {
                complain(&format!(
                    "note: this is the result at {site}; `diff OLD NEW` compares every site\n"
                ));
            }

            vec![Group::of(&old, new.compare(None, &old, &conditions)?)]
        }
    };

    match common.output {
        Output::Json => {
            let mut result = json!(groups[0].report);
            result["site"] = json!(groups[0].names[0]);
            result["sites"] = json!(groups);
            print_json(&result);
        }
        Output::Text => print(&text(&groups, arguments.all)),
    }

    let fails = |Group { report, .. }: &Group| match arguments.fail_on {
        Some(FailOn::Change) => report.refusal.is_some() || !report.changes.is_empty(),
        Some(FailOn::Hazard) => report.refusal.is_some() || !report.hazards.is_empty(),
        None => false,
    };
    if groups.iter().any(fails) {
        Err(Exit::No(String::new()))
    } else {
        Ok(())
    }
}

/// Compares two files at every site, or at the `only` one. The first group has the files' own or
/// first site.
fn of_files(
    old: &ConfigFile,
    new: &ConfigFile,
    only: Option<&str>,
) -> Result<Vec<Group>, Diagnostics> {
    let [before, after] = [old, new].map(ConfigFile::sites);
    let compare = |site: Option<&str>, served: &Setup| {
        new.compare(site, served, &TrafficConditions::default())
            .map(|comparison| Group::of(served, comparison))
    };
    let in_both = after
        .listed
        .iter()
        .find(|site| before.listed.is_empty() || before.listed.contains(site));
    let first = match (&before.own, &after.own) {
        (Some(_), Some(_)) => None,
        (before, after) => before
            .as_ref()
            .or(after.as_ref())
            .or(in_both)
            .map(String::as_str),
    };

    let first = only.or(first);
    let mut groups = vec![compare(first, &*old.analyse(first)?)?];
    let first = groups[0].names[0].clone();
    let is_plain = |site: &str| !before.overrides(site) && !after.overrides(site);

    // Large zones take long to load, and sites without overrides have the same result.
    let mut plain = is_plain(&first).then(|| groups[0].report.clone());
    for site in after
        .listed
        .iter()
        .filter(|site| only.is_none() && **site != first)
    {
        let report = match plain.clone() {
            Some(report) if is_plain(site) => report,
            None if !before.listed.contains(site) => match new.analyse(Some(site)) {
                Ok(_) => continue,
                Err(errors) => Report::invalid(&errors),
            },
            _ => match old.analyse(Some(site)) {
                Ok(served) => compare(Some(site), &served)
                    .map_or_else(|it| Report::invalid(&it), |it| it.report),
                Err(errors) => {
                    complain(&format!(
                        "warning: {site} is not compared, because its old files are invalid here: \
                         {}\n",
                        errors.brief()
                    ));
                    continue;
                }
            },
        };

        plain = plain.or_else(|| is_plain(site).then(|| report.clone()));
        match groups.iter_mut().find(|group| group.report == report) {
            Some(group) => group.names.push(site.clone()),
            None => groups.push(Group {
                names: vec![site.clone()],
                report,
            }),
        }
    }

    Ok(groups)
}

impl Group {
    fn of(
        old: &Setup,
        Comparison {
            setup,
            changes,
            hazards,
            refusal,
        }: Comparison,
    ) -> Self {
        let (warnings, hazards) = hazards.into_iter().partition(|hazard| hazard.is_advisory);
        let guard_enforced = old
            .config
            .reload_guard
            .and(setup.config.reload_guard)
            .enforce;
        Self {
            names: vec![setup.config.site.name.clone()],
            report: Report {
                changes,
                hazards,
                warnings,
                guard_enforced,
                refusal,
            },
        }
    }
}

impl Report {
    fn invalid(errors: &Diagnostics) -> Self {
        Self {
            refusal: Some(errors.brief()),
            ..Self::default()
        }
    }

    fn text(&self, all: bool) -> String {
        let Self {
            changes,
            hazards,
            warnings,
            guard_enforced,
            refusal,
        } = self;
        let section = |title: &str, hazards: &[ChangeHazard]| {
            let lines = hazards
                .iter()
                .map(|it| format!("  {} (--accept {})\n", it.description, it.hash));
            (!hazards.is_empty()).then(|| format!("{title}\n{}", lines.collect::<String>()))
        };
        let parts = [
            (refusal.is_none() || !changes.is_empty()).then(|| format!("{}\n", changes.headline())),
            (!changes.is_empty()).then(|| {
                changes.details(if all {
                    usize::MAX
                } else {
                    Diff::SUMMARY_ENTRIES
                })
            }),
            section(
                if *guard_enforced {
                    "The reload guard refuses this change"
                } else {
                    "The reload guard warns"
                },
                hazards,
            ),
            section(
                "Warnings, which `reload_guard: {strict: true}` turns into hazards",
                warnings,
            ),
            refusal
                .as_ref()
                .map(|why| format!("A reload would be refused\n  {why}\n")),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join("\n")
    }
}

fn text(groups: &[Group], all: bool) -> String {
    if let [group] = groups {
        return group.report.text(all);
    }

    let each = groups.iter().map(|group| {
        format!(
            "\n== {} ==\n{}",
            group.names.join(", "),
            group.report.text(all)
        )
    });
    format!(
        "the sites have different results\n{}",
        each.collect::<String>()
    )
}
