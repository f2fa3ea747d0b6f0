//! Queue options as flags. `queue create` applies them to one queue, and `serve` uses them as
//! defaults for new queues.
//!
//! The options and their help text are defined in [`qwerq_proto::queue_option`].

use clap::{ArgMatches, Args, Command, FromArgMatches};
use qwerq_proto::duration;
use qwerq_proto::queue_option::{
    AUTO_COUNT, AUTO_DURATION_MS, Field, QUEUE_OPTIONS, QueueOption, Value, ValueKind, given,
};
use qwerq_proto::wire::QueueOptions;
use qwerq_proto::{rate, size};

use crate::input::setting::{Setting, count, one_of};

/// The options that have a flag of their own.
pub fn flags() -> impl Iterator<Item = &'static QueueOption> {
    QUEUE_OPTIONS.iter().filter(|option| option.flag.is_some())
}

impl Setting for QueueOption {
    type Target = QueueOptions;

    fn flag(&self) -> &'static str {
        self.flag.unwrap_or_default()
    }

    fn placeholder(&self) -> &'static str {
        self.kind.placeholder()
    }

    fn default(&self) -> &'static str {
        self.default
    }

    fn doc(&self) -> &'static str {
        self.sentence
    }

    fn set(&self, options: &mut QueueOptions, text: &str) -> Result<(), String> {
        if self.kind == ValueKind::Backoff {
            return retry_backoff(options, text);
        }
        match self.field {
            Field::Text(field) => *field(options) = Some(word(self.kind, text)?),
            Field::U32(field) if self.kind == ValueKind::CountOrNone && text == "none" => {
                *field(options) = Some(0)
            }
            Field::U32(field) => *field(options) = Some(count(text)?),
            Field::U64(field) => *field(options) = Some(number(self.kind, text)?),
        }
        Ok(())
    }
}

fn word(kind: ValueKind, text: &str) -> Result<String, String> {
    match kind {
        ValueKind::Compatibility => compatibility(text),
        ValueKind::Rate if text != "none" => {
            rate::parse(text).map(|(count, span_ms)| rate::format(count, span_ms))
        }
        ValueKind::QueueName => crate::broker::valid_name(text),
        // The broker validates a field path, because only it has the contract.
        ValueKind::Rate | ValueKind::FieldPath => Ok(text.to_owned()),
        _ => one_of(text, &kind.words().collect::<Vec<_>>()),
    }
}

fn number(kind: ValueKind, text: &str) -> Result<u64, String> {
    match kind {
        // The wire format encodes `none` as 0.
        ValueKind::CountOrNone | ValueKind::DurationOrNone if text == "none" => Ok(0),
        ValueKind::DurationAboveZero if duration::parse_ms(text)? == 0 => {
            Err("it must be longer than 0".to_owned())
        }
        ValueKind::Duration | ValueKind::DurationAboveZero | ValueKind::DurationOrNone => {
            duration::parse_ms(text)
        }
        ValueKind::DurationOrAuto if text == "auto" => Ok(AUTO_DURATION_MS),
        ValueKind::DurationOrAuto => {
            duration::parse_ms(text).map_err(|why| format!("{why}; `auto` is allowed too"))
        }
        ValueKind::SizeOrAuto if text == "auto" => Ok(qwerq_proto::queue_option::AUTO_SIZE),
        ValueKind::Size | ValueKind::SizeOrAuto => size::parse(text),
        ValueKind::CountOrAuto if text == "auto" => Ok(AUTO_COUNT),
        ValueKind::CountOrAuto => {
            count(text).map_err(|why| format!("{why}; `auto` is allowed too"))
        }
        _ => count(text),
    }
}

/// The queue option flags of `queue create`.
#[derive(Debug, Clone, Default)]
pub struct QueueOptionArgs(pub Box<QueueOptions>);

impl Args for QueueOptionArgs {
    fn augment_args(command: Command) -> Command {
        command.args(flags().map(|option| option.argument(false)))
    }

    fn augment_args_for_update(command: Command) -> Command {
        QueueOptionArgs::augment_args(command)
    }
}

impl FromArgMatches for QueueOptionArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<QueueOptionArgs, clap::Error> {
        let mut args = QueueOptionArgs::default();
        args.update_from_arg_matches(matches)?;
        Ok(args)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        for option in flags() {
            if let Some(text) = matches.get_one::<String>(option.flag()) {
                option
                    .set(&mut self.0, text)
                    .map_err(|why| clap::Error::raw(clap::error::ErrorKind::InvalidValue, why))?;
            }
        }
        Ok(())
    }
}

/// The queue option flags of `queue update`. Omitted options keep their values.
#[derive(Debug, Clone, Default)]
pub struct QueueChangeArgs(pub QueueOptionArgs);

impl Args for QueueChangeArgs {
    fn augment_args(command: Command) -> Command {
        command.args(flags().map(Setting::change))
    }

    fn augment_args_for_update(command: Command) -> Command {
        QueueChangeArgs::augment_args(command)
    }
}

impl FromArgMatches for QueueChangeArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<QueueChangeArgs, clap::Error> {
        QueueOptionArgs::from_arg_matches(matches).map(QueueChangeArgs)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.update_from_arg_matches(matches)
    }
}

/// Returns the name and value of each option as `queue info` shows them, in table order. Options
/// that the broker did not report are omitted.
pub fn shown(options: &QueueOptions) -> Vec<(String, String)> {
    let with_flag = given(options).into_iter().filter(|(option, _)| option.flag.is_some());
    let written = |option: &QueueOption, first: &Value| match (option.kind, first) {
        (ValueKind::Backoff, Value::Number(0)) => "none".to_owned(),
        (ValueKind::Backoff, _) => {
            let longest = options.retry_backoff_max_ms.map_or_else(|| first.clone(), Value::Number);
            format!("{}..{}", option.kind.written(first), option.kind.written(&longest))
        }
        _ => option.kind.written(first),
    };
    with_flag.map(|(option, value)| (option.key(), written(option, &value))).collect()
}

fn retry_backoff(options: &mut QueueOptions, text: &str) -> Result<(), String> {
    let (first, max) = match text.split_once("..") {
        None if text == "none" => (0, None),
        Some((first, max)) => (duration::parse_ms(first)?, Some(duration::parse_ms(max)?)),
        None => (duration::parse_ms(text)?, None),
    };
    if max.is_some_and(|max| max < first) {
        return Err(format!("'{text}': the maximum delay is shorter than the initial delay"));
    }
    options.retry_backoff_first_ms = Some(first);
    // A single delay above a minute is constant, whatever maximum the queue had.
    options.retry_backoff_max_ms = max.or((first > 60_000).then_some(first));
    Ok(())
}

/// Expands an abbreviated compatibility rule to `LEVEL,DIRECTION,AGAINST`.
fn compatibility(text: &str) -> Result<String, String> {
    let mut parts = text.split(',');
    let level = one_of(parts.next().unwrap_or_default(), &["none", "wire", "wire-json", "source"])?;
    let direction = one_of(parts.next().unwrap_or("full"), &["backward", "forward", "full"])?;
    let against = one_of(parts.next().unwrap_or("last"), &["last", "all"])?;
    match parts.next() {
        None => Ok(format!("{level},{direction},{against}")),
        Some(_) => Err(format!("'{text}' has more than three parts")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(flag: &str, text: &str) -> Result<QueueOptions, String> {
        let option = flags().find(|option| option.flag() == flag).expect("a known flag");
        let mut options = QueueOptions::default();
        option.set(&mut options, text).map(|()| options)
    }

    #[test]
    fn every_value_is_stored_and_shown_as_written() {
        for (flag, text) in [
            ("mode", "stream"),
            ("schema-mode", "strict"),
            ("on-invalid", "dlq"),
            ("rules", "enforce"),
            ("compatibility", "source,backward,all"),
            ("visibility-timeout", "5m"),
            ("max-deliveries", "7"),
            ("on-failure", "retry-forever"),
            ("retry-backoff", "500ms..2h"),
            ("retry-backoff", "none"),
            ("max-messages", "10000000"),
            ("max-messages", "none"),
            ("max-bytes", "64GiB"),
            ("max-age", "7d"),
            ("on-full", "drop-oldest"),
            ("dedup-window", "0"),
            ("dedup-window", "5m"),
            ("dedup-window", "auto"),
            ("dedup-max-keys", "1"),
            ("message-ttl", "none"),
            ("on-expiry", "dlq"),
            ("delay", "10s"),
            ("max-message-bytes", "64KiB"),
            ("groups", "declared"),
            ("group-expiry", "2h"),
            ("max-unsettled", "1000"),
            ("lane-by", "customer.id"),
            ("lane-max-messages", "none"),
            ("max-in-flight", "5"),
            ("rate", "3/10s"),
            ("lane-rate", "none"),
            ("burst", "20"),
            ("burst", "none"),
            ("lane-burst", "none"),
        ] {
            let options = set(flag, text).expect(flag);
            assert_eq!(shown(&options), [(flag.replace('-', "_"), text.to_owned())]);
        }
    }

    #[test]
    fn abbreviations_are_completed() {
        for (text, full) in [
            ("wire", "wire,full,last"),
            ("source,forward", "source,forward,last"),
            ("none,full,all", "none,full,all"),
        ] {
            assert_eq!(
                set("compatibility", text).expect(text).compatibility.as_deref(),
                Some(full)
            );
        }

        let backoff = set("retry-backoff", "2s").expect("one wait");
        assert_eq!(
            (backoff.retry_backoff_first_ms, backoff.retry_backoff_max_ms),
            (Some(2000), None)
        );
        let long = set("retry-backoff", "5m").expect("a long wait");
        assert_eq!(long.retry_backoff_max_ms, Some(300_000));
    }

    #[test]
    fn wrong_values_are_refused() {
        for (flag, text) in [
            ("mode", "topic"),
            ("compatibility", "wire,full,last,x"),
            ("compatibility", "wire,,last"),
            ("visibility-timeout", "0"),
            ("max-deliveries", "0"),
            ("max-deliveries", "none"),
            ("max-deliveries", "4294967296"),
            ("retry-backoff", "5m..1s"),
            ("retry-backoff", "..1s"),
            ("max-bytes", "1MB"),
        ] {
            assert!(set(flag, text).is_err(), "{flag} {text}");
        }
    }

    #[test]
    fn the_defaults_in_the_table_are_the_defaults_in_force() {
        let in_force = qwerq_core::QueueOptions::for_new_queues();
        for option in flags().filter(|option| option.name != "schema_mode") {
            // The default for streams follows a comma and a space. The commas in a compatibility
            // rule have no spaces.
            let default = option.default.split(", ").next().unwrap_or_default();
            let given = set(option.flag(), default).expect(option.name);
            let [(_, text)] = &shown(&given)[..] else { panic!("{} is not shown", option.name) };
            assert_eq!(
                set(option.flag(), text).as_ref(),
                Ok(&given),
                "{} is shown as {text}",
                option.name
            );
            assert_eq!(
                qwerq_core::wire_options::merged(&in_force, &given, false).as_ref(),
                Ok(&in_force),
                "{}",
                option.name
            );
        }
    }

    #[test]
    fn the_broker_accepts_every_value_in_the_option_table() {
        for option in flags() {
            for word in option.kind.words() {
                let given = set(option.flag(), word).expect(word);
                let merged = qwerq_core::wire_options::merged(
                    &qwerq_core::QueueOptions::for_new_queues(),
                    &given,
                    false,
                );
                assert!(merged.is_ok(), "{} {word}", option.name);
            }
        }
    }
}
