//! The page with many regions and services.

use serde_json::json;

use super::chromium::{Browser, PHONE};
use super::world::{Region, report, service, start};
use crate::common::daemon::Daemon;
use crate::common::now;

const TWENTY: [Region; 20] = [
    ("eu-central-1", 50.1, 8.7),
    ("eu-central-2", 47.4, 8.5),
    ("eu-west-1", 53.3, -6.3),
    ("eu-west-2", 51.5, -0.1),
    ("eu-west-3", 48.9, 2.4),
    ("eu-north-1", 59.3, 18.1),
    ("eu-south-1", 45.5, 9.2),
    ("us-east-1", 38.9, -77.4),
    ("us-east-2", 40.0, -83.0),
    ("us-west-1", 37.4, -122.0),
    ("us-west-2", 45.8, -119.7),
    ("ca-central-1", 45.5, -73.6),
    ("sa-east-1", -23.5, -46.6),
    ("me-south-1", 26.1, 50.6),
    ("af-south-1", -33.9, 18.4),
    ("ap-south-1", 19.1, 72.9),
    ("ap-southeast-1", 1.3, 103.8),
    ("ap-southeast-2", -33.9, 151.2),
    ("ap-northeast-1", 35.7, 139.7),
    ("ap-northeast-2", 37.6, 127.0),
];

/// The labels of the map that overlap another label, or reach beyond the map.
const MISPLACED_LABELS: &str = "(() => {
    const map = document.querySelector('.map svg').getBoundingClientRect();
    const labels = [...document.querySelectorAll('.map text')].map((text) => [text, text.getBoundingClientRect()]);
    const overlap = (a, b) => a !== b && a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;
    const isOutside = (box) => box.left < map.left || box.right > map.right || box.top < map.top || box.bottom > map.bottom;
    return labels.filter(([, box]) => isOutside(box) || labels.some(([, other]) => overlap(box, other)))
        .map(([text]) => text.textContent);
})()";

/// Every twentieth service has its clients in each region, and stays there if that region fails.
fn start_with_services(name: &str, regions: &[Region], count: usize) -> Daemon {
    let services = (0..count).map(|nth| {
        let regions = [TWENTY[nth % 20].0, TWENTY[(nth + 1) % 20].0];
        service(&format!("svc-{nth}"), regions, ", switched_by: workflow")
    });
    start(
        name,
        regions,
        &format!("services:\n{}", services.collect::<String>()),
        &[],
    )
}

#[test]
#[ignore = "long"]
fn twenty_regions_are_legible_and_a_drained_one_does_not_look_healthy() {
    let mut browser = Browser::start("page-twenty");
    let daemon = start_with_services("page-twenty", &TWENTY, 300);
    report(&daemon, "eu-central-1", "fail", "status 500");
    let output = daemon.cli(&[
        "region",
        "drain",
        "eu-west-3",
        "--expires",
        "1h",
        "--reason",
        "switch upgrade",
    ]);
    assert!(output.succeeded(), "{output}");
    browser.open(&daemon, "");
    browser.wait_for(".problems", "15 services still send clients to eu-west-3");
    browser.wait_for(
        ".problems",
        "and 12 more services are sent to eu-central-1, which is down",
    );
    browser.wait_for(".timeline", "switch upgrade");
    assert_eq!(
        browser.texts(".tile:not(.good) .state"),
        ["unreachable", "drained"]
    );
    assert_eq!(browser.texts(".map text").len(), 20);
    assert_eq!(browser.evaluate(MISPLACED_LABELS), json!([]));
    assert_eq!(
        browser.evaluate("document.body.scrollHeight < 3 * innerHeight"),
        true
    );

    let ground = "getComputedStyle(document.documentElement).backgroundColor";
    let grounds = ["light", "dark"].map(|scheme| {
        browser.call(
            "Emulation.setEmulatedMedia",
            json!({"features": [{"name": "prefers-color-scheme", "value": scheme}]}),
        );
        browser.evaluate(ground)
    });
    assert_ne!(grounds[0], grounds[1]);

    // With the keyboard alone, from the search to a service.
    browser.type_keys("/SVC-282.gtm");
    browser.wait_until("document.querySelectorAll('main tbody tr').length === 1");
    browser.type_keys("\r\r");
    browser.wait_for("h1 .badge", "served");
    assert_eq!(browser.evaluate("location.hash"), "#/services/svc-282");

    // A refresh takes neither the focus nor the typed text.
    browser.open(&daemon, "#/services?region=eu-central-1");
    browser.evaluate("document.querySelector('#filter').focus()");
    browser.type_keys("svc-2");
    browser.wait_for("h1", "Services 6");
    browser.type_keys("8");
    browser.wait_until("document.querySelectorAll('main tbody tr').length === 1");
    assert_eq!(
        browser.evaluate("location.hash"),
        "#/services?region=eu-central-1&q=svc-28"
    );

    browser.resize(PHONE);
    browser.open(&daemon, "");
    browser.assert_fits();
    assert_eq!(browser.evaluate(MISPLACED_LABELS), json!([]));
}

#[test]
fn labels_of_regions_in_one_place_do_not_overlap() {
    let mut browser = Browser::start("page-crowd");
    let daemon = start(
        "page-crowd",
        &TWENTY.map(|(name, ..)| (name, 50.1, 8.7)),
        "",
        &[],
    );
    browser.open(&daemon, "#/regions");
    assert_eq!(browser.texts(".map text").len(), 20);
    assert_eq!(browser.evaluate(MISPLACED_LABELS), json!([]));
}

#[test]
#[ignore = "long"]
fn ten_thousand_services_transfer_only_what_is_shown() {
    let mut browser = Browser::start("page-large");
    let daemon = start_with_services("page-large", &TWENTY, 10_000);
    report(&daemon, "eu-central-1", "fail", "status 500");
    browser.open(&daemon, "");
    browser.wait_for(".answer.critical", "No: 500 of 10,000 services affected");
    for (page, shown) in [
        ("", "Show all 10,000"),
        ("#/services?offset=9950", "9,951–10,000 of 10,000"),
        ("#/services?only=problems", "1–50 of 500"),
        ("#/search?q=svc", "Show all 10,000"),
        ("#/regions/eu-central-1", "Show all 500"),
        ("#/services/svc-9999", "svc-9999.gtm.example.com"),
    ] {
        browser.open(&daemon, page);
        browser.wait_for("main", shown);
        let sizes = "performance.getEntries().filter((entry) => entry.transferSize).map((entry) => \
             [entry.name, entry.transferSize])";
        let sizes: Vec<(String, u64)> = serde_json::from_value(browser.evaluate(sizes)).unwrap();
        let own = format!("http://{}/", daemon.http.unwrap());
        assert!(
            sizes.iter().all(|(url, _)| url.starts_with(&own)),
            "{sizes:?}"
        );
        let (data, files): (Vec<_>, Vec<_>) =
            sizes.iter().partition(|(url, _)| url.contains("/v1/"));
        assert!(
            !data.is_empty() && data.iter().all(|(_, bytes)| *bytes < 20_000),
            "{data:?}"
        );
        assert!(
            files.iter().map(|(_, bytes)| bytes).sum::<u64>() < 150_000,
            "{files:?}"
        );
        assert_eq!(
            browser.evaluate("document.querySelectorAll('*').length < 1500"),
            true,
            "{page}"
        );
    }

    // However many requests there are, the control loop makes at most one copy per second.
    let began = now();
    let mut copies: Vec<_> = (0..30)
        .map(|_| daemon.get("/v1/page/regions")["head"]["at"].clone())
        .collect();
    copies.dedup();
    assert!(
        copies.len() as u64 <= (now() - began).as_secs() + 2,
        "{copies:?}"
    );
}
