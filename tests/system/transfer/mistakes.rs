//! Serials that were not raised, lost state, and regions that are all down: in the end real
//! secondaries have the same records as the daemon.

use std::net::SocketAddr;

use crate::common::daemon::Daemon;
use crate::common::shop::Shop;
use crate::common::{client, ports, until};
use crate::transfer::secondaries::{SYNC, Secondary, in_sync, serial, setup};
use crate::transfer::world::zone;

fn reload(daemon: &Daemon) {
    let output = daemon.cli(&["reload"]);
    assert!(output.succeeded(), "{output}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn secondaries_converge_on_the_daemons_records() {
    let shop = Shop::start().await;
    shop.open_gate();
    let own = ports::free_for_both();
    let peers = std::array::from_fn(|_| ports::free_for_both());
    let mut daemon = setup("mistakes", own, peers, &shop);
    let counted = std::fs::read_to_string(daemon.config()).unwrap();
    let counted = counted.replace("    failback:", "    all_down: servfail\n    failback:");
    let kept = counted
        .replace("serial: increment, ", "")
        .replace("current_answer", "leave_out");
    daemon.write("pointsman.yaml", &kept);
    daemon.write("a.zone", &zone("a.test", 1, 3, "first IN A 192.0.2.9\n"));
    daemon.write("d.zone", &zone("d.test", 100, 5, ""));
    daemon.start();
    let secondaries = Secondary::start_all(SocketAddr::from(([127, 0, 0, 1], own)), peers);
    in_sync(&daemon, &secondaries, "a.test", 1);
    in_sync(&daemon, &secondaries, "d.test", 100);

    // Other records under the same serial, which no secondary fetches, and then a newer serial.
    for restarts in [false, true] {
        let known = serial(daemon.dns(), "a.test").unwrap();
        daemon.write(
            "a.zone",
            &zone("a.test", known, 3, "between IN A 192.0.2.9\n"),
        );
        if restarts {
            daemon.stop();
            daemon.start();
        } else {
            reload(&daemon);
        }

        let complaint =
            format!("which is not newer than {known}: secondary servers will not fetch the change");
        assert!(daemon.log().contains(&complaint), "{}", daemon.log());
        daemon.write(
            "a.zone",
            &zone(
                "a.test",
                known + 1,
                3,
                &format!("last{known} IN A 192.0.2.9\n"),
            ),
        );
        reload(&daemon);
        in_sync(&daemon, &secondaries, "a.test", known + 1);
    }

    // The daemon begins to count the zone's serials: names of services are added to it, and all
    // secondaries fetch them.
    daemon.write("pointsman.yaml", &counted);
    reload(&daemon);
    in_sync(&daemon, &secondaries, "d.test", 101);
    let shop_is = |addresses: &[&str]| {
        in_sync(
            &daemon,
            &secondaries,
            "d.test",
            serial(daemon.dns(), "d.test").unwrap(),
        );
        for secondary in &secondaries {
            assert_eq!(
                client::addresses(secondary.address, "shop.d.test"),
                addresses,
                "{}",
                secondary.name
            );
        }
    };

    shop_is(&["192.0.2.1"]);

    // No region is eligible: the daemon answers SERVFAIL, which secondaries cannot do, but they
    // must not deny the name.
    for region in ["east", "west"] {
        let why = ["--expires", "1h", "--reason", "a test", "--even-if-empty"];
        let output = daemon.cli(&[&["region", "drain", region][..], &why].concat());
        assert!(output.succeeded(), "{output}");
    }

    until("SERVFAIL", SYNC, || {
        daemon.addresses("shop.d.test").is_empty()
    });
    shop_is(&["192.0.2.1", "192.0.2.2"]);

    // The counted serials are lost: the secondaries are ahead of the daemon, which reports that
    // until the file's serial is higher.
    let theirs = serial(daemon.dns(), "d.test").unwrap();
    daemon.stop();
    std::fs::remove_dir_all(daemon.directory().join("state")).unwrap();
    daemon.start();
    let complaint = format!("raise the serial in the zone's file above {theirs}");
    until("a complaint", SYNC, || daemon.log().contains(&complaint));
    assert!(
        daemon
            .metric("pointsman_notify_total{outcome=\"ahead\"}")
            .unwrap()
            >= 1.0
    );
    daemon.write("d.zone", &zone("d.test", theirs + 1, 5, ""));
    reload(&daemon);
    in_sync(&daemon, &secondaries, "d.test", theirs + 1);
}
