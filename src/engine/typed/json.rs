//! [`Json`]: values by serde.

use super::value::{Value, ValueError};
use esker_table::Slice;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;

/// Stores a `T` as JSON. Writes take a `&T`, and reads return a `T`. JSON has no NaN and no infinity: a write
/// of such a float fails with `Invalid`, except that an `Option` of it becomes `None`.
///
/// The keyspace records the name of `T` without modules, such as `Vec<User>`. So `T` may move and gain
/// optional fields. After you rename it, open the keyspace with [`Typed::assume`](crate::Typed::assume).
///
/// ```
/// use esker::typed::Json;
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct User { name: String }
///
/// let db = esker::Db::in_memory()?;
/// let users = db.typed_keyspace::<u64, Json<User>>("users", Default::default())?;
/// users.put(1, &User { name: "Ada".to_owned() })?;
/// assert_eq!(users.get(1)?.unwrap().name, "Ada");
/// # Ok::<(), esker::Error>(())
/// ```
#[derive(Debug)]
pub struct Json<T>(PhantomData<T>);

impl<T: Serialize + DeserializeOwned> Value for Json<T> {
    type Written = T;
    type Read = T;

    fn name() -> String {
        // Compilers differ in the modules that they print, in spaces, and in whether they print default
        // parameters.
        let ends_path = |letter: char| !letter.is_alphanumeric() && !"_:".contains(letter);
        let paths = std::any::type_name::<T>().split_inclusive(ends_path);
        let name: String = paths.filter_map(|path| path.rsplit(':').next()).map(str::trim).collect();
        format!("Json<{}>", name.replace(",Global>", ">").replace(",RandomState>", ">").replace(',', ", "))
    }

    fn encode(value: &T) -> Result<impl AsRef<[u8]>, ValueError> {
        let json = serde_json::to_string(value)?;
        // A float that is not finite is written as `null`, and then every read would fail.
        if json.contains("null") {
            serde_json::from_str::<T>(&json)?;
        }
        Ok(json)
    }

    fn decode(bytes: Slice) -> Result<T, ValueError> {
        Ok(serde_json::from_slice(&bytes)?)
    }

    fn suits_operator(_: &str) -> bool {
        false
    }
}
