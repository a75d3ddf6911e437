//! Checks that run a program, send echo requests, or ask a gRPC server for its health.

use std::path::Path;

use crate::bind::Binder;
use crate::model::{ExecCheck, GrpcCheck, IcmpCheck};
use crate::spec;

/// How many echo requests one check may send, and how many it sends by default.
const COUNT_MAX: usize = 20;
const COUNT: usize = 3;

impl Binder<'_> {
    pub(in crate::bind) fn exec(&mut self, exec: spec::ExecCheck) -> Option<ExecCheck> {
        let Some(program) = exec
            .argv
            .value
            .first()
            .filter(|program| !program.is_empty())
        else {
            self.diagnostics
                .error(&exec.argv.place, "there is no program to run")
                .help(
                    "write `argv: [/usr/local/bin/check, \"--fast\"]`; the program runs without a \
                     shell",
                );
            return None;
        };

        let mut argv = exec.argv.value.clone();

        // A relative path starts from the configuration's directory; a bare name is looked up in
        // $PATH.
        if program.contains('/') {
            argv[0] = self.path(Path::new(program)).display().to_string();
        }

        let mut env = std::collections::BTreeMap::new();
        for (name, node) in &exec.env {
            if name.is_empty() || name.contains(['=', '\0']) {
                self.diagnostics.error(
                    &node.place,
                    format!("`{name}` is not the name of a variable"),
                );
            } else if let Some(value) = self.header(node) {
                env.insert(name.clone(), value);
            }
        }

        Some(ExecCheck {
            argv,
            env,
            codes: exec.codes,
        })
    }

    pub(super) fn icmp(&mut self, icmp: &spec::IcmpCheck) -> Option<IcmpCheck> {
        let host = icmp
            .host
            .value
            .trim_start_matches('[')
            .trim_end_matches(']');
        if host.is_empty()
            || host.contains(['/', ' ', '@'])
            || host.parse::<std::net::SocketAddr>().is_ok()
        {
            self.diagnostics
                .error(
                    &icmp.host.place,
                    format!("`{}` is not a host", icmp.host.value),
                )
                .help("write an address or a name, without a port");
            return None;
        }

        let count = self.within(&icmp.count, 1..=COUNT_MAX, COUNT);

        // By default half of the requests may be lost, so that a single lost packet is not an
        // outage.
        let lost_max = self.within(&icmp.lost_max, 0..=count - 1, count / 2);
        Some(IcmpCheck {
            host: host.to_owned(),
            count: count as u8,
            lost_max: lost_max as u8,
        })
    }

    pub(super) fn grpc(&mut self, grpc: spec::GrpcCheck) -> Option<GrpcCheck> {
        let url = self.base_url(&grpc.url);
        let connect = grpc.connect.as_ref().and_then(|text| self.host_port(text));
        let ca = grpc.ca.map(|path| self.path(&path));
        let identity = self.client_certificate_for(url.as_ref(), grpc.cert, grpc.key);
        Some(GrpcCheck {
            url: url?,
            service: grpc.service,
            connect,
            ca,
            identity,
        })
    }
}
