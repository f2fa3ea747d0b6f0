//! Resolves a git ref to a commit and extracts that commit's contract sources.
//!
//! Runs the `git` executable, which supports every kind of checkout. Nothing in the repository is
//! changed.

use std::fs::{self, File};
use std::io::{Seek, Write};
use std::path::{Component, Path, PathBuf};
use std::process::{Command, Stdio};

use qwerq_codegen::lock::LOCK;
use tempfile::TempDir;

/// Digits of a commit's name that are shown.
const SHOWN_DIGITS: usize = 10;

/// A commit to compare with.
#[derive(Debug)]
pub(super) struct Revision {
    top: PathBuf,
    commit: String,
    /// As git found it.
    pub(super) name: String,
    /// The unmistakable name, such as `refs/heads/main`.
    pub(super) full_name: String,
    /// Why a difference may be older than the branch.
    pub(super) doubt: Option<String>,
}

/// Why there is no such commit.
#[derive(Debug)]
pub(super) enum Missing {
    /// There is no git, or no repository that it reads; in its own words.
    Repository(String),
    /// The clone does not have it.
    Commit { is_shallow: bool },
}

/// The files of a commit that matter here, in a folder that is removed with this.
#[derive(Debug)]
pub(super) struct Checkout {
    folder: TempDir,
    top: PathBuf,
    /// The extracted files, relative to the folder.
    files: Vec<PathBuf>,
    /// Submodules whose commit is not here.
    pub(super) missing: Vec<String>,
}

/// The root of the repository that a folder is in.
pub(crate) fn top(folder: &Path) -> Option<PathBuf> {
    let top = git(folder, &["rev-parse", "--show-toplevel"]).ok()?;
    Path::new(&top).canonicalize().ok()
}

impl Revision {
    /// Resolves `name` in the repository of `folder`; a branch that is only at `origin` is found
    /// too.
    ///
    /// # Errors
    /// What is missing.
    pub(super) fn find(folder: &Path, name: &str) -> Result<Revision, Missing> {
        let top = git(folder, &["rev-parse", "--show-toplevel"]).map_err(Missing::Repository)?;
        let top = Path::new(&top)
            .canonicalize()
            .map_err(|error| Missing::Repository(format!("{top}: {error}")))?;
        let names = [name.to_owned(), format!("origin/{name}")];
        // git would take what begins with a dash for an option.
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
        let (commit, doubt) =
            if is_branch { shared_commit(folder, found, &tip) } else { (tip, None) };
        let full_name = if full_name.is_empty() { commit.clone() } else { full_name };
        Ok(Revision { top, commit, name: found.clone(), full_name, doubt })
    }

    /// The name with the commit: `main (1a2b3c4d5e)`.
    pub(super) fn shown(&self) -> String {
        format!("{} ({})", self.name, self.commit.get(..SHOWN_DIGITS).unwrap_or(&self.commit))
    }

    /// Takes out the files from which contracts are made.
    ///
    /// # Errors
    /// Why that is not possible.
    pub(super) fn check_out(&self) -> Result<Checkout, String> {
        let folder = TempDir::new()
            .map_err(|error| format!("cannot create a temporary directory: {error}"))?;
        let mut checkout =
            Checkout { folder, top: self.top.clone(), files: Vec::new(), missing: Vec::new() };
        checkout.take(&self.top, &self.commit, Path::new(""))?;
        Ok(checkout)
    }
}

/// The last commit that a branch shares with the checked out one: what came to the branch since
/// then is not this one's doing. A shallow clone may not have it; then it is the branch as it is.
fn shared_commit(folder: &Path, name: &str, tip: &str) -> (String, Option<String>) {
    if let Ok(shared) = git(folder, &["merge-base", tip, "HEAD"]) {
        return (shared.lines().next().unwrap_or(tip).to_owned(), None);
    }
    // The raw commit names its parents even where the clone ends; that of a pull request is merged
    // with the branch already.
    let head = git(folder, &["cat-file", "-p", "HEAD"]).unwrap_or_default();
    let mut parents = head
        .lines()
        .take_while(|line| !line.is_empty())
        .filter_map(|line| line.strip_prefix("parent "));
    let doubt = format!(
        "this clone lacks the merge base with {name}, so later additions to {name} will appear as \
         removals"
    );
    (tip.to_owned(), (!parents.any(|parent| parent == tip)).then_some(doubt))
}

impl Checkout {
    /// The folder with the files.
    pub(super) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Where a file or folder of the working tree would be here; `None`: it is not in the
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

    /// A path that a file in here names, which may lead out of the repository; then it is that of
    /// the working tree.
    pub(super) fn resolved(&self, path: &Path) -> Result<PathBuf, PathBuf> {
        let Ok(inside) = path.strip_prefix(self.folder()) else { return Err(path.to_owned()) };
        let mut resolved = PathBuf::new();
        let mut above = PathBuf::new();
        for part in inside.components() {
            match part {
                Component::ParentDir if !resolved.pop() => above.push(".."),
                Component::Normal(name) => resolved.push(name),
                _ => {}
            }
        }
        if above == Path::new("") {
            Ok(self.folder().join(resolved))
        } else {
            Err(self.top.join(above).join(resolved))
        }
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

    /// Files of that name that the working tree has no longer.
    pub(super) fn gone(&self, name: &std::ffi::OsStr) -> Vec<&Path> {
        let of_name = self.files.iter().filter(|file| file.file_name() == Some(name));
        of_name.filter(|file| !self.top.join(file).exists()).map(PathBuf::as_path).collect()
    }

    /// Takes the files of a commit in the repository at `from`, which are below `to` here.
    fn take(&mut self, from: &Path, commit: &str, to: &Path) -> Result<(), String> {
        let listed = git(from, &["ls-tree", "-r", "-z", "--full-tree", commit])?;
        let (mut files, mut links) = (Vec::new(), Vec::new());
        for entry in listed.split('\0') {
            let Some((about, path)) = entry.split_once('\t') else { continue };
            let (path, mut about) = (Path::new(path), about.split(' '));
            let (Some(mode), Some(_), Some(object)) = (about.next(), about.next(), about.next())
            else {
                continue;
            };
            if !path.components().all(|part| matches!(part, Component::Normal(_))) {
                continue;
            }
            match mode {
                "160000" => {
                    let below = to.join(path);
                    if self.take(&from.join(path), object, &below).is_err() {
                        self.missing.push(format!("{} at {object}", below.display()));
                    }
                }
                "120000" => links.push((object.to_owned(), path.to_owned())),
                _ if matters(path) => files.push((object.to_owned(), path.to_owned())),
                _ => {}
            }
        }
        // Links last, so that nothing is written through one.
        let count = files.len();
        files.append(&mut links);
        let contents = contents(from, &files)?;
        for (at, ((_, path), bytes)) in files.iter().zip(contents).enumerate() {
            let (relative, written) = (to.join(path), self.folder().join(to).join(path));
            let parent = written.parent().expect("it is below the directory");
            let done = fs::create_dir_all(parent).and_then(|()| {
                if at < count { fs::write(&written, bytes) } else { link(&bytes, &written) }
            });
            done.map_err(|error| format!("{}: {error}", written.display()))?;
            self.files.push(relative);
        }
        Ok(())
    }
}

/// Returns whether the file is a contract source or configures one.
fn matters(path: &Path) -> bool {
    // The Go files mark a `vendor` directory as one to skip.
    const NAMES: [&str; 6] =
        [LOCK, "buf.yaml", "buf.work.yaml", "buf.lock", "go.mod", "vendor/modules.txt"];
    let extension = path.extension().and_then(|extension| extension.to_str());
    matches!(extension, Some("proto" | "binpb" | "bin" | "pb" | "desc" | "protoset" | "toml"))
        || NAMES.iter().any(|name| path.ends_with(name))
}

#[cfg(unix)]
fn link(target: &[u8], at: &Path) -> std::io::Result<()> {
    use std::os::unix::ffi::OsStrExt;
    std::os::unix::fs::symlink(std::ffi::OsStr::from_bytes(target), at)
}

/// A link is a file with the path in it, as git itself writes it where there are no links.
#[cfg(not(unix))]
fn link(target: &[u8], at: &Path) -> std::io::Result<()> {
    fs::write(at, target)
}

/// The bytes of objects, in their order.
fn contents(folder: &Path, objects: &[(String, PathBuf)]) -> Result<Vec<Vec<u8>>, String> {
    let cannot = |error: std::io::Error| format!("cannot read files from git: {error}");
    // A file and no pipe: git writes while it reads.
    let mut names: File = tempfile::tempfile().map_err(cannot)?;
    let text: String = objects.iter().map(|(object, _)| format!("{object}\n")).collect();
    names.write_all(text.as_bytes()).and_then(|()| names.rewind()).map_err(cannot)?;
    let output = run(folder, &["cat-file", "--batch"], Stdio::from(names))?;
    let mut rest = output.as_slice();
    let mut contents = Vec::with_capacity(objects.len());
    for (object, path) in objects {
        // `<object> blob <size>`, the bytes, a line end.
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

/// Runs git and returns its output without the final newline, or its error message.
fn git(folder: &Path, args: &[&str]) -> Result<String, String> {
    let output = run(folder, args, Stdio::null())?;
    Ok(String::from_utf8_lossy(&output).trim_end_matches(['\r', '\n']).to_owned())
}

fn run(folder: &Path, args: &[&str], stdin: Stdio) -> Result<Vec<u8>, String> {
    let mut command = Command::new("git");
    // In a hook git names its folder relative to where the hook runs.
    command
        .args(args)
        .current_dir(folder)
        .env_remove("GIT_DIR")
        .env_remove("GIT_WORK_TREE")
        .stdin(stdin);
    let output = command.output().map_err(|error| format!("cannot run git: {error}"))?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    Err(String::from_utf8_lossy(&output.stderr).trim().to_owned())
}
