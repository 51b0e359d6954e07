//! Checked text: a format for small, line-based files with a version and a checksum. Such a file is always
//! replaced as a whole. `FORMAT.md` has the layout.

use crate::encryption::{CHECK_LEN, Keys, SALT_LEN, hex};
use crate::fs::Env;
use crate::{Error, Result};
use esker_table::codec::checksum::crc32c;
use std::io;
use std::path::Path;

/// At most this many bytes of a file are read. Esker never writes a longer file.
const MAX_LEN: u64 = 256 << 20;

/// The first word of a line that holds encrypted lines.
const ENCRYPTED: &str = "encrypted";

/// Describes one kind of checked text file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TextFormat {
    /// The first word of the file.
    pub(crate) name: &'static str,
    /// The format version that Esker writes. Esker reads this version and older ones.
    pub(crate) version: u32,
    /// What a user can do if the file is damaged.
    pub(crate) advice: &'static str,
}

impl TextFormat {
    /// Returns the content of a file that holds `lines`, with the version line and the checksum added. No
    /// line may contain a line feed.
    pub(crate) fn encode(&self, lines: impl IntoIterator<Item = String>) -> String {
        let mut text = format!("{} {}\n", self.name, self.version);
        text.extend(lines.into_iter().map(|line| line + "\n"));
        let crc = crc32c(text.as_bytes());
        text + &format!("crc {crc:08x}\n")
    }

    /// Creates or replaces the file `name` in `dir`, durably and atomically.
    ///
    /// # Errors
    /// `Io`. The file then has its old content or the new one.
    pub(crate) fn write(
        &self,
        env: &dyn Env,
        dir: &Path,
        name: &str,
        lines: impl IntoIterator<Item = String>,
    ) -> Result<()> {
        TextFormat::replace(env, dir, name, &self.encode(lines))
    }

    fn replace(env: &dyn Env, dir: &Path, name: &str, text: &str) -> Result<()> {
        let (path, tmp) = (dir.join(name), dir.join(format!("{name}.tmp")));
        let file = env.create(&tmp).map_err(|error| Error::io(&tmp, "create", error))?;
        let written = file.append(text.as_bytes()).and_then(|()| file.sync());
        drop(file);
        if let Err(error) = written.and_then(|()| env.rename(&tmp, &path)) {
            // The disk may be full, so do not leave a partial file.
            let _ = env.remove_file(&tmp);
            return Err(Error::io(&path, "write", error));
        }
        env.sync_dir(dir).map_err(|error| Error::io(dir, "sync", error))
    }

    /// Reads the file at `path`, and calls `each` with the first word and the rest of every line. `each`
    /// returns `None` to reject a line as invalid. Returns whether the file exists.
    ///
    /// # Errors
    /// `Corruption`, `Unsupported`, `Io`.
    pub(crate) fn read(
        &self,
        env: &dyn Env,
        path: &Path,
        each: impl FnMut(&str, &str) -> Option<()>,
    ) -> Result<bool> {
        let source = match env.open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            opened => opened.map_err(|error| Error::io(path, "open", error))?,
        };
        let bytes = source
            .read(0, source.len().min(MAX_LEN) as usize)
            .map_err(|error| Error::io(path, "read", error))?;
        self.parse(path, &bytes, each).map(|()| true)
    }

    /// Like [`read`](TextFormat::read), for the `bytes` of the file at `path`.
    pub(crate) fn parse(
        &self,
        path: &Path,
        bytes: &[u8],
        mut each: impl FnMut(&str, &str) -> Option<()>,
    ) -> Result<()> {
        self.parse_lines(path, bytes, &mut each)
    }

    fn parse_lines(
        &self,
        path: &Path,
        bytes: &[u8],
        each: &mut dyn FnMut(&str, &str) -> Option<()>,
    ) -> Result<()> {
        let mut lines = checked(bytes).ok_or_else(|| self.damaged(path, 0, "its checksum is wrong"))?.lines();
        let first = lines.next().unwrap_or_default();
        match first.strip_prefix(self.name).and_then(|version| version.trim().parse::<u32>().ok()) {
            None => return Err(self.damaged(path, 0, "it is another kind of file")),
            Some(version) if version > self.version => {
                let what = format!(
                    "it has version {version}, and this Esker reads up to {}; use a newer one",
                    self.version
                );
                return Err(Error::Unsupported { path: path.to_owned(), what });
            }
            Some(_) => {}
        }
        let mut offset = first.len() + 1;
        for line in lines {
            let known = line.split_once(' ').and_then(|(word, rest)| each(word, rest));
            known.ok_or_else(|| self.damaged(path, offset, "this line is not valid"))?;
            offset += line.len() + 1;
        }
        Ok(())
    }

    /// Returns the lines for a file of a store with these keys: as they are, or else encrypted in one line.
    pub(crate) fn encrypted(&self, keys: &Keys, dir: &Path, lines: Vec<String>) -> Result<Vec<String>> {
        let key = keys.for_new_file().map_err(|error| Error::io(dir, "make a key for", error))?;
        let Some(key) = key else { return Ok(lines) };
        let cipher = key.derive(&[self.name.as_bytes(), &key.salt].concat());
        let encrypted =
            [&key.salt[..], &cipher.check, &cipher.encrypt_only(lines.join("\n").as_bytes())].concat();
        Ok(vec![format!("{ENCRYPTED} {}", hex::encode(&encrypted))])
    }

    /// Like [`read`](TextFormat::read), for lines that were [encrypted](TextFormat::encrypted). Also fails
    /// with `WrongKey`.
    pub(crate) fn read_encrypted(
        &self,
        env: &dyn Env,
        path: &Path,
        keys: &Keys,
        mut each: impl FnMut(&str, &str) -> Option<()>,
    ) -> Result<()> {
        let mut encrypted = None;
        self.read(env, path, |word, rest| match word {
            ENCRYPTED => hex::decode(rest.as_bytes()).map(|bytes| encrypted = Some(bytes)),
            _ if keys.allow_plain() => each(word, rest),
            _ => None,
        })?;
        let Some(encrypted) = encrypted else { return Ok(()) };
        let forged = || self.damaged(path, 0, "it is not what the store has written");
        let (head, encrypted) = encrypted.split_at_checked(SALT_LEN + CHECK_LEN).ok_or_else(forged)?;
        let (salt, check) = head.split_at(SALT_LEN);
        let (_, cipher) =
            keys.find(path, &[self.name.as_bytes(), salt].concat(), None, |cipher| cipher.check == check)?;
        let text = cipher
            .decrypt_only(encrypted)
            .and_then(|text| String::from_utf8(text).ok())
            .ok_or_else(forged)?;
        text.lines()
            .try_for_each(|line| line.split_once(' ').and_then(|(word, rest)| each(word, rest)))
            .ok_or_else(forged)
    }

    /// The error for a damaged file of this kind.
    pub(crate) fn damaged(&self, path: &Path, offset: usize, what: &str) -> Error {
        Error::corruption(path, offset as u64, format!("{what}; {}", self.advice))
    }
}

/// Verifies the checksum in the last line, and returns the text before that line. Returns `None` if the check
/// fails.
fn checked(bytes: &[u8]) -> Option<&str> {
    let (text, last) = bytes.split_at_checked(bytes.len().checked_sub("crc 01234567\n".len())?)?;
    (last == format!("crc {:08x}\n", crc32c(text)).as_bytes()).then(|| std::str::from_utf8(text).ok())?
}

/// Splits a text into `N` decimal numbers and the rest after them.
pub(crate) fn numbers<const N: usize>(mut text: &str) -> Option<([u64; N], &str)> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        let (word, rest) = text.split_once(' ').unwrap_or((text, ""));
        (*number, text) = (word.parse().ok()?, rest);
    }
    Some((numbers, text))
}
