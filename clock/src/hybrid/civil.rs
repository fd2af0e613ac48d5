//! Converts between days since 1970 and Gregorian dates. The calendar repeats every 400 years, an *era*.

const DAYS_IN_ERA: u64 = 146_097;
/// Days from 0000-03-01, when era 0 begins, to 1970-01-01.
const DAYS_TO_1970: u64 = 719_468;

/// A date since 1970.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Date {
    pub(crate) year: u64,
    pub(crate) month: u64,
    pub(crate) day: u64,
}

impl Date {
    /// The date this many days after 1970-01-01. Internally, years start in March, so that the leap day comes last.
    #[inline]
    pub(crate) const fn from_days(days: u64) -> Self {
        let days = days + DAYS_TO_1970;
        let (era, day_of_era) = (days / DAYS_IN_ERA, days % DAYS_IN_ERA);
        let leap_days = day_of_era / 1_460 + day_of_era / (DAYS_IN_ERA - 1) - day_of_era / 36_524;
        let year_of_era = (day_of_era - leap_days) / 365;
        let day_of_year = day_of_era - days_before_year(year_of_era);
        let march_month = (5 * day_of_year + 2) / 153;
        let month = if march_month < 10 { march_month + 3 } else { march_month - 9 };
        let year = 400 * era + year_of_era + (month <= 2) as u64;
        Self { year, month, day: day_of_year - days_before_month(march_month) + 1 }
    }

    /// Days since 1970-01-01. `None` if there is no such date, or if it is earlier.
    #[inline]
    pub(crate) fn days(self) -> Option<u64> {
        let Self { year, month, day } = self;
        let is_leap = || year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400));
        let length = match month {
            1 | 3 | 5 | 7 | 8 | 10 | 12 => 31,
            4 | 6 | 9 | 11 => 30,
            2 => 28 + u64::from(is_leap()),
            _ => 0,
        };
        if !(1970..1_000_000_000_000).contains(&year) || !(1..=length).contains(&day) {
            return None;
        }
        let (year, march_month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
        let (era, year_of_era) = (year / 400, year % 400);
        let day_of_era = days_before_year(year_of_era) + days_before_month(march_month) + day - 1;
        (era * DAYS_IN_ERA + day_of_era).checked_sub(DAYS_TO_1970)
    }
}

const fn days_before_year(year_of_era: u64) -> u64 {
    365 * year_of_era + year_of_era / 4 - year_of_era / 100
}

/// Days before a month in a year that starts in March. The lengths 31, 30, 31, 30, 31 repeat every five months.
const fn days_before_month(march_month: u64) -> u64 {
    (153 * march_month + 2) / 5
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The usual rule: every fourth year is a leap year, except every hundredth, but including every four-hundredth.
    fn length(year: u64, month: u64) -> u64 {
        let leap = year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400));
        match month {
            2 => 28 + u64::from(leap),
            4 | 6 | 9 | 11 => 30,
            _ => 31,
        }
    }

    #[test]
    fn every_day_of_a_thousand_years_is_correct() {
        let mut expected = Date { year: 1970, month: 1, day: 1 };
        for days in 0..366_000 {
            assert_eq!(Date::from_days(days), expected);
            assert_eq!(expected.days(), Some(days));
            let Date { year, month, day } = expected;
            expected = match (day == length(year, month), month) {
                (false, _) => Date { year, month, day: day + 1 },
                (true, 12) => Date { year: year + 1, month: 1, day: 1 },
                (true, _) => Date { year, month: month + 1, day: 1 },
            };
        }
    }

    #[test]
    fn dates_that_do_not_exist_are_rejected() {
        for (year, month, day) in [
            (2023, 2, 29),
            (2100, 2, 29),
            (2024, 2, 30),
            (2024, 4, 31),
            (2024, 13, 1),
            (2024, 0, 1),
            (2024, 1, 0),
            (1969, 12, 31),
        ] {
            assert_eq!(Date { year, month, day }.days(), None, "{year}-{month}-{day}");
        }
    }
}
