//! The route answers while the control loop is busy. The daemon runs in this process, so that the
//! test can block its loop.

use std::sync::{Arc, mpsc};

use pointsman_control::{DaemonOptions, Reloader};
use pointsman_serve::Sockets;
use pointsman_sys::Systemd;

use super::site::{PATIENCE, advice, prepare, until_advice};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_advice_does_not_wait_for_the_control_loop() {
    let site = prepare("anycast-busy", "dns: {announce_after: 0s}\n");
    let (setup, _) = pointsman_sys::load(&site.config()).unwrap();
    let sockets = Sockets::bind(&setup.config.listen.dns, 1).ok();
    let systemd = Systemd::new();
    let options = DaemonOptions {
        setup,
        signed: None,
        sockets,
        listener: None,
        systemd,
        succession: None,
        succeeds: false,
    };
    let (handle, daemon) = pointsman_control::start(options);
    let reloader = Arc::new(Reloader::new(site.config(), handle.clone()));
    let metrics = pointsman_admin::install_metrics().unwrap();
    pointsman_admin::serve_control(&site.control(), false, handle.clone(), reloader, metrics)
        .unwrap();
    until_advice(&site, "announce serving");

    let (blocks, is_blocked) = mpsc::channel();
    let (unblock, unblocked) = mpsc::channel::<()>();
    let querying = handle.clone();
    tokio::spawn(async move {
        querying
            .query(move |_, _| (blocks.send(()), unblocked.recv()))
            .await
    });
    is_blocked.recv_timeout(PATIENCE).unwrap();
    assert_eq!(advice(&site), "announce serving");
    handle.report_stopping();
    assert_eq!(advice(&site), "withdraw stopping");
    assert_eq!(site.request("GET", "/readyz", "").unwrap().0, 503);
    drop(unblock);
    handle.stop().await;
    daemon.await.unwrap();
}
