//! API servers that page, expire versions, deny access, fall silent or lose their data.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};

use serde_json::{Value, json};

use super::object;
use crate::common::Scratch;

const PAGE: usize = 5;
/// In seconds, with every response.
pub const RETRY_AFTER: u64 = 8;

#[derive(Default)]
pub struct State {
    /// What is listed, by resource.
    pub objects: Vec<(&'static str, Value)>,
    /// What the next watch of a resource gets.
    pub events: Vec<(&'static str, Value)>,
    /// The status of all responses.
    pub refusal: Option<u16>,
    /// `Some`: watches are accepted and kept here without a response.
    pub silenced: Option<Vec<TcpStream>>,
    /// The status of the responses to requests whose line or headers have this text.
    pub faults: Vec<(&'static str, u16)>,
    pub requests: Vec<String>,
}

pub struct Mock {
    state: Arc<Mutex<State>>,
    scratch: Scratch,
}

pub fn slice(is_ready: bool) -> Value {
    let labels = json!({"kubernetes.io/service-name": "web"});
    json!({
        "metadata": {"namespace": "shop", "name": "web-1", "labels": labels},
        "endpoints": [{"conditions": {"ready": is_ready}}],
    })
}

impl Mock {
    /// A cluster with the objects `n0` to `n11`.
    pub fn start(address: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let scratch = Scratch::new("api");
        let status = json!({"loadBalancer": {"ingress": [{"ip": address}]}});
        let service = json!({"metadata": {"namespace": "shop", "name": "web"}, "status": status});
        let mut objects = vec![("services", service), ("endpointslices", slice(true))];
        objects.extend((0..12).map(|nth| ("globalservices", object(&format!("n{nth}")))));
        let mock = Self {
            state: Arc::new(Mutex::new(State {
                objects,
                ..State::default()
            })),
            scratch,
        };
        let text = format!(
            "current-context: c\ncontexts: [{{name: c, context: {{cluster: k}}}}]\n\
             clusters: [{{name: k, cluster: {{server: 'http://{}', insecure-skip-tls-verify: \
             true}}}}]\n",
            listener.local_addr().unwrap()
        );
        std::fs::write(mock.kubeconfig(), text).unwrap();
        let state = Arc::clone(&mock.state);
        std::thread::spawn(move || {
            listener
                .incoming()
                .flatten()
                .for_each(|stream| serve(stream, &state));
        });
        mock
    }

    pub fn kubeconfig(&self) -> PathBuf {
        self.scratch.path().join("kubeconfig")
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub fn put(&self, resource: &'static str, mut object: Value) {
        let mut state = self.state();
        state.objects.retain(|(of, old)| {
            *of != resource || old["metadata"]["name"] != object["metadata"]["name"]
        });
        object["metadata"]["resourceVersion"] = json!("2");
        state.objects.push((resource, object.clone()));
        state
            .events
            .push((resource, json!({"type": "MODIFIED", "object": object})));
    }

    pub fn delete(&self, name: &str) {
        let mut state = self.state();
        let mut object = object(name);
        state
            .objects
            .retain(|(_, old)| old["metadata"]["name"] != name);
        object["metadata"]["resourceVersion"] = json!("2");
        state.events.push((
            "globalservices",
            json!({"type": "DELETED", "object": object}),
        ));
    }

    pub fn has_got_a_status(&self) -> bool {
        self.state()
            .requests
            .iter()
            .any(|request| request.starts_with("PATCH"))
    }

    pub fn expire(&self) {
        self.state().events.push((
            "services",
            json!({"type": "ERROR", "object": {"code": 410}}),
        ));
    }
}

fn serve(mut stream: TcpStream, state: &Mutex<State>) {
    let mut lines = BufReader::new(&stream)
        .lines()
        .map_while(Result::ok)
        .take_while(|line| !line.is_empty());
    let Some(request) = lines.next() else { return };
    let head = lines.fold(request.clone(), |head, line| head + &line);
    let (path, query) = request
        .split(' ')
        .nth(1)
        .unwrap()
        .split_once('?')
        .unwrap_or_default();
    let resource = path.rsplit('/').next().unwrap();
    let mut state = state.lock().unwrap();
    state.requests.push(request.clone());
    let fault = state
        .faults
        .iter()
        .find(|(text, _)| head.contains(text))
        .map(|(_, status)| *status);
    let is_installed =
        !path.contains("gateway") || state.objects.iter().any(|(of, _)| *of == resource);
    let (status, body) = match state.refusal.or(fault) {
        Some(status) => (status, json!({"message": "access denied"}).to_string()),
        None if !is_installed || !request.starts_with("GET") => (404, String::new()),
        None if query.contains("watch=") => {
            if let Some(silenced) = &mut state.silenced {
                return silenced.push(stream);
            }
            let events = state.events.extract_if(.., |(of, _)| *of == resource);
            (
                200,
                events.map(|(_, event)| event.to_string() + "\n").collect(),
            )
        }
        None => {
            let from: usize = query
                .split_once("continue=")
                .and_then(|(_, it)| it.parse().ok())
                .unwrap_or(0);
            let all: Vec<_> = state
                .objects
                .iter()
                .filter(|(of, _)| *of == resource)
                .map(|(_, it)| it)
                .collect();
            let next = if from + PAGE < all.len() {
                (from + PAGE).to_string()
            } else {
                String::new()
            };
            let items: Vec<_> = all.into_iter().skip(from).take(PAGE).collect();
            (
                200,
                json!({"metadata": {"resourceVersion": "1", "continue": next}, "items": items})
                    .to_string(),
            )
        }
    };

    let _ = write!(
        stream,
        "HTTP/1.1 {status} X\r\nretry-after: {RETRY_AFTER}\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
}
