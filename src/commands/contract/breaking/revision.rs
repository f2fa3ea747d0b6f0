//! Resolves a git ref to a commit and extracts that commit's contract sources.
//!
//! Nothing in the repository is changed.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Seek, Write};
use std::path::{Component, Path, PathBuf};
use std::process::Stdio;

use qwerq_codegen::lock::LOCK;
use tempfile::TempDir;

use crate::commands::r#gen::git::{git, run};
use crate::input::text;

/// Number of digits shown of a commit hash.
const SHOWN_DIGITS: usize = 10;

/// A commit to compare with.
#[derive(Debug)]
pub(super) struct Revision {
    top: PathBuf,
    commit: String,
    /// The ref name that git resolved.
    pub(super) name: String,
    /// The unambiguous name, such as `refs/heads/main`.
    pub(super) full_name: String,
    /// A caveat if differences may come from the other branch, because the merge base is unknown.
    pub(super) caveat: Option<String>,
}

/// Why a commit cannot be resolved.
#[derive(Debug)]
pub(super) enum Missing {
    /// git or the repository is unavailable. Contains the error message.
    Repository(String),
    /// The clone does not contain the commit.
    Commit { is_shallow: bool },
}

/// A commit's contract sources, in a temporary folder that is removed on drop.
#[derive(Debug)]
pub(super) struct Checkout {
    folder: TempDir,
    top: PathBuf,
    /// The extracted files, relative to the folder.
    files: Vec<PathBuf>,
    /// The file names that the command line and the extracted configurations give as sources.
    named: BTreeSet<OsString>,
    /// Submodules whose commit has not been fetched.
    pub(super) missing: Vec<String>,
}

/// A file of a commit.
struct Blob {
    /// The folder of the repository or submodule that has the object.
    repository: PathBuf,
    object: String,
    /// Relative to the top of the outermost repository.
    path: PathBuf,
}

/// The files of a commit and its submodules.
#[derive(Default)]
struct Listing {
    files: Vec<Blob>,
    links: Vec<Blob>,
}

impl Revision {
    /// Resolves `name` in the repository of `folder`. A branch that exists only at `origin` is
    /// found too.
    ///
    /// # Errors
    /// Fails if the repository or the commit is missing.
    pub(super) fn find(folder: &Path, name: &str) -> Result<Revision, Missing> {
        let top = git(folder, &["rev-parse", "--show-toplevel"]).map_err(Missing::Repository)?;
        let top = Path::new(&top)
            .canonicalize()
            .map_err(|error| Missing::Repository(format!("{top}: {error}")))?;
        let names = [name.to_owned(), format!("origin/{name}")];

        // git would parse a name that starts with a dash as an option.
        let mut names = names.iter().filter(|name| !name.starts_with('-'));
        let found = names.find_map(|name| {
            Some((
                name,
                git(folder, &["rev-parse", "--verify", "--quiet", &format!("{name}^{{commit}}")])
                    .ok()?,
            ))
        });
        let Some((found, tip)) = found else {
            let is_shallow = git(folder, &["rev-parse", "--is-shallow-repository"])
                .is_ok_and(|answer| answer == "true");
            return Err(Missing::Commit { is_shallow });
        };

        let full_name =
            git(folder, &["rev-parse", "--symbolic-full-name", found]).unwrap_or_default();
        let is_branch =
            ["refs/heads/", "refs/remotes/"].iter().any(|kind| full_name.starts_with(kind))
                || found == "FETCH_HEAD";
        let (commit, caveat) =
            if is_branch { merge_base(folder, found, &tip) } else { (tip, None) };
        let full_name = if full_name.is_empty() { commit.clone() } else { full_name };
        Ok(Revision { top, commit, name: found.clone(), full_name, caveat })
    }

    /// The name with the commit: `main (1a2b3c4d5e)`.
    pub(super) fn shown(&self) -> String {
        format!("{} ({})", self.name, self.commit.get(..SHOWN_DIGITS).unwrap_or(&self.commit))
    }

    /// Extracts the contract sources into a temporary folder. `source` is a path from the command
    /// line, which may be a descriptor image.
    ///
    /// # Errors
    /// Fails if git cannot read the commit, or the files cannot be written.
    pub(super) fn check_out(&self, source: &Path) -> Result<Checkout, String> {
        let folder = TempDir::new()
            .map_err(|error| format!("cannot create a temporary directory: {error}"))?;
        let mut checkout = Checkout {
            folder,
            top: self.top.clone(),
            files: Vec::new(),
            named: source.file_name().map(OsString::from).into_iter().collect(),
            missing: Vec::new(),
        };

        let mut listing = Listing::default();
        checkout.list(&self.top, &self.commit, Path::new(""), &mut listing)?;
        let (sources, mut images): (Vec<_>, Vec<_>) =
            listing.files.into_iter().partition(|blob| is_source(&blob.path));
        checkout.extract(&sources, Checkout::write_file)?;

        // Other binary files can be huge, so an image is extracted only if something names it.
        for (link, target) in listing.links.iter().zip(contents(&listing.links)?) {
            if is_source(&link.path) || checkout.is_named(&link.path) {
                checkout.note_name(&String::from_utf8_lossy(&target));
            }
        }
        images.retain(|blob| checkout.is_named(&blob.path));
        checkout.extract(&images, Checkout::write_file)?;

        // Links come last, so that nothing is written through one.
        checkout.extract(&listing.links, |_, path, target| link(target, path))?;
        Ok(checkout)
    }
}

/// Returns the merge base of a branch and HEAD, so that later changes to that branch are not
/// attributed to this one. If a shallow clone lacks it, returns the branch's tip, possibly with a
/// caveat.
fn merge_base(folder: &Path, name: &str, tip: &str) -> (String, Option<String>) {
    if let Ok(shared) = git(folder, &["merge-base", tip, "HEAD"]) {
        return (shared.lines().next().unwrap_or(tip).to_owned(), None);
    }
    // The raw commit lists its parents even at the boundary of a shallow clone. A pull request's
    // merge commit has the tip as a parent, so it needs no caveat.
    let head = git(folder, &["cat-file", "-p", "HEAD"]).unwrap_or_default();
    let mut parents = head
        .lines()
        .take_while(|line| !line.is_empty())
        .filter_map(|line| line.strip_prefix("parent "));
    let caveat = format!(
        "this clone lacks the merge base with {name}, so later additions to {name} will appear as \
         removals"
    );
    (tip.to_owned(), (!parents.any(|parent| parent == tip)).then_some(caveat))
}

impl Checkout {
    /// The folder with the files.
    pub(super) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Maps a path of the working tree into this checkout. Returns `None` if it is outside the
    /// repository.
    pub(super) fn place_of(&self, path: &Path) -> Option<PathBuf> {
        let parent =
            path.parent().filter(|parent| *parent != Path::new("")).unwrap_or(Path::new("."));
        let path = match (path.canonicalize(), path.file_name()) {
            (Ok(path), _) => path,
            (Err(_), Some(name)) => parent.canonicalize().ok()?.join(name),
            (Err(_), None) => return None,
        };
        Some(self.folder().join(path.strip_prefix(&self.top).ok()?))
    }

    /// Normalizes a path named by a file in this checkout. If it leads outside the repository, the
    /// error holds the corresponding path next to the working tree.
    pub(super) fn resolved(&self, path: &Path) -> Result<PathBuf, PathBuf> {
        let Ok(inside) = path.strip_prefix(self.folder()) else { return Err(path.to_owned()) };
        let inside = path_clean::clean(inside);
        if inside.starts_with("..") {
            return Err(self.top.join(inside));
        }
        // Collecting the components drops the `.` that stands for an empty path.
        Ok(self.folder().join(inside).components().collect())
    }

    /// Resolves a directory of imports. One that Git does not have, such as downloaded
    /// dependencies, is taken from the working tree.
    pub(super) fn import_dir(&self, path: &Path) -> PathBuf {
        let resolved = self.resolved(path).unwrap_or_else(|outside| outside);
        // A submodule that was not fetched may differ from today's.
        let is_untracked = !resolved.exists() && self.missing.is_empty();
        match resolved.strip_prefix(self.folder()) {
            Ok(inside) if is_untracked => self.top.join(inside),
            _ => resolved.clone(),
        }
    }

    /// Returns the extracted files with this name that no longer exist in the working tree.
    pub(super) fn gone(&self, name: &std::ffi::OsStr) -> Vec<&Path> {
        let of_name = self.files.iter().filter(|file| file.file_name() == Some(name));
        of_name.filter(|file| !self.top.join(file).exists()).map(PathBuf::as_path).collect()
    }

    /// Lists the files of a commit in the repository at `from`, with their paths under `to`.
    fn list(
        &mut self,
        from: &Path,
        commit: &str,
        to: &Path,
        listing: &mut Listing,
    ) -> Result<(), String> {
        let listed = git(from, &["ls-tree", "-r", "-z", "--full-tree", commit])?;
        for entry in listed.split('\0') {
            let Some((about, path)) = entry.split_once('\t') else { continue };
            let [mode, _, object] = about.split(' ').collect::<Vec<_>>()[..] else { continue };
            let path = Path::new(path);
            if !path.components().all(|part| matches!(part, Component::Normal(_))) {
                continue;
            }

            let blob = Blob {
                repository: from.to_owned(),
                object: object.to_owned(),
                path: to.join(path),
            };
            match mode {
                "160000" => {
                    if self.list(&from.join(path), object, &blob.path, listing).is_err() {
                        self.missing.push(format!("{} at {object}", blob.path.display()));
                    }
                }
                "120000" => listing.links.push(blob),
                _ => listing.files.push(blob),
            }
        }
        Ok(())
    }

    /// Reads the blobs from git, and calls `write` with the path and content of each.
    fn extract(
        &mut self,
        blobs: &[Blob],
        write: impl Fn(&mut Checkout, &Path, &[u8]) -> io::Result<()>,
    ) -> Result<(), String> {
        for (blob, bytes) in blobs.iter().zip(contents(blobs)?) {
            let path = self.folder().join(&blob.path);
            let parent = path.parent().expect("it is below the directory");
            let done = fs::create_dir_all(parent).and_then(|()| write(self, &path, &bytes));
            done.map_err(|error| format!("{}: {error}", path.display()))?;
            self.files.push(blob.path.clone());
        }
        Ok(())
    }

    /// Writes a file. If it is a configuration, this notes the names in its `from`.
    fn write_file(&mut self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        fs::write(path, bytes)?;
        if path.extension().is_some_and(|extension| extension == "toml") {
            let table = text::file(path).ok().and_then(|text| text.parse::<toml::Table>().ok());
            let entries = match table.as_ref().and_then(|table| table.get("from")) {
                Some(toml::Value::Array(entries)) => entries.iter().collect(),
                entry => Vec::from_iter(entry),
            };
            for name in entries.iter().filter_map(|entry| entry.as_str()) {
                self.note_name(name);
            }
        }
        Ok(())
    }

    fn note_name(&mut self, path: &str) {
        self.named.extend(Path::new(path).file_name().map(OsString::from));
    }

    fn is_named(&self, path: &Path) -> bool {
        path.file_name().is_some_and(|name| self.named.contains(name))
    }
}

/// Returns whether the file is always read as a contract source, or configures one.
fn is_source(path: &Path) -> bool {
    // The Go files mark a `vendor` directory as one to skip.
    const NAMES: [&str; 6] =
        [LOCK, "buf.yaml", "buf.work.yaml", "buf.lock", "go.mod", "vendor/modules.txt"];
    let extension = path.extension().and_then(|extension| extension.to_str());
    matches!(extension, Some("proto" | "binpb" | "toml"))
        || NAMES.iter().any(|name| path.ends_with(name))
}

#[cfg(unix)]
fn link(target: &[u8], at: &Path) -> io::Result<()> {
    use std::os::unix::ffi::OsStrExt;
    std::os::unix::fs::symlink(std::ffi::OsStr::from_bytes(target), at)
}

/// Without symlinks, write a file that contains the target path, as git does.
#[cfg(not(unix))]
fn link(target: &[u8], at: &Path) -> io::Result<()> {
    fs::write(at, target)
}

/// Reads the contents of blobs, in order.
fn contents(blobs: &[Blob]) -> Result<Vec<Vec<u8>>, String> {
    let mut contents = Vec::with_capacity(blobs.len());
    for batch in blobs.chunk_by(|a, b| a.repository == b.repository) {
        contents.extend(contents_in(&batch[0].repository, batch)?);
    }
    Ok(contents)
}

/// Like [`contents`], for blobs of the repository in `folder`.
fn contents_in(folder: &Path, objects: &[Blob]) -> Result<Vec<Vec<u8>>, String> {
    let cannot = |error: io::Error| format!("cannot read files from git: {error}");
    // Use a file instead of a pipe, which could deadlock because git writes while it reads.
    let mut names: File = tempfile::tempfile().map_err(cannot)?;
    let text: String = objects.iter().map(|blob| format!("{}\n", blob.object)).collect();
    names.write_all(text.as_bytes()).and_then(|()| names.rewind()).map_err(cannot)?;
    let output = run(folder, &["cat-file", "--batch"], Stdio::from(names))?;
    let mut rest = output.as_slice();
    let mut contents = Vec::with_capacity(objects.len());
    for Blob { object, path, .. } in objects {
        // Each entry is the line `<object> blob <size>`, the bytes, and a newline.
        let missing = || format!("git does not have the object {object} of {}", path.display());
        let end = rest.iter().position(|byte| *byte == b'\n').ok_or_else(missing)?;
        let head = String::from_utf8_lossy(&rest[..end]);
        let size: usize =
            head.rsplit(' ').next().and_then(|size| size.parse().ok()).ok_or_else(missing)?;
        let bytes = rest.get(end + 1..end + 1 + size).ok_or_else(missing)?;
        contents.push(bytes.to_vec());
        rest = rest.get(end + 2 + size..).unwrap_or_default();
    }
    Ok(contents)
}
