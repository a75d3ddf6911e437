use pointsman_base::{CheckId, GroupId, SourceText as Text};
use pointsman_config::{self as config, Config, Environment};

use super::*;

fn config(regions: &str) -> Config {
    let around = Environment {
        directory: "/etc/x".into(),
        state: None,
        runtime: None,
        processors: 1,
        site: None,
    };
    let text = format!(
        "version: 1\nmode: act\nsite: {{name: a}}\nlisten: {{dns: [\"127.0.0.1:53\"]}}\n\
         defaults: {{check: {{interval: 5s, timeout: 2s, fall: 2, rise: 3}}}}\nregions:\n{regions}"
    );
    match config::parse(&Text::new("c.yaml", text), &around) {
        Ok((config, _)) => config,
        Err(diagnostics) => panic!("{}", diagnostics.render(false)),
    }
}

fn region(name: &str, address: &str) -> String {
    format!("  {name}: {{layers: {{reach: [{{tcp: {{address: \"{address}\"}}}}]}}}}\n")
}

fn targets(regions: &str) -> Vec<usize> {
    ProbeTargets::of(&config(regions))
        .domains
        .iter()
        .map(Vec::len)
        .collect()
}

#[test]
fn regions_that_share_an_address_are_one_failure_domain() {
    let [a, b, c] = [
        region("a", "192.0.2.1:80"),
        region("b", "192.0.2.1:81"),
        region("c", "c.example:80"),
    ];
    assert_eq!(targets(&format!("{a}{b}{c}")), [2, 1]);
    assert_eq!(
        targets(&format!("{}{c}", region("d", "C.example.:443"))),
        [2],
        "one name, spelt twice"
    );
    let own = [
        region("a", "127.0.0.1:1"),
        region("b", "localhost:2"),
        region("c", "[::1]:3"),
    ]
    .concat();
    assert_eq!(targets(&own), [3], "all of them are this machine");

    // a and b share one address, b and c another: they form one failure domain.
    let both = "  b: {layers: {reach: [{tcp: {address: \"192.0.2.1:80\"}}, {tcp: {address: \
                \"c.example:80\"}}]}}\n";
    assert_eq!(targets(&format!("{a}{c}{both}")), [3]);
    assert_eq!(
        targets(&format!("{a}  e: {{}}\n")),
        [1],
        "of whom nothing is heard is no domain"
    );
}

/// A region on which a program reports.
fn reported_region(name: &str) -> String {
    format!("  {name}: {{layers: {{service: [{{exec: {{argv: [/usr/lib/x, {name}]}}}}]}}}}\n")
}

fn push(name: &str) -> String {
    format!(
        "  {name}: {{layers: {{service: [{{push: {{name: {name}, token: {{env: T}}, ttl: \
         9s}}}}]}}}}\n"
    )
}

fn at(second: u64) -> Mono {
    Mono(Duration::from_secs(second))
}

fn self_check(regions: &[String]) -> SelfCheckState {
    let config = config(&regions.concat());
    SelfCheckState::new(ProbeTargets::of(&config), |region| {
        config.regions.name(region)
    })
}

#[test]
fn indirect_reports_need_confirmation_and_confirm_only_where_nothing_else_is_probed() {
    let asked = ProbeSource::Check(CheckId(0));
    let other = ProbeSource::Check(CheckId(1));
    let indirect = ProbeSource::Check(CheckId(2));
    for reported_region in [reported_region("z"), push("z")] {
        let mut self_check = self_check(&[
            region("a", "192.0.2.1:80"),
            region("b", "192.0.2.2:80"),
            reported_region,
        ]);
        assert!(
            !self_check.has_no_reference(indirect)
                && !self_check.is_confirmed_silence(indirect, at(10))
        );
        self_check.record(asked, ProbeEcho::Answer, at(5), at(5));
        self_check.record(asked, ProbeEcho::Answer, at(25), at(25));
        assert!(
            self_check.is_confirmed_silence(indirect, at(10)),
            "we were in touch with somebody all the time"
        );
        assert!(
            !self_check.is_confirmed_silence(indirect, at(3)),
            "and not before"
        );

        // A good indirect report confirms no silence while another region is probed directly.
        self_check.record(indirect, ProbeEcho::Answer, at(4), at(4));
        self_check.record(indirect, ProbeEcho::Answer, at(30), at(30));
        assert!(
            !self_check.others_answered_since(asked, at(30))
                && !self_check.is_confirmed_silence(asked, at(10))
        );
        assert!(self_check.is_confirmed_silence(other, at(10)));
    }

    // No other region is probed directly, so the program's report is all there is to compare with.
    let mut two = self_check(&[region("a", "192.0.2.1:80"), reported_region("b")]);
    let indirect = ProbeSource::Check(CheckId(1));
    assert!(!two.has_no_reference(asked) && !two.is_confirmed_silence(asked, at(10)));
    two.record(indirect, ProbeEcho::Answer, at(5), at(5));
    two.record(indirect, ProbeEcho::Answer, at(25), at(25));
    assert!(two.is_confirmed_silence(asked, at(10)));
    assert!(
        self_check(&[reported_region("a")]).has_no_reference(asked),
        "there is nobody to ask"
    );

    // The other checks of the same region cannot confirm its silence.
    let own =
        "  a: {layers: {reach: [{tcp: {address: \"192.0.2.1:80\"}}], service: [{push: {name: b, \
         token: {env: T}, ttl: 9s}}]}}\n"
            .to_owned();
    assert!(self_check(std::slice::from_ref(&own)).has_no_reference(indirect));
    let mut beside = self_check(&[own, region("c", "192.0.2.3:80")]);
    for second in [5, 25] {
        beside.record(asked, ProbeEcho::Answer, at(second), at(second));
    }

    assert!(!beside.has_no_reference(indirect) && !beside.is_confirmed_silence(indirect, at(10)));
}

#[test]
fn blind_by_indirect_reports_too() {
    let silent = |self_check: &mut SelfCheckState, checks: &[u32]| {
        for second in [10, 15, 20] {
            for check in checks {
                self_check.record(
                    ProbeSource::Check(CheckId(*check)),
                    ProbeEcho::Silence,
                    at(second),
                    at(second),
                );
            }
            self_check.update_blindness(at(second));
        }
        self_check.blind().map(|blind| blind.description.clone())
    };

    let [a, b] = [region("a", "192.0.2.1:80"), region("b", "192.0.2.2:80")];
    assert!(
        silent(&mut self_check(&[a.clone(), reported_region("z")]), &[0, 1])
            .unwrap()
            .starts_with("a, z stopped responding")
    );
    assert!(
        silent(
            &mut self_check(&[reported_region("a"), reported_region("b")]),
            &[0, 1]
        )
        .is_some(),
        "no one is asked at all"
    );
    assert_eq!(
        silent(
            &mut self_check(&[reported_region("a"), reported_region("b")]),
            &[0]
        ),
        None
    );
    assert_eq!(
        silent(&mut self_check(&[a.clone(), reported_region("z")]), &[0]),
        None
    );

    // Good indirect reports neither keep a site from being blind nor end its blindness while other
    // regions are probed directly.
    let mut three = self_check(&[a.clone(), b, reported_region("z")]);
    for second in [5, 12, 17] {
        three.record(
            ProbeSource::Check(CheckId(2)),
            ProbeEcho::Answer,
            at(second),
            at(second),
        );
    }

    assert!(
        silent(&mut three, &[0, 1])
            .unwrap()
            .starts_with("a, b stopped responding")
    );
    for second in 21..60 {
        three.record(
            ProbeSource::Check(CheckId(2)),
            ProbeEcho::Answer,
            at(second),
            at(second),
        );
        three.update_blindness(at(second));
    }

    assert!(three.blind().is_some());
}

/// For every second, one letter for each region: `a`nswers, `s`ilent, `.` not probed. Returns `B`
/// for each second in which the site is blind.
fn run(seconds: &[&str]) -> (SelfCheckState, String) {
    let count = seconds[0].len();
    let text: String = (0..count)
        .map(|n| region(&format!("r{n}"), &format!("192.0.2.{n}:80")))
        .collect();
    let config = config(&text);
    let mut self_check = SelfCheckState::new(ProbeTargets::of(&config), |region| {
        config.regions.name(region)
    });
    let mut seen = String::new();
    for (n, letters) in seconds.iter().enumerate() {
        let now = Mono(Duration::from_secs(100 + n as u64));
        for (check, letter) in letters
            .chars()
            .enumerate()
            .filter(|(_, letter)| *letter != '.')
        {
            let source = ProbeSource::Check(CheckId(check as u32));
            let echo = if letter == 'a' {
                ProbeEcho::Answer
            } else {
                ProbeEcho::Silence
            };
            self_check.record(source, echo, Mono(now.0 - Duration::from_millis(500)), now);
        }

        self_check.update_blindness(now);
        seen.push(if self_check.blind().is_some() {
            'B'
        } else {
            '.'
        });
    }

    (self_check, seen)
}

#[test]
fn blind_once_all_are_silent_as_often_as_it_takes_to_fail() {
    assert_eq!(run(&["aa", "ss", "ss"]).1, "..B");
    assert_eq!(
        run(&["aa", "ss", "sa", "ss"]).1,
        "....",
        "one of them answered in between"
    );
    assert_eq!(
        run(&["aaa", "ssa", "ssa", "ssa"]).1,
        "....",
        "somebody answers"
    );
    assert_eq!(
        run(&["a", "s", "s", "s"]).1,
        "....",
        "there is nothing to compare with"
    );
    assert_eq!(
        run(&["ss", "ss"]).1,
        ".B",
        "nobody has answered since the start"
    );
}

#[test]
fn incremental_dark_state_matches_a_rebuild() {
    let mut rng = fastrand::Rng::with_seed(9);
    let two = |name: &str, net: &str| {
        let tcp = |host: u8| format!("{{tcp: {{address: \"{net}.{host}:80\"}}}}");
        format!(
            "  {name}: {{layers: {{reach: [{}, {}]}}}}\n",
            tcp(1),
            tcp(2)
        )
    };

    let config = config(&[two("a", "192.0.2"), two("b", "198.51.100")].concat());
    let mut dark = 0;
    for _ in 0..100 {
        let mut self_check = SelfCheckState::new(ProbeTargets::of(&config), |region| {
            config.regions.name(region)
        });
        let mut now = Mono(Duration::from_secs(100));
        for _ in 0..40 {
            let started = now;
            now = now + Duration::from_millis(rng.u64(1..5000));
            let source = ProbeSource::Check(CheckId(rng.u32(0..4)));
            let echo = if rng.u32(0..4) == 0 {
                ProbeEcho::Answer
            } else {
                ProbeEcho::Silence
            };
            self_check.record(source, echo, started, now);

            // The state that is kept up to date result by result equals the one computed from all
            // results.
            let rebuilt =
                SelfCheckState::new(self_check.targets.clone(), |_| "").resumed(&self_check, Some);
            let known = |state: &SelfCheckState| -> Vec<_> {
                state
                    .domains
                    .iter()
                    .map(|domain| (domain.dark_since, domain.last_passed_probe))
                    .collect()
            };

            assert_eq!(known(&self_check), known(&rebuilt));
            assert!(
                self_check
                    .answering_domains
                    .keys()
                    .eq(rebuilt.answering_domains.keys())
            );
            let is_earlier = |(old, new): (&Mono, &Mono)| old > new;
            assert!(
                !self_check
                    .answering_domains
                    .values()
                    .zip(rebuilt.answering_domains.values())
                    .any(is_earlier),
                "it claims no more"
            );
            dark += self_check
                .domains
                .iter()
                .filter(|domain| domain.dark_since.is_some())
                .count();
        }
    }

    assert!(dark > 500, "{dark}");
}

#[test]
fn a_region_that_has_long_been_dead_is_no_sign() {
    let mut seconds = vec!["aa"];
    seconds.extend(vec!["sa"; 60]);
    seconds.extend(vec!["ss"; 60]);
    assert!(!run(&seconds).1.contains('B'));
    let mut seconds = vec!["aaa"];
    seconds.extend(vec!["saa"; 60]);
    seconds.extend(["sss", "sss"]);
    assert!(
        run(&seconds).1.ends_with(".B"),
        "the other two fell silent together"
    );
}

#[test]
fn sees_again_once_somebody_has_answered_for_a_round() {
    let mut seconds = vec!["aa", "ss", "ss"];
    seconds.extend(vec!["as"; 20]);

    // A round takes 7.25 s: an interval with its jitter, and the timeout.
    assert_eq!(run(&seconds).1, "..BBBBBBBBB............");
    let mut seconds = vec!["aa", "ss", "ss", "aa", "aa", "ss", "ss"];
    seconds.extend(vec!["aa"; 9]);
    assert_eq!(
        run(&seconds).1,
        "..BBBBBBBBBBBBB.",
        "the timer restarts when all are silent again"
    );
}

#[test]
fn a_domain_that_was_silent_too_confirms_nothing() {
    let at = |second: u64| Mono(Duration::from_millis(second * 1000 - 500));
    let source = ProbeSource::Check(CheckId(0));
    let (self_check, _) = run(&["aa", "sa", "s.", "sa"]);
    assert!(
        self_check.is_confirmed_silence(source, at(101))
            && self_check.is_confirmed_silence(source, at(103))
    );
    let (self_check, _) = run(&["aa", "ss", "sa"]);
    assert!(
        !self_check.is_confirmed_silence(source, at(101)),
        "the way out is open again, and was not then"
    );
    assert!(self_check.others_answered_since(source, at(102)));
    let (self_check, _) = run(&["aa", "s."]);
    assert!(
        !self_check.is_confirmed_silence(source, at(101)),
        "nobody has answered since"
    );
}

/// Among thousands of targets, some are silent at any time. As long as others in the domain answer,
/// our uplink works.
#[test]
fn one_silent_target_does_not_silence_its_failure_domain() {
    let two = "  b: {layers: {reach: [{tcp: {address: \"192.0.2.2:80\"}}, {tcp: {address: \
               \"192.0.2.2:81\"}}]}}\n";
    let run = |answers: &[u64]| {
        let mut self_check = self_check(&[region("a", "192.0.2.1:80"), two.to_owned()]);
        let [a, one, other] = [0, 1, 2].map(|check| ProbeSource::Check(CheckId(check)));
        for source in [a, one, other] {
            self_check.record(source, ProbeEcho::Answer, at(5), at(5));
        }

        for second in answers {
            self_check.record(other, ProbeEcho::Answer, at(*second), at(*second));
        }

        self_check.record(one, ProbeEcho::Silence, at(10), at(12));
        self_check.record(a, ProbeEcho::Silence, at(10), at(12));
        self_check.record(other, ProbeEcho::Answer, at(15), at(15));
        self_check.is_confirmed_silence(a, at(10))
    };

    assert!(run(&[9, 10, 11]));
    assert!(!run(&[9, 12]), "the way out was gone for a moment");
    assert!(!run(&[]), "all of it was silent");
}

const ANCHORS: &str = "self_check: {at_least: 2, anchors: [{tcp: {address: \"203.0.113.1:53\"}}, \
     {tcp: {address: \"203.0.113.2:53\"}}, {tcp: {address: \"203.0.113.3:53\"}}]}\n";

/// A site with anchors, of which the first two are lost after a minute. `responded` says how the
/// probe of each check of its region ends in that second.
fn without_anchors(
    region: &str,
    seconds: u64,
    responded: impl Fn(u64, usize) -> ProbeEcho,
) -> (SelfCheckState, Vec<ProbeSource>) {
    let config = config(&format!("{region}{ANCHORS}"));
    let mut self_check = SelfCheckState::new(ProbeTargets::of(&config), |region| {
        config.regions.name(region)
    });
    let of = |anchors: bool| {
        let own = config
            .checks
            .iter()
            .filter(move |(_, check)| check.region.is_none() == anchors);
        own.map(|(id, _)| ProbeSource::Check(id))
            .collect::<Vec<_>>()
    };

    let anchors = of(true);
    let targets = of(false);
    for second in (5..seconds).step_by(5) {
        for (n, anchor) in anchors.iter().enumerate() {
            let echo = if second > 60 && n < 2 {
                ProbeEcho::Silence
            } else {
                ProbeEcho::Answer
            };
            self_check.record(*anchor, echo, at(second), at(second));
        }

        for (n, target) in targets.iter().enumerate() {
            self_check.record(*target, responded(second, n), at(second), at(second));
        }

        self_check.update_blindness(at(second));
    }

    (self_check, targets)
}

#[test]
fn what_is_left_of_anchors_that_are_long_gone_has_no_veto() {
    let silent = |second: u64, _| {
        if second >= 1000 {
            ProbeEcho::Silence
        } else {
            ProbeEcho::Answer
        }
    };

    let (self_check, targets) = without_anchors(&region("a", "192.0.2.1:80"), 1030, silent);
    assert_eq!(self_check.blind(), None);
    assert!(
        !self_check.silence_counts(targets[0], at(1000), at(1002), at(1005)),
        "it may be ours yet"
    );
    assert!(self_check.silence_counts(targets[0], at(1000), at(1002), at(1030)));
}

/// Voters are asked more often than the anchors, all of which must pass: some anchors have answered
/// since the silence, others not yet.
#[test]
fn silent_voters_count_even_with_slow_anchors() {
    let anchors = ANCHORS.replace("at_least: 2", "at_least: 3");
    let config = config(&format!(
        "  a: {{layers: {{quorum: [kv]}}}}\n{anchors}\
         clusters: {{kv: {{etcd: {{inside: {{a: ['http://a:1', 'http://a:2', \
         'http://a:3']}}}}}}}}\n"
    ));
    let mut self_check = SelfCheckState::new(ProbeTargets::of(&config), |region| {
        config.regions.name(region)
    });
    let anchors: Vec<CheckId> = config
        .self_check
        .as_ref()
        .expect("there are some")
        .anchors
        .clone();
    let voters = ProbeSource::Voters(GroupId(0), RegionId(0));
    let mut counts = Vec::new();
    for second in (5..150).step_by(5) {
        let anchor = ProbeSource::Check(anchors[second as usize / 5 % 3]);

        // One packet of an anchor is lost long after the voters fell silent.
        let echo = if second == 120 {
            ProbeEcho::Silence
        } else {
            ProbeEcho::Answer
        };
        self_check.record(anchor, echo, at(second), at(second));
        let echo = if second > 60 {
            ProbeEcho::Silence
        } else {
            ProbeEcho::Answer
        };
        self_check.record(voters, echo, at(second + 1), at(second + 3));
        if second > 60 {
            counts.push(
                if self_check.decide_silent_round(voters, at(second + 1), at(second + 3)) {
                    '!'
                } else {
                    '.'
                },
            );
        }
    }

    assert_eq!(counts.into_iter().collect::<String>(), "...!!!!!!!!...!!!");
}

#[test]
fn one_failure_among_others_that_pass_does_not_blind_a_site_without_its_anchors() {
    let two = "  a: {layers: {reach: [{tcp: {address: \"192.0.2.1:80\"}}, {tcp: {address: \
               \"192.0.2.1:81\"}}]}}\n";
    let failing = |count: usize| {
        move |second: u64, n: usize| {
            if second > 60 && n < count {
                ProbeEcho::Failure
            } else {
                ProbeEcho::Answer
            }
        }
    };

    assert_eq!(without_anchors(two, 200, failing(1)).0.blind(), None);
    let description = without_anchors(two, 200, failing(2))
        .0
        .blind()
        .expect("all of it fails")
        .description
        .clone();
    assert!(
        description.starts_with("a failed together with the anchors"),
        "{description}"
    );
}

#[test]
fn sees_again_after_a_reload_that_left_only_indirect_reports() {
    let indirect = [reported_region("y"), reported_region("z")];
    let mut old = self_check(&[
        region("a", "192.0.2.1:80"),
        region("b", "192.0.2.2:80"),
        indirect.concat(),
    ]);
    for second in [5, 10, 15, 20] {
        for check in 0..4 {
            let echo = if second > 5 && check < 2 {
                ProbeEcho::Silence
            } else {
                ProbeEcho::Answer
            };
            old.record(
                ProbeSource::Check(CheckId(check)),
                echo,
                at(second),
                at(second),
            );
        }
        old.update_blindness(at(second));
    }

    assert!(old.blind().is_some());
    let mut self_check = self_check(&indirect).resumed(&old, |_| None);
    for second in (25..45).step_by(5) {
        self_check.record(
            ProbeSource::Check(CheckId(0)),
            ProbeEcho::Answer,
            at(second),
            at(second),
        );
        self_check.update_blindness(at(second));
    }

    assert_eq!(self_check.blind(), None);
}

#[test]
fn not_blind_after_a_reload_that_left_nobody_to_compare_with() {
    let (old, _) = run(&["aa", "ss", "ss"]);
    assert!(old.blind().is_some());
    assert_eq!(
        self_check(&[region("r0", "192.0.2.0:80")])
            .resumed(&old, Some)
            .blind(),
        None
    );
}

/// A `push` region is missed late, and the silence of the only other region waits until then.
#[test]
fn a_site_that_is_cut_off_waits_for_the_reports_of_others() {
    let slow = push("z").replace("9s", "30s");
    let mut self_check = self_check(&[region("a", "192.0.2.1:80"), slow]);
    let [a, z] = [0, 1].map(|check| ProbeSource::Check(CheckId(check)));
    for second in (5..200).step_by(5) {
        let is_cut_off = second > 62;
        let ttl = Duration::from_secs(30);
        self_check.record(
            a,
            if is_cut_off {
                ProbeEcho::Silence
            } else {
                ProbeEcho::Answer
            },
            at(second),
            at(second + 2),
        );
        match second {
            ..=62 if second % 10 == 0 => {
                self_check.record(z, ProbeEcho::Answer, at(second), at(second));
            }
            91.. => self_check.record(z, ProbeEcho::Silence, at(second) - ttl, at(second)),
            _ => {}
        }

        self_check.update_blindness(at(second + 2));
        assert!(
            !is_cut_off || !self_check.silence_counts(a, at(65), at(67), at(second + 2)),
            "at {second} s"
        );
    }

    assert!(self_check.blind().is_some());
}

#[test]
fn warns_of_a_region_that_would_be_missed_too_late() {
    let warnings = |regions: &[String]| {
        let warnings = crate::late_domains(&config(&regions.concat())).render(false);
        warnings.matches("if this site is cut off").count()
    };
    let [a, b] = [region("a", "192.0.2.1:80"), region("b", "192.0.2.2:80")];
    let slow = push("z").replace("9s", "5m");
    assert_eq!(warnings(&[a.clone(), push("z")]), 0);
    assert_eq!(warnings(&[a.clone(), slow.clone()]), 1);
    assert_eq!(
        warnings(&[a.clone(), b, slow.clone()]),
        0,
        "a and b show it"
    );
    assert_eq!(warnings(&[a, slow, ANCHORS.to_owned()]), 0, "so do anchors");
}
