//! [`Position`]: what a cursor moves over.

use crate::error::Result;
use esker_table::Slice;
use std::time::SystemTime;

/// Does the work of the methods of [`Cursor`](crate::Cursor) that have these names. Programs cannot name this
/// trait.
pub trait Position {
    fn seek_first(&mut self) -> Result<bool>;
    fn seek_last(&mut self) -> Result<bool>;
    fn seek(&mut self, key: &[u8]) -> Result<bool>;
    fn seek_for_prev(&mut self, key: &[u8]) -> Result<bool>;
    fn next(&mut self) -> Result<bool>;
    fn prev(&mut self) -> Result<bool>;
    fn valid(&self) -> bool;
    fn key(&self) -> &[u8];
    fn value(&self) -> &[u8];
    fn value_slice(&self) -> Slice;
    fn expires_at(&self) -> Option<SystemTime>;
}
