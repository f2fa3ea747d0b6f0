//! Compiles the files in a folder and extracts those that each contract needs.
//!
//! Shared imports are compiled once. A contract consists of one file and its transitive imports.

use std::{
    cell::OnceCell,
    collections::{BTreeMap, BTreeSet, HashMap},
    path::{Path, PathBuf},
    rc::Rc,
};

use prost::{Message, bytes::Bytes};
use prost_reflect::{DescriptorPool, FileDescriptor};
use prost_types::{DescriptorProto, FileDescriptorProto};
use qwerq_contracts::bundled::{DESCRIPTOR, needs_newer_descriptor, newer_descriptor};

use super::Texts;
use super::broken::{FailedFile, distinct};
use super::files::is_set;
use super::layout::Layout;
use crate::{
    compile::{self, Batch, Breach, Service, compile, compile_together},
    descriptor::{
        decode,
        raw_files::{FileName, OptionImports, RawFiles},
        wire_fields,
    },
    diagnostic::Diagnostic,
    saved_text,
};

/// A compiled file.
#[derive(Debug, Clone)]
pub(super) struct Descriptor {
    /// The definitions, without source locations.
    pub(super) proto: Rc<FileDescriptorProto>,
    /// The encoded descriptor, which preserves custom options.
    pub(super) raw: Bytes,
    /// The files of `import option`.
    option_imports: Rc<[String]>,
}

impl Descriptor {
    fn new(raw: Bytes) -> Descriptor {
        let proto = Rc::new(decode::definitions(&raw).expect("the compiler's own output decodes"));
        let option_imports = OptionImports::decode(raw.clone()).unwrap_or_default().names.into();
        Descriptor { proto, raw, option_imports }
    }

    fn built_in(file: &FileDescriptor) -> Descriptor {
        Descriptor::new(file.file_descriptor_proto().encode_to_vec().into())
    }
}

/// One file of the folder.
#[derive(Debug)]
pub(super) struct FolderFile {
    /// Its path in the folder.
    pub(super) name: String,
    /// Whether the file is a descriptor set rather than .proto source.
    pub(super) is_set: bool,
    run: usize,
    /// The indices of this file's own descriptors in its run.
    roots: Vec<usize>,
    /// Cached, because many queues may use the same file.
    closure: OnceCell<Rc<Closure>>,
}

/// The output of one compiler invocation.
#[derive(Debug)]
struct Run {
    /// Imports before the files that import them.
    files: Vec<Descriptor>,
    by_name: HashMap<String, usize>,
    texts: Texts,
}

/// All files of a folder that compile.
#[derive(Debug, Default)]
pub(super) struct Files {
    /// Texts first, then descriptor sets, each sorted by name: texts have the comments.
    pub(super) all: Vec<FolderFile>,
    runs: Vec<Run>,
    /// The files that do not compile.
    pub(super) failed: Vec<FailedFile>,
    /// Why they do not compile, sorted by name.
    pub(super) broken: Vec<Diagnostic>,
    /// Protobuf rule violations that are errors only for new contracts.
    pub(super) breaches: Vec<Breach>,
}

/// The files of one contract.
#[derive(Debug, Clone, Default)]
pub(super) struct Closure {
    pub(super) files: Vec<Descriptor>,
    /// Names and texts, sorted.
    pub(super) texts: Texts,
    descriptor_set: OnceCell<Bytes>,
}

/// The part of a buf image's file descriptor that marks dependencies.
#[derive(Message)]
struct ImageFile {
    #[prost(message, optional, tag = "8042")]
    buf_extension: Option<ImageFileExtension>,
}

#[derive(Message)]
struct ImageFileExtension {
    #[prost(bool, tag = "1")]
    is_import: bool,
}

impl Files {
    /// Reads an image like a folder of its files, so that each contract gets only those it imports.
    pub(super) fn of_image(path: &Path) -> Result<Files, Diagnostic> {
        let compiled = compile(path, &[]).map_err(|error| error.0)?;
        let marked = files_of(&compiled.descriptor_set);
        let run =
            Run::new(marked.iter().map(without_buf_extension).collect(), Vec::new(), |_| None);
        let own_file = |name: String| {
            let at = *run.by_name.get(&name)?;
            let marks = ImageFile::decode(marked[at].clone()).unwrap_or_default();
            let is_import = marks.buf_extension.is_some_and(|extension| extension.is_import);
            (!is_import).then(|| FolderFile {
                name,
                is_set: false,
                run: 0,
                roots: vec![at],
                closure: OnceCell::new(),
            })
        };
        let mut all: Vec<FolderFile> = compiled.roots.into_iter().filter_map(own_file).collect();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(Files { all, runs: vec![run], breaches: compiled.breaches, ..Files::default() })
    }

    /// Returns whether a file of the folder defines the message or service `name`.
    pub(super) fn define(&self, name: &str) -> bool {
        self.own()
            .any(|file| defines(file, name) || services(file).iter().any(|it| it.name == name))
    }

    /// Returns the definitions of the folder's own files, without their imports.
    pub(super) fn own(&self) -> impl Iterator<Item = &FileDescriptorProto> {
        self.all.iter().flat_map(|file| self.roots(file)).map(|root| &*root.proto)
    }

    /// Returns the warnings about the source texts, once for each file.
    pub(super) fn warnings(&self) -> impl Iterator<Item = Diagnostic> {
        let texts: BTreeMap<_, _> = self.runs.iter().flat_map(|run| &run.texts).collect();
        texts.into_iter().filter_map(|(name, text)| compile::hidden_code_warning(name, text))
    }

    /// Compiles the inputs of `layout`.
    pub(super) fn compile(layout: &Layout) -> Files {
        let includes = &layout.import_dirs;
        let (paths, names): (Vec<PathBuf>, Vec<String>) =
            layout.inputs.iter().map(|input| (input.path.clone(), input.name.clone())).unzip();
        let mut files = Files::default();
        let mut known: HashMap<String, (usize, usize)> = HashMap::new();
        let mut broken: BTreeMap<usize, Diagnostic> = BTreeMap::new();
        let texts = (0..paths.len())
            .filter(|at| !is_set(&paths[*at]))
            .map(|at| names[at].as_str())
            .collect();

        // Compile as many files as possible together, to share imports. The rest are compiled
        // individually below.
        if let Some(batch) = compile_batch(texts, includes) {
            let run = Run::new(batch.files, batch.sources, |_| None);
            known.extend(run.by_name.iter().map(|(name, place)| (name.clone(), (0, *place))));
            files.runs.push(run);
        }

        for at in importers_first(&paths, &names) {
            let name = names[at].clone();
            let is_set = is_set(&paths[at]);
            // Reuse a file that was already compiled as an import.
            if let Some((run, place)) = known.get(&name).copied().filter(|_| !is_set) {
                files.all.push(FolderFile {
                    name,
                    is_set,
                    run,
                    roots: vec![place],
                    closure: OnceCell::new(),
                });
                continue;
            }

            let compiled = match compile(&paths[at], includes) {
                Ok(compiled) => compiled,
                Err(error) => {
                    broken.insert(at, error.0);
                    continue;
                }
            };

            // Violations in a shared import are reported by every importer, so deduplicate them.
            for breach in compiled.breaches {
                if !files.breaches.contains(&breach) {
                    files.breaches.push(breach);
                }
            }

            let run = Run::new(files_of(&compiled.descriptor_set), compiled.sources, |name| {
                known.get(name).map(|(run, place)| files.runs[*run].files[*place].clone())
            });
            let roots =
                compiled.roots.iter().filter_map(|root| run.by_name.get(root).copied()).collect();

            // An import found next to this run's root may resolve differently for other roots.
            let is_anywhere = |name: &String| {
                compile::is_built_in(name)
                    || includes.iter().any(|folder| folder.join(name).is_file())
            };
            if !is_set && run.by_name.keys().all(is_anywhere) {
                for (name, place) in &run.by_name {
                    known.entry(name.clone()).or_insert((files.runs.len(), *place));
                }
            }

            files.all.push(FolderFile {
                name,
                is_set,
                run: files.runs.len(),
                roots,
                closure: OnceCell::new(),
            });
            files.runs.push(run);
        }

        files.all.sort_by(|a, b| (a.is_set, &a.name).cmp(&(b.is_set, &b.name)));
        files.failed = broken.keys().map(|at| FailedFile::read(&layout.inputs[*at])).collect();
        files.broken = distinct(broken.into_values());
        files
    }

    /// Returns the file's own descriptors. A descriptor set may have several.
    pub(super) fn roots<'a>(
        &'a self,
        file: &'a FolderFile,
    ) -> impl Iterator<Item = &'a Descriptor> {
        file.roots.iter().map(|root| &self.runs[file.run].files[*root])
    }

    /// Every file of every run, with the file of the folder that it was compiled for.
    pub(super) fn everything(&self) -> impl Iterator<Item = (&FolderFile, &Descriptor)> {
        let mut seen = BTreeSet::new();
        let first = self.all.iter().filter(move |file| seen.insert(file.run));
        first.flat_map(|file| {
            self.runs[file.run].files.iter().map(move |descriptor| (file, descriptor))
        })
    }

    /// A file of the folder with all that it imports; a descriptor set is taken as it is.
    pub(super) fn closure(&self, file: &FolderFile) -> Rc<Closure> {
        Rc::clone(file.closure.get_or_init(|| Rc::new(self.follow(file))))
    }

    fn follow(&self, file: &FolderFile) -> Closure {
        let run = &self.runs[file.run];
        if file.is_set {
            return Closure {
                files: run.files.clone(),
                texts: run.texts.clone(),
                ..Closure::default()
            };
        }

        let mut closure = Closure::default();
        let mut seen = BTreeSet::new();
        // The traversal stack: each file, with the number of its imports already visited.
        let mut stack: Vec<(usize, usize)> = file.roots.iter().map(|root| (*root, 0)).collect();
        seen.extend(&file.roots);
        while let Some((at, next)) = stack.last_mut() {
            let descriptor = &run.files[*at];
            if let Some(import) = descriptor
                .proto
                .dependency
                .iter()
                .chain(descriptor.option_imports.iter())
                .nth(*next)
            {
                *next += 1;
                stack.extend(
                    run.by_name
                        .get(import)
                        .filter(|import| seen.insert(**import))
                        .map(|import| (*import, 0)),
                );
                continue;
            }

            closure.texts.extend(
                run.texts
                    .get_key_value(descriptor.proto.name())
                    .map(|(name, text)| (name.clone(), text.clone())),
            );
            closure.files.push(descriptor.clone());
            stack.pop();
        }

        // A contract has the descriptor.proto that it has when it is compiled alone, whatever other
        // files of the run need.
        if !closure.files.iter().any(|file| needs_newer_descriptor(&file.proto))
            && let Some(file) =
                closure.files.iter_mut().find(|file| file.proto.name() == DESCRIPTOR)
            && file.raw == newer_descriptor()
        {
            *file = Descriptor::built_in(
                &DescriptorPool::global()
                    .get_file_by_name(DESCRIPTOR)
                    .expect("prost-reflect carries it"),
            );
        }
        closure
    }
}

impl Run {
    /// `known` looks up a file from an earlier run, so that shared imports are decoded only once.
    fn new(
        raw: Vec<Bytes>,
        sources: Vec<(String, String)>,
        known: impl Fn(&str) -> Option<Descriptor>,
    ) -> Run {
        let descriptor = |raw: Bytes| {
            let name =
                FileName::decode(raw.clone()).expect("the compiler's own output decodes").name;
            known(&name).filter(|known| known.raw == raw).unwrap_or_else(|| Descriptor::new(raw))
        };
        let files: Vec<Descriptor> = raw.into_iter().map(descriptor).collect();
        let by_name =
            files.iter().enumerate().map(|(at, file)| (file.proto.name().to_owned(), at)).collect();

        let mut texts = Texts::new();
        for (name, text) in sources {
            texts.insert(name, text.into());
        }
        Run { files, by_name, texts }
    }
}

impl Closure {
    /// The well-known file that defines the message, with its imports; `None`: it is no well-known
    /// message.
    pub(super) fn well_known(message: &str) -> Option<Closure> {
        fn add(file: &FileDescriptor, closure: &mut Closure) {
            if closure.files.iter().any(|known| known.proto.name() == file.name()) {
                return;
            }
            file.dependencies().for_each(|import| add(&import, closure));
            closure.files.push(Descriptor::built_in(file));
        }
        let message = DescriptorPool::global().get_message_by_name(message)?;
        let mut closure = Closure::default();
        add(&message.parent_file(), &mut closure);
        Some(closure)
    }

    pub(super) fn defines(&self, message: &str) -> bool {
        self.files.iter().any(|file| defines(&file.proto, message))
    }

    /// Returns the union of both closures.
    pub(super) fn joined(&self, other: &Closure) -> Closure {
        let mut joined =
            Closure { files: self.files.clone(), texts: other.texts.clone(), ..Closure::default() };
        joined.texts.extend(self.texts.clone());
        let is_new = |file: &&Descriptor| {
            !self.files.iter().any(|known| known.proto.name() == file.proto.name())
        };

        // The files of the other one may not link with the older descriptor.proto.
        if let Some(newer) = other
            .files
            .iter()
            .find(|file| file.proto.name() == DESCRIPTOR && file.raw == newer_descriptor())
        {
            joined
                .files
                .iter_mut()
                .filter(|file| file.proto.name() == DESCRIPTOR)
                .for_each(|file| *file = newer.clone());
        }
        joined.files.extend(other.files.iter().filter(is_new).cloned());
        joined
    }

    pub(super) fn descriptor_set(&self) -> Bytes {
        self.descriptor_set
            .get_or_init(|| descriptor_set(self.files.iter().map(|file| file.raw.clone())))
            .clone()
    }
}

/// A FileDescriptorSet of raw files.
pub(super) fn descriptor_set(files: impl Iterator<Item = Bytes>) -> Bytes {
    RawFiles { file: files.collect() }.encode_to_vec().into()
}

/// Compiles the files together, skipping a few that fail. Returns `None` if too many fail.
fn compile_batch(mut texts: Vec<&str>, includes: &[PathBuf]) -> Option<Batch> {
    /// How many files may be left out, such as a draft or a copy.
    const SKIPPED_MAX: usize = 4;
    for _ in 0..=SKIPPED_MAX {
        let apart = match compile_together(&texts, includes) {
            Ok(compiled) => return Some(compiled),
            Err(apart) => apart?,
        };
        // A file that is only an import cannot be skipped.
        let at = texts.iter().position(|name| *name == apart)?;
        texts.remove(at);
    }
    None
}

/// Removes [`ImageFile::buf_extension`], so that generated code embeds the same descriptor as that
/// of `buf generate`.
fn without_buf_extension(file: &Bytes) -> Bytes {
    const BUF_EXTENSION: u32 = 8042;
    let Some(fields) = wire_fields::split(file) else { return file.clone() };
    let kept = fields.iter().filter(|field| field.number != BUF_EXTENSION);
    kept.flat_map(|field| field.whole).copied().collect()
}

fn files_of(descriptor_set: &[u8]) -> Vec<Bytes> {
    RawFiles::decode(descriptor_set).expect("the compiler's own output decodes").file
}

/// Whether the file itself defines the message, which may be nested.
pub(super) fn defines(file: &FileDescriptorProto, message: &str) -> bool {
    let local = match file.package() {
        "" => Some(message),
        package => message.strip_prefix(package).and_then(|rest| rest.strip_prefix('.')),
    };
    let Some(local) = local else { return false };
    let mut scope: &[DescriptorProto] = &file.message_type;
    local.split('.').all(|name| match scope.iter().find(|message| message.name() == name) {
        Some(found) => {
            scope = &found.nested_type;
            true
        }
        None => false,
    })
}

/// The services that the file itself defines.
pub(super) fn services(file: &FileDescriptorProto) -> Vec<Service> {
    compile::services_of(file).collect()
}

/// Returns file indices, starting with files that nothing imports, so that most files are compiled
/// only once. The import scan is approximate, since the order only affects speed.
fn importers_first(paths: &[PathBuf], names: &[String]) -> Vec<usize> {
    let mut imported = BTreeSet::new();
    for path in
        paths.iter().filter(|path| path.extension().is_some_and(|extension| extension == "proto"))
    {
        // Read errors are reported during compilation.
        let text = saved_text::read(path).unwrap_or_default();
        for behind in text.split("import").skip(1) {
            let quoted = behind
                .trim_start()
                .trim_start_matches("public")
                .trim_start_matches("weak")
                .trim_start_matches("option")
                .trim_start();
            if let Some(quote) = quoted.chars().next().filter(|first| matches!(first, '"' | '\''))
                && let Some(name) = quoted[1..].split(quote).next()
            {
                imported.insert(name.to_owned());
            }
        }
    }

    let mut places: Vec<usize> = (0..paths.len()).collect();
    places.sort_by_key(|at| imported.contains(&names[*at]));
    places
}
