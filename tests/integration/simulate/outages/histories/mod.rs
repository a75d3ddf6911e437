//! Long random histories of outages, and of faults that only the sites see.
//!
//! The oracle knows the true world, DNS and the pages, and nothing of the daemon's state:
//!
//! - A lasting outage ends within the bound that `pointsman check` prints, or a page has a command
//!   that ends it.
//! - With guards, an ordinary outage needs no command. Nor does a dead writer with
//!   `unreachable_writer: promote`.
//! - If the rehearsal says "recovers unattended", a lost writer or region is replaced in its time,
//!   without a command. A healthy installation with guards gets that result.
//! - After a failover, a site that is cut off in the lost region does not name that region.
//! - No site advises moving a writer that has just taken over and works.
//! - No writer is moved unasked if it has worked throughout, or has been working again for a while.
//! - Unless `unreachable_writer` or an operator accepts that, two servers are never open at once.
//! - If two servers are open after the repair, a page has a command that closes one.
//!
//! `make simulate-outages SEED=17 SEEDS=1` plays one seed. A failure prints the story of its
//! episode.

mod episode;
mod on_call;

use std::process::Command;

use fastrand::Rng;
use pointsman_test_support::seeds;
use pointsman_testbed::database::Fault;

use self::episode::{Distortion, Episode, Outage};
use super::installation::{EU, Host, Installation, Layout, NYC, REGIONS, US};
use super::modelled::Modelled;
use super::{LAYOUTS, UNATTENDED};

const EPISODES: usize = 4;
/// The seconds in which the checks can see that an outage is over.
const RECOVERY_SHOWS_WITHIN: u64 = 12;
/// The commands that one outage may need: to run the workflow, and to approve its promotion.
const COMMANDS_MAX: usize = 2;
/// The seconds in which a stopped site loses its lease.
const DISTORTION_SHOWS_WITHIN: u64 = 15;
const PRESCALE: u64 = 40;

struct History {
    it: Installation<Modelled>,
    has_guards: bool,
    accepts_two_writers: bool,
    bound: u64,
    /// The last second in which clients could not commit.
    failed_at: u64,
    /// The commands of this episode.
    commands: usize,
    pages_read: usize,
    /// How many unattended recoveries were predicted.
    promises: usize,
}

impl History {
    fn new(
        layout: Layout,
        has_guards: bool,
        is_unattended: bool,
        bounds: &serde_json::Value,
    ) -> Self {
        let edits = Vec::from_iter(is_unattended.then_some(UNATTENDED));
        Self {
            it: Installation::modelled(layout, has_guards, &edits),
            has_guards,
            accepts_two_writers: is_unattended && !has_guards,
            bound: bounds[if has_guards {
                "guarded_outage_max"
            } else {
                "start_max"
            }]["secs"]
                .as_u64()
                .unwrap(),
            failed_at: 0,
            commands: 0,
            pages_read: 0,
            promises: 0,
        }
    }

    /// Begins the workflow with a stage that takes time, as adding capacity does.
    fn prescale(&mut self) {
        self.it.edit(
            "  promote:",
            &format!("  prescale: {{agent: wait, spec: {{for: {PRESCALE}s}}}}\n  promote:"),
        );
        self.bound += PRESCALE;
    }

    fn play(seed: u64, bounds: &serde_json::Value) -> Result<(usize, usize), String> {
        let mut rng = Rng::with_seed(seed);
        let layout = rng.choice(LAYOUTS).unwrap();
        let mut this = Self::new(
            layout,
            layout != Layout::OneSite && rng.bool(),
            rng.bool(),
            bounds,
        );
        this.it.web_needs_writer = rng.bool();
        if seed % 5 == 3 {
            this.prescale();
        }

        for _ in 0..EPISODES {
            let episode = Episode::random(
                &mut rng,
                layout,
                this.it.clients(),
                this.it.leader().unwrap(),
            );
            this.judge(&episode, rng.bool())
                .map_err(|story| format!("seed {seed}, {story}"))?;
        }

        Ok((this.it.first_steps.len(), this.promises))
    }

    fn judge(&mut self, episode: &Episode, ends_cooldown: bool) -> Result<(), String> {
        self.it.story.clear();
        self.episode(episode, ends_cooldown).map_err(|what| {
            let Self {
                has_guards,
                accepts_two_writers,
                ..
            } = self;
            let Modelled {
                story,
                second,
                web_needs_writer,
                ..
            } = &*self.it;
            format!(
                "at {second} s: {what}\n\
                 {episode:?}, guards: {has_guards}, `promote`: {accepts_two_writers}, the \
                 application needs a writer: {web_needs_writer}\n{}\n",
                story.join("\n")
            )
        })
    }

    /// `ends_cooldown`: an operator has released the region that the last move has left.
    fn episode(&mut self, episode: &Episode, ends_cooldown: bool) -> Result<(), String> {
        // The usual writer's region is protected again as soon as the writer is back.
        let may_return = episode.home == EU || ends_cooldown;
        if ends_cooldown {
            on_call::release(&mut self.it, 1 - episode.home);
        }

        self.commands = 0;
        self.pages_read = self.it.pages.len();
        episode.distort(&mut self.it);
        let promised = self.predict(episode, may_return)?;
        let began = self.it.second;
        self.it.note("THE OUTAGE BEGINS");
        match episode.lasts {
            Some(seconds) => (0..seconds).try_for_each(|second| {
                episode.inflict(&mut self.it, second);
                self.pass(1, episode)
            })?,
            None => {
                self.until(episode, Episode::inflict, |it| {
                    it.serves() && it.clients() != episode.home
                })?;
            }
        }

        if promised.is_some_and(|seconds| self.commands > 0 || self.it.second > began + seconds) {
            return Err(format!(
                "an unattended recovery within {promised:?} s was predicted"
            ));
        }

        // With two data centres, the loss of one more vote leaves too few.
        let has_votes = episode.distortion.is_none() || episode.layout == Layout::ThreeSites;
        if self.has_guards && may_return && has_votes && self.commands > 0 {
            return Err("an operator was needed despite the guards".to_owned());
        }

        let is_dead = matches!(
            episode.outage,
            Some(Outage::Writer(Fault::Crashed | Fault::PoweredOff))
        );
        let is_seen = episode.distortion.is_none() && episode.restart.is_none();
        if self.accepts_two_writers && may_return && is_dead && is_seen && self.commands > 0 {
            return Err("an operator was needed despite `unreachable_writer: promote`".to_owned());
        }

        let way_back = format!("--from {} ", REGIONS[1 - episode.home]);
        if episode.lasts.is_none() && self.it.story.iter().any(|line| line.contains(&way_back)) {
            return Err("a site advises moving back to the lost region".to_owned());
        }

        let is_isolated = episode.layout == Layout::TwoDataCentres
            && episode.outage == Some(Outage::Region(Fault::CutOff))
            && episode.lasts.is_none();
        if is_isolated && self.it.answers().any(|answer| answer == Some(episode.home)) {
            return Err("the isolated site still names its own region".to_owned());
        }

        self.it.note("REPAIR");
        episode.repair(&mut self.it);
        self.pass(30, episode)?;
        self.end_split_brain(episode)?;
        self.until(episode, |_, _, _| {}, Installation::serves)?;
        if self.it.clients() != episode.home {
            self.it.database.rebuild(episode.home);
        }

        self.pass(40, episode)?;
        if self
            .it
            .answers()
            .any(|answer| answer != Some(self.it.clients()))
        {
            return Err("the sites give different answers after the repair".to_owned());
        }

        Ok(())
    }

    fn has_two_writers(&self) -> bool {
        self.it.database.is_open(EU) && self.it.database.is_open(US)
    }

    /// The operator answers these pages although the clients are served.
    fn end_split_brain(&mut self, episode: &Episode) -> Result<(), String> {
        let earlier = self.commands;
        while self.has_two_writers() {
            if self.commands == COMMANDS_MAX {
                return Err("the commands leave two writers".to_owned());
            }
            on_call::follow_pages(&mut self.it, self.pages_read)?;
            self.commands += 1;
            self.pass(30, episode)?;
        }

        // These commands excuse no later move.
        self.commands = earlier;
        Ok(())
    }

    /// Passes the time before the outage. Returns the predicted time, if its recovery is to be
    /// unattended.
    fn predict(&mut self, episode: &Episode, may_return: bool) -> Result<Option<u64>, String> {
        let is_rehearsed = matches!(episode.outage, Some(Outage::Writer(fault) | Outage::Region(fault)) if fault != Fault::Stuck);

        // A restart is a further fault, and so is a distortion that nothing could have noticed yet.
        let is_known = episode.restart.is_none()
            && episode.lead
                > if episode.distortion.is_some() {
                    DISTORTION_SHOWS_WITHIN
                } else {
                    0
                };
        if !is_rehearsed || !is_known || episode.lasts.is_some() {
            return self.pass(episode.lead, episode).map(|()| None);
        }

        self.pass(episode.lead - 1, episode)?;
        let is_host = matches!(episode.outage, Some(Outage::Writer(_)));
        let rehearsal = self
            .it
            .rehearse()
            .into_iter()
            .find(|it| it.lost.writer_of.is_some() == is_host)
            .ok_or("no rehearsal")?;
        self.it.note(format_args!("PREDICTED {rehearsal}"));
        if self.has_guards
            && may_return
            && episode.distortion.is_none()
            && rehearsal.within_seconds.is_none()
        {
            return Err("no unattended recovery is predicted despite the guards".to_owned());
        }

        self.promises += usize::from(rehearsal.within_seconds.is_some());
        Ok(rehearsal.within_seconds)
    }

    /// Waits for the end of an outage. The operator acts only when the time is up.
    fn until(
        &mut self,
        episode: &Episode,
        inflict: fn(&Episode, &mut Installation<Modelled>, u64),
        is_over: impl Fn(&Installation<Modelled>) -> bool,
    ) -> Result<(), String> {
        let mut without_commit = 0;
        for second in 0.. {
            inflict(episode, &mut self.it, second);
            self.pass(1, episode)?;
            if is_over(&self.it) {
                break;
            }

            without_commit += u64::from(!self.it.serves());
            if without_commit > self.bound {
                on_call::follow_pages(&mut self.it, self.pages_read)?;
                self.commands += 1;
                without_commit = 0;
            }

            if self.commands > COMMANDS_MAX {
                return Err("the commands do not end the outage".to_owned());
            }
        }

        Ok(())
    }

    fn pass(&mut self, seconds: u64, episode: &Episode) -> Result<(), String> {
        for _ in 0..seconds {
            if !self.it.serves() {
                self.failed_at = self.it.second;
            }

            let moves = self.it.first_steps.len();
            self.it.pass(1);
            let is_needless = self.it.second > self.failed_at + RECOVERY_SHOWS_WITHIN
                || episode.outage == Some(Outage::BothApplications);
            if self.commands == 0 && self.it.first_steps.len() > moves && is_needless {
                return Err(format!(
                    "a needless move; clients last failed at {} s",
                    self.failed_at
                ));
            }

            let is_accepted =
                self.accepts_two_writers && episode.outage != Some(Outage::Writer(Fault::Stuck));
            if self.commands == 0 && !is_accepted && self.has_two_writers() {
                return Err("two writers".to_owned());
            }
        }
        Ok(())
    }
}

fn printed_bounds() -> serde_json::Value {
    let file = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/config/two-data-centres/pointsman.yaml"
    );
    let arguments = [
        "check", "--config", file, "--site", "nyc1", "--output", "json",
    ];
    let output = Command::new(env!("CARGO_BIN_EXE_pointsman"))
        .args(arguments)
        .output()
        .unwrap();
    serde_json::from_slice::<serde_json::Value>(&output.stdout).unwrap()[0]["power_cut"].take()
}

/// Plays the seeds, and prints the story of each one that fails. Returns how often a writer was
/// moved.
fn play_all(seeds: impl IntoIterator<Item = u64>) -> usize {
    let bounds = printed_bounds();
    let mut count = 0;
    let mut moves = 0;
    let mut promises = 0;
    let mut failed = Vec::new();
    for seed in seeds {
        count += 1;
        match History::play(seed, &bounds) {
            Ok(more) => {
                moves += more.0;
                promises += more.1;
            }
            Err(story) => {
                eprintln!("{story}");
                failed.push(seed);
            }
        }
    }

    eprintln!("{count} seeds with {moves} moves and {promises} predicted recoveries");
    assert!(failed.is_empty(), "these seeds fail: {failed:?}");
    moves
}

#[test]
fn a_failover_happens_when_it_should_and_only_then() {
    play_all(seeds(2));
}

/// Each seed that has found a defect is a test of its own, so that they run in parallel.
macro_rules! regressions {
    ($($name:ident: $seed:literal,)*) => {$(
        #[test]
        fn $name() {
            play_all([$seed]);
        }
    )*};
}

regressions! {
    seed_211: 211,
    seed_1002: 1002,
    seed_2026: 2026,
    seed_23543: 23543,
    seed_23550: 23550,
    seed_30041: 30041,
    seed_30343: 30343,
    seed_32105: 32105,
    seed_32180: 32180,
    seed_32456: 32456,
}

/// These seeds have found defects too. They also show that the histories move writers at all.
#[test]
fn seeds_15_and_16_move_the_writer() {
    assert!(play_all([15, 16]) > 0);
}

/// Episodes that are too rare among the first seeds.
#[test]
fn outages_that_the_leader_sees_differently_or_that_end_in_time() {
    use Distortion::{CutFromHost, CutFromRegion, Throttled, Unmeasured};
    let bounds = printed_bounds();
    let crash = Some(Outage::Writer(Fault::Crashed));
    let power_cut = Some(Outage::Writer(Fault::PoweredOff));
    for (has_guards, distortion, outage, lasts) in [
        (true, Some(Throttled), crash, None),
        (true, Some(Unmeasured(NYC)), crash, None),
        (true, Some(CutFromHost(NYC, Host::Web(US))), crash, None),
        (true, Some(CutFromRegion(NYC, US)), power_cut, None),
        (
            true,
            Some(CutFromHost(NYC, Host::Database(EU))),
            Some(Outage::Application),
            None,
        ),
        (false, None, power_cut, None),
        (
            false,
            Some(Unmeasured(NYC)),
            Some(Outage::Writer(Fault::Stuck)),
            None,
        ),
        (false, None, Some(Outage::Application), Some(25)),
    ] {
        let layout = Layout::ThreeSites;
        let mut history = History::new(layout, has_guards, true, &bounds);
        if lasts.is_some() {
            history.prescale();
        }

        let episode = Episode {
            layout,
            home: EU,
            distortion,
            lead: 20,
            outage,
            lasts,
            restart: None,
        };
        history
            .judge(&episode, false)
            .unwrap_or_else(|story| panic!("{story}"));
    }
}

#[test]
fn the_site_in_a_region_that_is_cut_off_follows_the_failover() {
    let layout = Layout::TwoDataCentres;
    let outage = Some(Outage::Region(Fault::CutOff));
    let episode = Episode {
        layout,
        home: EU,
        distortion: None,
        lead: 20,
        outage,
        lasts: None,
        restart: None,
    };

    let mut history = History::new(layout, true, false, &printed_bounds());
    history
        .judge(&episode, false)
        .unwrap_or_else(|story| panic!("{story}"));
}
