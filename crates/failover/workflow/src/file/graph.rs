//! Resolves the names in `needs` to positions, and rejects cycles.

use std::collections::HashMap;

use pointsman_base::nearest;

use super::lint::Hints;
use super::{Draft, Parser};
use crate::Stage;

impl Parser<'_> {
    /// Resolves the names in `needs` to positions. Returns `None` if the stages do not form an
    /// acyclic graph. `main` has the names of all stages outside `finally`; `last` is set if
    /// `drafts` are the stages of `finally`.
    pub(super) fn graph(
        &mut self,
        drafts: Vec<Draft>,
        main: &[String],
        last: bool,
    ) -> Option<Vec<(Stage, Hints)>> {
        let mut positions: HashMap<&str, usize> = HashMap::new();
        let mut is_valid = true;
        for (position, draft) in drafts.iter().enumerate() {
            if positions.insert(&draft.name.value, position).is_some() {
                self.diagnostics.error(
                    &draft.name.place,
                    format!("there is already a stage named `{}`", draft.name.value),
                );
                is_valid = false;
            }
        }

        let mut needs: Vec<Vec<usize>> = Vec::with_capacity(drafts.len());
        for (position, draft) in drafts.iter().enumerate() {
            needs.push(match &draft.needs {
                None => position.checked_sub(1).into_iter().collect(),
                Some(names) => {
                    let mut found: Vec<usize> = Vec::new();
                    for name in names {
                        match positions.get(name.value.as_str()) {
                            Some(at) if found.contains(at) => {
                                self.diagnostics
                                    .error(&name.place, format!("`{}` is named twice", name.value));
                            }
                            Some(at) => found.push(*at),
                            None => {
                                let near = nearest(&name.value, positions.keys().copied());
                                let help = near.map(|near| format!("did you mean `{near}`?"));
                                self.diagnostics
                                    .error(
                                        &name.place,
                                        format!("there is no stage `{}`", name.value),
                                    )
                                    .maybe_help(help);
                                is_valid = false;
                            }
                        }
                    }

                    found
                }
            });
        }

        let mut failed: Vec<Vec<usize>> = Vec::with_capacity(drafts.len());
        for draft in &drafts {
            let at = |name: &str| main.iter().position(|known| known == name);

            // A stage has also failed if its result could not be verified.
            let both = |name: &str| [at(name), at(&format!("{name}.verify"))];
            failed.push(
                draft
                    .failed
                    .iter()
                    .flat_map(|name| both(&name.value))
                    .flatten()
                    .collect(),
            );
            for name in draft.failed.iter().filter(|name| at(&name.value).is_none()) {
                let near = nearest(&name.value, main.iter().map(String::as_str));
                let help = near.map(|near| format!("did you mean `{near}`?"));
                self.diagnostics
                    .error(&name.place, format!("there is no stage `{}`", name.value))
                    .maybe_help(help);
            }
        }

        for position in 0..drafts.len() {
            for need in wave_before(&drafts, position) {
                if !needs[position].contains(&need) {
                    needs[position].push(need);
                }
            }

            // A stage must wait for the stages whose failure it tests, and for the verification of
            // the stages that it needs.
            let mut after = if last {
                Vec::new()
            } else {
                failed[position].clone()
            };
            let verified = needs[position].iter().map(|need| need + 1);
            after.extend(verified.filter(|at| drafts.get(*at).is_some_and(|draft| draft.verifies)));
            for need in after {
                if need != position && !needs[position].contains(&need) {
                    needs[position].push(need);
                }
            }
        }

        if let Some(cycle) = cycle(&needs) {
            let names: Vec<_> = cycle
                .iter()
                .map(|at| drafts[*at].name.value.as_str())
                .collect();
            let first = &drafts[cycle[0]];
            let place = first
                .needs
                .as_ref()
                .and_then(|needs| needs.first())
                .unwrap_or(&first.name)
                .place
                .clone();
            self.diagnostics
                .error(
                    &place,
                    format!("these stages wait for each other: {}", names.join(" → ")),
                )
                .help(
                    "each stage needs the next one, so none can start: remove one of these `needs`",
                );
            is_valid = false;
        }

        let mut stages = Vec::with_capacity(drafts.len());
        for ((mut draft, needs), failed) in drafts.into_iter().zip(needs).zip(failed) {
            draft.when.only.failed = failed;
            let hints = Hints {
                written: draft.written,
                nodes: draft.nodes,
            };
            let Some(spec) = draft.spec else {
                is_valid = false;
                continue;
            };

            let name = draft.name.value;
            let place = draft.name.place;
            let Draft {
                description,
                policy,
                runs_on,
                when,
                rollback,
                ..
            } = draft;
            let stage = Stage {
                name,
                description,
                needs,
                policy,
                spec,
                runs_on,
                when,
                rollback,
                place,
            };
            stages.push((stage, hints));
        }

        is_valid.then_some(stages)
    }
}

/// The stages of the preceding wave, which a stage waits for. A stage with neither `wave` nor
/// `needs` that directly follows a stage of a wave waits for the last wave above it.
fn wave_before(drafts: &[Draft], position: usize) -> impl Iterator<Item = usize> {
    let draft = &drafts[position];
    let above = &drafts[..position];
    let follows_wave = above
        .iter()
        .rfind(|other| !other.verifies)
        .is_some_and(|other| other.wave.is_some());
    let wave = match draft.wave {
        Some(own) => drafts
            .iter()
            .filter_map(|other| other.wave)
            .filter(|wave| *wave < own)
            .max(),
        None if follows_wave && draft.needs.is_none() && !draft.verifies => {
            above.iter().filter_map(|other| other.wave).max()
        }
        None => None,
    };

    (0..drafts.len()).filter(move |at| wave.is_some() && drafts[*at].wave == wave)
}

/// Finds stages that wait for each other. The first one is repeated at the end.
fn cycle(needs: &[Vec<usize>]) -> Option<Vec<usize>> {
    #[derive(Clone, Copy, PartialEq)]
    enum Mark {
        New,
        Open,
        Done,
    }

    fn visit(
        at: usize,
        needs: &[Vec<usize>],
        marks: &mut [Mark],
        path: &mut Vec<usize>,
    ) -> Option<Vec<usize>> {
        match marks[at] {
            Mark::Done => return None,
            Mark::Open => {
                let start = path.iter().position(|other| *other == at)?;
                return Some(path[start..].iter().copied().chain([at]).collect());
            }
            Mark::New => {}
        }

        marks[at] = Mark::Open;
        path.push(at);
        let found = needs[at]
            .iter()
            .find_map(|need| visit(*need, needs, marks, path));
        path.pop();
        marks[at] = Mark::Done;
        found
    }

    let mut marks = vec![Mark::New; needs.len()];
    (0..needs.len()).find_map(|at| visit(at, needs, &mut marks, &mut Vec::new()))
}
