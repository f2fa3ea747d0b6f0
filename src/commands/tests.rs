//! Tests that the command-line definition is consistent, and that the pages in docs/ match it.

use super::*;
use clap::CommandFactory;

#[test]
fn the_command_line_is_consistent() {
    Arguments::command().debug_assert();
}

#[test]
fn the_first_page_lists_each_command_once_in_80_columns() {
    let mut listed: Vec<&str> =
        help::GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
    let root = Arguments::command();
    let mut commands: Vec<&str> = root.get_subcommands().map(clap::Command::get_name).collect();
    listed.sort_unstable();
    commands.sort_unstable();
    assert_eq!(listed, commands, "put a new command under a heading in help.rs");
    let page = command_line().term_width(80).render_long_help().to_string();
    assert_eq!(page.lines().find(|line| line.chars().count() > 80), None);
}

#[test]
fn every_command_shows_examples() {
    fn check(command: &clap::Command) {
        let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        assert!(help.contains("Examples:\n  "), "{} has no examples", command.get_name());
        let wide = help.lines().find(|line| line.starts_with("  ") && line.chars().count() > 80);
        assert_eq!(
            wide,
            None,
            "a terminal of 80 columns breaks this example of {}",
            command.get_name()
        );
        command.get_subcommands().for_each(check);
    }
    check(&Arguments::command());
}

/// Returns a command's `--help` text without trailing whitespace.
fn long_help(command: &mut clap::Command) -> String {
    let help = command.render_long_help().to_string();
    let lines: Vec<&str> = help.trim_end().lines().map(str::trim_end).collect();
    lines.join("\n")
}

/// Returns the help of the flags that every command with a broker connection has.
fn broker_flags(root: &mut clap::Command) -> String {
    let help = long_help(root.find_subcommand_mut("audit").expect("the command exists"));
    let (_, rest) = help.split_once("\nBroker:\n").expect("it connects to a broker");
    let section: Vec<&str> =
        rest.lines().take_while(|line| line.is_empty() || line.starts_with(' ')).collect();
    section.join("\n").trim_end().to_owned()
}

/// Appends the help of a command and its subcommands, with a link in place of `broker_flags`.
fn add_help(command: &mut clap::Command, broker_flags: &str, page: &mut String) {
    let name = command.get_bin_name().unwrap_or("qwer-q").to_owned();
    page.push_str(&format!("\n## {name}\n\n"));

    let mut help = long_help(command);
    if let Some((before, after)) = help.split_once(&format!("Broker:\n{broker_flags}\n\n")) {
        page.push_str("Also takes the [broker flags](#broker-flags).\n\n");
        // Some commands have further flags under this heading.
        let heading = if after.starts_with(' ') { "Broker:\n" } else { "" };
        help = format!("{before}{heading}{after}");
    }
    page.push_str(&format!("```text\n{help}\n```\n"));

    for child in command.get_subcommands_mut() {
        if child.get_name() != "help" && !child.is_hide_set() {
            add_help(child, broker_flags, page);
        }
    }
}

/// The reference: the help of every command, as it is printed at a width that fits a page.
fn reference() -> String {
    let mut root = command_line().term_width(110);
    root.build();
    let broker_flags = broker_flags(&mut root);
    let mut page = format!(
        "<!-- Made from the command line by `cargo xtask bless`; do not edit it. -->\n\
         # Command reference\n\n\
         This page contains the `--help` text of every command. \
         For common tasks, see [Command line](../clients/cli.md).\n\n\
         ## Broker flags\n\n\
         The commands that connect to a broker share these flags:\n\n\
         ```text\n{broker_flags}\n```\n"
    );
    add_help(&mut root, &broker_flags, &mut page);
    page
}

#[test]
fn the_command_reference_matches_the_help() {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/commands.md");
    let fresh = reference();
    if std::env::var_os("QWERQ_BLESS").is_some() {
        std::fs::write(file, &fresh).expect("docs/ is writable");
    }
    let kept = std::fs::read_to_string(file).unwrap_or_default();
    let first = kept.lines().zip(fresh.lines()).find(|(kept, fresh)| kept != fresh);
    assert!(
        kept == fresh,
        "docs/reference/commands.md is stale, first at {first:?}: run `cargo xtask bless`"
    );
}

/// Extracts the arguments of each `qwer-q` command from shell text. It understands quotes, pipes,
/// redirections and comments.
fn commands(text: &str) -> Vec<Vec<String>> {
    let mut commands = Vec::new();
    for line in text.replace(" 2>&1", "").lines() {
        let mut words: Vec<String> = Vec::new();
        let mut quote = None;
        let mut inside = false;
        for c in line.chars().chain(['|']) {
            match (quote, c) {
                (Some(open), c) if c == open => quote = None,
                (None, '\'' | '"') => (quote, inside) = (Some(c), begin(&mut words, inside)),
                (None, '#' | '|' | '<' | '>') => {
                    let start = words.iter().position(|word| word == "qwer-q");
                    commands.extend(start.map(|start| words.split_off(start)));
                    words.clear();
                    inside = false;
                    if c == '#' {
                        break;
                    }
                }
                (None, c) if c.is_whitespace() => inside = false,
                (_, c) => {
                    inside = begin(&mut words, inside);
                    words.last_mut().expect("just begun").push(c);
                }
            }
        }
    }
    commands
}

/// Starts a new word, unless one is in progress.
fn begin(words: &mut Vec<String>, inside: bool) -> bool {
    if !inside {
        words.push(String::new());
    }
    true
}

/// Returns the shell text of a page's fenced blocks. Continuation lines are joined, and `cargo run
/// --` is replaced by `qwer-q`. The service that `docker compose exec` names is left out.
fn typed(page: &str) -> String {
    let mut text = String::new();
    let mut lines = page.lines();
    while let Some(line) = lines.next() {
        let Some(language) = line.trim_start().strip_prefix("```") else { continue };
        let inside: Vec<&str> = lines.by_ref().take_while(|line| line.trim() != "```").collect();
        if matches!(language, "" | "sh" | "console" | "yaml") {
            text.push_str(&inside.join("\n"));
            text.push('\n');
        }
    }
    text.replace("\\\n", " ").replace("cargo run -- ", "qwer-q ").replace("exec qwer-q ", "exec ")
}

/// Returns the paths of all user-facing pages.
fn pages() -> Vec<std::path::PathBuf> {
    fn add(folder: &std::path::Path, pages: &mut Vec<std::path::PathBuf>) {
        for entry in std::fs::read_dir(folder).expect("the folder is there") {
            let path = entry.expect("the folder can be listed").path();
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            // Skip third-party pages, the generated reference, and the decision records.
            let is_left_out = matches!(&*name, "node_modules" | "commands.md" | "adr");
            match path.is_dir() {
                _ if is_left_out => {}
                true => add(&path, pages),
                false if name.ends_with(".md") => pages.push(path),
                false => {}
            }
        }
    }
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut pages = vec![root.join("README.md")];
    add(&root.join("docs"), &mut pages);
    add(&root.join("examples"), &mut pages);
    pages
}

#[test]
fn every_command_of_the_pages_and_of_the_help_parses() {
    let mut texts: Vec<(String, String)> = pages()
        .iter()
        .map(|page| {
            (
                page.display().to_string(),
                typed(&std::fs::read_to_string(page).expect("just listed")),
            )
        })
        .collect();
    fn help(command: &clap::Command, texts: &mut Vec<(String, String)>) {
        texts
            .extend(command.get_after_help().map(|help| ("the help".to_owned(), help.to_string())));
        command.get_subcommands().for_each(|child| help(child, texts));
    }
    help(&Arguments::command(), &mut texts);
    let mut parsed = 0;
    for (place, text) in texts {
        // Without arguments, `qwer-q` is the name of the package or the container.
        for command in commands(&text).into_iter().filter(|command| command.len() > 1) {
            if let Err(error) = Arguments::try_parse_from(&command) {
                panic!("{place}: {command:?}: {error}");
            }
            parsed += 1;
        }
    }
    assert!(parsed > 150, "{parsed} commands are found");
}
