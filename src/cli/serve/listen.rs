//! Opens the daemon's sockets, or takes them from systemd or from the daemon that this one
//! replaces.

use std::net::SocketAddr;

use pointsman_admin::{Ports, ServingPorts};
use pointsman_config::{Balanced, Carries, Config, Mode};
use pointsman_control::Listeners;
use pointsman_decide::view::Status;
use pointsman_io::{Certificate, PemFiles};
use pointsman_log::info;
use pointsman_serve::{Sockets, bind_tcp, is_missing_address};
use pointsman_sys::{PassedSockets, Predecessor};

use crate::cli::args::Common;
use crate::cli::client;
use crate::cli::exit::{Done, Exit};

pub(super) struct Opened {
    /// `None` in mode `observe`.
    pub sockets: Option<Sockets>,
    pub ports: Ports,
    pub listeners: Listeners,
}

pub(super) fn open(
    common: &Common,
    config: &Config,
    mut passed: PassedSockets,
) -> Result<Opened, Exit> {
    let sockets = (config.mode != Mode::Observe)
        .then(|| sockets(config, &mut passed))
        .transpose()?;
    let ports = ports(config, &mut passed)?;
    let certificate = sockets.as_ref().and_then(Sockets::certificate).cloned();
    let listeners = Listeners::new(config, certificate, ports.certificate.clone());
    let left_over = passed.left_over();
    if Predecessor::is_there() {
        ensure_no_listener_is_lost(common, &listeners, !left_over.is_empty())?;
    } else if !left_over.is_empty() {
        // They would stay open, and nothing would answer.
        return Err(Exit::Missing(format!(
            "systemd passed sockets for {left_over:?}, which `listen:` does not name"
        )));
    }

    Ok(Opened {
        sockets,
        ports,
        listeners,
    })
}

/// `closes_sockets`: the predecessor listens on addresses that this configuration lacks.
fn ensure_no_listener_is_lost(
    common: &Common,
    listeners: &Listeners,
    closes_sockets: bool,
) -> Done {
    let mut faults = Vec::from_iter(listeners.unusable_certificates());
    if closes_sockets {
        faults.extend(listeners.missing_addresses());
    }

    for fault in faults {
        let status: Status = client::get(&common.local(), "/v1/status", &[])?;
        if !status
            .listener_faults
            .iter()
            .any(|it| it.is_down && it.listener == fault.listener)
        {
            return Err(Exit::Missing(format!(
                "`{}` would serve no clients: {}",
                fault.listener, fault.why
            )));
        }
    }

    Ok(())
}

/// `listen.dns`, with the wildcard addresses of a socket unit in place of those that they cover.
fn dns_addresses(named: &[SocketAddr], mut of_unit: Vec<SocketAddr>) -> Vec<SocketAddr> {
    of_unit.retain(|it| {
        it.ip().is_unspecified() && named.iter().any(|named| named.port() == it.port())
    });
    of_unit.sort();
    of_unit.dedup();
    for address in of_unit.iter().filter(|it| !named.contains(it)) {
        info!("DNS is served on {address}, which the socket unit has opened");
    }

    let is_covered = |named: &SocketAddr| {
        of_unit
            .iter()
            .any(|it| (it.port(), it.is_ipv4()) == (named.port(), named.is_ipv4()))
    };
    named
        .iter()
        .filter(|it| !is_covered(it))
        .chain(&of_unit)
        .copied()
        .collect()
}

fn ports(config: &Config, passed: &mut PassedSockets) -> Result<Ports, Exit> {
    let certificate = config
        .api
        .tls
        .as_ref()
        .map(|files| Certificate::open_or_await(PemFiles::from(files)));
    Ok(Ports {
        http: config
            .listen
            .http
            .map(|address| port("http", address, passed))
            .transpose()?,
        api: config
            .listen
            .api
            .map(|address| port("api", address, passed))
            .transpose()?,
        serving: match config.mode {
            Mode::Observe => ServingPorts::default(),
            Mode::Answer | Mode::Act => ServingPorts {
                http: config
                    .listen
                    .serving
                    .map(|address| port("serving", address, passed))
                    .transpose()?,
                agent_check: config
                    .listen
                    .agent_check
                    .map(|it| port("agent_check", it, passed))
                    .transpose()?,
            },
        },
        certificate,
    })
}

fn port(
    key: &str,
    address: SocketAddr,
    passed: &mut PassedSockets,
) -> Result<std::net::TcpListener, Exit> {
    let bound = match passed.tcp(address) {
        Some(listener) => Ok(listener),
        None if is_missing_address(address) => bind_tcp(address),
        // Unlike for DNS, `[::]` includes IPv4 here.
        None => std::net::TcpListener::bind(address),
    };
    bound
        .and_then(|listener| listener.set_nonblocking(true).map(|()| listener))
        .map_err(|why| {
            Exit::Missing(format!(
                "cannot listen on {address} (`listen: {key}:`): {why}"
            ))
        })
}

fn sockets(config: &Config, passed: &mut PassedSockets) -> Result<Sockets, Exit> {
    let threads = config.dns.udp_threads;
    let mut udp = Vec::new();
    let mut tcp = Vec::new();
    let mut rest = Vec::new();
    let of_unit = if PassedSockets::are_of_systemd() {
        passed.left_over()
    } else {
        Vec::new()
    };
    for address in &dns_addresses(&config.listen.dns, of_unit) {
        let datagrams = passed.udp(*address);
        match passed.tcp(*address) {
            Some(streams) if !datagrams.is_empty() => {
                udp.push(datagrams);
                tcp.push(streams);
            }
            None if datagrams.is_empty() => rest.push(*address),
            _ => {
                return Err(Exit::Missing(format!(
                    "systemd passed only one of UDP and TCP for {address}"
                )));
            }
        }
    }

    let missing = |why: &dyn std::fmt::Display| Exit::Missing(why.to_string());
    let mut sockets = Sockets::adopt(udp, tcp, threads)
        .map_err(|why| missing(&why))?
        .and(Sockets::bind(&rest, threads).map_err(|why| missing(&why))?);
    let listen = &config.listen;
    for (addresses, carries) in [(&listen.tls, Carries::Tls), (&listen.https, Carries::Https)] {
        for address in addresses {
            let passed = passed.tcp(*address);
            sockets
                .add_listener(*address, carries, None, passed)
                .map_err(|why| missing(&why))?;
        }
    }

    for Balanced {
        address,
        from,
        carries,
    } in &listen.proxy
    {
        let passed = passed.tcp(*address);
        sockets
            .add_listener(*address, *carries, Some(from), passed)
            .map_err(|why| missing(&why))?;
    }

    for address in &listen.quic {
        let passed = passed.udp(*address).pop();
        sockets
            .add_quic(*address, passed)
            .map_err(|why| missing(&why))?;
    }

    if let Some(files) = &config.tls {
        sockets.set_certificate(Certificate::open_or_await(PemFiles::from(files)));
    }

    Ok(sockets)
}
