//! Recurring times in a time zone, restricted to certain days.

use std::fmt;

use jiff::civil::{Date, Time, Weekday};
use jiff::tz::TimeZone;
use pointsman_base::Timestamp;

/// How many days ahead to search: more than the longest gap between two leap days.
const DAYS_AHEAD_MAX: usize = 9 * 366;

/// A recurring schedule. A day must match every rule; an empty list matches all days.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Calendar {
    /// Times of the day.
    pub at: Vec<Time>,
    /// Days of the week.
    pub weekdays: Vec<Weekday>,
    /// Days of the month, as ranges from the first to the last.
    pub days: Vec<(i8, i8)>,
    /// Dates on which nothing happens, as ranges from the first to the last.
    pub except: Vec<(Date, Date)>,
    /// The time zone of all times and dates.
    pub zone: TimeZone,
}

impl Calendar {
    /// The first time after a moment; `None` if there is none within years.
    pub fn next(&self, after: Timestamp) -> Option<Timestamp> {
        let first = after.to_zoned_datetime(self.zone.clone()).date();
        let dates =
            std::iter::successors(Some(first), |date| date.tomorrow().ok()).take(DAYS_AHEAD_MAX);
        for date in dates.filter(|date| self.has(*date)) {
            let moments = self.at.iter().filter_map(|time| {
                // At daylight saving changes, a skipped time runs an hour later, and a repeated
                // time runs only once.
                Some(
                    date.to_datetime(*time)
                        .to_zoned_datetime(self.zone.clone())
                        .ok()?
                        .timestamp(),
                )
            });
            if let Some(next) = moments.filter(|moment| *moment > after).min() {
                return Some(next);
            }
        }

        None
    }

    fn has(&self, date: Date) -> bool {
        (self.weekdays.is_empty() || self.weekdays.contains(&date.weekday()))
            && (self.days.is_empty()
                || self
                    .days
                    .iter()
                    .any(|(from, to)| (*from..=*to).contains(&date.day())))
            && !self
                .except
                .iter()
                .any(|(from, to)| (*from..=*to).contains(&date))
    }
}

impl fmt::Display for Calendar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let times: Vec<String> = self
            .at
            .iter()
            .map(|time| time.strftime("%H:%M").to_string())
            .collect();
        let zone = self.zone.iana_name().unwrap_or("UTC");
        write!(f, "{} ({zone})", times.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jiff::civil::{date, time};

    fn next(calendar: &Calendar, after: &str) -> String {
        calendar
            .next(after.parse().unwrap())
            .map_or("never".to_owned(), |next| next.to_string())
    }

    #[test]
    fn the_first_monday_of_a_month_by_the_clock_of_a_place() {
        let mut calendar = Calendar {
            at: vec![time(10, 0, 0, 0)],
            weekdays: vec![Weekday::Monday],
            days: vec![(1, 7)],
            except: Vec::new(),
            zone: TimeZone::get("Europe/Berlin").unwrap(),
        };
        assert_eq!(
            next(&calendar, "2026-12-21T00:00:00Z"),
            "2027-01-04T09:00:00Z"
        );

        // Not the moment itself, which was the last time.
        assert_eq!(
            next(&calendar, "2027-01-04T09:00:00Z"),
            "2027-02-01T09:00:00Z"
        );

        // In summer its clocks are an hour ahead.
        assert_eq!(
            next(&calendar, "2027-06-30T00:00:00Z"),
            "2027-07-05T08:00:00Z"
        );
        calendar.except = vec![(date(2026, 12, 20), date(2027, 1, 4))];
        assert_eq!(
            next(&calendar, "2026-12-21T00:00:00Z"),
            "2027-02-01T09:00:00Z"
        );
    }

    #[test]
    fn several_times_a_day_and_days_that_never_come() {
        let mut calendar = Calendar {
            at: vec![time(18, 0, 0, 0), time(6, 30, 0, 0)],
            weekdays: Vec::new(),
            days: Vec::new(),
            except: Vec::new(),
            zone: TimeZone::UTC,
        };
        assert_eq!(
            next(&calendar, "2026-12-21T06:00:00Z"),
            "2026-12-21T06:30:00Z"
        );
        assert_eq!(
            next(&calendar, "2026-12-21T06:30:00Z"),
            "2026-12-21T18:00:00Z"
        );
        assert_eq!(
            next(&calendar, "2026-12-21T18:00:00Z"),
            "2026-12-22T06:30:00Z"
        );
        calendar.except = vec![(date(2026, 1, 1), date(2099, 1, 1))];
        assert_eq!(next(&calendar, "2026-12-21T18:00:00Z"), "never");
    }
}
