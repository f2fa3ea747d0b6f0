//! Collects the values of `serve`'s settings. Flags override `QWERQ_*` variables, and variables
//! override the `--config` file.
//!
//! Every value is text here, and `settings.rs` parses it. The environment is passed in as an
//! argument.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;

use qwerq_broker::token::Declared;
use qwerq_proto::queue_option::{REDRIVE_SCOPE, check_redrive_scope};
use toml::de::DeTable;

use super::settings::{BROKER_SETTINGS, Settings, queue_default_settings};
use super::{admin_token, declared};
use crate::failure::Failure;
use crate::input::setting::Setting;
use crate::input::text;
use crate::input::token_file;

/// The key of the `[[token]]` tables, which are not settings.
const TOKENS: &str = "token";

/// The variable with the data directory to use if no source sets one. The systemd unit sets it, so
/// that a settings file can still override it.
const DEFAULT_DATA_DIR: &str = "QWERQ_DEFAULT_DATA_DIR";

/// Text values by flag, by variable and by key. One may be the token, so it has no `Debug`.
#[derive(Clone, Default)]
pub(crate) struct Sources {
    /// Command-line values, by flag name without dashes.
    flags: BTreeMap<String, String>,
    /// The environment variables that start with `QWERQ_`.
    environment: BTreeMap<String, String>,
    /// Values from the settings file, by key.
    file: BTreeMap<String, String>,
    /// The tokens declared in the settings file.
    tokens: Vec<Declared>,
    /// The settings file, as messages name it.
    file_name: String,
    /// Warnings to log before the broker starts.
    pub(crate) warnings: Vec<String>,
}

/// The sources of a value, from lowest to highest precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    File,
    Environment,
    Flag,
}

impl Sources {
    /// Creates the sources, without reading the settings file yet.
    pub(crate) fn new(
        flags: BTreeMap<String, String>,
        environment: BTreeMap<String, String>,
    ) -> Sources {
        Sources { flags, environment, ..Sources::default() }
    }

    /// Reads the settings file that `--config` or `QWERQ_CONFIG` names, if one does.
    pub(crate) fn read_file(&mut self) -> Result<(), Failure> {
        let named = self
            .flags
            .get("config")
            .or_else(|| self.environment.get("QWERQ_CONFIG").filter(|name| !name.is_empty()));
        let Some(name) = named.cloned() else {
            return Ok(());
        };
        let text = text::file(Path::new(&name)).map_err(|error| {
            Failure::usage(format!("cannot read the settings file {name}: {error}"))
        })?;
        self.add_file(&name, &text)
    }

    fn add_file(&mut self, name: &str, text: &str) -> Result<(), Failure> {
        // The parser's own report quotes the line, which may have the token.
        let invalid = |error: toml::de::Error| {
            let at = error.span().map_or(0, |span| span.start);
            let column =
                text.get(..at).unwrap_or_default().chars().rev().take_while(|c| *c != '\n').count()
                    + 1;
            let failure = Failure::usage(format!("the settings file {name} is not valid TOML"));
            failure
                .context(format!(
                    "line {}, column {column}: {}",
                    declared::line_at(text, at),
                    error.message()
                ))
                .next_step("correct that line")
        };
        let table: toml::Table = text.parse().map_err(invalid)?;
        let known = known_keys();
        if let Some(tables) = DeTable::parse(text).map_err(invalid)?.get_ref().get(TOKENS) {
            self.tokens = declared::tokens(text, tables, &known)
                .map_err(|why| Failure::usage(format!("{name}: {why}")))?;
        }

        for (key, value) in table.into_iter().filter(|(key, _)| key != TOKENS) {
            if !known.contains(&key) && key != REDRIVE_SCOPE {
                return Err(Failure::usage(format!("{name}: no setting is named `{key}`"))
                    .next_step(format!("the keys are {}", known.join(", "))));
            }
            let text = plain(&value).ok_or_else(|| {
                Failure::usage(format!("{name}: `{key}` is a table, not a value"))
            })?;
            self.file.insert(key, text);
        }
        self.file_name = name.to_owned();
        Ok(())
    }

    /// Combines all sources into the settings.
    pub(crate) fn settings(&mut self) -> Result<Settings, Failure> {
        self.drop_injected_ports();
        let scope = self.environment.get("QWERQ_REDRIVE_SCOPE").filter(|scope| !scope.is_empty());
        if let Some(scope) = scope.or(self.file.get(REDRIVE_SCOPE)) {
            check_redrive_scope(scope).map_err(Failure::usage)?;
        }

        let mut settings = Settings::default();
        if let Some(default) =
            self.environment.get(DEFAULT_DATA_DIR).filter(|path| !path.is_empty())
        {
            settings.data_dir = default.into();
        }

        for setting in BROKER_SETTINGS {
            self.apply(setting, &mut settings)?;
            self.check_directory(setting, &settings)?;
            self.warn_if_overridden(setting, &settings);
        }
        for option in queue_default_settings() {
            self.apply(option, &mut settings.queue_defaults)?;
            self.warn_if_overridden(option, &settings.queue_defaults);
        }

        self.choose_token(&mut settings)?;
        self.warn_if_token_is_overridden(&settings);
        self.warnings
            .extend(settings.auth_token.as_ref().and_then(admin_token::warning).map(str::to_owned));
        settings.tokens.clone_from(&self.tokens);
        Ok(settings)
    }

    /// Returns the HTTP bind address, if one is set, and the HTTP port.
    pub(crate) fn http(&mut self) -> Result<(Option<IpAddr>, u16), Failure> {
        self.drop_injected_ports();
        let mut settings = Settings::default();
        let mut is_bound = false;
        for setting in BROKER_SETTINGS
            .iter()
            .filter(|setting| matches!(setting.flag(), "bind" | "metrics-port"))
        {
            self.apply(setting, &mut settings)?;
            is_bound |= setting.flag() == "bind" && self.find(setting).is_some();
        }
        Ok((is_bound.then_some(settings.bind), settings.metrics_port))
    }

    fn apply<S: Setting>(&self, setting: &S, target: &mut S::Target) -> Result<(), Failure> {
        let Some((source, text)) = self.find(setting) else {
            return Ok(());
        };
        setting.set(target, text).map_err(|why| {
            let name = match source {
                Source::Flag => format!("--{}", setting.flag()),
                Source::Environment => setting.variable(),
                Source::File => format!("{}: `{}`", self.file_name, setting.key()),
            };
            Failure::usage(format!("{name}: {why}")).next_step("see `qwer-q serve --help`")
        })
    }

    /// Returns whether a variable has replaced a different value of the file. An image or a unit
    /// may set variables that the operator does not know about. `applied` has the value in force.
    fn is_overridden<S>(&self, setting: &S, applied: &S::Target) -> bool
    where
        S: Setting<Target: Clone + PartialEq>,
    {
        let Some((Source::Environment, _)) = self.find(setting) else { return false };
        let Some(text) = self.file.get(&setting.key()) else { return false };
        // Compare the parsed values, because `60s` is the same as `1m`.
        let mut from_file = applied.clone();
        setting.set(&mut from_file, text).is_err() || from_file != *applied
    }

    /// Refuses two different data directories. The broker would store its messages in a folder
    /// that the operator neither mounts nor backs up.
    fn check_directory(
        &self,
        setting: &impl Setting<Target = Settings>,
        applied: &Settings,
    ) -> Result<(), Failure> {
        if setting.flag() != "data-dir" || !self.is_overridden(setting, applied) {
            return Ok(());
        }
        let in_file = &self.file[&setting.key()];
        let resolved =
            |path: &Path| path.canonicalize().or_else(|_| std::path::absolute(path)).ok();
        if resolved(Path::new(in_file)) == resolved(&applied.data_dir) {
            return Ok(());
        }

        let text = format!(
            "`data_dir` in {} is {in_file}, but {} is {}",
            self.file_name,
            setting.variable(),
            applied.data_dir.display()
        );
        Err(Failure::usage(text).next_step(
            "remove the key to use the variable's folder, where earlier versions stored the data, \
             or set QWERQ_DATA_DIR to an empty string to use the file's",
        ))
    }

    fn warn_if_overridden<S>(&mut self, setting: &S, applied: &S::Target)
    where
        S: Setting<Target: Clone + PartialEq>,
    {
        if setting.flag() != "data-dir" && self.is_overridden(setting, applied) {
            self.warn_of_override(&setting.variable(), &setting.key());
        }
    }

    /// Warns if one of the two token settings, given as a variable, has replaced the other one in
    /// the file.
    fn warn_if_token_is_overridden(&mut self, settings: &Settings) {
        let (variable, key, ignored) =
            match (self.source_of("auth-token"), self.source_of("auth-token-file")) {
                (Some(Source::Environment), Some(Source::File)) => {
                    let path = settings.auth_token_file.as_deref();
                    let token = path.and_then(|path| token_file::read(path).ok());
                    ("QWERQ_AUTH_TOKEN", "auth_token_file", token)
                }
                (Some(Source::File), Some(Source::Environment)) => {
                    let token = self.file.get("auth_token").map(|text| text.as_str().into());
                    ("QWERQ_AUTH_TOKEN_FILE", "auth_token", token)
                }
                _ => return,
            };
        if ignored != settings.auth_token {
            self.warn_of_override(variable, key);
        }
    }

    /// The warning quotes neither value, because they may be secrets.
    fn warn_of_override(&mut self, variable: &str, key: &str) {
        self.warnings.push(format!(
            "`{key}` in {} is ignored, because the variable {variable} has a different value. \
             Remove the key, or set the variable to an empty string to use the file's value",
            self.file_name
        ));
    }

    /// Returns the source of a broker setting's value, if it has one.
    fn source_of(&self, flag: &str) -> Option<Source> {
        let setting = BROKER_SETTINGS.iter().find(|setting| setting.flag() == flag)?;
        self.find(setting).map(|(source, _)| source)
    }

    /// Returns the value with the highest precedence. An empty variable counts as unset, because
    /// Compose passes unset variables that way.
    fn find(&self, setting: &impl Setting) -> Option<(Source, &str)> {
        let flag = self.flags.get(setting.flag()).map(|text| (Source::Flag, text));
        let variable = self.environment.get(&setting.variable()).filter(|text| !text.is_empty());
        let key = self.file.get(&setting.key()).map(|text| (Source::File, text));
        let (source, text) = flag.or(variable.map(|text| (Source::Environment, text))).or(key)?;
        Some((source, text))
    }

    /// Kubernetes sets QWERQ_PORT=tcp://... in every pod beside a service named `qwerq`.
    fn drop_injected_ports(&mut self) {
        for variable in ["QWERQ_PORT", "QWERQ_METRICS_PORT", "QWERQ_SQS_PORT", "QWERQ_GRPC_PORT"] {
            if self.environment.get(variable).is_some_and(|value| value.starts_with("tcp://")) {
                self.environment.remove(variable);
                self.warnings.push(format!(
                    "{variable} starts with tcp://, so Kubernetes has set \
                    it for a service; the broker ignores it"
                ));
            }
        }
    }

    /// Chooses between a token and a token file by precedence. Setting both in the same source is
    /// an error.
    fn choose_token(&self, settings: &mut Settings) -> Result<(), Failure> {
        let token = self.source_of("auth-token");
        let file = self.source_of("auth-token-file");
        if token.is_some() && token == file {
            return Err(Failure::usage("both auth-token and auth-token-file are set")
                .next_step("keep one of them"));
        }
        if let Some(path) = settings.auth_token_file.as_deref().filter(|_| file > token) {
            settings.auth_token = Some(token_file::read(path)?);
        }
        Ok(())
    }
}

fn known_keys() -> Vec<String> {
    let broker = BROKER_SETTINGS.iter().map(Setting::key);
    broker.chain(queue_default_settings().map(Setting::key)).collect()
}

/// Formats a TOML value as a flag's text. Lists are joined by commas.
fn plain(value: &toml::Value) -> Option<String> {
    match value {
        toml::Value::String(text) => Some(text.clone()),
        toml::Value::Integer(number) => Some(number.to_string()),
        toml::Value::Boolean(value) => Some(value.to_string()),
        toml::Value::Float(number) => Some(number.to_string()),
        toml::Value::Datetime(time) => Some(time.to_string()),
        toml::Value::Array(items) => {
            let parts: Option<Vec<String>> = items.iter().map(plain).collect();
            parts.map(|parts| parts.join(","))
        }
        toml::Value::Table(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::serve::settings::{DurabilityMode, SchemaMode};
    use std::time::Duration;

    fn pairs(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    fn sources(flags: &[(&str, &str)], environment: &[(&str, &str)], file: &str) -> Sources {
        let mut sources = Sources::new(pairs(flags), pairs(environment));
        sources.add_file("qwerq.toml", file).expect("a good file");
        sources
    }

    #[test]
    fn flags_win_over_variables_and_variables_over_the_file() {
        let file = "port = 1\nmetrics_port = 1\ndurability = 'none'\nmax_messages = 1";
        let environment = [
            ("QWERQ_PORT", "2"),
            ("QWERQ_METRICS_PORT", "2"),
            ("QWERQ_MAX_MESSAGES", "2"),
            ("QWERQ_SCHEMA_MODE", ""),
        ];
        let settings = sources(&[("port", "3"), ("max-messages", "3")], &environment, file)
            .settings()
            .expect("good values");
        assert_eq!((settings.port, settings.metrics_port), (3, 2));
        assert_eq!(settings.durability, DurabilityMode::None);
        assert_eq!(settings.schema_mode, SchemaMode::Permissive);
        assert_eq!(settings.queue_defaults.max_messages, Some(3));
    }

    #[test]
    fn only_a_variable_that_replaces_a_different_value_of_the_file_causes_a_warning() {
        const LONG: &str = "0123456789abcdef0123456789abcdef";
        for (variable, value, file, ignored) in [
            ("QWERQ_DATA_DIR", "/data", "data_dir = '/data/'", None),
            ("QWERQ_DATA_DIR", "", "data_dir = '/mnt'", None),
            ("QWERQ_DATA_DIR", "/data", "", None),
            ("QWERQ_DEFAULT_DATA_DIR", "/data", "data_dir = '/mnt'", None),
            ("QWERQ_BIND", "0.0.0.0", "bind = 'localhost'", Some("bind")),
            ("QWERQ_BIND", "0.0.0.0", "bind = 'nonsense'", Some("bind")),
            ("QWERQ_VISIBILITY_TIMEOUT", "60s", "visibility_timeout = '1m'", None),
            ("QWERQ_MAX_MESSAGES", "77", "max_messages = 8", Some("max_messages")),
            ("QWERQ_AUTH_TOKEN", LONG, "auth_token = 'hunter2'", Some("auth_token")),
            ("QWERQ_AUTH_TOKEN", LONG, "auth_token_file = '/missing'", Some("auth_token_file")),
        ] {
            let mut sources = sources(&[], &[(variable, value)], file);
            sources.settings().expect("good values");
            let text = sources.warnings.join("\n");
            assert_eq!(sources.warnings.len(), usize::from(ignored.is_some()), "{file}: {text}");
            if let Some(key) = ignored {
                assert!(text.contains(&format!("`{key}`")) && text.contains(variable), "{text}");
                assert!(!text.contains(value) && !text.contains("hunter2"), "{text}");
            }
        }

        let mut with_flag = sources(&[("port", "3")], &[("QWERQ_PORT", "2")], "port = 1");
        with_flag.settings().expect("good values");
        assert_eq!(with_flag.warnings, [""; 0]);
    }

    #[test]
    fn two_different_data_directories_are_refused_unless_a_flag_decides() {
        let variable = [("QWERQ_DATA_DIR", "/data")];
        let refusal = sources(&[], &variable, "data_dir = '/mnt'").settings().expect_err("two");
        let report = refusal.report();
        assert!(report.contains("/mnt") && report.contains("QWERQ_DATA_DIR is /data"), "{report}");

        let decided = sources(&[("data-dir", "/srv")], &variable, "data_dir = '/mnt'").settings();
        assert_eq!(decided.expect("the flag wins").data_dir, Path::new("/srv"));

        let here = std::env::current_dir().expect("a folder").join("data");
        let absolute = [("QWERQ_DATA_DIR", here.to_str().expect("a UTF-8 path"))];
        sources(&[], &absolute, "data_dir = 'data'").settings().expect("they are the same folder");
    }

    #[test]
    fn a_file_holds_every_kind_of_value() {
        let file = "auto_create = false\nallowed_hosts = ['a.example', 'b.example']\n\
                    fsync_interval = '250ms'\nretry_backoff = '2s..5m'\nbind = '0.0.0.0'";
        let settings = sources(&[], &[], file).settings().expect("good values");
        assert!(!settings.auto_create);
        assert_eq!(settings.allowed_hosts, ["a.example", "b.example"]);
        assert_eq!(settings.fsync_interval, Duration::from_millis(250));
        assert_eq!(settings.queue_defaults.retry_backoff_max_ms, Some(300_000));
    }

    #[test]
    fn the_http_address_comes_from_variables_and_the_file() {
        let of = |environment: &[(&str, &str)], file| {
            sources(&[], environment, file).http().expect("good values")
        };
        assert_eq!(of(&[], ""), (None, 9877));
        assert_eq!(of(&[("QWERQ_METRICS_PORT", "tcp://10.0.0.1:9877")], ""), (None, 9877));
        let bound = Some("127.0.0.2".parse().expect("an address"));
        assert_eq!(
            of(&[("QWERQ_BIND", "127.0.0.2"), ("QWERQ_METRICS_PORT", "80")], "bind = '::'"),
            (bound, 80)
        );
        assert_eq!(of(&[], "bind = '127.0.0.2'\nmetrics_port = 80"), (bound, 80));
    }

    #[test]
    fn a_port_that_kubernetes_injects_is_ignored_with_a_warning() {
        let mut injected = sources(&[], &[("QWERQ_PORT", "tcp://10.0.0.1:9876")], "");
        assert_eq!(injected.settings().expect("ignored").port, 9876);
        assert_eq!(injected.warnings.len(), 1);
    }

    #[test]
    fn a_wrong_value_names_where_it_came_from() {
        for (mut wrong, name) in [
            (sources(&[("port", "x")], &[], ""), "--port"),
            (sources(&[], &[("QWERQ_BIND", "x")], ""), "QWERQ_BIND"),
            (sources(&[], &[], "on_full = 'x'"), "qwerq.toml: `on_full`"),
        ] {
            let report = wrong.settings().expect_err("a wrong value").report();
            assert!(report.contains(name), "{report}");
        }
        let unknown = Sources::default().add_file("f", "prot = 1").expect_err("no such key");
        assert!(unknown.report().contains("`prot`"), "{}", unknown.report());
    }

    #[test]
    fn the_token_comes_from_the_source_with_higher_precedence() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("token");
        std::fs::write(&path, "from-file\n").expect("a written file");
        let path = path.to_str().expect("an ASCII path");
        let both = sources(&[("auth-token-file", path)], &[("QWERQ_AUTH_TOKEN", "variable")], "")
            .settings()
            .expect("the flag wins");
        assert_eq!(both.auth_token, Some("from-file".into()));
        let token = sources(&[("auth-token", "flag")], &[("QWERQ_AUTH_TOKEN_FILE", path)], "")
            .settings()
            .expect("the flag wins");
        assert_eq!(token.auth_token, Some("flag".into()));
        let flags = [("auth-token", "a"), ("auth-token-file", path)];
        assert!(sources(&flags, &[], "").settings().is_err());
    }
}
