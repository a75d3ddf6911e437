//! `test`: runs an operator's scenarios.

use std::fmt::Write as _;

use pointsman_base::{Diagnostics, SourceText};
use pointsman_io::Clock;
use pointsman_sim::expect::{Tested, test};
use serde_json::{Value, json};

use super::args::{Common, Output, TestArguments};
use super::exit::{Done, Exit};
use super::text::{colour, count, print, print_json};
use super::what_if::{list, load};

pub(super) fn run(common: &Common, arguments: &TestArguments) -> Done {
    let setup = load(common)?;
    let name = arguments.file.display().to_string();
    let text = std::fs::read_to_string(&arguments.file)
        .map_err(|why| Diagnostics::unreadable(&name, why))?;
    let tested = test(&SourceText::new(name, text), &setup, Clock.now().wall)?;
    let failed = tested
        .iter()
        .filter(|scenario| !scenario.failures.is_empty())
        .count();
    match common.output {
        Output::Json => {
            print_json(
                &json!({"passed": failed == 0, "scenarios": tested.iter().map(as_json).collect::<Value>()}),
            );
        }
        Output::Text => print(&describe(&tested, failed)),
    }

    if failed == 0 {
        Ok(())
    } else {
        Err(Exit::No(String::new()))
    }
}

fn as_json(scenario: &Tested) -> Value {
    json!({
        "name": scenario.name,
        "passed": scenario.failures.is_empty(),
        "assertions": scenario.assertions,
        "failures": scenario.failures.located(),
        "not_modelled": scenario.not_modelled,
        "assumptions": scenario.assumptions,
    })
}

fn describe(tested: &[Tested], failed: usize) -> String {
    let mut out = String::new();
    for Tested {
        name,
        assertions,
        failures,
        not_modelled,
        ..
    } in tested
    {
        let verdict = match (failures.is_empty(), not_modelled.is_empty()) {
            (false, _) => "FAILED",
            (true, false) => "ok, but UNCERTAIN",
            (true, true) => "ok",
        };
        let _ = writeln!(
            out,
            "{verdict}: {name} ({})",
            count(*assertions, "assertion")
        );
        let details = failures.render(colour(false))
            + &list("The model does not cover the following", not_modelled);
        if !details.is_empty() {
            let _ = writeln!(out, "{}\n", details.trim());
        }
    }

    let _ = writeln!(
        out,
        "{}, {failed} failed. `pointsman what-if` shows the timeline of a loss, and what the \
         simulation assumes.",
        count(tested.len(), "scenario")
    );
    out
}
