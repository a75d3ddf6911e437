//! Objects together with files, orders, signatures, transfers and counters.

use std::process::Command;

use serde_json::json;

use super::mock::{Mock, slice};
use super::{EU, PATIENCE, US, answer, object, prepare, start, until_answer, until_status_says};
use crate::common::daemon::ZONE;
use crate::common::{find, until};

#[test]
fn files_dials_and_signatures_work_with_objects() {
    let [eu, us] = [EU, US].map(Mock::start);
    let (daemon, _up) = start(
        "objects-files",
        [&eu.kubeconfig(), &us.kubeconfig()],
        ", dnssec: {}",
    );
    let path = daemon.config().display().to_string();
    let config = std::fs::read_to_string(daemon.config()).unwrap();
    let write = |text: &str| std::fs::write(&path, text).unwrap();
    let succeeds = |arguments: &[&str]| {
        let printed = daemon.cli(arguments);
        assert!(printed.succeeded(), "{printed}");
        printed.out
    };
    succeeds(&[
        "dial",
        "n1.shop",
        "us=100",
        "--expires",
        "1h",
        "--reason",
        "test",
    ]);
    eu.put("globalservices", object("a"));
    until_answer(&daemon, "a", EU);
    assert_eq!(
        answer(&daemon, "n1"),
        US,
        "a dial stays while other objects change"
    );
    assert!(!daemon.log().contains("daemon.reloaded"));
    let mut other = object("a");
    other["spec"]["policy"] = json!("us");
    us.put("globalservices", other);
    until_status_says(&daemon, "differ between clusters");
    let dig = find("dig", "bind9-dnsutils", &[]);
    let server = format!("@{}", daemon.dns().ip());
    let port = daemon.dns().port().to_string();
    let arguments = [
        &server,
        "-p",
        &port,
        "+dnssec",
        "+short",
        "a.apps.gtm.example.com",
    ];
    let output = Command::new(dig).args(arguments).output().unwrap();
    assert!(
        String::from_utf8_lossy(&output.stdout).contains("\nA 13 "),
        "{output:?}"
    );
    assert!(!succeeds(&["reload", "--dry-run"]).contains(".apps"));
    assert!(!succeeds(&["diff"]).contains(".apps"));
    let predicted = succeeds(&["what-if", "--live", "--lose", "eu"]);
    assert!(predicted.contains("a.shop"), "{predicted}");

    write(config.split_once("global_services").unwrap().0);
    let refused = daemon.cli(&["reload"]);
    assert!(
        !refused.succeeded() && refused.err.contains(" 13 "),
        "the number of removed names: {refused}"
    );

    let service = "services: {own: {names: [n0.apps.gtm.example.com], policy: eu, answers: {eu: \
                   {a: [192.0.2.9]}}}}\n";
    write(&format!("{config}{service}"));
    succeeds(&["reload", "--confirm-within", "5m"]);
    assert_eq!(answer(&daemon, "n0"), "192.0.2.9");
    eu.put("globalservices", object("b"));
    until_answer(&daemon, "b", EU);
    until_status_says(&daemon, "shop/n0");
    succeeds(&["reload", "--roll-back"]);
    assert_eq!([answer(&daemon, "n0"), answer(&daemon, "b")], [EU, EU]);

    write(&config);
    succeeds(&["reload"]);
    for (line, wanted) in [("n2.apps A 192.0.2.8\n", "192.0.2.8"), ("", EU)] {
        daemon.write("gtm.example.com.zone", &format!("{ZONE}{line}"));
        succeeds(&["reload", "--zone", "gtm.example.com"]);
        assert_eq!([answer(&daemon, "n2"), answer(&daemon, "n1")], [wanted, US]);
    }
}

#[test]
fn objects_do_not_hide_a_followed_file_that_loses_its_services() {
    let [eu, us] = [EU, US].map(Mock::start);
    let service =
        "services: {own: {names: [own.gtm.example.com], policy: eu, answers: {eu: 192.0.2.9}}}\n";
    let more = format!("follow: true\n{service}");
    let (mut daemon, _up) = prepare(
        "objects-guard",
        [&eu.kubeconfig(), &us.kubeconfig()],
        "",
        &more,
    );
    daemon.start();
    let config = std::fs::read_to_string(daemon.config()).unwrap();
    daemon.write("pointsman.yaml", &config.replace(service, ""));
    until_status_says(&daemon, "removes 1 of its own services' 1 names");
    daemon.stop();
    daemon.start();
    assert_eq!(daemon.addresses("own.gtm.example.com"), ["192.0.2.9"]);

    eu.put("globalservices", object("a"));
    until_answer(&daemon, "a", EU);
    daemon.write("pointsman.yaml", &config.replace("192.0.2.9", "192.0.2.8"));
    until("the next change", PATIENCE, || {
        daemon.addresses("own.gtm.example.com") == ["192.0.2.8"]
    });
    assert_eq!(answer(&daemon, "a"), EU);
}

#[test]
fn objects_are_counted_transferred_and_forgotten() {
    let dig = find("dig", "bind9-dnsutils", &[]);
    let [eu, us] = [EU, US].map(Mock::start);
    let zone = ", serial: increment, transfer: {allow: [{prefix: 127.0.0.1/32}], dynamic_names: \
                current_answer}";
    let (mut daemon, _up) = prepare(
        "objects-churn",
        [&eu.kubeconfig(), &us.kubeconfig()],
        zone,
        "dns: {count_answers: {}}\n",
    );
    daemon.start();
    let transfer = || {
        let server = format!("@{}", daemon.dns().ip());
        let port = daemon.dns().port().to_string();
        let output = Command::new(&dig)
            .args([&server, "-p", &port, "gtm.example.com", "AXFR"])
            .output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };

    let mut patient = object("a");
    patient["spec"]["failbackAfter"] = json!("1h");
    let apply = || [&eu, &us].map(|cluster| cluster.put("globalservices", patient.clone()));

    assert_eq!(answer(&daemon, "n0"), EU);
    apply();
    until_answer(&daemon, "a", EU);
    assert!(transfer().contains("\na.apps."), "{}", transfer());
    let count = |service: &str| {
        daemon.metric(&format!(
            "pointsman_service_answers_total{{service=\"{service}\",region=\"eu\"}}"
        ))
    };
    until("the counts", PATIENCE, || {
        count("n0.shop") == Some(1.0) && count("a.shop") == Some(1.0)
    });

    eu.put("endpointslices", slice(false));
    until_answer(&daemon, "a", US);
    eu.delete("a");
    us.delete("a");
    until_answer(&daemon, "a", "");
    assert!(!transfer().contains("\na.apps."), "{}", transfer());
    eu.put("endpointslices", slice(true));
    until_answer(&daemon, "n0", EU);
    apply();
    until(
        "a new object not to wait for the failback of the deleted one",
        PATIENCE,
        || answer(&daemon, "a") == EU,
    );
}
