//! [`ByName`]: the commands, by index and by name.

use super::row::Row;
use std::ops::Deref;

/// Size of the hash table of names: a power of two, several times the number of commands.
const HASH_SLOTS: usize = 1024;

/// No command has a longer name.
const LONGEST_NAME: usize = 24;

/// Commands, sorted by name.
#[derive(Debug)]
pub struct ByName<C: 'static> {
    commands: Vec<&'static C>,
    /// The index of a command by the hash of its name. Collisions are resolved by linear probing.
    by_name: [u16; HASH_SLOTS],
}

impl<C: Deref<Target = Row>> ByName<C> {
    /// Joins sets of commands, such as those of [`COMMANDS`](crate::COMMANDS) and a program's own.
    ///
    /// # Panics
    /// If there are 1024 commands or more.
    pub fn new(sets: &[&'static [C]]) -> Self {
        let mut commands: Vec<&C> = sets.iter().copied().flatten().collect();
        assert!(commands.len() < HASH_SLOTS, "too many commands");
        commands.sort_unstable_by_key(|command| command.name);
        let mut by_name = [u16::MAX; HASH_SLOTS];
        for (index, command) in commands.iter().enumerate() {
            let mut at = hash_slot(command.name.as_bytes());
            while by_name[at] != u16::MAX {
                at = (at + 1) % HASH_SLOTS;
            }
            by_name[at] = index as u16;
        }
        ByName { commands, by_name }
    }

    /// All commands.
    pub fn commands(&self) -> &[&'static C] {
        &self.commands
    }

    /// The command that has this row.
    ///
    /// # Panics
    /// If the row is of another table.
    pub(crate) fn of(&self, row: &Row) -> &'static C {
        self.find(row.name.as_bytes()).expect("the row is of this table").1
    }

    /// The command of this name, and its index. The case of the name does not matter.
    pub fn find(&self, name: &[u8]) -> Option<(usize, &'static C)> {
        if name.len() > LONGEST_NAME {
            return None;
        }
        let mut at = hash_slot(name);
        loop {
            let index = usize::from(self.by_name[at]);
            let command = self.commands.get(index)?;
            if command.name.as_bytes().eq_ignore_ascii_case(name) {
                return Some((index, command));
            }
            at = (at + 1) % HASH_SLOTS;
        }
    }
}

/// FNV-1a of the name in lower case.
fn hash_slot(name: &[u8]) -> usize {
    let hash = name.iter().fold(0x811c_9dc5u32, |hash, byte| {
        (hash ^ u32::from(byte.to_ascii_lowercase())).wrapping_mul(0x0100_0193)
    });
    (hash ^ (hash >> 15)) as usize % HASH_SLOTS
}
