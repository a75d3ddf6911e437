//! Many teams in one daemon: their files, channels and lists, and the evacuation of all their
//! services.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::http::{StatusCode, Uri};
use pointsman_base::Mono;
use pointsman_io::Clock;
use pointsman_workflow::State;

use crate::common::deployment::{Deployment, runtime};
use crate::common::servers::Server;
use crate::common::until;

const PATIENCE: Duration = Duration::from_secs(60);
const EACH: usize = 8;
const EVACUATE: &str = "region drain eu --move --parallel 20 --expires 1h";

#[derive(Default)]
struct Chat {
    /// The channel `main` answers 429.
    is_limited: bool,
    refused: Vec<Mono>,
    /// The channel and the body of each message.
    accepted: Vec<(String, String)>,
}

/// The teams `red` and `blue`, each with a channel and the services `red0`, `red1` and so on.
struct Teams {
    site: Deployment,
    chat: Arc<Mutex<Chat>>,
    _server: Server,
}

impl Teams {
    fn prepare(name: &str) -> Self {
        let chat = Arc::new(Mutex::new(Chat::default()));
        let shared = Arc::clone(&chat);
        let take = move |uri: Uri, body: String| async move {
            let mut chat = shared.lock().unwrap();
            let status = if chat.is_limited && uri.path() == "/main" {
                chat.refused.push(Clock.mono());
                StatusCode::TOO_MANY_REQUESTS
            } else {
                chat.accepted.push((uri.path()[1..].to_owned(), body));
                StatusCode::OK
            };

            (status, [("retry-after", "4")])
        };

        let server = runtime().block_on(Server::http(axum::Router::new().fallback(take)));
        let site = Deployment::new(name, &["eu", "us"]);
        std::fs::create_dir(site.daemon.directory().join("conf.d")).unwrap();
        let dial = "dial: {agent: dial, spec: {service: '${service}'}}";
        site.write(
            "move.yaml",
            &format!("version: 1\nparameters: {{service: ''}}\nstages: {{{dial}}}\n"),
        );
        site.write(
            "ask.yaml",
            "version: 1\nstages: {sure: {agent: approval, spec: {question: Really}}}\n",
        );
        for team in ["red", "blue"] {
            let mut text = format!(
                "channels: {{{team}: {{webhook: '{}{team}'}}}}\nservices:\n",
                server.url("/")
            );
            let mut entries = "workflows:\n".to_owned();
            for name in (0..EACH).map(|n| format!("{team}{n}")) {
                text += &format!(
                    "  {name}: {{names: {name}.gtm.example.com, policy: {{failover: [eu, us]}}, \
                     switched_by: workflow, answers: {{eu: 192.0.2.1, us: 192.0.2.2}}}}\n"
                );
                entries += &format!(
                    "  - {{name: {name}, file: ../move.yaml, parameters: {{service: {name}}}}}\n"
                );
            }

            site.write(&format!("conf.d/{team}.yaml"), &(text + &entries));
        }

        site.configure(&format!(
            "include: conf.d\ndefaults: {{check: {{interval: 10s, rise: 1}}}}\n\
             workflows: [{{file: ask.yaml}}]\n\
             channels: {{main: {{slack: {{url: '{}'}}}}}}\n",
            server.url("/main")
        ));
        Self {
            site,
            chat,
            _server: server,
        }
    }

    fn start(name: &str) -> Self {
        let mut teams = Self::prepare(name);
        teams.site.start();
        teams
    }

    #[track_caller]
    fn order(&self, line: &str) -> String {
        self.site.daemon.order(&Vec::from_iter(line.split(' '))).out
    }

    fn printed(&self, line: &str) -> String {
        self.site
            .daemon
            .cli(&Vec::from_iter(line.split(' ')))
            .to_string()
    }

    fn messages(&self, channel: &str) -> Vec<String> {
        self.chat
            .lock()
            .unwrap()
            .accepted
            .iter()
            .filter(|it| it.0 == channel)
            .map(|it| it.1.clone())
            .collect()
    }

    fn moved(&self) -> Vec<String> {
        let names = (0..EACH).flat_map(|n| [format!("red{n}"), format!("blue{n}")]);
        names
            .filter(|it| {
                self.site.daemon.addresses(&format!("{it}.gtm.example.com")) == ["192.0.2.2"]
            })
            .collect()
    }
}

#[test]
fn a_limited_channel_is_left_alone_then_gets_the_question_first_and_the_successes_as_one() {
    let mut teams = Teams::prepare("teams-queue");
    for file in ["conf.d/red.yaml", "conf.d/blue.yaml"] {
        let triggered = "when: {region: eu, turns: [unreachable], for: 5s}, file:";
        teams.site.write(
            file,
            &teams.site.daemon.read(file).replace("file:", triggered),
        );
    }

    teams
        .site
        .daemon
        .edit("interval: 10s", "interval: 2s, timeout: 1900ms, fall: 2");
    teams.site.start();
    let refused = || teams.chat.lock().unwrap().refused.clone();
    teams.chat.lock().unwrap().is_limited = true;
    teams.site.fail("eu");
    until("all failovers", PATIENCE, || {
        teams
            .site
            .daemon
            .executions()
            .iter()
            .filter(|it| it.state.is_over())
            .count()
            == 2 * EACH
    });
    teams.order("workflow run ask --from eu");
    teams.site.daemon.until_execution(State::Paused);
    until("the first refusal", PATIENCE, || !refused().is_empty());
    let before = refused().len();
    until("two more attempts", PATIENCE, || {
        refused().len() >= before + 2
    });
    teams.chat.lock().unwrap().is_limited = false;
    assert!(
        refused()[before + 1].since(refused()[before]) >= Duration::from_secs(4),
        "{:?}",
        refused()
    );

    until("the successes", PATIENCE, || {
        teams
            .messages("main")
            .concat()
            .contains("16 workflows have succeeded")
    });
    let main = teams.messages("main");
    assert!(main[0].contains("Really") && main.len() <= 4, "{main:#?}");
    let red = teams.messages("red");
    assert!(
        red.len() == EACH && !red.concat().contains("blue"),
        "{red:#?}"
    );
}

#[test]
fn one_order_brings_back_only_what_the_evacuation_has_moved() {
    let mut teams = Teams::start("teams-return");
    teams.order("workflow run red0 --from eu");
    teams.site.daemon.until_execution(State::Succeeded);
    let preview = teams.order(&format!("{EVACUATE} --dry-run"));
    assert!(
        preview.contains("blue7") && !preview.contains("red0"),
        "{preview}"
    );
    assert_eq!(teams.moved(), ["red0"]);
    teams.order(EVACUATE);
    assert_eq!((teams.moved().len(), teams.site.answer()), (2 * EACH, "us"));
    teams.site.daemon.kill();
    teams.site.start();
    teams.order("region release eu --move --parallel 20");
    assert_eq!(teams.moved(), ["red0"]);
}

#[test]
fn lists_are_short_and_can_be_filtered_by_team_and_state() {
    let teams = Teams::start("teams-lists");
    assert!(
        !teams.printed("status").contains("blue7"),
        "{}",
        teams.printed("status")
    );
    teams.order("workflow run blue3 --from eu");
    teams.site.daemon.until_execution(State::Succeeded);
    for (line, shown, hidden) in [
        ("status --team red", "red7", "blue"),
        ("workflow list --team red", "red7", "blue"),
        ("workflow list --state succeeded", "blue3", "blue4"),
        ("status --team green", "blue", "red7"),
    ] {
        let printed = teams.printed(line);
        assert!(
            printed.contains(shown) && !printed.contains(hidden),
            "{line}: {printed}"
        );
    }

    let count = |query: &str| {
        teams
            .site
            .daemon
            .get(&format!("/v1/executions?{query}"))
            .as_array()
            .unwrap()
            .len()
    };

    assert_eq!(
        ["team=blue", "team=red", "state=succeeded", "state=failed"].map(count),
        [1, 0, 1, 0]
    );
}

#[test]
fn mistakes_in_a_teams_file_are_reported_at_their_place() {
    let teams = Teams::prepare("teams-errors");
    let good = teams
        .site
        .daemon
        .read("conf.d/red.yaml")
        .replace("name: red1,", "name: red1, after: [red0],");
    for (from, to, error) in [
        (
            "name: red0,",
            "name: red0, after: [red1],",
            "neither could start",
        ),
        (
            "name: red0,",
            "name: red0, after: [red0],",
            "neither could start",
        ),
        ("name: red0,", "name: red0, after: [green0],", "`green0`"),
        ("name: red0,", "name: red0, channels: [green],", "`green`"),
        ("channels: {red:", "channels: {blue:", "`blue`"),
    ] {
        teams.site.write("conf.d/red.yaml", &good.replace(from, to));
        let output = teams.site.daemon.cli(&["check"]);
        let text = output.to_string();
        assert!(
            !output.succeeded() && text.contains(error) && text.contains("red.yaml:"),
            "{to}: {text}"
        );
    }
}

#[test]
fn a_team_hears_which_of_its_services_an_evacuation_has_moved() {
    let mut teams = Teams::prepare("teams-told");
    let red = teams.site.daemon.read("conf.d/red.yaml");
    let website = "services:\n  rose: {names: rose.gtm.example.com, policy: {failover: [eu, us]}, \
                   answers: {eu: 192.0.2.1, us: 192.0.2.2}}\n";
    teams
        .site
        .write("conf.d/red.yaml", &red.replace("services:\n", website));
    teams.site.start();
    teams.order(EVACUATE);

    let ends = || {
        Vec::from_iter(
            teams
                .messages("red")
                .into_iter()
                .filter(|it| it.contains("have moved")),
        )
    };
    until("the team's message", PATIENCE, || !ends().is_empty());
    assert!(
        ends().len() == 1
            && ends()[0].contains("red0, red1")
            && ends()[0].contains("evacuation of eu"),
        "{:#?}",
        ends()
    );
    assert!(
        ends()[0].contains("Clients of rose have left eu"),
        "{:#?}",
        ends()
    );
    let red = teams.messages("red");
    assert!(red.len() <= 2 && !red.concat().contains("blue"), "{red:#?}");

    until("the general message", PATIENCE, || {
        teams.messages("main").concat().contains("16 of 16 moved")
    });
    assert!(!teams.messages("main").concat().contains("red0"));
}

#[test]
fn the_metrics_name_the_team_of_each_service_workflow_and_channel() {
    let teams = Teams::start("teams-metrics");
    let metrics = teams.site.daemon.metrics();
    for series in [
        r#"{team="red",kind="service",name="red3"} 1"#,
        r#"{team="blue",kind="workflow",name="blue0"} 1"#,
        r#"{team="blue",kind="channel",name="blue"} 1"#,
    ] {
        assert!(
            metrics.contains(&format!("pointsman_team_info{series}")),
            "{series}"
        );
    }
    assert!(!metrics.contains(r#"kind="channel",name="main""#));
}

#[test]
fn an_entry_that_has_inherited_the_parameters_of_another_gets_a_warning() {
    let teams = Teams::prepare("teams-repeated");
    let check = || teams.printed("check");
    assert!(!check().contains("dials too"), "{}", check());

    let red = teams.site.daemon.read("conf.d/red.yaml");
    teams.site.write(
        "conf.d/red.yaml",
        &red.replace("service: red0", "service: red1"),
    );
    let checked = check();
    assert!(
        checked.contains("warning: this entry dials `red1`")
            && checked.contains("does not dial `red0`"),
        "{checked}"
    );
    assert_eq!(checked.matches("dials too").count(), 1, "{checked}");
}

#[test]
fn an_error_in_a_shared_workflow_file_is_reported_once() {
    let teams = Teams::prepare("teams-shared-error");
    let valid = teams.site.daemon.read("move.yaml");
    let errors = || {
        let checked = teams.printed("check");
        let lines = checked.lines().filter(|line| line.contains("error: "));
        Vec::from_iter(lines.map(str::to_owned))
    };

    teams
        .site
        .write("move.yaml", &valid.replace("agent: dial", "agent: dail"));
    assert!(
        errors().len() == 1 && errors()[0].contains("dail"),
        "{:#?}",
        errors()
    );

    teams
        .site
        .write("move.yaml", &valid.replace("${service}", "${service}-x"));
    assert!(
        errors().len() == 1 && errors()[0].contains("all other entries"),
        "{:#?}",
        errors()
    );

    // The value of one entry is wrong, which shows only in the shared file.
    teams.site.write("move.yaml", &valid);
    let red = teams.site.daemon.read("conf.d/red.yaml");
    teams.site.write(
        "conf.d/red.yaml",
        &red.replace("service: red3", "service: rot3"),
    );
    assert!(
        errors().len() == 1 && errors()[0].contains("rot3") && errors()[0].contains("`red3` at"),
        "{:#?}",
        errors()
    );
}

#[test]
fn the_status_of_an_outage_of_all_services_fits_one_screen() {
    const SERVICES: usize = 100;
    let mut teams = Teams::prepare("teams-screen");
    let eu = teams.site.address("eu");
    let mut text = "services:\n".to_owned();
    for n in 0..SERVICES {
        text += &format!(
            "  green{n}: {{names: green{n}.gtm.example.com, policy: {{failover: [eu, us]}}, \
             switched_by: workflow, answers: {{eu: 192.0.2.1, us: 192.0.2.2}}, \
             layers: {{eu: {{service: [http: 'http://{eu}/healthz']}}}}}}\n"
        );
    }
    teams.site.write("conf.d/green.yaml", &text);
    teams
        .site
        .daemon
        .edit("interval: 10s", "interval: 2s, timeout: 1900ms, fall: 2");
    teams.site.start();

    teams.site.fail("eu");
    until("the outage of all services", PATIENCE, || {
        teams
            .printed("status --problems")
            .matches("/eu/service/http")
            .count()
            >= SERVICES
    });
    let status = teams.site.daemon.cli(&["status"]).out;
    assert!(
        status.lines().count() <= 50
            && status.contains("unreachable")
            && status.contains("with a problem: checks"),
        "{status}"
    );
}
