use std::time::Duration;

use pointsman_base::SourceText;
use pointsman_config::{self as config, Environment};

use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// Two regions with one reporter each; only the silence of `a` counts as a failure.
fn config(ttl: &str) -> Config {
    let around = Environment {
        directory: "/etc/x".into(),
        state: None,
        runtime: None,
        processors: 1,
        site: None,
    };
    let text = format!(
        "version: 1\nmode: observe\nsite: {{name: x}}\nlisten: {{dns: [\"127.0.0.1:53\"]}}\n\
         regions:\n  \
         west: {{layers: {{service: [{{push: {{name: a, token: {{env: A}}, ttl: {ttl}, silence: \
         fail}}}}]}}}}\n  \
         east: {{layers: {{service: [{{push: {{name: b, token: {{env: B}}, ttl: {ttl}}}}}]}}}}\n"
    );
    match config::parse(&SourceText::new("c.yaml", text), &around) {
        Ok((config, _)) => config,
        Err(diagnostics) => panic!("{}", diagnostics.render(false)),
    }
}

struct Bench {
    inbox: Inbox,
    sender: mpsc::Sender<ProbeReport>,
    reports: mpsc::Receiver<ProbeReport>,
}

impl Bench {
    fn open(ttl: &str) -> Self {
        let (sender, reports) = mpsc::channel(4);
        let inbox = Inbox::default();
        inbox.open(&config(ttl), &sender, at(0.0));
        Self {
            inbox,
            sender,
            reports,
        }
    }

    fn say(&self, name: &str, body: &str, now: f64) -> Result<(), InboxRefusal> {
        let token = SecretRef::Env(name.to_uppercase());
        self.inbox.report(
            name,
            &token,
            PushReport::read(body.as_bytes()).unwrap(),
            at(now),
        )
    }

    /// The next sample that reports have become.
    fn responded(&mut self) -> Option<String> {
        match self.reports.try_recv().ok()? {
            ProbeReport::Sample(sample) => {
                assert!(sample.responded, "a report is an answer");
                Some(format!("{} {}", sample.check.0, sample.finding.describe()))
            }
            ProbeReport::Round(_) | ProbeReport::Load(_) | ProbeReport::Hints(_) => None,
        }
    }

    fn poll(&self, check: u32, now: f64) -> Option<String> {
        let sample = self.inbox.current_sample(CheckId(check), at(now))?;
        assert!(
            !sample.responded,
            "nothing was heard: others must vouch for it"
        );
        Some(format!(
            "{}: {}",
            sample.finding.as_str(),
            sample.finding.describe()
        ))
    }
}

fn at(seconds: f64) -> Mono {
    Mono(Duration::from_secs(1000) + Duration::from_secs_f64(seconds))
}

const PASS: &str = r#"{"status":"pass"}"#;

#[test]
fn a_report_is_a_sample_and_stands_for_its_ttl() {
    let mut bench = Bench::open("10s");
    assert_eq!(bench.poll(1, 9.9), None, "it may still come");
    assert_eq!(
        bench.poll(1, 11.0).unwrap(),
        "unknown: no report yet, 11s after the start (a report is valid for 10s)"
    );
    bench
        .say("b", r#"{"status":"fail","reason":"full"}"#, 12.0)
        .unwrap();
    assert_eq!(bench.responded().unwrap(), "1 says fail: full");
    assert_eq!(bench.responded(), None, "once");
    assert_eq!(bench.poll(1, 22.0), None, "nothing to add while it stands");
    assert_eq!(
        bench.poll(1, 23.5).unwrap(),
        "unknown: no report for 11s (a report is valid for 10s); the last one says fail: full"
    );
    bench
        .inbox
        .refused("b", "the token is not this one's", at(24.0));
    bench
        .inbox
        .refused("b", "the token is not this one's", at(25.0));
    assert!(
        bench
            .poll(1, 27.0)
            .unwrap()
            .ends_with("; 2 refused since, the last 2s ago: the token is not this one's")
    );
    bench.say("b", PASS, 28.0).unwrap();
    assert_eq!(bench.poll(1, 30.0), None);
}

#[test]
fn a_refusal_before_the_first_report_is_shown_at_once() {
    let bench = Bench::open("10s");
    assert_eq!(bench.poll(0, 1.0), None);
    bench.inbox.refused("a", "wrong token", at(1.0));
    let told = "unknown: no report yet, 2s after the start (a report is valid for 10s); 1 refused \
                since, the last 1s ago: wrong token";
    assert_eq!(
        bench.poll(0, 2.0).unwrap(),
        told,
        "no failure before the ttl is over"
    );
    assert!(bench.poll(0, 11.0).unwrap().starts_with("fail: "));
}

#[test]
fn silence_fails_where_that_is_said_and_reports_from_elsewhere_still_arrive() {
    let bench = Bench::open("10s");
    assert!(
        bench
            .poll(0, 11.0)
            .unwrap()
            .starts_with("fail: no report yet"),
        "there is nothing to compare with"
    );
    bench.say("a", PASS, 20.0).unwrap();
    bench.say("b", PASS, 25.0).unwrap();
    assert!(
        bench
            .poll(0, 31.0)
            .unwrap()
            .starts_with("fail: no report for 11s"),
        "b was heard meanwhile"
    );
    let cut_off = bench.poll(0, 40.0).unwrap();
    assert!(
        cut_off.starts_with("unknown: ") && cut_off.ends_with("our own listener may be cut off"),
        "{cut_off}"
    );
    bench.say("b", PASS, 41.0).unwrap();
    assert!(bench.poll(0, 42.0).unwrap().starts_with("fail: "));
    let sample = bench.inbox.current_sample(CheckId(0), at(42.0)).unwrap();
    assert_eq!(
        sample.took,
        SECOND * 10,
        "others must have answered for as long"
    );
}

#[test]
fn what_is_old_or_too_much_is_refused() {
    let mut bench = Bench::open("10s");
    let with = |sequence: u64| format!(r#"{{"status":"pass","sequence":{sequence}}}"#);
    bench.say("a", PASS, 0.0).unwrap();
    assert_eq!(bench.say("a", PASS, 0.05), Err(InboxRefusal::TooSoon));
    bench.say("b", PASS, 0.05).unwrap();
    bench.say("a", &with(7), 1.0).unwrap();
    for old in [with(7), with(6), PASS.to_owned()] {
        assert_eq!(
            bench.say("a", &old, 2.0),
            Err(InboxRefusal::Replayed {
                newest: 7,
                ttl: SECOND * 10
            })
        );
    }

    bench.say("a", &with(8), 3.0).unwrap();
    assert_eq!(
        bench.say("a", &with(9), 4.0),
        Err(InboxRefusal::Busy),
        "nobody takes them"
    );
    while bench.responded().is_some() {}
    bench.say("a", &with(9), 4.0).unwrap();
    assert_eq!(bench.say("c", PASS, 5.0), Err(InboxRefusal::Unexpected));
    let wrong = SecretRef::Env("OLD".to_owned());
    let output = PushReport::read(PASS.as_bytes()).unwrap();
    assert_eq!(
        bench.inbox.report("a", &wrong, output, at(5.0)),
        Err(InboxRefusal::Unexpected)
    );
    drop(bench.sender);
    assert_eq!(
        bench.inbox.report(
            "b",
            &SecretRef::Env("B".into()),
            PushReport::read(PASS.as_bytes()).unwrap(),
            at(9.0)
        ),
        Err(InboxRefusal::Closed)
    );
}

#[test]
fn a_restarted_sequence_is_accepted_after_one_ttl() {
    let bench = Bench::open("6s");
    let say = |sequence: u64, now: f64| {
        let told = bench.say(
            "a",
            &format!(r#"{{"status":"pass","sequence":{sequence}}}"#),
            now,
        );
        if let Err(why) = &told {
            bench.inbox.refused("a", &why.to_string(), at(now));
        }

        told.is_ok()
    };

    assert!(say(3_600_000, 0.0), "its clock is an hour ahead");

    // The clock is set right: each report has a greater sequence number than the one before, but
    // none reaches the first.
    for second in 1..=7 {
        assert!(!say(second, second as f64), "{second}");
    }

    let told = bench.poll(0, 7.5).unwrap();
    assert!(
        told.starts_with("unknown: no report for 7s") && told.contains("grown for 6s"),
        "{told}"
    );
    assert!(say(8, 8.0));
    assert_eq!(bench.poll(0, 13.0), None);
    assert!(
        bench.poll(0, 14.5).unwrap().starts_with("fail: "),
        "nobody speaks any more"
    );

    // Repeated or reordered reports never count as a restarted sequence, however long they continue
    // …
    assert!(say(100, 20.0));
    for second in 21..60 {
        assert!(!say(50 + second % 3, second as f64), "{second}");
    }

    assert!(bench.poll(0, 59.5).unwrap().starts_with("unknown: "));

    // … nor do a few with long pauses between them.
    for (sequence, second) in [(60, 70.0), (61, 77.0), (62, 84.0)] {
        assert!(!say(sequence, second), "{sequence}");
    }

    assert!(bench.poll(0, 91.0).unwrap().starts_with("fail: "));
}

#[test]
fn silence_is_counted_only_while_we_listen() {
    let bench = Bench::open("6s");
    bench.say("a", PASS, 0.0).unwrap();
    bench.inbox.wake(at(9.0));
    assert_eq!(bench.poll(0, 9.0), None, "it could not report");
    assert_eq!(bench.poll(0, 14.9), None);
    assert!(
        bench
            .poll(0, 15.1)
            .unwrap()
            .starts_with("fail: no report for 15s")
    );
}

#[test]
fn reports_survive_a_reload() {
    let bench = Bench::open("10s");
    bench.say("b", PASS, 0.0).unwrap();
    bench.inbox.open(&config("20s"), &bench.sender, at(5.0));
    assert_eq!(bench.poll(1, 19.0), None);
    assert!(
        bench
            .poll(1, 21.0)
            .unwrap()
            .contains("no report for 21s (a report is valid for 20s)")
    );
}
