//! API servers that page, expire versions, deny access, fall silent or lose their data.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};

use serde_json::{Value, json};

use super::{EU, PATIENCE, US, answer, object, start, until_answer, until_saved, until_status_says};
use crate::common::daemon::ZONE;
use crate::common::{Scratch, until};

const PAGE: usize = 5;

#[derive(Default)]
struct State {
    /// What is listed, by resource.
    objects: Vec<(&'static str, Value)>,
    /// What the next watch of a resource gets.
    events: Vec<(&'static str, Value)>,
    /// The status of all responses.
    refusal: Option<u16>,
    /// `Some`: watches are accepted and kept here without a response.
    silenced: Option<Vec<TcpStream>>,
    requests: Vec<String>,
}

struct Mock {
    state: Arc<Mutex<State>>,
    scratch: Scratch,
}

fn slice(is_ready: bool) -> Value {
    let labels = json!({"kubernetes.io/service-name": "web"});
    json!({
        "metadata": {"namespace": "shop", "name": "web-1", "labels": labels},
        "endpoints": [{"conditions": {"ready": is_ready}}],
    })
}

impl Mock {
    /// A cluster with the objects `n0` to `n11`.
    fn start(address: &str) -> Self {
        let (listener, scratch) = (TcpListener::bind("127.0.0.1:0").unwrap(), Scratch::new("api"));
        let status = json!({"loadBalancer": {"ingress": [{"ip": address}]}});
        let service = json!({"metadata": {"namespace": "shop", "name": "web"}, "status": status});
        let mut objects = vec![("services", service), ("endpointslices", slice(true))];
        objects.extend((0..12).map(|nth| ("globalservices", object(&format!("n{nth}")))));
        let mock = Self { state: Arc::new(Mutex::new(State { objects, ..State::default() })), scratch };
        let text = format!(
            "current-context: c\ncontexts: [{{name: c, context: {{cluster: k}}}}]\n\
             clusters: [{{name: k, cluster: {{server: 'http://{}', insecure-skip-tls-verify: true}}}}]\n",
            listener.local_addr().unwrap()
        );
        std::fs::write(mock.kubeconfig(), text).unwrap();
        let state = Arc::clone(&mock.state);
        std::thread::spawn(move || listener.incoming().flatten().for_each(|stream| serve(stream, &state)));
        mock
    }

    fn kubeconfig(&self) -> PathBuf {
        self.scratch.path().join("kubeconfig")
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    fn put(&self, resource: &'static str, mut object: Value) {
        let mut state = self.state();
        state
            .objects
            .retain(|(of, old)| *of != resource || old["metadata"]["name"] != object["metadata"]["name"]);
        object["metadata"]["resourceVersion"] = json!("2");
        state.objects.push((resource, object.clone()));
        state.events.push((resource, json!({"type": "MODIFIED", "object": object})));
    }

    fn expire(&self) {
        self.state().events.push(("services", json!({"type": "ERROR", "object": {"code": 410}})));
    }
}

fn serve(mut stream: TcpStream, state: &Mutex<State>) {
    let mut lines = BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
    let Some(request) = lines.next() else { return };
    lines.for_each(drop);
    let (path, query) = request.split(' ').nth(1).unwrap().split_once('?').unwrap_or_default();
    let (resource, mut state) = (path.rsplit('/').next().unwrap(), state.lock().unwrap());
    state.requests.push(request.clone());
    let (status, body) = match state.refusal {
        Some(status) => (status, json!({"message": "access denied"}).to_string()),
        None if path.contains("gateway") || !request.starts_with("GET") => (404, String::new()),
        None if query.contains("watch=") => {
            if let Some(silenced) = &mut state.silenced {
                return silenced.push(stream);
            }
            let events = state.events.extract_if(.., |(of, _)| *of == resource);
            (200, events.map(|(_, event)| event.to_string() + "\n").collect())
        }
        None => {
            let from: usize = query.split_once("continue=").and_then(|(_, it)| it.parse().ok()).unwrap_or(0);
            let all: Vec<_> =
                state.objects.iter().filter(|(of, _)| *of == resource).map(|(_, it)| it).collect();
            let next = if from + PAGE < all.len() { (from + PAGE).to_string() } else { String::new() };
            let items: Vec<_> = all.into_iter().skip(from).take(PAGE).collect();
            (200, json!({"metadata": {"resourceVersion": "1", "continue": next}, "items": items}).to_string())
        }
    };
    let _ = write!(stream, "HTTP/1.1 {status} X\r\ncontent-length: {}\r\n\r\n{body}", body.len());
}

#[test]
fn a_server_that_refuses_or_has_lost_its_objects_changes_no_answer() {
    let [eu, us] = [EU, US].map(Mock::start);
    let (mut daemon, _up) = start("objects-lost", [&eu.kubeconfig(), &us.kubeconfig()], "");
    assert_eq!(answer(&daemon, "n11"), EU, "DNS opens once all pages are listed");
    let bookmark = json!({"type": "BOOKMARK", "object": {"metadata": {"resourceVersion": "77"}}});
    eu.state().events.push(("ingresses", bookmark));
    until("the bookmark to be used", PATIENCE, || {
        eu.state().requests.iter().any(|it| it.contains("Version=77"))
    });

    let compiled = daemon.log().matches("kubernetes.applied").count();
    eu.put("endpointslices", slice(false));
    until_answer(&daemon, "n0", US);
    assert_eq!(daemon.log().matches("kubernetes.applied").count(), compiled);
    until_saved(&daemon, "\"is_ready\":false");

    (eu.state().refusal, us.state().refusal) = (Some(403), Some(404));
    daemon.kill();
    daemon.start();
    assert_eq!(answer(&daemon, "n0"), US);
    until_status_says(&daemon, "access denied");
    until_status_says(&daemon, "is not installed");
    assert_eq!(daemon.metric("pointsman_kubernetes_watch_up{region=\"eu\"}"), Some(0.0));
    assert!(daemon.cli(&["reload"]).succeeded());
    assert_eq!(answer(&daemon, "n0"), US);

    (eu.state().refusal, us.state().refusal) = (None, None);
    until("the watch", PATIENCE, || {
        daemon.metric("pointsman_kubernetes_watch_up{region=\"us\"}") == Some(1.0)
    });
    us.state().objects.clear();
    us.expire();
    until_status_says(&daemon, "have disappeared in us");
    assert_eq!(daemon.metric("pointsman_kubernetes_held_deletions{region=\"us\"}"), Some(12.0));
    assert_eq!(answer(&daemon, "n0"), US);
    let status = daemon.cli(&["status"]).out;
    let hash = status.split_once("--accept ").unwrap().1.split_whitespace().next().unwrap();
    assert!(daemon.cli(&["reload", "--accept", hash]).out.contains("accepted the deletion"));
    until_answer(&daemon, "n0", EU);
}

#[test]
fn files_dials_and_signatures_work_with_objects() {
    let [eu, us] = [EU, US].map(Mock::start);
    let (daemon, _up) = start("objects-files", [&eu.kubeconfig(), &us.kubeconfig()], ", dnssec: {}");
    let (path, config) =
        (daemon.config().display().to_string(), std::fs::read_to_string(daemon.config()).unwrap());
    let write = |text: &str| std::fs::write(&path, text).unwrap();
    let succeeds = |arguments: &[&str]| {
        let said = daemon.cli(arguments);
        assert!(said.succeeded(), "{said}");
        said.out
    };
    succeeds(&["dial", "n1.shop", "us=100", "--expires", "1h", "--reason", "test"]);
    eu.put("globalservices", object("a"));
    until_answer(&daemon, "a", EU);
    assert_eq!(answer(&daemon, "n1"), US, "a dial stays while other objects change");
    assert!(!daemon.log().contains("daemon.reloaded"));
    if let Some(dig) = crate::common::find("dig", "bind9-dnsutils", &[]) {
        let (server, port) = (format!("@{}", daemon.dns().ip()), daemon.dns().port().to_string());
        let arguments = [&server, "-p", &port, "+dnssec", "+short", "a.apps.gtm.example.com"];
        let output = std::process::Command::new(dig).args(arguments).output().unwrap();
        assert!(String::from_utf8_lossy(&output.stdout).contains("\nA 13 "), "{output:?}");
    }
    assert!(!succeeds(&["reload", "--dry-run"]).contains(".apps"));
    assert!(!succeeds(&["diff"]).contains(".apps"));
    assert!(succeeds(&["what-if", "--live", "--lose", "eu"]).contains("n0"));

    write(config.split_once("global_services").unwrap().0);
    assert!(daemon.cli(&["reload"]).err.contains("removes 13 of"));

    let service =
        "services: {own: {names: [n0.apps.gtm.example.com], policy: eu, answers: {eu: {a: [192.0.2.9]}}}}\n";
    write(&format!("{config}{service}"));
    succeeds(&["reload", "--confirm-within", "5m"]);
    assert_eq!(answer(&daemon, "n0"), "192.0.2.9");
    eu.put("globalservices", object("b"));
    until_answer(&daemon, "b", EU);
    until_status_says(&daemon, "shop/n0");
    succeeds(&["reload", "--roll-back"]);
    assert_eq!([answer(&daemon, "n0"), answer(&daemon, "b")], [EU, EU]);

    write(&config);
    succeeds(&["reload"]);
    for (line, wanted) in [("n2.apps A 192.0.2.8\n", "192.0.2.8"), ("", EU)] {
        daemon.write("gtm.example.com.zone", &format!("{ZONE}{line}"));
        succeeds(&["reload", "--zone", "gtm.example.com"]);
        assert_eq!([answer(&daemon, "n2"), answer(&daemon, "n1")], [wanted, US]);
    }
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn a_silent_watch_is_noticed() {
    let [eu, us] = [EU, US].map(Mock::start);
    let (daemon, _up) = start("objects-silent", [&eu.kubeconfig(), &us.kubeconfig()], "");
    eu.state().silenced = Some(Vec::new());
    until("the failure", PATIENCE * 2, || daemon.log().contains("kubernetes.watch_failed"));
    assert_eq!(answer(&daemon, "n0"), EU);
}
