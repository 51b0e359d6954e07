//! Redis commands and scripts on an Esker store; no sockets, no cluster.

#![forbid(unsafe_code)]
