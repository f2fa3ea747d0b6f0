//! Time zones by name, from the database in the binary. The host's database is never read, so all
//! nodes of one version agree.

use jiff::Timestamp;
use jiff::tz::{TimeZone, TimeZoneDatabase};
use qwerq_core::Millis;
use qwerq_proto::excerpt;

/// The maximum length of a zone name.
const NAME_BYTES_MAX: usize = 64;

/// The minimum similarity of a suggested name, from 0 to 1.
const SIMILARITY_MIN: f32 = 0.7;

/// Finds a zone by name, ignoring case. The error is a message for the user.
pub(crate) fn find(name: &str) -> Result<TimeZone, String> {
    let found = Some(name.trim())
        .filter(|name| name.len() <= NAME_BYTES_MAX)
        .and_then(|name| TimeZoneDatabase::bundled().get(name).ok());
    found
        .filter(|zone| !zone.is_unknown())
        .ok_or_else(|| format!("unknown time zone `{}`", excerpt(name)))
}

/// Suggests a replacement for an unknown zone name, by comparing full names and city names.
pub(crate) fn advice(name: &str) -> String {
    let wanted = excerpt(name.trim()).to_ascii_lowercase().replace(' ', "_");
    let database = TimeZoneDatabase::bundled();
    let names: Vec<_> = database.available().map(|name| name.as_str().to_owned()).collect();
    let compared = |name: &str| {
        let is_city = !wanted.contains('/');
        name.rsplit('/').next().filter(|_| is_city).unwrap_or(name).to_ascii_lowercase()
    };

    // Suggest nothing for a name with digits: `UTC+2` resembles `Etc/GMT+2`, which is two hours
    // behind UTC.
    let forms: Vec<_> = names
        .iter()
        .filter(|_| !wanted.contains(|c: char| c.is_ascii_digit()))
        .map(|name| compared(name))
        .collect();
    let closest = similar::get_close_matches(
        wanted.as_str(),
        &forms.iter().map(String::as_str).collect::<Vec<_>>(),
        1,
        SIMILARITY_MIN,
    )
    .pop();
    match names.iter().find(|name| Some(compared(name).as_str()) == closest) {
        Some(name) => format!("did you mean {name}?"),
        None => "use a name of the IANA database, such as Europe/Berlin or UTC".to_owned(),
    }
}

/// Formats a time in `zone`, such as `2026-12-01T03:00:00+01:00`.
pub(crate) fn local(zone: &TimeZone, at: Millis) -> String {
    let at = i64::try_from(at)
        .ok()
        .and_then(|at| Timestamp::from_millisecond(at).ok())
        .unwrap_or(Timestamp::MAX);
    format!("{:.0}", at.display_with_offset(zone.to_offset(at)))
}
