//! Encryption at rest. It needs the feature `encryption`, without which no [`MasterKey`] can be made.
//!
//! The files of an encrypted store reveal no keys or values, and bytes that somebody has changed give errors
//! instead of answers. `docs/library/encryption.md` in Esker's repository says what is not protected. No
//! cryptographer has reviewed this design.
//!
//! ```
//! # #[cfg(feature = "encryption")] {
//! # let dir = tempfile::tempdir()?;
//! let key = [7; 32]; // Use 32 random bytes.
//! let db = esker::Db::builder().encryption_key(key).open(dir.path())?;
//! db.put("card", "4111 1111 1111 1111")?;
//! db.close()?;
//! assert!(matches!(esker::Db::open(dir.path()), Err(esker::Error::WrongKey { .. })));
//! # }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Three kinds of key protect each other. `src/engine/encryption/FORMAT.md` in the sources has the bytes.
//!
//! ```text
//!   master key ──wraps──► data keys, in the file KEYS ──derive, with a random salt──► one key for each file
//! ```

mod cipher;
pub(crate) mod hex;
mod keyring;
mod keys;
mod master;
#[cfg(feature = "encryption")]
mod master_file;
#[cfg(feature = "testing")]
#[cfg_attr(not(feature = "encryption"), allow(dead_code, reason = "nothing is encrypted then"))]
pub(crate) mod nonces;
mod pages;
mod secret;
mod table;

pub(crate) use cipher::{CHECK_LEN, Cipher, Nonce, SALT_LEN, TAG_LEN};
pub(crate) use keyring::{KeyId, Keyring, PLAIN, WrappedKeys};
pub(crate) use keys::{KeyUse, Keys, needs_key};
pub use master::{KeyWrapper, MasterKey};
pub(crate) use table::{FinishedFile, KeySource, Salvageable, TableOutput};
