//! Determines the feature options that printed source needs to compile to the same descriptors.
//!
//! protoc strips `RETENTION_SOURCE` features from a descriptor set, but keeps the `features`
//! message that held them. Where names or imports need such a feature, it is restored in the text,
//! and the compiler strips it again. `buf build` keeps these features; the text then starts with
//! the `retain_options` comment.

use prost_reflect::{DynamicMessage, ReflectMessage as _, Value};

use crate::descriptors::edition_files::EditionFiles;
use crate::descriptors::rules::editions::Report;

/// `STYLE_LEGACY` and `EXPORT_ALL`.
const STYLE_LEGACY: i32 = 2;
const EXPORT_ALL: i32 = 1;

/// The source-retention features that one file's text needs.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct SourceFeatures {
    /// The descriptor still has its `RETENTION_SOURCE` options.
    pub(super) is_retained: bool,
    /// It has names that are not in the style of edition 2024.
    needs_legacy_style: bool,
    /// Other files use its nested types.
    needs_export: bool,
}

impl SourceFeatures {
    pub(super) fn new(files: &EditionFiles, report: &Report, at: usize) -> SourceFeatures {
        let is_retained =
            files.schema.files[at].syntax.is_edition() && files.has_source_options(at);
        SourceFeatures {
            is_retained,
            needs_legacy_style: !is_retained && report.unstyled.contains(&at),
            needs_export: !is_retained && report.hiding.contains(&at),
        }
    }

    /// Returns the options with the features that protoc has stripped. Call it for the file's
    /// options first.
    ///
    /// # Errors
    /// Fails if they set a feature that no file declares.
    pub(super) fn completed(&mut self, options: &DynamicMessage) -> Result<DynamicMessage, String> {
        let mut options = options.clone();
        let is_of_file = options.descriptor().name() == "FileOptions";
        if !options.has_field_by_name("features") {
            return Ok(options);
        }

        if let Some(Value::Message(features)) = options.get_field_by_name_mut("features") {
            if let Some(unknown) = features.unknown_fields().next() {
                return Err(format!(
                    "they set the feature {}, which none of their files declares",
                    unknown.number()
                ));
            }

            let mut set = |name: &str, value: i32| {
                features
                    .try_set_field_by_name(name, Value::EnumNumber(value))
                    .map_err(|error| error.to_string())
            };
            if self.needs_legacy_style {
                set("enforce_naming_style", STYLE_LEGACY)?;
                // Everything in the file inherits a file-level feature.
                self.needs_legacy_style = !is_of_file;
            }

            if self.needs_export && is_of_file {
                set("default_symbol_visibility", EXPORT_ALL)?;
            }
        }
        Ok(options)
    }
}
