//! Time zones: names of the tz database, offsets, zones in POSIX notation, and PostgreSQL's abbreviations.

use std::collections::HashMap;
use std::sync::LazyLock;

use chrono::{DateTime, Datelike, NaiveDate, NaiveDateTime, TimeDelta, TimeZone, Utc};
use chrono_tz::{OffsetName, TZ_VARIANTS, Tz};

use super::posix_zones::{DstRules, PosixZone};
use super::{MICROS, is_infinite};

/// PostgreSQL's default zone abbreviations that have a fixed offset, each with its minutes east of UTC.
const FIXED: &str = "\
    acdt+630 acsst+630 acst+570 act-300 acwst+525 adt-180 aedt+660 aesst+660 aest+600 aft+270 akdt-480 akst-540 almst+420 almt+360 \
    amt-240 ast-240 awsst+540 awst+480 azost+0 azot-60 bdst+120 bdt+360 bnt+480 bort+480 bot-240 bra-180 brst-120 brt-180 bst+60 \
    btt+360 cadt+630 cast+570 cct+480 cdt-300 cest+120 cet+60 cetdst+120 chadt+825 chast+765 chut+600 clst-180 cot-300 cst-360 cxt+420 \
    ddut+600 eat+180 edt-240 eest+180 eet+120 eetdst+180 egst+0 egt-60 est-300 fet+180 fjst+780 fjt+720 fnst-60 fnt-120 galt-360 \
    gamt-540 gft-180 gilt+720 gmt+0 hkt+480 hst-600 ict+420 idt+180 irt+210 ist+120 jayt+540 jst+540 kdt+600 kgst+360 kst+540 lhst+630 \
    ligt+600 mart-570 mdt-360 mest+120 mesz+120 met+60 metdst+120 mez+60 mht+720 mmt+390 mpt+600 msd+240 mst-420 must+300 mut+240 \
    mvt+300 myt+480 ndt-150 nft-210 npt+345 nst-210 nzdt+780 nzst+720 nzt+720 pdt-420 pet-300 pgt+600 pht+480 pkst+360 pkt+300 \
    pmdt-120 pmst-180 pont+660 pst-480 pwt+540 pyst-180 ret+240 sadt+630 sast+120 sct+240 taht-600 tft+300 tjt+300 tot+780 trut+600 \
    tvt+720 uct+0 ulast+540 ut+0 utc+0 uyst-120 uyt-180 uzst+360 uzt+300 vut+660 wadt+480 wakt+720 wast+420 wat+60 wdt+540 wet+0 \
    wetdst+60 wft+720 wgst-120 wgt-180 xjt+360 yapt+600 yekst+360 z+0 zulu+0";
/// The zone abbreviations whose offset varies over time, each with the tz database zone that it follows.
const OF_ZONES: &str = "\
    amst=Asia/Yerevan anast=Asia/Anadyr anat=Asia/Anadyr arst=America/Argentina/Buenos_Aires art=America/Argentina/Buenos_Aires \
    azst=Asia/Baku azt=Asia/Baku ckt=Pacific/Rarotonga clt=America/Santiago davt=Antarctica/Davis easst=Pacific/Easter \
    east=Pacific/Easter fkst=Atlantic/Stanley fkt=Atlantic/Stanley gest=Asia/Tbilisi get=Asia/Tbilisi gyt=America/Guyana \
    iot=Indian/Chagos irkst=Asia/Irkutsk irkt=Asia/Irkutsk kgt=Asia/Bishkek kost=Pacific/Kosrae krast=Asia/Krasnoyarsk \
    krat=Asia/Krasnoyarsk lhdt=Australia/Lord_Howe lint=Pacific/Kiritimati lkt=Asia/Colombo magst=Asia/Magadan magt=Asia/Magadan \
    mawt=Antarctica/Mawson msk=Europe/Moscow novst=Asia/Novosibirsk novt=Asia/Novosibirsk nut=Pacific/Niue omsst=Asia/Omsk \
    omst=Asia/Omsk petst=Asia/Kamchatka pett=Asia/Kamchatka pyt=America/Asuncion sgt=Asia/Singapore tkt=Pacific/Fakaofo \
    tmt=Asia/Ashgabat ulat=Asia/Ulaanbaatar vet=America/Caracas vlast=Asia/Vladivostok vlat=Asia/Vladivostok volt=Europe/Volgograd \
    yakst=Asia/Yakutsk yakt=Asia/Yakutsk yekt=Asia/Yekaterinburg";

static ABBREVIATIONS: LazyLock<HashMap<&'static str, Zone>> = LazyLock::new(|| {
    let fixed = FIXED.split(' ').filter_map(|entry| {
        let (name, minutes) = entry.split_at(entry.find(['+', '-'])?);
        Some((name, Zone::East(minutes.parse::<i64>().ok()? * 60)))
    });
    let zones = OF_ZONES.split(' ').filter_map(|entry| {
        let (name, zone) = entry.split_once('=')?;
        Some((name, Zone::Named(zone.parse().ok()?)))
    });
    fixed.chain(zones).collect()
});

/// The zones of the tz database by lower-case name, for case-insensitive lookup.
static NAMES: LazyLock<HashMap<String, Tz>> =
    LazyLock::new(|| TZ_VARIANTS.iter().map(|zone| (zone.name().to_ascii_lowercase(), *zone)).collect());

/// A time zone: a fixed offset, a zone of the tz database, or a POSIX rule.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Zone {
    /// A fixed offset, in seconds east of UTC.
    East(i64),
    Named(Tz),
    /// A zone in POSIX notation that has daylight saving time.
    WithDst(DstRules),
}

impl Zone {
    /// Parses a session's stored time zone, or the zone argument of a function: a name, or an offset that counts east of UTC.
    pub fn parse(text: &str) -> Option<Zone> {
        let text = text.trim();
        if text.is_empty() {
            return Some(Zone::East(0));
        }
        if text.starts_with(['+', '-']) { offset(text).map(Zone::East) } else { Zone::named(text) }
    }

    /// Looks up a zone by its tz database name, or parses POSIX notation, in which `XYZ+3` is three hours west of UTC.
    pub fn named(name: &str) -> Option<Zone> {
        if let Some(known) = of_database(name) {
            return Some(Zone::Named(known));
        }
        let zone = PosixZone::parse(name).filter(|zone| !zone.name.is_empty() || name.starts_with('<'))?;
        Some(zone.summer.map_or(Zone::East(zone.east), |(_, seasons)| Zone::WithDst(seasons)))
    }

    /// Looks up a zone abbreviation such as `EST` or `msk`, ignoring case.
    pub fn abbreviated(word: &str) -> Option<Zone> {
        ABBREVIATIONS.get(word.to_ascii_lowercase().as_str()).copied()
    }

    /// Returns a name that [`Zone::parse`] reads as this zone. Returns `None` for a POSIX zone with daylight saving time.
    pub fn name(self) -> Option<String> {
        match self {
            Zone::East(seconds) => {
                let mut shown = vec![];
                write_offset(seconds, &mut shown);
                String::from_utf8(shown).ok()
            }
            Zone::Named(zone) => Some(zone.name().to_string()),
            Zone::WithDst(_) => None,
        }
    }

    /// Returns the zone's offset at a local time, in seconds east of UTC.
    pub(crate) fn offset_of_local(self, local: i64) -> i64 {
        let zone = match self {
            Zone::East(seconds) => return seconds,
            Zone::WithDst(seasons) => return seasons.offset_of_local(local),
            Zone::Named(zone) => zone,
        };
        let local = moment(local).naive_utc();
        let offset = |local: NaiveDateTime| -> Option<i64> {
            let resolved: DateTime<Tz> = zone.from_local_datetime(&local).latest()?;
            Some(local.signed_duration_since(resolved.naive_utc()).num_seconds())
        };
        // As in PostgreSQL, an ambiguous time is the later one, and a skipped time uses the offset before the transition. Samoa once
        // skipped a whole day.
        [0, 3, 27].into_iter().find_map(|hours| offset(local.checked_sub_signed(TimeDelta::hours(hours))?)).unwrap_or(0)
    }

    /// Returns the zone's offset at a UTC timestamp, in seconds east of UTC.
    pub fn offset_at(self, utc: i64) -> i64 {
        match self {
            Zone::East(seconds) => seconds,
            Zone::WithDst(seasons) => seasons.offset_at(utc),
            Zone::Named(zone) => {
                let moment = moment(utc);
                moment.with_timezone(&zone).naive_local().signed_duration_since(moment.naive_utc()).num_seconds()
            }
        }
    }
}

fn of_database(name: &str) -> Option<Tz> {
    // A session whose zone is an offset has such a name, and parses it for each value.
    if name.starts_with('<') {
        return None;
    }
    name.parse().ok().or_else(|| NAMES.get(&name.to_ascii_lowercase()).copied())
}

/// Whether a text is a time zone in POSIX notation, with or without a name before its offset.
pub fn is_posix_zone(text: &str) -> bool {
    PosixZone::parse(text).is_some()
}

/// Returns the abbreviation of a zone at a UTC timestamp: `CEST`, or `+0545` if the tz database has no letters for it.
pub fn abbreviation_at(zone: &str, utc: i64) -> String {
    let Some(known) = of_database(zone) else { return PosixZone::parse(zone).map_or(zone, |zone| zone.name_at(utc)).to_string() };
    let offset = *moment(utc).with_timezone(&known).offset();
    let digits = || Zone::East(Zone::Named(known).offset_at(utc)).name().unwrap_or_default().replace(':', "");
    offset.abbreviation().map_or_else(digits, str::to_string)
}

/// The distance from 1970, in microseconds, to which timestamps are clamped for zone lookups. chrono's dates reach a few years further.
const RULES_REACH: i64 = 8_200_000_000_000_000_000;

/// The first year for which chrono has no daylight saving transitions. Later years reuse the rules of the years before.
const FIRST_WITHOUT_RULES: i32 = 2100;
/// The length of the calendar cycle in years, within which both common and leap years begin on every weekday.
const YEARS_OF_CYCLE: i32 = 28;

/// Converts a timestamp to a chrono value that has the same zone offsets. The value is clamped to chrono's range, and a year without rules
/// is replaced by an earlier year with the same calendar.
fn moment(micros: i64) -> DateTime<Utc> {
    let moment = DateTime::from_timestamp_micros(micros.clamp(-RULES_REACH, RULES_REACH)).unwrap_or_default();
    if moment.year() < FIRST_WITHOUT_RULES {
        return moment;
    }
    let begin = |year: i32| NaiveDate::from_yo_opt(year, 1);
    let Some(own) = begin(moment.year()) else { return moment };
    let mut others = (FIRST_WITHOUT_RULES - YEARS_OF_CYCLE..FIRST_WITHOUT_RULES).filter_map(begin);
    let like = others.find(|year| year.weekday() == own.weekday() && year.leap_year() == own.leap_year());
    like.map_or(moment, |like| moment - own.signed_duration_since(like))
}

/// Parses an offset such as `+05`, `+0530` or `-05:30:15` into seconds.
fn offset(text: &str) -> Option<i64> {
    let (sign, digits) = if let Some(digits) = text.strip_prefix('-') { (-1, digits) } else { (1, text.strip_prefix('+').unwrap_or(text)) };
    let number = |part: &str| part.bytes().all(|b| b.is_ascii_digit()).then(|| part.parse::<i64>().ok()).flatten();
    let mut parts = digits.split(':');
    let first = parts.next()?;
    let (hours, minutes) = match (first.len(), parts.next()) {
        (1 | 2, minutes) => (number(first)?, minutes.map_or(Some(0), number)?),
        (3 | 4, None) => (number(first)? / 100, number(first)? % 100),
        _ => return None,
    };
    let seconds = parts.next().map_or(Some(0), number)?;
    let fits = hours <= 15 && minutes < 60 && seconds < 60 && parts.next().is_none();
    fits.then_some(sign * (hours * 3600 + minutes * 60 + seconds))
}

/// Appends a UTC offset such as `+05` or `-03:30`.
pub(crate) fn write_offset(seconds: i64, out: &mut Vec<u8>) {
    out.push(if seconds < 0 { b'-' } else { b'+' });
    let seconds = seconds.abs();
    if seconds >= 100 * 3600 {
        out.push(b'1');
    }
    super::write::two_digits(seconds / 3600, out);
    if seconds % 3600 != 0 {
        out.push(b':');
        super::write::two_digits(seconds / 60 % 60, out);
    }
    if seconds % 60 != 0 {
        out.push(b':');
        super::write::two_digits(seconds % 60, out);
    }
}

/// Converts a UTC timestamp to local time in a zone. Returns `None` for an unknown zone.
pub fn utc_to_local(micros: i64, zone: &str) -> Option<i64> {
    if is_infinite(micros) {
        return Some(micros);
    }
    micros.checked_add(Zone::parse(zone)?.offset_at(micros) * MICROS)
}

/// Converts a local timestamp in a zone to UTC. Returns `None` for an unknown zone.
pub fn local_to_utc(micros: i64, zone: &str) -> Option<i64> {
    if is_infinite(micros) {
        return Some(micros);
    }
    micros.checked_sub(Zone::parse(zone)?.offset_of_local(micros) * MICROS)
}
