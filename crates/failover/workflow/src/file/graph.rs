//! Resolves the dependencies between stages to positions, and rejects cycles.

use std::collections::BTreeMap;

use pointsman_config::read::Placed;

use super::Parser;
use super::stage::{Draft, Section, Written};
use crate::Stage;
use crate::agents::reader::did_you_mean;

/// The stages of one section, whose `needs` form an acyclic graph.
#[derive(Default)]
pub(super) struct StageGraph {
    pub stages: Vec<Stage>,
    /// What the file says about each of the stages.
    pub written: Vec<Written>,
}

impl Parser<'_> {
    /// Turns the drafts of a section into stages. `main_names` has the names of all stages outside
    /// `finally`, to which `when.failed` refers.
    ///
    /// Returns `None` if a stage has no valid `spec`, or if the stages do not form an acyclic
    /// graph.
    pub(super) fn build_graph(
        &mut self,
        mut drafts: Vec<Draft>,
        main_names: &[String],
        section: Section,
    ) -> Option<StageGraph> {
        let positions = self.index_by_name(&drafts);
        let names_are_unique = positions.len() == drafts.len();
        let needs_exist = drafts
            .iter()
            .flat_map(|draft| draft.needs.iter().flatten())
            .all(|name| positions.contains_key(name.value.as_str()));

        let mut needs: Vec<Vec<usize>> = Vec::with_capacity(drafts.len());
        for (position, draft) in drafts.iter().enumerate() {
            needs.push(match &draft.needs {
                Some(names) => self.resolve_needs(names, &positions),
                None if position == 0 => Vec::new(),
                None => vec![position - 1],
            });
        }

        for draft in &mut drafts {
            draft.when.only.failed = self.resolve_failed(&draft.failed, main_names);
        }

        for (position, needs) in needs.iter_mut().enumerate() {
            add_implied_needs(needs, &drafts, position, section);
        }

        if let Some(cycle) = find_cycle(&needs) {
            self.report_cycle(&cycle, &drafts);
            return None;
        }
        if !names_are_unique || !needs_exist {
            return None;
        }

        StageGraph::from_drafts(drafts, needs)
    }

    /// The position of each stage by its name. Reports names that are used twice.
    fn index_by_name<'d>(&mut self, drafts: &'d [Draft]) -> BTreeMap<&'d str, usize> {
        let mut positions = BTreeMap::new();
        for (position, draft) in drafts.iter().enumerate() {
            if positions
                .insert(draft.name.value.as_str(), position)
                .is_some()
            {
                self.diagnostics.error(
                    &draft.name.place,
                    format!("there is already a stage named `{}`", draft.name.value),
                );
            }
        }

        positions
    }

    fn resolve_needs(
        &mut self,
        names: &[Placed<String>],
        positions: &BTreeMap<&str, usize>,
    ) -> Vec<usize> {
        let mut needs = Vec::new();
        for name in names {
            match positions.get(name.value.as_str()) {
                Some(position) if needs.contains(position) => {
                    self.diagnostics
                        .error(&name.place, format!("`{}` is named twice", name.value));
                }
                Some(position) => needs.push(*position),
                None => self.report_unknown_stage(name, positions.keys().copied()),
            }
        }

        needs
    }

    /// Resolves the names in `when.failed` to positions among the main stages.
    fn resolve_failed(&mut self, names: &[Placed<String>], main_names: &[String]) -> Vec<usize> {
        let position_of = |name: &str| main_names.iter().position(|known| known == name);

        let mut failed = Vec::new();
        for name in names {
            match position_of(&name.value) {
                Some(position) => failed.push(position),
                None => self.report_unknown_stage(name, main_names.iter().map(String::as_str)),
            }

            // A stage has also failed if its result could not be verified.
            failed.extend(position_of(&format!("{}.verify", name.value)));
        }

        failed
    }

    fn report_unknown_stage<'n>(
        &mut self,
        name: &Placed<String>,
        known: impl Iterator<Item = &'n str>,
    ) {
        self.diagnostics
            .error(&name.place, format!("there is no stage `{}`", name.value))
            .maybe_help(did_you_mean(&name.value, known));
    }

    /// Reports a cycle at the `needs` of its first stage, or else at that stage's name.
    fn report_cycle(&mut self, cycle: &[usize], drafts: &[Draft]) {
        let names: Vec<&str> = cycle
            .iter()
            .map(|position| drafts[*position].name.value.as_str())
            .collect();
        let first = &drafts[cycle[0]];
        let place = match first.needs.as_deref() {
            Some([need, ..]) => &need.place,
            _ => &first.name.place,
        };

        self.diagnostics
            .error(
                place,
                format!("these stages wait for each other: {}", names.join(" → ")),
            )
            .help("each stage needs the next one, so none can start: remove one of these `needs`");
    }
}

impl StageGraph {
    /// Returns `None` if a draft has no valid `spec`.
    fn from_drafts(drafts: Vec<Draft>, needs: Vec<Vec<usize>>) -> Option<Self> {
        let mut graph = Self::default();
        for (draft, needs) in drafts.into_iter().zip(needs) {
            graph.stages.push(Stage {
                name: draft.name.value,
                description: draft.description,
                needs,
                policy: draft.policy,
                spec: draft.spec?,
                runs_on: draft.runs_on,
                when: draft.when,
                rollback: draft.rollback,
                place: draft.name.place,
            });
            graph.written.push(draft.written);
        }

        Some(graph)
    }
}

/// Adds the dependencies of the stage at `position` that follow from `wave`, `when.failed` and
/// `verify`. Their order is part of the workflow's hash.
fn add_implied_needs(needs: &mut Vec<usize>, drafts: &[Draft], position: usize, section: Section) {
    if let Some(wave) = preceding_wave(drafts, position) {
        for (member, draft) in drafts.iter().enumerate() {
            if draft.wave == Some(wave) && !needs.contains(&member) {
                needs.push(member);
            }
        }
    }

    // A stage waits for the stages whose failure it tests. `finally` begins after all of them.
    let mut implied = match section {
        Section::Main => drafts[position].when.only.failed.clone(),
        Section::Finally => Vec::new(),
    };

    // A stage also waits for the verification of each stage that it needs.
    for need in needs.iter() {
        if drafts
            .get(need + 1)
            .is_some_and(|next| next.is_verification)
        {
            implied.push(need + 1);
        }
    }

    for need in implied {
        if need != position && !needs.contains(&need) {
            needs.push(need);
        }
    }
}

/// The wave that the stage at `position` waits for, if any.
fn preceding_wave(drafts: &[Draft], position: usize) -> Option<u32> {
    let draft = &drafts[position];
    if let Some(wave) = draft.wave {
        let waves = drafts.iter().filter_map(|other| other.wave);
        return waves.filter(|other| *other < wave).max();
    }

    if draft.needs.is_some() || draft.is_verification {
        return None;
    }

    // A stage without `wave` and `needs` that directly follows a stage of a wave waits for the
    // highest wave above it.
    let above = &drafts[..position];
    let previous = above.iter().rfind(|other| !other.is_verification)?;
    if previous.wave.is_some() {
        above.iter().filter_map(|other| other.wave).max()
    } else {
        None
    }
}

/// Finds stages that wait for each other. The first one is repeated at the end.
fn find_cycle(needs: &[Vec<usize>]) -> Option<Vec<usize>> {
    /// The state of a stage in the depth-first search.
    #[derive(Clone, Copy, PartialEq)]
    enum Mark {
        Unvisited,
        OnPath,
        Finished,
    }

    fn visit(
        stage: usize,
        needs: &[Vec<usize>],
        marks: &mut [Mark],
        path: &mut Vec<usize>,
    ) -> Option<Vec<usize>> {
        match marks[stage] {
            Mark::Finished => return None,
            Mark::OnPath => {
                let start = path.iter().position(|other| *other == stage)?;
                return Some(path[start..].iter().copied().chain([stage]).collect());
            }
            Mark::Unvisited => {}
        }

        marks[stage] = Mark::OnPath;
        path.push(stage);
        let cycle = needs[stage]
            .iter()
            .find_map(|need| visit(*need, needs, marks, path));
        path.pop();
        marks[stage] = Mark::Finished;
        cycle
    }

    let mut marks = vec![Mark::Unvisited; needs.len()];
    (0..needs.len()).find_map(|stage| visit(stage, needs, &mut marks, &mut Vec::new()))
}
