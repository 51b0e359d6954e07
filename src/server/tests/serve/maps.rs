//! The option `memory-maps`.

use crate::process::Server;

#[test]
fn a_node_without_maps_maps_none_of_its_files() {
    for (option, expected) in [("yes", true), ("no", false)] {
        // The log is mapped only on some file systems, and tmpfs is one of them.
        let dir = tempfile::tempdir_in("/dev/shm").unwrap();
        let server = Server::start(&dir, &["--memory-maps", option, "--durability", "buffered"]);
        let (mut client, value) = (server.client(), "v".repeat(1000));
        for key in 0..500 {
            assert_eq!(client.say(&format!("SET {key} {value}")), "+OK");
        }
        assert_eq!(server.memory_maps().contains(dir.path().to_str().unwrap()), expected, "{option}");
    }
}
