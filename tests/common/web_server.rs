//! An nginx with a master process, which can be reloaded, stopped and started again on the same
//! ports.

use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;

use super::net::Host;
use super::{Program, Scratch, find, until};

pub struct WebServer {
    program: Option<Program>,
    binary: std::path::PathBuf,
    host: Host,
    ports: Vec<u16>,
    scratch: Scratch,
}

impl WebServer {
    /// Starts nginx. `listeners`: each port with the rest of its `listen` directive. `more`:
    /// directives for all ports. `/` has a length, and `/chunked` has none.
    pub fn start(host: &Host, listeners: &[(u16, &str)], more: &str) -> Self {
        Self::start_with(host, listeners, "", more)
    }

    /// Starts an nginx whose `/limited` refuses requests beyond this rate with status 503.
    pub fn with_rate_limit(host: &Host, port: u16, rate: &str) -> Self {
        let zone = format!("limit_req_zone $binary_remote_addr zone=all:1m rate={rate};");

        // `return` would answer before the limit applies.
        let location = "location /limited { limit_req zone=all; empty_gif; }";
        Self::start_with(host, &[(port, "")], &zone, location)
    }

    /// `global`: directives outside the server.
    fn start_with(host: &Host, listeners: &[(u16, &str)], global: &str, more: &str) -> Self {
        let binary = find("nginx", "nginx", &["/usr/sbin"]);
        let scratch = Scratch::new("web");
        let listen = |(port, rest): &(u16, &str)| format!("listen {}:{port} {rest};", host.address);
        let listen: Vec<String> = listeners.iter().map(listen).collect();
        let at = scratch.path().display();
        let listen = listen.join("\n");
        let text = format!(
            "daemon off; worker_processes 1; pid {at}/pid; error_log {at}/error.log info;
            events {{ worker_connections 2000; }}
            http {{
                log_format short '$server_port $http_user_agent'; access_log {at}/access.log short;
                client_body_temp_path {at}/t1; proxy_temp_path {at}/t2; fastcgi_temp_path {at}/t3;
                uwsgi_temp_path {at}/t4; scgi_temp_path {at}/t5;
                {global}
                server {{
                    {listen}
                    {more}
                    location / {{ return 200 ok; }}
                    location /chunked {{ ssi on; ssi_types *; return 200 ok; }}
                }}
            }}"
        );
        std::fs::write(scratch.path().join("nginx.conf"), text).unwrap();
        let ports = listeners.iter().map(|(port, _)| *port).collect();
        let mut server = Self {
            program: None,
            binary,
            host: host.clone(),
            ports,
            scratch,
        };
        server.start_again();
        server
    }

    pub fn start_again(&mut self) {
        let at = self.scratch.path();
        let mut command = Command::new(&self.binary);
        command
            .arg("-c")
            .arg(at.join("nginx.conf"))
            .arg("-p")
            .arg(at);
        self.program = Some(
            self.host
                .run(|| Program::start(&mut command, "nginx", &at.join("output"))),
        );
        let address = (self.host.address.as_str(), self.ports[0]);
        self.host.run(|| {
            until("nginx", Duration::from_secs(30), || {
                std::net::TcpStream::connect(address).is_ok()
            });
        });
    }

    pub fn reload(&self) {
        self.program.as_ref().unwrap().signal(Signal::HUP);
    }

    /// Stops gracefully, which waits for all connections to end.
    pub fn stop(&mut self) {
        let mut program = self.program.take().unwrap();
        program.signal(Signal::QUIT);
        program.wait();
    }

    /// Kills the master and its worker.
    pub fn kill(&mut self) {
        if let Some(program) = self.program.take() {
            program.signal_group(Signal::KILL);
        }
    }

    /// The number of answered requests whose port and `User-Agent`, with a space between them,
    /// contain this text.
    pub fn requests(&self, text: &str) -> usize {
        self.file("access.log")
            .lines()
            .filter(|line| line.contains(text))
            .count()
    }

    pub fn error_log(&self) -> String {
        self.file("error.log")
    }

    fn file(&self, name: &str) -> String {
        std::fs::read_to_string(self.scratch.path().join(name)).unwrap()
    }
}

impl Drop for WebServer {
    fn drop(&mut self) {
        self.kill();
    }
}
