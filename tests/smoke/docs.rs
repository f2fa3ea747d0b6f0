//! The documentation is consistent: error pages match the error codes, and every link has a target.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use crate::support::root;
use qwerq_proto::{Class, ErrorCode};

/// Every Markdown file under `folder`.
fn pages(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).expect("the folder is there") {
        let path = entry.expect("the folder can be listed").path();
        if path.is_dir() {
            found.extend(pages(&path));
        } else if path.extension().is_some_and(|extension| extension == "md") {
            found.push(path);
        }
    }
    found
}

#[test]
fn every_error_code_has_a_page_and_every_page_a_code() {
    let folder = root().join("docs/errors");
    let index =
        fs::read_to_string(folder.join("README.md")).expect("docs/errors/README.md is there");
    let mut names: BTreeSet<String> = pages(&folder)
        .iter()
        .map(|page| page.file_stem().expect("a file has a name").to_string_lossy().into_owned())
        .collect();
    assert!(names.remove("README"));
    for code in ErrorCode::ALL {
        let name = code.name();
        let number = *code as u32;
        assert!(names.remove(name), "docs/errors/{name}.md is missing");
        let page = fs::read_to_string(folder.join(format!("{name}.md"))).expect("just listed");
        assert!(
            page.starts_with(&format!("# {name} ({number})\n\n{}\n", code.summary())),
            "{name}: title and first sentence"
        );

        let class = match code.class() {
            Class::Rejection => "rejection",
            Class::Unavailable => "unavailable",
            Class::Protocol => "protocol",
            Class::Fault => "fault",
        };
        assert!(page.contains(&format!("\nClass {class}: ")), "{name}: class");
        for section in ["Meaning", "Usual cause", "What to do"] {
            assert!(page.contains(&format!("\n## {section}\n\n")), "{name}: section {section}");
        }
        let row = format!("| {number} | [{name}]({name}.md) | {} |", code.summary());
        assert!(index.contains(&row), "the index has no row {row}");
    }
    assert!(names.is_empty(), "pages without a code: {names:?}");
}

#[test]
fn links_between_documents_lead_somewhere() {
    let mut documents = pages(&root().join("docs"));
    documents.extend(
        pages(&root().join("examples"))
            .into_iter()
            .filter(|page| !page.components().any(|part| part.as_os_str() == "node_modules")),
    );
    documents.extend(
        ["README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md", "sdk-templates/README.md"]
            .map(|name| root().join(name)),
    );
    for document in documents {
        let text = fs::read_to_string(&document).expect("just listed");
        let text = without_code_blocks(&text);
        let folder = document.parent().expect("a file is in a folder");
        for link in
            text.split("](").skip(1).filter_map(|rest| rest.split_once(')')).map(|(link, _)| link)
        {
            if link.contains("://") {
                continue;
            }
            let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if path.is_empty() { document.clone() } else { folder.join(path) };
            assert!(target.exists(), "{}: nothing at {link}", document.display());
            if !anchor.is_empty() {
                let target = fs::read_to_string(&target).expect("an anchor is in a document");
                let found = target
                    .lines()
                    .filter(|line| line.starts_with('#'))
                    .any(|heading| anchor_of(heading) == anchor);
                assert!(found, "{}: no heading for {link}", document.display());
            }
        }
    }
}

#[test]
fn every_decision_record_is_in_the_index() {
    let folder = root().join("docs/adr");
    let index = fs::read_to_string(folder.join("README.md")).expect("the folder has an index");
    for page in pages(&folder) {
        let path = page.strip_prefix(&folder).expect("the page is in the folder").to_string_lossy();
        assert!(
            path == "README.md" || index.contains(&format!("]({path})")),
            "docs/adr/README.md does not link to {path}"
        );
    }
}

#[test]
fn source_paths_in_decision_records_exist() {
    let mut checked = 0;
    for page in pages(&root().join("docs/adr")) {
        let text = fs::read_to_string(&page).expect("just listed");
        for code in without_code_blocks(&text).split('`').skip(1).step_by(2) {
            let is_source = code.ends_with(".rs") || code.ends_with('/');
            if is_source && code.contains('/') {
                // The records abbreviate paths inside the broker crate.
                let exists =
                    root().join(code).exists() || root().join("broker/src").join(code).exists();
                assert!(exists, "{}: {code} does not exist", page.display());
                checked += 1;
            }
        }
    }
    assert!(checked > 20, "only {checked} paths were found");
}

#[test]
fn every_page_is_in_the_index() {
    let docs = root().join("docs");
    let index = fs::read_to_string(docs.join("README.md")).expect("the manual has an index");
    for part in ["getting-started", "guides", "clients", "operations", "reference", "contributing"]
    {
        for page in pages(&docs.join(part)) {
            let path = page.strip_prefix(&docs).expect("the page is in docs/").display();
            assert!(
                index.contains(&format!("]({path})")),
                "docs/README.md does not link to {path}"
            );
        }
    }
}

/// The paths below docs/ that the last release's binary, clients or deployment files name. The error
/// pages are named too; `every_error_code_has_a_page_and_every_page_a_code` checks those.
const RELEASED_PATHS: &[&str] = &[
    "alerts.yml",
    "bench-check.toml",
    "clients/rest.md",
    "clients/rust.md",
    "errors/README.md#application-errors",
    "guides/changing-contracts.md",
    "operations/clustering.md",
    "operations/kubernetes.md",
    "operations/monitoring.md",
    "operations/operating.md#systemd",
    "operations/outbox-relay.md#deploy",
    "operations/performance.md",
    "operations/security.md",
    "operations/upgrading.md",
    "qwerq.schema.json",
    "reference/commands.md",
    "reference/compatibility.md",
    "reference/events.md",
    "reference/protocol.md",
    "reference/queue-options.md",
];

#[test]
fn paths_and_anchors_that_released_versions_print_keep_working() {
    let docs = root().join("docs");
    for link in RELEASED_PATHS {
        let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
        let page = fs::read_to_string(docs.join(path)).expect(link);

        let mut headings = page.lines().filter(|line| line.starts_with('#'));
        assert!(
            anchor.is_empty() || headings.any(|heading| anchor_of(heading) == anchor),
            "docs/{link} has lost its heading"
        );
    }
}

#[test]
fn the_image_is_built_with_the_pinned_toolchain() {
    let toolchain = fs::read_to_string(root().join("rust-toolchain.toml"))
        .expect("rust-toolchain.toml is there");
    let (_, version) = toolchain.split_once("channel = \"").expect("a channel is pinned");
    let (version, _) = version.split_once('"').expect("a string ends");
    let dockerfile =
        fs::read_to_string(root().join("Dockerfile")).expect("the Dockerfile is there");
    assert!(
        dockerfile.contains(&format!("FROM rust:{version}-slim-")),
        "the Dockerfile builds with another Rust than {version}"
    );
    let label = format!("org.opencontainers.image.version=\"{}\"", env!("CARGO_PKG_VERSION"));
    assert!(
        dockerfile.contains(&label),
        "the image's label says another version than Cargo.toml: {label}"
    );
}

/// Removes fenced code, in which a generic call such as Go's `New[T](value)` looks like a link.
fn without_code_blocks(page: &str) -> String {
    page.split("\n```").step_by(2).collect()
}

/// Returns the anchor that GitHub generates for a heading.
fn anchor_of(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase();
    text.chars()
        .filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'))
        .map(|c| if c == ' ' { '-' } else { c })
        .collect()
}

#[test]
fn the_dist_profile_optimises_every_crate() {
    let manifest = fs::read_to_string(root().join("Cargo.toml")).expect("it is there");
    let manifest: toml::Table = manifest.parse().expect("it is TOML");
    let packages = |profile: &str| {
        manifest["profile"][profile]["package"].as_table().expect("the profile names crates")
    };
    let level =
        |settings: &toml::Value| settings.get("opt-level").and_then(toml::Value::as_integer);
    for (name, settings) in packages("release") {
        let in_dist = packages("dist").get(name).and_then(level).or(level(settings));
        assert!(
            in_dist.is_none_or(|level| level == 3),
            "the profile dist does not optimise {name}"
        );
    }
}
