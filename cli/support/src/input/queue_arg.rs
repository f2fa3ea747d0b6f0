//! The queue argument, given by position or with `-q`: `consume orders` equals `consume -q orders`.
//! Commands that send one message accept it after the queue: `publish orders '{"id": "o-1"}'`.
//!
//! In a command that takes a group, a positional argument next to `-q` is the group: `consume
//! billing -q orders` equals `consume orders -g billing`. In other commands it could be a queue or
//! a message, so it is refused.

use std::fmt;
use std::ops::Deref;

use clap::builder::Resettable;
use clap::error::ErrorKind;
use clap::{Arg, ArgGroup, ArgMatches, Args, Command, FromArgMatches};

use super::text;
use crate::broker::valid_name;

/// The clap argument IDs.
mod id {
    pub(super) const FLAG: &str = "queue";
    pub(super) const POSITION: &str = "queue_by_position";
    pub(super) const GROUP: &str = "group";
    pub(super) const BODY: &str = "body_by_position";
    /// The other arguments that supply a message.
    pub(super) const SOURCES: &[&str] = &["body", "hex", "raw"];
}

const QUEUE_HELP: &str = "Name of the queue";

/// A required queue argument.
#[derive(Debug, Clone)]
pub struct QueueArg(String);

/// An optional queue argument.
#[derive(Debug, Clone)]
pub struct OptionalQueueArg(pub Option<String>);

/// A required queue and an optional consumer group. A command describes its group with
/// [`group_help`].
#[derive(Debug, Clone)]
pub struct QueueAndGroupArgs {
    pub queue: String,
    pub group: Option<String>,
}

/// A required consumer group and its queue.
#[derive(Debug, Clone)]
pub struct GroupOfQueueArgs {
    queue: String,
    group: String,
}

impl GroupOfQueueArgs {
    /// The queue and the group.
    pub fn names(&self) -> (&str, &str) {
        (&self.queue, &self.group)
    }
}

/// Sets the help of `-g`: `#[command(mut_arg("group", group_help("...")))]`.
pub fn group_help(help: &'static str) -> impl FnOnce(Arg) -> Arg {
    move |flag| flag.help(help)
}

/// A queue and an optional positional message body. This must be the command's first field, because
/// it inspects arguments that clap removes from the matches while parsing the other fields.
#[derive(Debug, Clone)]
pub struct QueueAndBodyArgs {
    pub queue: String,
    body: Option<String>,
}

impl QueueAndBodyArgs {
    /// Returns the message body, from the positional argument or `--body`.
    pub fn body<'a>(&'a self, flag: &'a Option<String>) -> Option<&'a str> {
        self.body.as_deref().or(flag.as_deref())
    }
}

impl Deref for QueueArg {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for QueueArg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

fn position(id: &'static str, name: &'static str, help: &'static str) -> Arg {
    Arg::new(id).value_name(name).help(help).help_heading(Resettable::Reset)
}

/// Adds both ways to name the queue.
fn add_queue(command: Command, is_required: bool, help: &'static str) -> Command {
    let flag = Arg::new(id::FLAG)
        .short('q')
        .long("queue")
        .value_name("QUEUE")
        .help("Name of the queue, as a flag")
        .help_heading(Resettable::Reset);
    let group = ArgGroup::new("queue_by_either")
        .args([id::POSITION, id::FLAG])
        .multiple(true)
        .required(is_required);
    command.arg(position(id::POSITION, "QUEUE", help)).arg(flag).group(group)
}

fn add_queue_and_group(command: Command) -> Command {
    let flag = Arg::new(id::GROUP)
        .short('g')
        .long("group")
        .value_name("GROUP")
        .help("Name of the consumer group")
        .value_parser(valid_name);
    add_queue(command, true, "Name of the queue, or of the group if -q is used").arg(flag)
}

/// Returns the queue and the group, which may be given in either order.
fn queue_and_group(matches: &ArgMatches) -> Result<(String, Option<String>), clap::Error> {
    let named = |id| matches.get_one::<String>(id);
    if let (Some(group), Some(queue), None) =
        (named(id::POSITION), named(id::FLAG), named(id::GROUP))
    {
        return Ok((checked("queue", queue)?, Some(checked("group", group)?)));
    }
    let how = |word: &str, _: &str| {
        format!(
            "-q names the queue and -g the group, so '{word}' is one name too many; leave one out"
        )
    };
    Ok((required(queue(matches, how)?)?, named(id::GROUP).cloned()))
}

fn checked(noun: &str, name: &str) -> Result<String, clap::Error> {
    valid_name(name).map_err(|why| {
        error(ErrorKind::ValueValidation, format!("'{name}' is not a valid {noun} name: {why}"))
    })
}

/// Returns the queue argument. `how` builds the error message if it was given both ways.
fn queue(
    matches: &ArgMatches,
    how: impl Fn(&str, &str) -> String,
) -> Result<Option<String>, clap::Error> {
    let named = |id| matches.get_one::<String>(id);
    let queue = match (named(id::POSITION), named(id::FLAG)) {
        (Some(word), Some(queue)) => {
            return Err(error(ErrorKind::ArgumentConflict, how(word, queue)));
        }
        (word, queue) => word.or(queue),
    };
    queue.map(|queue| checked("queue", queue)).transpose()
}

fn error(kind: ErrorKind, message: String) -> clap::Error {
    clap::Error::raw(kind, message)
}

fn one_queue(word: &str, queue: &str) -> String {
    format!("there are two queues, '{word}' and `-q {queue}`; give only one")
}

/// Fails if the queue is missing. clap normally checks this first.
fn required(queue: Option<String>) -> Result<String, clap::Error> {
    queue
        .ok_or_else(|| error(ErrorKind::MissingRequiredArgument, "the queue is missing".to_owned()))
}

/// Implements `Args` for a type, given a function that adds its arguments.
macro_rules! arguments {
    ($type:ty, $add:expr) => {
        impl Args for $type {
            fn augment_args(command: Command) -> Command {
                $add(command)
            }

            fn augment_args_for_update(command: Command) -> Command {
                $add(command)
            }
        }
    };
}

arguments!(QueueArg, |command| add_queue(command, true, QUEUE_HELP));
arguments!(OptionalQueueArg, |command| add_queue(command, false, QUEUE_HELP));
arguments!(QueueAndGroupArgs, add_queue_and_group);
arguments!(GroupOfQueueArgs, add_queue_and_group);
arguments!(QueueAndBodyArgs, |command| {
    let body = position(id::BODY, "BODY", "One message, like --body").value_parser(text::argument);
    add_queue(command, true, QUEUE_HELP).arg(body)
});

impl FromArgMatches for QueueArg {
    fn from_arg_matches(matches: &ArgMatches) -> Result<QueueArg, clap::Error> {
        required(queue(matches, one_queue)?).map(QueueArg)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = QueueArg::from_arg_matches(matches)?;
        Ok(())
    }
}

impl FromArgMatches for OptionalQueueArg {
    fn from_arg_matches(matches: &ArgMatches) -> Result<OptionalQueueArg, clap::Error> {
        queue(matches, one_queue).map(OptionalQueueArg)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = OptionalQueueArg::from_arg_matches(matches)?;
        Ok(())
    }
}

impl FromArgMatches for QueueAndGroupArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<QueueAndGroupArgs, clap::Error> {
        let (queue, group) = queue_and_group(matches)?;
        // `consume orders -q orders` names the queue twice. Treating the first as a group would
        // create a group that retains all messages.
        if group.as_ref() == Some(&queue) && !matches.contains_id(id::GROUP) {
            let message = format!(
                "'{queue}' is named twice; give the queue once, and a group of the same name by \
                 `-g {queue}`"
            );
            return Err(error(ErrorKind::ArgumentConflict, message));
        }
        Ok(QueueAndGroupArgs { queue, group })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = QueueAndGroupArgs::from_arg_matches(matches)?;
        Ok(())
    }
}

impl FromArgMatches for GroupOfQueueArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<GroupOfQueueArgs, clap::Error> {
        let (queue, group) = queue_and_group(matches)?;
        let missing = || {
            error(
                ErrorKind::MissingRequiredArgument,
                "name the queue and the group, as `QUEUE -g GROUP`".to_owned(),
            )
        };
        Ok(GroupOfQueueArgs { queue, group: group.ok_or_else(missing)? })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = GroupOfQueueArgs::from_arg_matches(matches)?;
        Ok(())
    }
}

impl FromArgMatches for QueueAndBodyArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<QueueAndBodyArgs, clap::Error> {
        let how = |word: &str, queue: &str| {
            format!(
                "'{word}' is ambiguous together with -q {queue}; write `{queue} BODY` or `-q \
                 {queue} --body BODY` to send it, or give only one queue"
            )
        };
        let queue = required(queue(matches, how)?)?;
        let body = matches.get_one::<String>(id::BODY).cloned();

        // Not every command defines all of these arguments.
        let source = id::SOURCES.iter().find(|id| matches.try_contains_id(id).unwrap_or(false));
        match source {
            Some(source) if body.is_some() => {
                let message = format!(
                    "there are two messages, one after the queue and one in --{source}; give only \
                     one"
                );
                Err(error(ErrorKind::ArgumentConflict, message))
            }
            _ => Ok(QueueAndBodyArgs { queue, body }),
        }
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = QueueAndBodyArgs::from_arg_matches(matches)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Send {
        #[command(flatten)]
        target: QueueAndBodyArgs,
        #[arg(long)]
        body: Option<String>,
    }

    #[derive(Debug, Parser)]
    struct Look {
        #[command(flatten)]
        queue: QueueArg,
    }

    #[test]
    fn a_queue_is_named_by_its_position_or_by_a_flag() {
        for line in
            [&["look", "orders"][..], &["look", "-q", "orders"], &["look", "--queue=orders"]]
        {
            assert_eq!(&*Look::try_parse_from(line).expect("a queue is named").queue, "orders");
        }
        for (line, part) in [
            (&["look"][..], "<QUEUE|--queue <QUEUE>>"),
            (&["look", "jobs", "-q", "orders"], "there are two queues, 'jobs' and `-q orders`"),
            (&["look", "../etc"], "'../etc' is not a valid queue name: a name must be"),
        ] {
            let error = Look::try_parse_from(line).expect_err("no one queue").to_string();
            assert!(error.contains(part), "{error}");
        }
    }

    #[test]
    fn a_body_is_either_positional_or_a_flag() {
        for line in [
            &["send", "orders", "{}"][..],
            &["send", "orders", "--body", "{}"],
            &["send", "-q", "orders", "--body", "\u{feff}{}"],
        ] {
            let Send { target, body } = Send::try_parse_from(line).expect("both are given");
            assert_eq!(
                (
                    &*target.queue,
                    target.body(&body).map(|body| body.trim_start_matches('\u{feff}'))
                ),
                ("orders", Some("{}"))
            );
        }
        for (line, part) in [
            (&["send", "-q", "orders", "{}"][..], "write `orders BODY` or `-q orders --body BODY`"),
            (
                &["send", "orders", "{}", "--body", "{}"],
                "there are two messages, one after the queue and one in --body",
            ),
        ] {
            let error = Send::try_parse_from(line).expect_err("is ambiguous").to_string();
            assert!(error.contains(part), "{error}");
        }
    }
}
