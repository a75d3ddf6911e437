//! Finds the smallest set of faults that still violates a rule.

use super::Case;
use super::rules::Broken;
use super::trouble::Timed;

/// Maximum number of trace lines that are printed.
const LINES_MAX: usize = 400;

/// Removes one fault after another for as long as the same rule is violated.
fn shrink(case: &Case, rule: &str) -> Vec<Timed> {
    let breaks = |troubles: &[Timed]| {
        case.run(troubles, false)
            .broken
            .is_some_and(|broken| broken.rule == rule)
    };
    let mut left = case.troubles.clone();
    loop {
        let before = left.len();
        for at in (0..before).rev() {
            let mut fewer = left.clone();
            fewer.remove(at);
            if breaks(&fewer) {
                left = fewer;
            }
        }

        if left.len() == before {
            return left;
        }
    }
}

/// The seed, the rule, the faults that are needed, and their trace.
pub fn explain(case: &Case, broken: &Broken) -> String {
    let left = if std::env::var_os("SHRINK").is_some_and(|no| no == "no") {
        case.troubles.clone()
    } else {
        shrink(case, broken.rule)
    };
    let report = case.run(&left, true);
    let broken = report.broken.as_ref().unwrap_or(broken);
    let troubles: String = left.iter().map(|timed| format!("  {timed}\n")).collect();
    let skipped = report.trace.len().saturating_sub(LINES_MAX);
    let trace: String = report.trace[skipped..]
        .iter()
        .map(|line| format!("{line}\n"))
        .collect();
    let sites = case.layout.sites.len();
    let regions = case.layout.regions.join(", ");
    format!(
        "── seed {}: {}: {}\n{sites} sites, regions {regions}; these troubles are enough:\n\
         {troubles}{skipped} lines before\n{trace}",
        case.seed, broken.rule, broken.description
    )
}
