//! The versions of the stores that are built in, which `build.rs` has found in the lock file.

use super::PeerName;

impl PeerName {
    /// The version of the store, with that of its binding crate if there is one. The array has none.
    pub(crate) fn version(self) -> Option<String> {
        Some(match self {
            PeerName::Esker | PeerName::EskerBlock | PeerName::EskerPlain | PeerName::EskerEncrypted => {
                env!("VERSION_ESKER").to_owned()
            }
            PeerName::EskerAttached | PeerName::EskerLeveldb | PeerName::EskerRocksdb => {
                env!("VERSION_ESKER").to_owned()
            }
            PeerName::Array => return None,
            PeerName::Rocksdb => {
                // The crate's version ends with that of the library.
                let library = env!("VERSION_LIBROCKSDB_SYS");
                let library = library.split_once('+').map_or(library, |(_, library)| library);
                format!("{library} by the crate rocksdb {}", env!("VERSION_ROCKSDB"))
            }
            PeerName::Fjall => env!("VERSION_FJALL").to_owned(),
            PeerName::Lmdb => {
                format!(
                    "of lmdb-master-sys {} by heed {}",
                    env!("VERSION_LMDB_MASTER_SYS"),
                    env!("VERSION_HEED")
                )
            }
            PeerName::Redb => env!("VERSION_REDB").to_owned(),
            PeerName::BfTree => env!("VERSION_BF_TREE").to_owned(),
            PeerName::Surrealkv => env!("VERSION_SURREALKV").to_owned(),
        })
    }
}
