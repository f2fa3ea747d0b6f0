//! Generated code in a user's repository: its licence, its formatters, and the options that it keeps.

use std::fs;

use crate::support::cli::{contains_all, words};
use crate::support::project::{NOBODY, Project, order};

const QUEUE: &str = "[[queue]]\nname = 'orders'\nmessage = 'shop.v1.Order'\n";
const FORMATTER_FILES: [&str; 2] = ["out/.oxfmtrc.jsonc", "out/.prettierrc.yaml"];

fn project(config: &str) -> Project {
    let project = Project::empty();
    project.write("go.mod", "module example.com/shop\n");
    project.write("proto/qwerq.toml", config);
    project.write("proto/order.proto", &order(""));
    project
}

fn generate(project: &Project, flags: &str) {
    project.exits_with(0, NOBODY, &words(&format!("--from proto --out out --lang {flags}")));
}

#[test]
fn every_copied_file_names_its_licence() {
    for lang in ["go", "java", "proto", "python", "typescript"] {
        let project = project(QUEUE);
        generate(&project, lang);
        let mut copies = project.files();
        copies.retain(|(path, _)| path.contains("/qwerq/"));
        assert!(!copies.is_empty(), "{lang}");
        for (path, bytes) in copies {
            let text = String::from_utf8(bytes).unwrap();
            let is_tag = |line: &str| line.ends_with("SPDX-License-Identifier: Apache-2.0");
            assert!(text.lines().take(2).any(is_tag), "{path}");
        }
    }
}

#[test]
fn every_python_file_tells_formatters_to_skip_it() {
    let project = project(QUEUE);
    generate(&project, "python");
    let mut files = project.files();
    files.retain(|(path, _)| path.ends_with(".py") || path.ends_with(".pyi"));
    assert!(!files.is_empty());
    for (_, bytes) in files {
        contains_all(&String::from_utf8(bytes).unwrap(), &["\n# fmt: off\n# isort: skip_file\n"]);
    }
}

#[test]
fn a_folder_with_sources_or_settings_of_the_user_keeps_the_projects_formatting() {
    let project = project(QUEUE);
    let is_skipped = || FORMATTER_FILES.map(|name| project.path(name).exists());
    project.write("out/index.d.ts", "");
    project.write("out/index.js", "");
    project.write("out/README.md", "");
    for own in ["out/helpers/retry.ts", "out/env.d.ts", "out/App.vue", "out/prettier.config.js"] {
        generate(&project, "typescript");
        assert_eq!(is_skipped(), [true; 2]);

        project.write(own, "");
        generate(&project, "typescript");
        assert_eq!(is_skipped(), [false; 2], "{own}");
        fs::remove_file(project.path(own)).unwrap();
    }

    project.write(FORMATTER_FILES[1], "semi: false\n");
    generate(&project, "typescript");
    assert_eq!(project.read(FORMATTER_FILES[1]), "semi: false\n");
}

#[test]
fn flags_for_node_are_remembered_until_they_are_overridden() {
    for config in [QUEUE, ""] {
        let project = project(config);
        generate(&project, "typescript --import-suffix ts --erasable-syntax");

        project.write("proto/order.proto", &(order("State state = 2;") + "import 'state.proto';"));
        project.write(
            "proto/state.proto",
            "syntax = 'proto3'; package shop.v1; enum State { NEW = 0; }",
        );
        generate(&project, "typescript");
        assert!(project.read("out/order_pb.ts").contains("\"./state_pb.ts\""));
        assert!(project.read("out/state_pb.ts").contains("export const State = {"));

        generate(&project, "typescript --erasable-syntax=false");
        generate(&project, "typescript");
        assert!(project.read("out/state_pb.ts").contains("export enum State {"));
    }
}
