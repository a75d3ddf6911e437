//! Keys and frames, on ratatui's test backend.

use std::time::Duration;

use pointsman_base::{Mono, Now};
use pointsman_decide::view::Status;
use ratatui::Terminal;
use ratatui::backend::TestBackend;
use ratatui::buffer::Buffer;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use ratatui::style::Color;
use serde_json::{Value, json};

use super::app::{App, Effect};
use super::listing::Listing;
use super::problems::{Work, list};
use super::{fit, screen};
use crate::cli::args::{Common, command};

const AT: &str = "2026-12-20T02:25:51Z";

fn after(seconds: u64) -> Now {
    Now {
        mono: Mono::default(),
        wall: AT.parse().unwrap(),
    }
    .after(Duration::from_secs(seconds))
}

fn region(name: &str, health: &str, why: &str) -> Value {
    json!({"name": name, "health": health, "since": "2026-12-20T02:20:51Z", "why": why, "duty": "active",
           "generation": 0, "armed": true, "measured": true, "obligations": [], "checks": []})
}

fn status(regions: &[Value], services: std::ops::Range<usize>) -> Status {
    let service = |number| {
        json!({"name": format!("shop-{number:05}"), "names": [], "switched_by": "health", "answers": [["us", 1]],
               "rule": "policy failover", "ttl": 5, "regions": [], "policy": ""})
    };
    let status = json!({
        "site": "fra1", "version": "0.1.0", "at": AT, "mode": "act", "generation": 7, "serving": true,
        "automation": {"enabled": true, "because": []}, "regions": regions, "groups": [],
        "services": services.map(service).collect::<Vec<_>>(), "workflows": [], "zones": [],
    });
    serde_json::from_value(status).unwrap()
}

fn work(questions: usize, what: &str) -> Work {
    let execution = |number| {
        let id = format!("move-{number}-7re7");
        let decision = json!({"stage": "sure", "what": what, "choices": ["approve"],
                              "commands": [format!("pointsman workflow approve {id}")]});
        let execution = json!({"id": id, "workflow": "move", "hash": "", "cause": {"person": {"who": "a", "why": "b"}},
            "activate": "us", "deactivate": "eu", "state": "running", "started": AT, "stages": [], "decisions": [decision]});
        serde_json::from_value(execution).unwrap()
    };
    Work {
        executions: (0..questions).map(execution).collect(),
        obligations: Vec::new(),
    }
}

fn listing(status: &Status, work: Result<&Work, &str>) -> Listing {
    let matches = command().get_matches_from(["pointsman", "top"]);
    let common = <Common as clap::FromArgMatches>::from_arg_matches(&matches).unwrap();
    Listing::new(status, list(&common, status, work), after(0))
}

fn showing(status: &Status, work: &Work) -> App {
    let mut app = App::default();
    app.update(Ok(listing(status, Ok(work))));
    app
}

fn incident(services: usize, questions: usize) -> App {
    let regions = [
        region("us", "healthy", "every layer passes"),
        region("eu", "unreachable", "refused"),
    ];
    showing(
        &status(&regions, 0..services),
        &work(questions, "waiting for approval: Give up eu?"),
    )
}

fn frame(app: &mut App, (width, height): (u16, u16), now: Now, colour: bool) -> Buffer {
    let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
    terminal
        .draw(|frame| screen::draw(frame, app, now, colour))
        .unwrap()
        .buffer
        .clone()
}

fn text_of(buffer: &Buffer) -> String {
    let lines = buffer.content.chunks(usize::from(buffer.area.width));
    lines
        .map(|line| line.iter().map(|cell| cell.symbol()).collect::<String>() + "\n")
        .collect()
}

fn text(app: &mut App) -> String {
    text_of(&frame(app, (80, 24), after(0), true))
}

fn press(app: &mut App, code: KeyCode) -> Option<Effect> {
    app.press(code.into())
}

fn write(app: &mut App, keys: &str) {
    for key in keys.chars() {
        let code = match key {
            '\n' => KeyCode::Enter,
            '\t' => KeyCode::Tab,
            key => KeyCode::Char(key),
        };
        assert_eq!(press(app, code), None);
    }
}

#[track_caller]
fn assert_shows(screen: &str, parts: &[&str]) {
    assert!(
        parts.iter().all(|part| screen.contains(part)),
        "{parts:?} in\n{screen}"
    );
}

#[test]
fn problems_come_first_in_words_with_and_without_colour() {
    let mut app = incident(10_000, 1);
    let [coloured, plain] = [true, false].map(|colour| frame(&mut app, (80, 24), after(0), colour));
    assert!(coloured.content.iter().any(|cell| cell.fg == Color::Red));
    assert!(
        plain
            .content
            .iter()
            .all(|cell| (cell.fg, cell.bg) == (Color::Reset, Color::Reset))
    );
    assert_eq!(text_of(&coloured), text_of(&plain));
    let screen = text_of(&plain);
    let problems = screen.split_once("[Overview]").unwrap().0;
    assert_shows(
        problems,
        &[
            "NEEDS YOU  move-0-7re7 waits",
            "pointsman workflow approve move-0-7re7",
        ],
    );
    assert_shows(
        problems,
        &[
            "2 critical, 0 warnings; 1 needs an operator",
            "CRITICAL   eu has been unreachable for 5 min",
        ],
    );
}

#[test]
fn many_questions_hide_no_failed_region_and_approve_no_half_question() {
    assert_shows(
        &text(&mut incident(1, 1000)),
        &[
            "1000 need an operator",
            "eu has been unreachable",
            "more; p lists",
        ],
    );
    let mut app = showing(
        &status(&[], 0..0),
        &work(1, &("word ".repeat(60) + "data is lost")),
    );
    assert!(!text(&mut app).contains("workflow approve"));
    write(&mut app, "p\n");
    assert_shows(
        &text(&mut app),
        &["lost", "pointsman workflow approve move-0-7re7"],
    );
}

#[test]
fn a_drained_region_is_not_green() {
    let mut drained = region("us", "healthy", "every layer passes");
    drained["duty"] = json!("drained");
    let buffer = frame(
        &mut showing(&status(&[drained], 0..0), &work(0, "")),
        (80, 24),
        after(0),
        true,
    );
    assert_shows(&text_of(&buffer), &["WARNING    us is drained"]);
    assert!(
        buffer.content[80..]
            .iter()
            .all(|cell| cell.fg != Color::Green)
    );
}

#[test]
fn executions_that_cannot_be_read_are_a_problem() {
    let mut app = App::default();
    app.update(Ok(listing(&status(&[], 0..0), Err("busy"))));
    assert_shows(&text(&mut app), &["pending approvals are unknown: busy"]);
}

#[test]
fn q_quits_except_in_the_filter_and_ctrl_c_always() {
    let mut app = App::default();
    assert_eq!(press(&mut app, KeyCode::Char('q')), Some(Effect::Quit));
    write(&mut app, "/q");
    assert_eq!(app.filter, "q");
    assert_eq!(
        app.press(KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL)),
        Some(Effect::Quit)
    );
}

#[test]
fn scrolling_and_filtering_reach_every_service_and_keep_the_problems() {
    let mut app = incident(10_000, 1);
    write(&mut app, "G");
    assert_shows(&text(&mut app), &["9990 more in Services"]);
    write(&mut app, "\nG");
    assert_shows(
        &text(&mut app),
        &[
            "[Services]",
            "SERVICE ",
            ">shop-09999",
            "eu has been unreachable",
        ],
    );
    write(&mut app, "/FAILOVER 04711\n");
    assert_shows(
        &text(&mut app),
        &[">shop-04711", "1/1", "eu has been unreachable"],
    );
    write(&mut app, "/x");
    assert_shows(&text(&mut app), &["Nothing matches"]);
    press(&mut app, KeyCode::Esc);
    assert_shows(&text(&mut app), &["1/10000"]);
}

#[test]
fn a_refresh_keeps_the_selection_and_survives_a_table_that_disappears() {
    let mut app = incident(50, 0);
    let idle = work(0, "");
    write(&mut app, "\t\t\tjjjjj");
    app.update(Ok(listing(&status(&[], 3..50), Ok(&idle))));
    assert_shows(&text(&mut app), &["[Services]", ">shop-00005"]);
    app.update(Ok(listing(&status(&[], 0..0), Ok(&idle))));
    assert_shows(&text(&mut app), &["[Overview]", "No problems"]);
}

#[test]
fn old_data_is_marked_stale_and_has_no_green() {
    let mut app = incident(3, 0);
    let has_green = |buffer: &Buffer| buffer.content.iter().any(|cell| cell.fg == Color::Green);
    assert!(has_green(&frame(&mut app, (80, 24), after(5), true)));
    let after_sleep = Now {
        wall: after(75).wall,
        ..after(1)
    };
    for now in [after(75), after_sleep] {
        let slow = frame(&mut app, (80, 24), now, true);
        assert_shows(
            &text_of(&slow),
            &[
                "STALE since 02:25:51 UTC (1 min 15 s ago)",
                "was serving",
                "shop-0",
            ],
        );
        assert!(!has_green(&slow));
    }

    app.update(Err("no socket".to_owned()));
    assert_shows(
        &text(&mut app),
        &[
            "STALE since 02:25:51 UTC",
            "no socket",
            "eu has been unreachable",
        ],
    );
    app.update(Ok(listing(&status(&[], 0..1), Ok(&work(0, "")))));
    assert!(!text(&mut app).contains("STALE"));
}

#[test]
fn control_characters_are_written_out_and_wide_ones_keep_the_columns() {
    let why = "a\x1b[2J\x1b[32m\r\x07\u{9b}\u{202e}\nb";
    let regions = [
        region("東京", "unreachable", why),
        region("us", "healthy", "fine"),
    ];
    let screen = text(&mut showing(&status(&regions, 0..0), &work(1, why)));
    assert_eq!(screen.matches(r"a\x1b[2J").count(), 3, "{screen}");
    assert_shows(
        &screen,
        &[
            r"\x1b[32m\r\x07\x9b\u{202e} b",
            "1 critical, 1 warning; 1 needs an operator",
        ],
    );
    let column = |part| {
        screen
            .lines()
            .rev()
            .find_map(|line| Some(line.split_once(part)?.0.chars().count()))
    };
    assert_eq!(column("unreachable"), column("healthy"), "{screen}");
    assert_eq!(
        [fit::cut("東京都", 5), fit::pad("東京都", 4)],
        ["東京…", "東… "]
    );
}

#[test]
fn a_wrapped_command_stays_one_command() {
    let command = "pointsman workflow approve move-0-7re7 --reason checked";
    assert_eq!(
        fit::wrap_command(command, 9).join("\n").replace("\\\n", ""),
        command
    );
}

#[test]
fn every_view_fits_every_window() {
    let regions = [region(
        "東京👩‍👩‍👧e\u{301}",
        "no_quorum",
        &"長い理由 ".repeat(40),
    )];
    for keys in ["", "G", "p", "p\nG", "\t\t\n", "\t\t\tG", "/東"] {
        let mut app = showing(&status(&regions, 0..30), &work(5, "why"));
        write(&mut app, keys);
        for width in [0, 1, 2, 3, 12, 13, 14, 40, 200] {
            for height in 0..14 {
                frame(
                    &mut app,
                    (width, height),
                    after(u64::from(height % 3) * 9),
                    true,
                );
                frame(&mut App::default(), (width, height), after(0), true);
            }
        }
    }

    let small = text_of(&frame(&mut incident(3, 1), (40, 4), after(0), true));
    assert_shows(&small, &["NEEDS YOU", "eu has been unreachable"]);
}
