//! The option flags of a group or a lane. Each accepts the same values as in `queue update`, and
//! also `inherit`.
//!
//! The table in [`qwerq_proto::queue_option`] defines which options these are. `queue_option.rs`
//! parses their values.

use clap::{ArgMatches, Args, Command, FromArgMatches};
use qwerq_proto::controls::INHERIT;
use qwerq_proto::queue_option::{QueueOption, Scope};
use qwerq_proto::wire::{OptionChanges, QueueOptions};

use crate::failure::Failure;
use crate::input::setting::Setting;

/// The option flags of a group, or with `OF_LANE` those of a lane.
#[derive(Debug, Clone, Default)]
pub struct OwnOptionArgs<const OF_LANE: bool>(pub Box<OptionChanges>);

impl<const OF_LANE: bool> OwnOptionArgs<OF_LANE> {
    const SCOPE: Scope = if OF_LANE { Scope::Lane } else { Scope::Group };

    fn flags() -> impl Iterator<Item = &'static QueueOption> {
        Self::SCOPE.options().filter(|option| option.flag.is_some())
    }

    /// Returns the option changes, or a usage error if there are none.
    pub fn required(self) -> Result<OptionChanges, Failure> {
        let help = format!(
            "`qwer-q {} update --help` lists the options",
            if OF_LANE { "lane" } else { "group" }
        );
        match *self.0 == OptionChanges::default() {
            true => {
                Err(Failure::usage("no option was specified, so nothing would change")
                    .next_step(help))
            }
            false => Ok(*self.0),
        }
    }
}

impl<const OF_LANE: bool> Args for OwnOptionArgs<OF_LANE> {
    fn augment_args(command: Command) -> Command {
        command.args(Self::flags().map(|option| {
            let check = move |text: &str| match text {
                INHERIT => Ok(text.to_owned()),
                _ => option.set(&mut QueueOptions::default(), text).map(|()| text.to_owned()),
            };
            option.change().help(Self::SCOPE.describing(option).sentence).value_parser(check)
        }))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<const OF_LANE: bool> FromArgMatches for OwnOptionArgs<OF_LANE> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut args = Self::default();
        args.update_from_arg_matches(matches)?;
        Ok(args)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        for option in Self::flags() {
            match matches.get_one::<String>(option.flag()).map(String::as_str) {
                None => {}
                Some(INHERIT) => self.0.inherit.push(option.name.to_owned()),
                Some(text) => {
                    let set = option.set(self.0.set.get_or_insert_default(), text);
                    set.map_err(|why| clap::Error::raw(clap::error::ErrorKind::InvalidValue, why))?;
                }
            }
        }
        Ok(())
    }
}
