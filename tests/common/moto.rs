//! moto's server, which stands in for AWS: Route 53 with a hosted zone `example.org`, and IAM,
//! which checks each request's signature and permission.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;

use super::{Program, Scratch, cache, find, ports, until};

/// A running server. Ends when dropped.
pub struct Moto {
    /// Its URL.
    pub endpoint: String,
    /// The id of the hosted zone.
    pub zone: String,
    /// Access keys with their ids: one that may change the zone, and one that may only read it.
    pub changes: [String; 2],
    pub reads: [String; 2],
    python: PathBuf,
    script: PathBuf,
    _program: Program,
    _scratch: Scratch,
}

impl Moto {
    /// Starts the server with the records that `moto.py` has.
    pub fn start() -> Self {
        let programs = cache().join("moto/bin");
        find(
            "moto_server",
            "moto (run tests/install-tools.sh)",
            &[programs.to_str().unwrap()],
        );
        let scratch = Scratch::new("moto");
        let python = programs.join("python");

        // Under its own name, the script would shadow the `moto` package that it imports.
        let script = scratch.path().join("aws.py");
        std::fs::write(&script, include_str!("moto.py")).unwrap();
        let port = ports::free();
        let endpoint = format!("http://127.0.0.1:{port}");
        let mut command = Command::new(&python);
        command.arg(&script).args([&endpoint, "serve"]);
        let program = Program::start(&mut command, "moto", &scratch.path().join("log"));
        until("moto to answer", Duration::from_secs(60), || {
            std::net::TcpStream::connect(("127.0.0.1", port)).is_ok()
        });
        let mut moto = Self {
            endpoint,
            zone: String::new(),
            changes: Default::default(),
            reads: Default::default(),
            python,
            script,
            _program: program,
            _scratch: scratch,
        };
        let made = moto.ask(&["prepare"]);
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let key = |user: &str| [text(&made[user][0]), text(&made[user][1])];
        moto.changes = key("changes");
        moto.reads = key("reads");
        moto.zone = text(&made["zone"]);
        moto
    }

    /// The record sets of a name, as `TYPE IDENTIFIER WEIGHT VALUE…`, read by AWS's own library.
    pub fn records(&self, name: &str) -> Vec<String> {
        let sets = self.ask(&["records", &self.zone]);
        let sets = sets
            .as_array()
            .unwrap()
            .iter()
            .filter(|set| set["Name"] == format!("{name}.example.org."));
        let show = |set: &Value| {
            let of_set = ["Type", "SetIdentifier", "Weight"].map(|key| set[key].clone());
            let values = set["ResourceRecords"]
                .as_array()
                .unwrap()
                .iter()
                .map(|record| record["Value"].clone());
            let description = of_set
                .into_iter()
                .chain(values)
                .filter(|value| !value.is_null());
            description
                .map(|word| {
                    word.as_str()
                        .map_or_else(|| word.to_string(), str::to_owned)
                })
                .collect::<Vec<_>>()
        };

        sets.map(|set| show(set).join(" ")).collect()
    }

    fn ask(&self, arguments: &[&str]) -> Value {
        let mut command = Command::new(&self.python);
        command
            .arg(&self.script)
            .arg(&self.endpoint)
            .args(arguments);
        command
            .env("KEY_ID", &self.changes[0])
            .env("KEY", &self.changes[1]);
        let output = command.output().unwrap();
        assert!(
            output.status.success(),
            "{arguments:?}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        serde_json::from_slice(&output.stdout).unwrap()
    }
}
