//! Runs the commands of a documentation page in order, and compares their output with the page.
//!
//! A Markdown comment before a block, invisible to readers, selects how the block is run:
//!
//! | comment | effect |
//! |---|---|
//! | `<!-- not run by the tests: WHY -->` | The block is skipped. |
//! | `<!-- quoted from PATH -->` | The block is skipped, and must be an excerpt of that file. |
//! | `<!-- runs until stopped -->` | It runs in the background until the page ends. It is then interrupted, and must exit successfully. |
//! | `<!-- printed by what runs -->` | This `text` block has the next lines of the background command. |

use std::fs;
use std::io::{BufRead, BufReader, Lines};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};

use super::broker::Broker;
use super::child::Finish;
use super::patience::TimeoutReader;
use super::{root, tool};

/// A fenced code block in a Markdown file.
pub struct Block {
    pub language: String,
    pub text: String,
    pub line: usize,
    /// The repository path of the file that the block quotes.
    pub source: Option<String>,
    mode: RunMode,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RunMode {
    Normal,
    Skip,
    UntilStopped,
    BackgroundOutput,
}

/// A page of the documentation.
pub struct Page {
    name: &'static str,
    markdown: String,
}

/// A command that runs in the background until it is stopped.
struct Running {
    shell: Child,
    lines: Lines<BufReader<TimeoutReader<ChildStdout>>>,
    line: usize,
}

impl Page {
    /// Reads a page by its path in the repository.
    pub fn read(name: &'static str) -> Page {
        let markdown =
            fs::read_to_string(root().join(name)).unwrap_or_else(|error| panic!("{name}: {error}"));
        Page { name, markdown }
    }

    /// Makes a page of commands that are shown outside the manual.
    pub fn of_commands(name: &'static str, commands: &[String]) -> Page {
        let blocks: Vec<String> = commands.iter().map(|it| format!("```sh\n{it}\n```\n")).collect();
        Page { name, markdown: blocks.concat() }
    }

    pub fn blocks(&self) -> Vec<Block> {
        let mut blocks = Vec::new();
        let mut mode = RunMode::Normal;
        let mut source = None;
        let mut lines = self.markdown.lines().enumerate();
        while let Some((at, line)) = lines.next() {
            if let Some(language) = line.strip_prefix("```") {
                let inside = lines.by_ref().map(|(_, line)| line).take_while(|line| *line != "```");
                let text = inside.map(|line| format!("{line}\n")).collect();
                blocks.push(Block {
                    language: language.to_owned(),
                    text,
                    line: at + 1,
                    source,
                    mode,
                });
            }
            source = line
                .strip_prefix("<!-- quoted from ")
                .map(|path| path.trim_end_matches(" -->").to_owned());
            mode = match line {
                "<!-- runs until stopped -->" => RunMode::UntilStopped,
                "<!-- printed by what runs -->" => RunMode::BackgroundOutput,
                line if line.starts_with("<!-- not run by the tests: ") => RunMode::Skip,
                _ if source.is_some() => RunMode::Skip,
                _ => RunMode::Normal,
            };
        }
        blocks
    }

    /// Returns the blocks in one language, except those that are marked as not run.
    pub fn code(&self, language: &str) -> Vec<Block> {
        self.blocks()
            .into_iter()
            .filter(|block| block.language == language && block.mode != RunMode::Skip)
            .collect()
    }

    /// Runs every `sh` block in `folder`, and compares its output with the `text` block that
    /// follows it, if any. Calls `before` ahead of each block. Returns the number of compared
    /// blocks.
    pub fn run(&self, broker: &Broker, folder: &Path, mut before: impl FnMut(&Block)) -> usize {
        let blocks = self.blocks();
        let mut compared = 0;
        let mut running: Option<Running> = None;
        for (at, block) in blocks.iter().enumerate() {
            let shown = blocks
                .get(at + 1)
                .filter(|next| next.language == "text")
                .map(|next| next.text.as_str());
            match (block.language.as_str(), block.mode) {
                ("sh", RunMode::Normal) => {
                    before(block);
                    self.run_block(block, shown, broker, folder);
                    compared += usize::from(shown.is_some());
                }
                ("sh", RunMode::UntilStopped) => {
                    before(block);
                    assert!(
                        running.is_none(),
                        "{}:{}: one command at a time goes on running",
                        self.name,
                        block.line
                    );
                    let mut started = Running::start(block, broker, folder);
                    started.expect_lines(self.name, shown.unwrap_or_default());
                    running = Some(started);
                    compared += usize::from(shown.is_some());
                }
                ("text", RunMode::BackgroundOutput) => {
                    let running = running
                        .as_mut()
                        .unwrap_or_else(|| panic!("{}:{}: nothing runs", self.name, block.line));
                    running.expect_lines(self.name, &block.text);
                    compared += 1;
                }
                ("console" | "bash" | "shell" | "", RunMode::Normal) => {
                    panic!(
                        "{}:{}: commands are run as `sh`, or a comment says why they are not",
                        self.name, block.line
                    )
                }
                _ => {}
            }
        }

        if let Some(running) = running {
            running.stop(self.name);
        }
        compared
    }

    fn run_block(&self, block: &Block, shown: Option<&str>, broker: &Broker, folder: &Path) {
        let ran = shell(&format!("exec 2>&1\n{}", block.text), broker, folder).finish();
        let printed = String::from_utf8(ran.stdout).expect("the output is text");
        // The page shows an error of `qwer-q` or tsc.
        let refused = shown.is_some_and(|shown| {
            shown.lines().any(|line| line.starts_with("error: ") || line.contains(": error TS"))
        });

        // A pipeline has the exit code of its last command.
        let refused = refused && !block.text.contains("| grep");
        assert_eq!(ran.status.success(), !refused, "{}:{}: {printed}", self.name, block.line);
        if let Some(shown) = shown {
            assert_eq!(
                without_ids_and_times(&printed),
                without_ids_and_times(shown),
                "{}:{}",
                self.name,
                block.line
            );
        }
    }
}

impl Running {
    fn start(block: &Block, broker: &Broker, folder: &Path) -> Running {
        // Use a separate process group, so that the shell and its children are interrupted
        // together, as in a terminal. The shell traps the signal to report the command's exit
        // status.
        let mut shell = shell(&format!("trap : INT\n{}", block.text), broker, folder)
            .process_group(0)
            .stdout(Stdio::piped())
            .spawn()
            .expect("there is a shell");
        let stdout = TimeoutReader::new(
            "the command of the page says something",
            shell.stdout.take().expect("stdout is piped"),
        );
        Running { shell, lines: BufReader::new(stdout).lines(), line: block.line }
    }

    /// Asserts that the command prints these lines next.
    fn expect_lines(&mut self, page: &str, shown: &str) {
        for shown in shown.lines() {
            let line = self
                .lines
                .next()
                .unwrap_or_else(|| panic!("{page}:{}: it has ended before {shown:?}", self.line));
            assert_eq!(
                without_ids_and_times(&line.expect("text")),
                without_ids_and_times(shown),
                "{page}:{}",
                self.line
            );
        }
    }

    /// Interrupts the command as Ctrl-C does, and asserts that it exits successfully.
    fn stop(mut self, page: &str) {
        let group = rustix::process::Pid::from_child(&self.shell);
        rustix::process::kill_process_group(group, rustix::process::Signal::INT).expect("it runs");
        let status = self.shell.finish().status;
        assert!(status.success(), "{page}:{}: it ended with {status}", self.line);
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // The command is still running only if the test failed before `stop`.
        if let Ok(None) = self.shell.try_wait() {
            let _ = rustix::process::kill_process_group(
                rustix::process::Pid::from_child(&self.shell),
                rustix::process::Signal::KILL,
            );
            let _ = self.shell.wait();
        }
    }
}

/// Builds a shell command that uses this build's `qwer-q` and this broker, instead of the default
/// addresses that the pages show.
fn shell(script: &str, broker: &Broker, folder: &Path) -> Command {
    let script = script.replace("localhost:9877", &broker.http.to_string());
    let mut command = super::cargo::without_package(Command::new("sh"));
    command.args(["-euc", &script]).current_dir(folder).stdin(Stdio::null());
    broker.configure_client(&mut command);
    command.env("PATH", tool::path()).env("QWERQ_HEALTH_ADDRESS", broker.http.to_string());
    command
}

/// Replaces ids and times, which differ between runs, with placeholders.
pub fn without_ids_and_times(text: &str) -> String {
    let is_word = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | ':' | '.');
    let mut out = String::new();
    let mut rest = text;
    while !rest.is_empty() {
        let length = rest.find(|c| !is_word(c)).unwrap_or(rest.len());
        // A local time ends with its offset, which changes with the season.
        let is_local =
            length == 19 && rest.as_bytes()[10] == b'T' && rest[length..].starts_with('+');
        let (word, behind) = rest.split_at(if is_local { length + "+01:00".len() } else { length });
        let is_ulid = word.len() == 26
            && word.starts_with('0')
            && word.chars().all(|c| c.is_ascii_digit() || c.is_ascii_uppercase());
        let is_time = word.len() == 24 && word.ends_with('Z') && word.as_bytes()[10] == b'T';
        out.push_str(match () {
            () if is_ulid => "ID",
            () if is_time || is_local => "TIME",
            () => word,
        });
        let one = behind.chars().next().map_or(0, char::len_utf8);
        out.push_str(&behind[..one]);
        rest = &behind[one..];
    }

    // `last seen 2 s ago`
    let mut parts = out.split("last seen ");
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let behind = part.split_once(" ago").map_or(part, |(_, behind)| behind);
        text.push_str("last seen TIME ago");
        text.push_str(behind);
    }
    text
}
