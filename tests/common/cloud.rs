//! The zone of a provider whose load balancers have names and changing addresses: `cloud.example`,
//! on a real BIND.

use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;

use super::{Program, Scratch, client, find, ports, until};

/// A BIND that serves `cloud.example`.
pub struct Cloud {
    pub address: SocketAddr,
    program: Program,
    scratch: Scratch,
}

impl Cloud {
    /// Starts BIND with these records, which have a TTL of 2 s.
    pub fn start(records: &str) -> Self {
        let binary = find("named", "bind9", &["/usr/sbin"]);
        let scratch = Scratch::new("cloud");
        let port = ports::free_for_both();
        let directory = scratch.path().display().to_string();
        let config = format!(
            "\
options {{
    directory \"{directory}\"; managed-keys-directory \"{directory}\"; pid-file none; session-keyfile none;
    listen-on port {port} {{ 127.0.0.1; }}; listen-on-v6 {{ none; }}; recursion no; notify no; dnssec-validation no;
}};
controls {{ }};
zone \"cloud.example\" {{ type primary; file \"{directory}/cloud.zone\"; }};
"
        );
        let file = scratch.path().join("named.conf");
        std::fs::write(&file, config).unwrap();
        write(&scratch, records);
        let mut command = Command::new(binary);
        command.args(["-g", "-c"]).arg(&file);
        let program = Program::start(&mut command, "named", &scratch.path().join("log"));
        let cloud = Self {
            address: SocketAddr::from(([127, 0, 0, 1], port)),
            program,
            scratch,
        };
        until("BIND to answer", Duration::from_secs(30), || {
            !client::addresses(cloud.address, "ns.cloud.example").is_empty()
        });
        cloud
    }

    /// Replaces the records.
    pub fn change(&self, records: &str) {
        write(&self.scratch, records);
        self.program.signal(Signal::HUP);
    }
}

fn write(scratch: &Scratch, records: &str) {
    // The serial must grow: BIND keeps a zone whose serial is the same.
    let serial = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as u32;
    let text =
        format!("$TTL 2\n@ SOA ns h {serial} 60 5 1209600 2\n@ NS ns\nns A 127.0.0.1\n{records}");
    std::fs::write(scratch.path().join("cloud.zone"), text).unwrap();
}
