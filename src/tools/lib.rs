//! Loading, exporting and measuring an Esker store.

#![forbid(unsafe_code)]
