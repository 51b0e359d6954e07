//! [`Disk`]: simulated files and directories. Each has a *live* state, which readers see, and a *durable*
//! state, which survives a power loss.
//!
//! ```text
//!   file       live     [aaaa][bbbb][cccc][dd][00000]   what readers see: the page cache
//!              durable  [aaaa][bbbb]       │              what the last sync wrote
//!                                   │      └ end: the next append goes here; reserved zeros follow
//!                                   └ dirty_from: the next sync writes from here
//!
//!   directory  live     name → node
//!              durable  name → node
//!   pending    the changes of names that lead from all durable directories to the live ones, in order
//! ```
//!
//! A renamed file keeps its id. A file is forgotten when no name leads to it and nobody has it open.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::path::{Component, Path};

/// The number of bytes that a disk writes atomically.
pub(super) const SECTOR: usize = 512;

/// A file takes space in blocks of this many bytes.
const BLOCK: u64 = 4096;

pub(super) type Id = u64;

pub(super) const ROOT: Id = 0;

/// What a name refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Inode {
    File(Id),
    Dir(Id),
}

#[derive(Clone, Debug, Default)]
pub(super) struct File {
    pub(super) live: Vec<u8>,
    /// The end of the appended data. Reserved zeros follow.
    end: usize,
    pub(super) durable: Vec<u8>,
    /// The next sync makes everything from here on durable.
    dirty_from: usize,
    /// The length up to which space is reserved. `live` may be shorter; see [`File::reserve`].
    reserved: u64,
    /// The length that [`Env::allocate`](crate::env::Env::allocate) has given it. It outlasts crashes.
    pub(super) allocated: u64,
    /// The number of open handles and maps.
    handles: usize,
}

impl File {
    /// Returns the content that the device would hold if the file were synced now. This differs from `live`
    /// after a failed sync, which drops what it failed to write.
    pub(super) fn kept(&self) -> Vec<u8> {
        let mut content = self.durable.clone();
        content.resize(self.dirty_from, 0);
        content.extend_from_slice(&self.live[self.dirty_from..]);
        content
    }

    pub(super) fn append(&mut self, bytes: &[u8]) {
        let room = bytes.len().min(self.live.len() - self.end);
        let (inside, behind) = bytes.split_at(room);
        self.live[self.end..self.end + room].copy_from_slice(inside);
        self.live.extend_from_slice(behind);
        self.end += bytes.len();
    }

    /// Lets the next append begin at the offset `len`.
    pub(super) fn append_at(&mut self, len: usize) {
        self.end = len.min(self.live.len());
        self.dirty_from = self.dirty_from.min(self.end);
    }

    /// Writes the beginning of an append that failed for lack of space. The next append overwrites it.
    pub(super) fn spill(&mut self, bytes: &[u8]) {
        let end = self.end;
        self.append(bytes);
        self.end = end;
    }

    /// Writes zeros from `from` to `len`, also over data that lies after `from`. The file grows at most two
    /// sectors beyond the appended data. That keeps the simulated disk small, because tests clone it often.
    pub(super) fn reserve(&mut self, from: usize, len: usize) {
        let from = from.min(self.live.len());
        self.live[from..].fill(0);
        self.dirty_from = self.dirty_from.min(self.end);
        self.live.resize(len.min(self.end + 2 * SECTOR).max(self.live.len()), 0);
    }

    /// Counts the bytes before `end` as appended.
    pub(super) fn advance(&mut self, end: usize) {
        self.end = self.end.max(end);
    }

    /// Adds zeros until at least `len` bytes follow the appended data.
    pub(super) fn make_ready(&mut self, len: usize) {
        self.live.resize(self.live.len().max(self.end + len), 0);
    }

    /// Takes the space for a length of `len`.
    pub(super) fn allocate(&mut self, len: u64) {
        self.reserved = self.reserved.max(len);
    }

    /// The space that the file takes.
    fn space(&self) -> u64 {
        self.reserved.max(self.allocated).max(self.live.len() as u64).next_multiple_of(BLOCK)
    }

    /// Whether anything was appended.
    pub(super) fn has_records(&self) -> bool {
        self.end > 0
    }

    /// Cuts the file at `len`, even if appended data lies after it.
    pub(super) fn take_back(&mut self, len: usize) {
        self.live.truncate(len);
        self.reserved = 0;
        self.end = self.end.min(len);
        self.dirty_from = self.dirty_from.min(self.end);
    }

    pub(super) fn truncate(&mut self, len: usize) {
        self.dirty_from = self.dirty_from.min(len).min(self.live.len());
        self.live.resize(len, 0);
        self.reserved = 0;
        self.end = len;
    }

    /// Cuts the file at `end`. The next sync writes everything from `from` on.
    pub(super) fn write_again(&mut self, from: usize, end: usize) {
        self.truncate(end);
        self.dirty_from = self.dirty_from.min(from);
    }

    pub(super) fn sync(&mut self) {
        self.durable.resize(self.dirty_from, 0);
        self.durable.extend_from_slice(&self.live[self.dirty_from..]);
        self.dirty_from = self.end;
    }

    /// Simulates a failed sync. The operating system marks the pages clean, so no later sync writes them.
    pub(super) fn lose(&mut self) {
        self.dirty_from = self.end;
    }

    /// Sets the content that readers see and that a power loss leaves.
    pub(super) fn settle(&mut self, content: Vec<u8>) {
        self.dirty_from = content.len();
        self.end = content.len();
        self.durable = content.clone();
        self.live = content;
        self.reserved = 0;
    }

    pub(super) fn forget_handles(&mut self) {
        self.handles = 0;
    }

    pub(super) fn flip(&mut self, at: usize, mask: u8) {
        for content in [&mut self.live, &mut self.durable] {
            if let Some(byte) = content.get_mut(at) {
                *byte ^= mask;
            }
        }
    }

    /// How many bytes a power loss could destroy now.
    pub(super) fn unsynced(&self) -> usize {
        self.end - self.dirty_from
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Dir {
    pub(super) live: BTreeMap<String, Inode>,
    pub(super) durable: BTreeMap<String, Inode>,
}

/// A directory, and a name in it.
type Name = (Id, String);

/// A change of names that is not durable yet: `node` loses the name `from` and gets the name `to`. Only a
/// rename has both.
#[derive(Clone, Debug)]
pub(super) struct NameChange {
    node: Inode,
    from: Option<Name>,
    to: Option<Name>,
}

impl NameChange {
    fn dirs(&self) -> impl Iterator<Item = Id> {
        self.from.iter().chain(&self.to).map(|(dir, _)| *dir)
    }

    fn touches(&self, dirs: &BTreeSet<Id>) -> bool {
        self.dirs().any(|dir| dirs.contains(&dir))
    }
}

#[derive(Clone, Debug)]
pub(super) struct Disk {
    pub(super) files: HashMap<Id, File>,
    pub(super) dirs: HashMap<Id, Dir>,
    pub(super) pending: Vec<NameChange>,
    /// The size in bytes. `None` means unlimited.
    pub(super) capacity: Option<u64>,
    /// Set if free space is reported late: the space of each file at its last sync, including files that are
    /// gone since.
    pub(super) reported: Option<HashMap<Id, u64>>,
    next: Id,
    /// The number of files after the last [`collect`](Disk::collect).
    kept: usize,
}

impl Default for Disk {
    fn default() -> Disk {
        let dirs = HashMap::from([(ROOT, Dir::default())]);
        Disk {
            files: HashMap::new(),
            dirs,
            pending: Vec::new(),
            capacity: None,
            reported: None,
            next: ROOT + 1,
            kept: 0,
        }
    }
}

/// The names in a path.
fn names(path: &Path) -> Vec<String> {
    let mut names = Vec::new();
    for component in path.components() {
        match component {
            Component::Normal(name) => names.push(name.to_string_lossy().into_owned()),
            Component::ParentDir => {
                names.pop();
            }
            Component::CurDir | Component::RootDir | Component::Prefix(_) => {}
        }
    }
    names
}

impl Disk {
    fn fresh(&mut self) -> Id {
        self.next += 1;
        self.next - 1
    }

    fn child(&self, dir: Id, name: &str) -> Option<Inode> {
        self.dirs.get(&dir)?.live.get(name).copied()
    }

    fn descend(&self, names: &[String]) -> io::Result<Inode> {
        let mut node = Inode::Dir(ROOT);
        for name in names {
            let Inode::Dir(dir) = node else { return Err(io::ErrorKind::NotADirectory.into()) };
            node = self.child(dir, name).ok_or(io::ErrorKind::NotFound)?;
        }
        Ok(node)
    }

    /// The parent directory of a path, and the last name.
    fn parent(&self, path: &Path) -> io::Result<Name> {
        let mut names = names(path);
        let name = names.pop().ok_or(io::ErrorKind::InvalidInput)?;
        match self.descend(&names)? {
            Inode::Dir(dir) => Ok((dir, name)),
            Inode::File(_) => Err(io::ErrorKind::NotADirectory.into()),
        }
    }

    pub(super) fn find(&self, path: &Path) -> io::Result<Inode> {
        self.descend(&names(path))
    }

    pub(super) fn find_file(&self, path: &Path) -> io::Result<Id> {
        match self.find(path)? {
            Inode::File(id) => Ok(id),
            Inode::Dir(_) => Err(io::ErrorKind::IsADirectory.into()),
        }
    }

    pub(super) fn find_dir(&self, path: &Path) -> io::Result<Id> {
        match self.find(path)? {
            Inode::Dir(id) => Ok(id),
            Inode::File(_) => Err(io::ErrorKind::NotADirectory.into()),
        }
    }

    /// Returns the file with this `id`. The file must be open or have a name.
    pub(super) fn file(&mut self, id: Id) -> &mut File {
        self.files.entry(id).or_default()
    }

    pub(super) fn file_at(&mut self, path: &Path) -> io::Result<&mut File> {
        self.find_file(path).map(|id| self.file(id))
    }

    pub(super) fn hold(&mut self, id: Id) {
        self.file(id).handles += 1;
    }

    pub(super) fn release(&mut self, id: Id) {
        let file = self.file(id);
        file.handles = file.handles.saturating_sub(1);
    }

    /// Changes the live names. The durable ones follow with the next sync.
    fn change(&mut self, node: Inode, from: Option<Name>, to: Option<Name>) {
        if let Some((dir, name)) = &from {
            self.dirs.entry(*dir).or_default().live.remove(name);
        }
        if let Some((dir, name)) = &to {
            self.dirs.entry(*dir).or_default().live.insert(name.clone(), node);
        }
        self.pending.push(NameChange { node, from, to });
    }

    /// The file of this name. Creates it if it is missing.
    pub(super) fn create(&mut self, path: &Path) -> io::Result<Id> {
        let (dir, name) = self.parent(path)?;
        match self.child(dir, &name) {
            Some(Inode::File(id)) => Ok(id),
            Some(Inode::Dir(_)) => Err(io::ErrorKind::IsADirectory.into()),
            None => {
                let id = self.fresh();
                self.files.insert(id, File::default());
                self.change(Inode::File(id), None, Some((dir, name)));
                Ok(id)
            }
        }
    }

    pub(super) fn create_dir_all(&mut self, path: &Path) -> io::Result<()> {
        let mut dir = ROOT;
        for name in names(path) {
            dir = match self.child(dir, &name) {
                Some(Inode::Dir(id)) => id,
                Some(Inode::File(_)) => return Err(io::ErrorKind::AlreadyExists.into()),
                None => {
                    let id = self.fresh();
                    self.dirs.insert(id, Dir::default());
                    self.change(Inode::Dir(id), None, Some((dir, name)));
                    self.sync_names(dir);
                    id
                }
            };
        }
        Ok(())
    }

    pub(super) fn remove(&mut self, path: &Path, tree: bool) -> io::Result<()> {
        let (dir, name) = self.parent(path)?;
        let node = self.child(dir, &name).ok_or(io::ErrorKind::NotFound)?;
        match (node, tree) {
            (Inode::Dir(_), false) => return Err(io::ErrorKind::IsADirectory.into()),
            (Inode::File(_), true) => return Err(io::ErrorKind::NotADirectory.into()),
            _ => {}
        }
        self.change(node, Some((dir, name)), None);
        self.collect();
        Ok(())
    }

    pub(super) fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let node = self.find(from)?;
        let (from, to) = (self.parent(from)?, self.parent(to)?);
        match (node, self.child(to.0, &to.1)) {
            (Inode::File(_), Some(Inode::Dir(_))) => return Err(io::ErrorKind::IsADirectory.into()),
            (Inode::Dir(_), Some(Inode::File(_))) => return Err(io::ErrorKind::NotADirectory.into()),
            (Inode::Dir(_), Some(Inode::Dir(old))) if !self.dirs[&old].live.is_empty() => {
                return Err(io::ErrorKind::DirectoryNotEmpty.into());
            }
            _ => {}
        }
        self.change(node, Some(from), Some(to));
        Ok(())
    }

    pub(super) fn link(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let node = Inode::File(self.find_file(from)?);
        let (dir, name) = self.parent(to)?;
        if self.child(dir, &name).is_some() {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        self.change(node, None, Some((dir, name)));
        Ok(())
    }

    /// Makes the name changes in a directory durable, in order. If one of them is a rename from or to another
    /// directory, that directory's changes become durable too, so that all changes keep their order.
    pub(super) fn sync_names(&mut self, dir: Id) {
        let mut dirs = BTreeSet::from([dir]);
        while let Some(rename) = self
            .pending
            .iter()
            .find(|change| change.touches(&dirs) && change.dirs().any(|dir| !dirs.contains(&dir)))
        {
            dirs.extend(rename.dirs());
        }
        for change in std::mem::take(&mut self.pending) {
            if change.touches(&dirs) {
                self.apply(&change);
            } else {
                self.pending.push(change);
            }
        }
        self.collect();
    }

    /// Applies a name change to the durable directories.
    pub(super) fn apply(&mut self, change: &NameChange) {
        if let Some((dir, name)) = &change.from {
            let names = &mut self.dirs.entry(*dir).or_default().durable;
            if names.get(name) == Some(&change.node) {
                names.remove(name);
            }
        }
        if let Some((dir, name)) = &change.to {
            self.dirs.entry(*dir).or_default().durable.insert(name.clone(), change.node);
        }
    }

    /// Forgets unreachable files from time to time.
    fn collect(&mut self) {
        if self.files.len() <= 2 * self.kept + 64 {
            return;
        }
        let named = self.dirs.values().flat_map(|dir| dir.live.values().chain(dir.durable.values()));
        let reached: BTreeSet<&Inode> = named.chain(self.pending.iter().map(|change| &change.node)).collect();
        self.files.retain(|id, file| file.handles > 0 || reached.contains(&Inode::File(*id)));
        self.kept = self.files.len();
    }

    pub(super) fn used(&self) -> u64 {
        self.spaces().map(|(_, space)| space).sum()
    }

    /// The space of each file that has a name, or is open or mapped.
    pub(super) fn spaces(&self) -> impl Iterator<Item = (Id, u64)> {
        let (mut named, mut open) = (BTreeSet::new(), vec![ROOT]);
        while let Some(dir) = open.pop() {
            for node in self.dirs.get(&dir).into_iter().flat_map(|dir| dir.live.values()) {
                match *node {
                    Inode::File(id) => _ = named.insert(id),
                    Inode::Dir(id) => open.push(id),
                }
            }
        }
        let kept = self.files.iter().filter(move |(id, file)| file.handles > 0 || named.contains(*id));
        kept.map(|(&id, file)| (id, file.space()))
    }

    /// Lets a late report count what a file has gained.
    pub(super) fn report(&mut self, id: Id) {
        let space = self.file(id).space();
        if let Some(reported) = &mut self.reported {
            let known = reported.entry(id).or_default();
            *known = space.max(*known);
        }
    }

    /// Lets a late report count everything.
    pub(super) fn report_all(&mut self) {
        if self.reported.is_some() {
            self.reported = Some(self.spaces().collect());
        }
    }

    pub(super) fn reported_free(&self) -> Option<u64> {
        let Some(reported) = &self.reported else { return self.free() };
        Some(self.capacity?.saturating_sub(reported.values().sum()))
    }

    /// The free space in whole blocks. `None` means unlimited.
    pub(super) fn free(&self) -> Option<u64> {
        self.capacity.map(|capacity| capacity.saturating_sub(self.used()) / BLOCK * BLOCK)
    }

    /// How far a file can grow towards a length of `len`.
    pub(super) fn reach(&mut self, id: Id, len: u64) -> u64 {
        let space = self.file(id).space();
        if len <= space {
            return len;
        }
        self.free().map_or(len, |free| len.min(space + free))
    }

    /// Appends to a file, and reserves zeros after the end if there are none, as far as the disk has room.
    pub(super) fn append_with_room(&mut self, id: Id, bytes: &[u8]) {
        let file = self.file(id);
        file.append(bytes);
        let end = file.end;
        if end == file.live.len() {
            let room = self.room(id, 2 * SECTOR);
            self.file(id).reserve(end, end + room);
        }
    }

    /// How many of `len` bytes can be appended to a file.
    pub(super) fn room(&mut self, id: Id, len: usize) -> usize {
        let end = self.file(id).end;
        self.reach(id, (end + len) as u64) as usize - end
    }

    /// How many live names a file has in and below the directory `dir`.
    pub(super) fn names_of(&self, file: Id, dir: Id) -> usize {
        let count = |node: &Inode| match *node {
            Inode::File(id) => usize::from(id == file),
            Inode::Dir(id) => self.names_of(file, id),
        };
        self.dirs.get(&dir).map_or(0, |dir| dir.live.values().map(count).sum())
    }

    /// Every file that a live name leads to, with its path.
    pub(super) fn paths(&self) -> Vec<(String, Id)> {
        let mut found = Vec::new();
        let mut open = vec![(String::new(), ROOT)];
        while let Some((path, dir)) = open.pop() {
            for (name, node) in self.dirs.get(&dir).into_iter().flat_map(|d| &d.live) {
                let path = format!("{path}/{name}");
                match *node {
                    Inode::File(id) => found.push((path, id)),
                    Inode::Dir(id) => open.push((path, id)),
                }
            }
        }
        found.sort();
        found
    }
}
