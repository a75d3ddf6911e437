//! Schedules that start workflows.

use jiff::civil::{Date, Time, Weekday};
use jiff::tz::TimeZone;

use super::Binder;
use crate::calendar::Calendar;
use crate::model::{DRILL_PERCENT_MAX, Scheduled, ScheduledDrill};
use crate::read::Placed;
use crate::spec;

impl Binder<'_> {
    pub(super) fn scheduled(&mut self, schedule: &spec::Scheduled) -> Option<Scheduled> {
        let from = self.region(&schedule.from)?;
        let to = schedule.to.as_ref().and_then(|name| self.region(name));
        if to == Some(from) {
            self.diagnostics
                .error(&schedule.from.place, "`from` and `to` name the same region");
        }

        if schedule.at.is_empty() {
            self.diagnostics.error(
                &schedule.from.place,
                "`at` is empty: the workflow would never start",
            );
        }

        let time = |text: &str| Time::strptime("%H:%M", text).ok();
        let at = self.each(&schedule.at, time, "a time of the day, like `10:00`");
        let days = self.each(
            &schedule.days,
            days,
            "a day of the month or a range, like `1-7`",
        );
        let except = self.each(
            &schedule.except,
            dates,
            "a date or a range, like `2026-12-24/2027-01-02`",
        );
        let zone = match &schedule.zone {
            None => TimeZone::UTC,
            Some(name) => {
                match TimeZone::get(name) {
                    Ok(zone) => zone,
                    Err(_) => {
                        self.diagnostics
                        .error(&name.place, format!("there is no time zone `{}` on this machine", name.value))
                        .help("a name like `Europe/Berlin`; Debian has them in the package `tzdata`");
                        return None;
                    }
                }
            }
        };

        let weekdays = schedule
            .weekdays
            .iter()
            .map(|day| Weekday::from(*day))
            .collect();
        let percent = schedule
            .drill
            .as_ref()
            .and_then(|drill| drill.percent.as_ref());
        if let Some(wrong) =
            percent.filter(|percent| !(1..=DRILL_PERCENT_MAX).contains(&percent.value))
        {
            let message = format!("a drill takes 1 to {DRILL_PERCENT_MAX} percent of the clients");
            self.diagnostics.error(&wrong.place, message);
        }

        let whole = schedule.drill.as_ref().is_some_and(|drill| drill.whole);
        if whole && let Some(percent) = percent {
            self.diagnostics
                .error(&percent.place, "a whole drill moves all clients")
                .help("leave out `percent`");
        }

        let drill = schedule.drill.as_ref().map(|drill| ScheduledDrill {
            percent: percent.map_or(1, |percent| percent.value),
            whole,
            lasts: drill
                .lasts
                .map_or(std::time::Duration::from_secs(900), |lasts| lasts.0),
        });
        let if_writer_of = schedule
            .if_writer_of
            .as_ref()
            .and_then(|name| self.cluster(name));
        let when = Calendar {
            at,
            weekdays,
            days,
            except,
            zone,
        };
        let place = schedule.from.place.clone();
        Some(Scheduled {
            when,
            from,
            to,
            if_writer_of,
            drill,
            place,
        })
    }

    fn each<T>(
        &mut self,
        texts: &[Placed<String>],
        read: impl Fn(&str) -> Option<T>,
        expected: &str,
    ) -> Vec<T> {
        let mut found = Vec::new();
        for text in texts {
            match read(text) {
                Some(value) => found.push(value),
                None => {
                    self.diagnostics.error(
                        &text.place,
                        format!("expected {expected}, found `{}`", text.value),
                    );
                }
            }
        }

        found
    }
}

fn days(text: &str) -> Option<(i8, i8)> {
    let (from, to) = text.split_once('-').unwrap_or((text, text));
    let from = from.trim().parse().ok()?;
    let to = to.trim().parse().ok()?;
    (1 <= from && from <= to && to <= 31).then_some((from, to))
}

fn dates(text: &str) -> Option<(Date, Date)> {
    let (from, to) = text.split_once('/').unwrap_or((text, text));
    let from: Date = from.trim().parse().ok()?;
    let to: Date = to.trim().parse().ok()?;
    (from <= to).then_some((from, to))
}

impl From<spec::Weekday> for Weekday {
    fn from(day: spec::Weekday) -> Self {
        match day {
            spec::Weekday::Mon => Self::Monday,
            spec::Weekday::Tue => Self::Tuesday,
            spec::Weekday::Wed => Self::Wednesday,
            spec::Weekday::Thu => Self::Thursday,
            spec::Weekday::Fri => Self::Friday,
            spec::Weekday::Sat => Self::Saturday,
            spec::Weekday::Sun => Self::Sunday,
        }
    }
}
