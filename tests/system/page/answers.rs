//! The measured answers on the pages of a service and of a region.

use super::chromium::{Browser, DESKTOP, PHONE};
use super::world::{TWO, service, start};

#[test]
fn measured_shares_stand_next_to_the_intended_ones() {
    let mut browser = Browser::start("page-answers");
    let rest = format!(
        "dns: {{count_answers: {{services: [www, shop]}}}}\nservices:\n{}{}  \
         www: {{names: [www.gtm.example.com], policy: {{weighted: {{eu-west: 3, us-east: 1}}}}, \
         answers: {{eu-west: 192.0.2.1, us-east: 192.0.2.2}}}}\n",
        service("shop", ["eu-west", "us-east"], ""),
        service("uncounted", ["eu-west", "us-east"], "")
    );
    let daemon = start("page-answers", &TWO, &rest, &[]);
    let in_eu = (0..100)
        .map(|_| daemon.addresses("www.gtm.example.com"))
        .filter(|addresses| *addresses == ["192.0.2.1"])
        .count();
    for (page, name) in [
        ("#/services/www", "service"),
        ("#/regions/eu-west", "region"),
    ] {
        for (size, screen) in [(DESKTOP, "desktop"), (PHONE, "phone")] {
            browser.resize(size);
            browser.open(&daemon, page);
            browser.wait_for(".panel tr", &format!("{in_eu} % measured"));
            browser.wait_for(".panel tr", "75 % intended");
            browser.wait_for(".footnote", "Answers are not load");
            browser.assert_fits();
            browser.shoot(&format!("answers-{name}-{screen}"));
        }
    }

    browser.open(&daemon, "#/services/uncounted");
    browser.wait_for("h1", "uncounted");
    assert!(browser.texts(".footnote").is_empty());
}
