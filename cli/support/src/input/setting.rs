//! Defines a setting once: its flag, environment variable, settings file key, parser and help text.
//!
//! The settings of `serve` are in `commands/serve/settings.rs`, and their sources in
//! `commands/serve/sources.rs`. Queue options are settings too, in `input/queue_option.rs`.

use clap::Arg;

/// One setting of a `Target`.
pub trait Setting: Sync + 'static {
    /// The type that this setting configures.
    type Target: Default;

    /// The flag without its dashes, in kebab case.
    fn flag(&self) -> &'static str;

    /// The flag's letter, if it has one.
    fn short(&self) -> Option<char> {
        None
    }

    /// The value name shown in the help.
    fn placeholder(&self) -> &'static str;

    /// The default value as the user would write it; empty if there is none.
    fn default(&self) -> &'static str;

    /// The help text, in one or two sentences.
    fn doc(&self) -> &'static str;

    /// Parses the text and stores the value; the error is a sentence for the user.
    fn set(&self, target: &mut Self::Target, text: &str) -> Result<(), String>;

    /// Returns the environment variable, such as `QWERQ_VISIBILITY_TIMEOUT`.
    fn variable(&self) -> String {
        format!("QWERQ_{}", self.flag().replace('-', "_").to_ascii_uppercase())
    }

    /// Returns the key in the settings file, such as `visibility_timeout`.
    fn key(&self) -> String {
        self.flag().replace('-', "_")
    }

    /// Returns the clap argument, which validates values with [`Setting::set`]. `with_variable`
    /// mentions the environment variable in the help.
    fn argument(&'static self, with_variable: bool) -> Arg {
        let mut help = self.doc().to_owned();
        if !self.default().is_empty() {
            help.push_str(&format!(" [default: {}]", self.default()));
        }
        if with_variable {
            help.push_str(&format!(" [env: {}]", self.variable()));
        }
        argument(self, help)
    }

    /// Returns the argument for update commands. It shows no default, because omitting it changes
    /// nothing.
    fn change(&'static self) -> Arg {
        argument(self, self.doc().to_owned())
    }
}

fn argument<S: Setting + ?Sized>(setting: &'static S, help: String) -> Arg {
    let check =
        move |text: &str| setting.set(&mut S::Target::default(), text).map(|()| text.to_owned());
    let argument = Arg::new(setting.flag())
        .long(setting.flag())
        .value_name(setting.placeholder())
        .help(help)
        .value_parser(check);

    // The flag without a value means true.
    let is_switch = setting.placeholder() == "true|false" && setting.default() == "false";
    let argument = if is_switch {
        argument.num_args(0..=1).require_equals(true).default_missing_value("true")
    } else {
        argument
    };
    match setting.short() {
        Some(letter) => argument.short(letter),
        None => argument,
    }
}

/// Parses a value that must be one of `words`.
pub fn one_of(text: &str, words: &[&str]) -> Result<String, String> {
    if words.contains(&text) {
        return Ok(text.to_owned());
    }
    Err(format!("'{text}' is not one of {}", words.join(", ")))
}

/// Parses a positive integer.
pub fn count<N: TryFrom<u64>>(text: &str) -> Result<N, String> {
    let wrong = || format!("'{text}' is not a positive whole number, or it is too large");
    let number: u64 = text.parse().map_err(|_| wrong())?;
    if number == 0 {
        return Err(wrong());
    }
    N::try_from(number).map_err(|_| wrong())
}
