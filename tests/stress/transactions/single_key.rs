//! The atomic changes of single keys: `compare_and_swap` and `insert_if_absent`.

use super::model::{Footprint, KEYS, Write, key, millis};
use super::{Committed, Tally, World};
use esker::env::Env;

impl World {
    /// Tries to change a key. The change must succeed exactly if the key has the expected value, and must
    /// keep the expiry.
    pub(super) fn swap(&mut self, keyspace: usize, tally: &mut Tally) {
        let key = key(self.random.index(KEYS));
        let found = self.state().scan(&Footprint::of_key(keyspace, &key), self.env.now_millis()).pop();
        let (current, expiry) = found.map(|(_, value, expiry)| (value, expiry)).unzip();
        let expected = match self.random.index(4) {
            0 => None,
            1 => Some(b"never written".to_vec()),
            _ => current.clone(),
        };
        self.stamp += 1;
        let new = (self.random.index(4) > 0).then(|| format!("{};", self.stamp).into_bytes());
        let (stored, is_expected) = (&self.keyspaces[keyspace], expected == current);
        match (&expected, &new) {
            (None, Some(new)) if self.random.index(2) == 0 => {
                assert_eq!(stored.insert_if_absent(&key, new).unwrap(), is_expected);
            }
            _ => {
                let answer = stored.compare_and_swap(&key, expected.as_deref(), new.as_deref()).unwrap();
                let answer = answer.map_err(|value| value.map(|value| value.to_vec()));
                assert_eq!(answer, if is_expected { Ok(()) } else { Err(current.clone()) });
            }
        }
        if !is_expected {
            tally.refused_swaps += 1;
            return;
        }
        tally.swaps += 1;
        if new.is_some() || current.is_some() {
            let (instant, read) = (self.env.now_millis(), vec![Footprint::of_key(keyspace, &key)]);
            self.committed.push(Committed { instant, needed: read.clone(), touched: read });
        }
        match new {
            Some(new) => self.written(&[Write::Put(keyspace, key, new, expiry.flatten().map(millis))]),
            None if current.is_some() => self.written(&[Write::Delete(keyspace, key)]),
            None => {}
        }
    }
}
