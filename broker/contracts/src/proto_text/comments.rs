//! Finds the comments of a file's declarations, and formats them as `//` lines.

use std::collections::HashMap;

use prost_types::source_code_info::Location;
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};
use qwerq_proto::printable;

use super::join;

/// The names under which the comments of a file's first statements are found.
pub(super) const SYNTAX: &str = "(syntax)";
pub(super) const PACKAGE: &str = "(package)";

/// The comments of one file, by the full name of their declaration. An enum value is named after
/// its enum.
#[derive(Default)]
pub(super) struct Comments<'a> {
    by_path: HashMap<&'a [i32], &'a Location>,
    by_name: HashMap<String, &'a Location>,
}

impl<'a> Comments<'a> {
    /// The numbers in this type are those of the fields of descriptor.proto.
    pub(super) fn of(file: &'a FileDescriptorProto) -> Comments<'a> {
        let locations = file.source_code_info.iter().flat_map(|info| &info.location);
        let by_path = locations.map(|location| (location.path.as_slice(), location)).collect();
        let mut comments = Comments { by_path, by_name: HashMap::new() };
        for (number, name) in [(12, SYNTAX), (14, SYNTAX), (2, PACKAGE)] {
            comments.add(&[], &[number], "", name);
        }

        let package = file.package();
        for (at, message) in (0..).zip(&file.message_type) {
            comments.add_message(&[], [4, at], package, message);
        }
        for (at, enumeration) in (0..).zip(&file.enum_type) {
            comments.add_enum(&[], [5, at], package, enumeration);
        }
        for (at, service) in (0..).zip(&file.service) {
            let (path, name) = comments.add(&[], &[6, at], package, service.name());
            for (at, method) in (0..).zip(&service.method) {
                comments.add(&path, &[2, at], &name, method.name());
            }
        }
        for (at, extension) in (0..).zip(&file.extension) {
            comments.add(&[], &[7, at], package, extension.name());
        }
        comments
    }

    /// Returns the lines that precede a declaration. Its trailing comment becomes the last
    /// paragraph.
    pub(super) fn lines(&self, full_name: &str) -> Vec<String> {
        let Some(location) = self.by_name.get(full_name) else { return Vec::new() };
        let mut lines = Vec::new();
        for detached in &location.leading_detached_comments {
            lines.extend(detached.lines().map(comment_line));
            lines.push(String::new());
        }

        lines.extend(location.leading_comments().lines().map(comment_line));
        if location.leading_comments.is_some() && location.trailing_comments.is_some() {
            lines.push("//".to_owned());
        }
        lines.extend(location.trailing_comments().lines().map(comment_line));
        lines
    }

    fn add_message(&mut self, outer: &[i32], step: [i32; 2], scope: &str, of: &DescriptorProto) {
        let (path, name) = self.add(outer, &step, scope, of.name());
        for (number, fields) in [(2, &of.field), (6, &of.extension)] {
            for (at, field) in (0..).zip(fields) {
                self.add(&path, &[number, at], &name, field.name());
            }
        }
        for (at, nested) in (0..).zip(&of.nested_type) {
            self.add_message(&path, [3, at], &name, nested);
        }
        for (at, enumeration) in (0..).zip(&of.enum_type) {
            self.add_enum(&path, [4, at], &name, enumeration);
        }
        for (at, oneof) in (0..).zip(&of.oneof_decl) {
            self.add(&path, &[8, at], &name, oneof.name());
        }
    }

    fn add_enum(&mut self, outer: &[i32], step: [i32; 2], scope: &str, of: &EnumDescriptorProto) {
        let (path, name) = self.add(outer, &step, scope, of.name());
        for (at, value) in (0..).zip(&of.value) {
            self.add(&path, &[2, at], &name, value.name());
        }
    }

    /// Records the comments of one declaration. Returns its path and its full name.
    fn add(&mut self, outer: &[i32], step: &[i32], scope: &str, name: &str) -> (Vec<i32>, String) {
        let path = [outer, step].concat();
        let full_name = join(scope, name);
        if let Some(location) = self.by_path.get(path.as_slice()) {
            self.by_name.insert(full_name.clone(), location);
        }
        (path, full_name)
    }
}

/// Comments are untrusted input, so this removes their control characters.
fn comment_line(text: &str) -> String {
    let visible = text.replace(printable::is_invisible_control, "");
    let plain = visible.replace(|letter| letter != '\t' && printable::is_control(letter), " ");
    format!("//{}", plain.trim_end())
}
