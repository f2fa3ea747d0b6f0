//! The table of queue options in docs/reference/queue-options.md is made from the one in
//! `src/queue_option.rs`. `cargo xtask bless` rewrites it.

use std::path::Path;

use qwerq_proto::queue_option::{Field, QUEUE_OPTIONS, QueueOption, given};
use qwerq_proto::wire::QueueOptions;

const MARK: &str = "<!-- Made from proto/src/queue_option.rs by `cargo xtask bless`. -->\n";
const HEAD: &str = "| flag | values | default | what it decides |\n|---|---|---|---|\n";

#[test]
fn every_queue_option_field_has_a_table_row() {
    let mut all = QueueOptions::default();
    for option in QUEUE_OPTIONS {
        let mut one = QueueOptions::default();
        set(option, &mut one);
        set(option, &mut all);
        assert!(
            format!("{one:?}").contains(&format!("{}: Some(", option.name)),
            "{} reaches another field: {one:?}",
            option.name
        );
    }
    assert!(!format!("{all:?}").contains("None"), "a field has no row: {all:?}");
    assert_eq!(given(&all).len(), QUEUE_OPTIONS.len());
}

fn set(option: &QueueOption, options: &mut QueueOptions) {
    match option.field {
        Field::Text(field) => *field(options) = Some("x".to_owned()),
        Field::U32(field) => *field(options) = Some(1),
        Field::U64(field) => *field(options) = Some(1),
    }
}

#[test]
fn the_manual_lists_every_option_flag() {
    let rows = QUEUE_OPTIONS.iter().filter_map(|option| {
        let words: Vec<String> = option.kind.words().map(|word| format!("`{word}`")).collect();
        let values = if words.is_empty() {
            format!("`{}`", option.kind.placeholder().replace('|', "`, `"))
        } else {
            words.join(", ")
        };
        let sentence =
            option.sentence_naming(|other| format!("`--{}`", other.flag.unwrap_or_default()));
        Some(format!("| `--{}` | {values} | {} | {} |\n", option.flag?, option.default, sentence))
    });
    let rows: String = rows.collect();
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/queue-options.md");
    let page = std::fs::read_to_string(&path).expect("docs/reference/queue-options.md is there");
    let (before, behind) = page.split_once(MARK).expect("the page marks its table");
    let table: usize =
        behind.split_inclusive('\n').take_while(|line| line.starts_with('|')).map(str::len).sum();
    let fresh = format!("{before}{MARK}{HEAD}{rows}{}", &behind[table..]);
    if std::env::var_os("QWERQ_BLESS").is_some() {
        std::fs::write(&path, fresh).expect("the page is writable");
    } else {
        assert!(
            page == fresh,
            "the options in docs/reference/queue-options.md are stale: run `cargo xtask bless`"
        );
    }
}
