//! The API's certificate and client CA, which follow renewed files and reloads.

use std::sync::{Arc, Weak};
use std::time::Duration;

use metrics::gauge;
use pointsman_config::Config;
use pointsman_control::Handle;
use pointsman_io::{Certificate, ClientCa, PemFiles, https_config};
use pointsman_log::error;
use rustls::ServerConfig;
use tokio::sync::{Mutex, MutexGuard};
use tokio::task::spawn_blocking;

/// How often the certificate's files are checked.
const CHECK_EVERY: Duration = Duration::from_secs(2);

pub(crate) struct ApiTls {
    handle: Handle,
    certificate: Arc<Certificate>,
    current: Mutex<Current>,
}

struct Current {
    /// The configuration for which the CA was read.
    config: Weak<Config>,
    client_ca: Option<ClientCa>,
    server: Arc<ServerConfig>,
}

impl ApiTls {
    /// Starts to follow the certificate's files.
    pub(crate) fn start(handle: Handle, certificate: Arc<Certificate>) -> Arc<Self> {
        tokio::spawn(follow(handle.clone(), Arc::clone(&certificate)));
        let server = https_config(Arc::clone(&certificate), None);
        let current = Mutex::new(Current {
            config: Weak::new(),
            client_ca: None,
            server,
        });
        Arc::new(Self {
            handle,
            certificate,
            current,
        })
    }

    pub(crate) async fn server(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current().await.server)
    }

    pub(crate) async fn client_ca(&self) -> Option<ClientCa> {
        self.current().await.client_ca.clone()
    }

    /// Reads the CA again at its first use after a reload, so that no request is checked against
    /// the previous one.
    async fn current(&self) -> MutexGuard<'_, Current> {
        let mut current = self.current.lock().await;
        let config = self.handle.config();
        if current.config.as_ptr() != Arc::as_ptr(&config) {
            let path = config.api.client_ca.as_ref().map(|(path, _)| path.clone());
            let read =
                spawn_blocking(move || path.map(|path| ClientCa::read(&path)).transpose()).await;
            let client_ca = read
                .map_err(|why| why.to_string())
                .flatten()
                .unwrap_or_else(|why| {
                    error!(
                        event = "api.no_client_ca",
                        "client certificates are refused until the next reload: {why}"
                    );
                    None
                });
            let server = https_config(Arc::clone(&self.certificate), client_ca.as_ref());
            *current = Current {
                config: Arc::downgrade(&config),
                client_ca,
                server,
            };
        }

        current
    }
}

async fn follow(handle: Handle, certificate: Arc<Certificate>) {
    loop {
        if let Some(ends) = certificate.ends() {
            gauge!("pointsman_api_certificate_expiry_timestamp_seconds")
                .set(ends.as_second() as f64);
        }

        tokio::time::sleep(CHECK_EVERY).await;
        if let Some(files) = &handle.config().api.tls {
            certificate.follow(PemFiles::from(files));
        }

        pointsman_serve::renew(Arc::clone(&certificate)).await;
    }
}
