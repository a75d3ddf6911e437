//! Serves the console and the control socket of the demo's daemon.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::sync::Arc;

use pointsman_admin::{self as admin, Ports, ServingPorts};
use pointsman_control::{Handle, Reloader};

/// The console's port. It is opened before the configuration is written, which must name it.
#[derive(Debug)]
pub struct Console {
    listener: TcpListener,
    address: SocketAddr,
}

impl Console {
    /// Opens a free port of the loopback address.
    pub fn open() -> std::io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        Ok(Self { listener, address })
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Serves both until the demo ends. The control socket lets the user run the commands that the
    /// console suggests.
    pub fn serve(self, handle: &Handle, config: &Path) -> Result<(), String> {
        let metrics = admin::install_metrics()?;
        let reloader = Arc::new(Reloader::new(config.to_owned(), handle.clone()));
        admin::serve_control(
            &handle.config().listen.control,
            false,
            handle.clone(),
            Arc::clone(&reloader),
            metrics.clone(),
        )?;

        let ports = Ports {
            http: Some(self.listener),
            api: None,
            serving: ServingPorts::default(),
            certificate: None,
        };
        ports.serve(handle.clone(), reloader, metrics)
    }
}
