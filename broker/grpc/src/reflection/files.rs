//! Builds the files that describe one queue's service.
//!
//! A client puts all reflected files into one pool, but two teams may use one name for different
//! files and types. So each service gets its own copy of its contract, moved into its package:
//! `shop.v1.Order` becomes `qwerq.q_orders.c_active.types.shop.v1.Order`. Names are not on the wire.

use std::collections::BTreeSet;
use std::fmt::Write;

use prost::Message;
use prost_reflect::{DescriptorPool, FileDescriptor};
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet};
use protox::file::{FileResolver, GoogleFileResolver};
use qwerq_contracts::rpc::{Package, SHARED_PATH, Service};
use qwerq_web::contracts::Types;

use super::used_types::UsedTypes;
use crate::descriptors;

/// The name of each queue's service. Its package tells them apart.
pub(super) const SERVICE_NAME: &str = "Queue";

/// Building the files takes about this many times their encoded size.
const MEMORY_FACTOR: u64 = 64;

/// Estimates the memory that [`of`] needs.
pub(super) fn memory(types: &Types) -> u64 {
    let files = contract_files(types).into_iter();
    MEMORY_FACTOR * files.map(|file| file.file_descriptor_proto().encoded_len() as u64).sum::<u64>()
}

/// Compiles a queue's service together with the copy of its contract.
pub(super) fn of(package: &Package, types: &Types) -> Result<DescriptorPool, String> {
    let (well_known, own): (Vec<_>, Vec<_>) = contract_files(types)
        .into_iter()
        .partition(|file| GoogleFileResolver::new().open_file(file.name()).is_ok());
    let mover = Mover {
        pool: types.message.parent_pool(),
        package: format!("{package}.types"),
        well_known: well_known.iter().map(FileDescriptor::name).collect(),
    };

    let mut source = format!("syntax = \"proto3\";\npackage {package};\n");
    let used = [Some(&types.message), types.result.as_ref()].into_iter().flatten();
    let imports: BTreeSet<_> = used.map(|it| mover.path(it.parent_file().name())).collect();
    for import in imports.iter().map(String::as_str).chain([SHARED_PATH]) {
        writeln!(source, "import {import:?};").expect("a string takes any text");
    }
    let message = mover.name(types.message.full_name());
    let result = types.result.as_ref().map(|result| mover.name(result.full_name()));
    let service = Service {
        name: SERVICE_NAME,
        published: &message,
        taken: &message,
        result: result.as_deref(),
    };
    source += &service.to_string();

    let path = format!("{}/service.proto", package.to_string().replace('.', "/"));
    let roots = [Some(&types.message), types.result.as_ref()].into_iter().flatten().cloned();
    let used = UsedTypes::of(roots, |file| mover.well_known.contains(file.name()));
    let file = own.iter().map(|file| mover.file(used.in_file(file))).collect();
    descriptors::compile(&[(&path, &source)], FileDescriptorSet { file })
        .map_err(|it| it.to_string())
}

fn contract_files(types: &Types) -> Vec<FileDescriptor> {
    let used = [Some(&types.message), types.result.as_ref()].into_iter().flatten();
    closure(used.map(|message| message.parent_file()).collect())
}

/// Returns these files and all that they import, each once. The last given file comes first.
pub(super) fn closure(mut unvisited: Vec<FileDescriptor>) -> Vec<FileDescriptor> {
    let mut names = BTreeSet::new();
    let mut files = Vec::new();
    while let Some(file) = unvisited.pop() {
        if names.insert(file.name().to_owned()) {
            unvisited.extend(file.dependencies());
            files.push(file);
        }
    }
    files
}

/// Moves a contract's files and types into a package of their own, because two queues may define
/// different types of one name. Types such as `google.protobuf.Timestamp` keep their names, by which
/// tools choose their JSON form.
struct Mover<'a> {
    pool: &'a DescriptorPool,
    package: String,
    well_known: BTreeSet<&'a str>,
}

impl Mover<'_> {
    fn path(&self, path: &str) -> String {
        match self.well_known.contains(path) {
            true => path.to_owned(),
            false => format!("{}/{path}", self.package.replace('.', "/")),
        }
    }

    /// Returns how a descriptor refers to a type after the move, such as `.PACKAGE.shop.Order`.
    fn name(&self, name: &str) -> String {
        let name = name.trim_start_matches('.');
        match self.is_well_known(name) {
            true => format!(".{name}"),
            false => format!(".{}.{name}", self.package),
        }
    }

    fn is_well_known(&self, name: &str) -> bool {
        let message = self.pool.get_message_by_name(name).map(|it| it.parent_file());
        let file = message.or_else(|| Some(self.pool.get_enum_by_name(name)?.parent_file()));
        file.is_some_and(|file| self.well_known.contains(file.name()))
    }

    fn file(&self, mut moved: FileDescriptorProto) -> FileDescriptorProto {
        moved.name = Some(self.path(moved.name()));
        moved.package = Some(match moved.package() {
            "" => self.package.clone(),
            own => format!("{}.{own}", self.package),
        });
        for import in &mut moved.dependency {
            *import = self.path(import);
        }
        self.extensions(&mut moved.extension);
        moved.message_type.iter_mut().for_each(|message| self.message(message));
        moved
    }

    fn message(&self, message: &mut DescriptorProto) {
        message.field.iter_mut().for_each(|field| self.field(field));
        self.extensions(&mut message.extension);
        message.nested_type.iter_mut().for_each(|nested| self.message(nested));
    }

    /// Drops the declarations of options, because each copy would claim the same numbers.
    fn extensions(&self, extensions: &mut Vec<FieldDescriptorProto>) {
        extensions.retain(|it| !self.is_well_known(it.extendee().trim_start_matches('.')));
        for field in extensions {
            self.field(field);
        }
    }

    fn field(&self, field: &mut FieldDescriptorProto) {
        for name in [&mut field.type_name, &mut field.extendee].into_iter().flatten() {
            *name = self.name(name);
        }
    }
}
