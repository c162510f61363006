//! Reads a CronJob's schedule. Kubernetes has its own dialect, and accepts a day that never comes.

use std::ops::RangeInclusive;

use jiff::ToSpan as _;
use jiff::civil::{Date, date};
use jiff::tz::TimeZone;

const WORDS: [(&str, &str); 7] = [
    ("@yearly", "0 0 1 1 *"),
    ("@annually", "0 0 1 1 *"),
    ("@monthly", "0 0 1 * *"),
    ("@weekly", "0 0 * * 0"),
    ("@daily", "0 0 * * *"),
    ("@midnight", "0 0 * * *"),
    ("@hourly", "0 * * * *"),
];
const DAYS_IN_MONTH: [usize; 12] = [31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];

struct Field {
    title: &'static str,
    range: RangeInclusive<usize>,
    /// The names of its values, from the first one on.
    names: &'static str,
}

const MINUTE: Field = Field::new("minute", 0..=59, "");
const HOUR: Field = Field::new("hour", 0..=23, "");
const DAY: Field = Field::new("day of the month", 1..=31, "");
const MONTH: Field = Field::new("month", 1..=12, "jan feb mar apr may jun jul aug sep oct nov dec");
const WEEKDAY: Field = Field::new("day of the week", 0..=6, "sun mon tue wed thu fri sat");

pub fn parse(schedule: &str) -> Result<String, String> {
    let fields: Vec<_> = schedule.split_whitespace().collect();
    match fields[..] {
        [zone, ..] if zone.starts_with("TZ=") || zone.starts_with("CRON_TZ=") => {
            return Err(
                "Kubernetes accepts no time zone here; pass it with `--time-zone`".to_owned()
            );
        }
        [word] if fields_of(word).is_some() => {}
        ["@every", period] if period_s(period).is_some() => {}
        ["@every", ..] => {
            return Err(
                "write a period of a second or more, with the units h, m and s, as in '@every 1h30m'"
                    .to_owned(),
            );
        }
        [minute, hour, day, month, weekday] => {
            MINUTE.values(minute)?;
            HOUR.values(hour)?;
            WEEKDAY.values(weekday)?;
            let first_day = DAY.values(day)?.into_iter().min();
            let longest_month =
                MONTH.values(month)?.into_iter().map(|month| DAYS_IN_MONTH[month - 1]).max();
            // If both kinds of day are given, either one is enough.
            if first_day > longest_month && is_any(weekday) {
                return Err("that day never comes, so no backup would be taken".to_owned());
            }
        }
        _ => {
            return Err(
                "write five fields, as in '0 * * * *', or a word such as @hourly".to_owned()
            );
        }
    }
    // Kubernetes accepts no further spaces around a word.
    Ok(fields.join(" "))
}

/// The longest time between two runs, apart from changes of the clocks. None if it can't be read.
pub fn longest_pause_s(schedule: &str) -> Option<i64> {
    let fields: Vec<_> = schedule.split_whitespace().collect();
    let [minute, hour, day, month, weekday] = fields[..] else {
        return match fields[..] {
            [word] => longest_pause_s(fields_of(word)?),
            ["@every", period] => period_s(period),
            _ => None,
        };
    };
    let minutes = MINUTE.values(minute).ok()?;
    let hours = HOUR.values(hour).ok()?;
    let times: Vec<_> = (0..24 * 60)
        .filter(|time| hours.contains(&(time / 60)) && minutes.contains(&(time % 60)))
        .collect();
    let overnight =
        longest_gap(&days(day, month, weekday)?)? * 24 * 60 + times.first()? - times.last()?;
    let longest = overnight.max(longest_gap(&times).unwrap_or(0));
    i64::try_from(longest * 60).ok()
}

/// The numbers of the days with runs. The calendar repeats itself after 28 years.
fn days(day: &str, month: &str, weekday: &str) -> Option<Vec<usize>> {
    let days = DAY.values(day).ok()?;
    let months = MONTH.values(month).ok()?;
    let weekdays = WEEKDAY.values(weekday).ok()?;
    let needs_both = is_any(day) || is_any(weekday);
    let has = |values: &[usize], value: i8| values.contains(&value.unsigned_abs().into());
    let runs_on = |date: Date| {
        let by_day = has(&days, date.day());
        let by_weekday = has(&weekdays, date.weekday().to_sunday_zero_offset());
        let fits = if needs_both { by_day && by_weekday } else { by_day || by_weekday };
        fits && has(&months, date.month())
    };
    let all = date(2000, 1, 1).series(1.day()).take(29 * 366).enumerate();
    Some(all.filter(|(_, date)| runs_on(*date)).map(|(number, _)| number).collect())
}

fn longest_gap(sorted: &[usize]) -> Option<usize> {
    sorted.windows(2).map(|pair| pair[1] - pair[0]).max()
}

fn fields_of(word: &str) -> Option<&'static str> {
    let found = WORDS.iter().find(|(name, _)| *name == word);
    found.map(|(_, fields)| *fields)
}

fn is_any(field: &str) -> bool {
    field.split(',').any(|item| matches!(item, "*" | "?" | "*/1" | "?/1"))
}

/// None unless Go reads this as a duration, and Kubernetes needn't round it up.
fn period_s(text: &str) -> Option<i64> {
    const UNITS: [(&str, f64); 4] = [("h", 3600.0), ("m", 60.0), ("s", 1.0), ("ms", 0.001)];
    /// Go counts nanoseconds in 63 bits.
    const MOST_SECONDS: f64 = 9.2e9;

    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let mut seconds = 0.0;
    let mut rest = text;
    while !rest.is_empty() {
        let (number, tail) = rest.split_at(rest.find(|c| !is_numeric(c)).unwrap_or(rest.len()));
        let (unit, tail) = tail.split_at(tail.find(is_numeric).unwrap_or(tail.len()));
        let scale = UNITS.iter().find(|(name, _)| *name == unit);
        let (Ok(number), Some((_, scale))) = (number.parse::<f64>(), scale) else {
            return None;
        };
        seconds += number * scale;
        rest = tail;
    }
    (1.0..MOST_SECONDS)
        .contains(&seconds)
        .then(|| jiff::SignedDuration::from_secs_f64(seconds).as_secs())
}

/// Returns the zone's name as the IANA database spells it, because Kubernetes minds the case.
pub fn parse_zone(name: &str) -> Result<String, String> {
    // Only some systems have these files among their zones.
    let is_of_system = |name: &&str| {
        let first = name.split('/').next();
        matches!(first, Some("posix" | "right" | "localtime" | "posixrules"))
    };
    let zone = TimeZone::get(name).ok();
    let known = zone.as_ref().and_then(TimeZone::iana_name);
    match known.filter(|name| !is_of_system(name)) {
        Some(name) => Ok(name.to_owned()),
        None => Err(
            "the control node's time zone database has no such zone; write a name such as Europe/Berlin or UTC"
                .to_owned(),
        ),
    }
}

impl Field {
    const fn new(title: &'static str, range: RangeInclusive<usize>, names: &'static str) -> Self {
        Self { title, range, names }
    }

    fn values(&self, list: &str) -> Result<Vec<usize>, String> {
        let items: Option<Vec<_>> =
            list.split_terminator(',').map(|item| self.item(item)).collect();
        items.map(|items| items.concat()).ok_or_else(|| {
            format!(
                "the {} must be from {} to {}, `*`, or a list such as `1,3-6/2`",
                self.title,
                self.range.start(),
                self.range.end()
            )
        })
    }

    fn item(&self, item: &str) -> Option<Vec<usize>> {
        let (span, step) = item.split_once('/').unwrap_or((item, "1"));
        let range = match span.split_once('-') {
            Some((first, last)) => self.value(first)?..=self.value(last)?,
            None if matches!(span, "*" | "?") => self.range.clone(),
            None if item.contains('/') => self.value(span)?..=*self.range.end(),
            None => self.value(span)?..=self.value(span)?,
        };
        let step = usize::try_from(step.parse::<i64>().ok()?).ok()?;
        (step > 0 && !range.is_empty()).then(|| range.step_by(step).collect())
    }

    fn value(&self, text: &str) -> Option<usize> {
        match self.names.split_whitespace().position(|name| name.eq_ignore_ascii_case(text)) {
            Some(index) => Some(self.range.start() + index),
            None => text.parse().ok().filter(|number| self.range.contains(number)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{longest_pause_s, parse, parse_zone};

    #[test]
    fn finds_the_longest_pause() {
        for (schedule, minutes) in [
            ("@hourly", Some(60)),
            ("@every 1h30m", Some(90)),
            ("*/25 * * * *", Some(25)),
            ("0 23,1 * * *", Some(22 * 60)),
            ("0 9-17 * * mon-fri", Some(64 * 60)),
            ("0 0 1 * 0", Some(7 * 24 * 60)),
            ("@monthly", Some(31 * 24 * 60)),
            ("0 0 29 2 *", Some(1461 * 24 * 60)),
            ("0 0 30 2 *", None),
            ("", None),
        ] {
            assert_eq!(longest_pause_s(schedule), minutes.map(|m| m * 60), "{schedule}");
        }
    }

    #[test]
    fn accepts_only_schedules_that_run() {
        for good in [
            "*/15 1-5/2,23 ? Jan-jun MON",
            "0 0 29 2 *",
            "0 0 30 2 1",
            "@every 1h30m",
            "@every 1.5h",
            "@daily",
        ] {
            assert_eq!(parse(good).as_deref(), Ok(good));
        }
        for bad in [
            "60 * * * *",
            "0 0 30 2 *",
            "0 0 31 4,6 ?",
            "0 0 * * 7",
            "*/0 * * * *",
            "5-1 * * * *",
            "@often",
            "@every 2hours",
            "@every PT2H",
            "@every 1d",
            "@every 2",
            "@every 0s",
            "@every -1h",
            "@every 1h,30m",
            "@every 9999999h",
            "0 0 30 2 1,*",
            "CRON_TZ=UTC 0 * * * *",
            "",
        ] {
            assert!(parse(bad).is_err(), "{bad}");
        }
        assert_eq!(parse(" @every  1h ").as_deref(), Ok("@every 1h"));
    }

    #[test]
    fn accepts_only_zones_that_kubernetes_knows() {
        assert_eq!(parse_zone("utc").as_deref(), Ok("UTC"));
        for bad in ["Local", "localtime", "posix/UTC", "+02:00", "Etc/Unknown", ""] {
            assert!(parse_zone(bad).is_err(), "{bad}");
        }
    }
}
