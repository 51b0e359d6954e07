//! Tests that the estimated size of a partition is close to its real size.

use super::*;
use crate::ring::Partition;

#[test]
fn a_part_of_the_records_shows_the_size_of_all() {
    const KEYS: u32 = 20_000;
    let store = open(&SimEnv::new(), 1);
    for key in 0..KEYS {
        // Longer values are stored apart from their records.
        let value = if key % 2 == 0 { "short" } else { "a value of thirty bytes' length" };
        create_version(&store, &format!("key {key:05}"), put(value), None);
        if key % 1000 == 0 {
            settle(&store);
        }
    }
    let size = |partitions, all| {
        let size = store.partition_size(CAUSAL, (0..partitions).map(Partition), all).unwrap();
        (size.records * f64::from(all), size.bytes / size.records)
    };
    let (_, bytes) = size(1, 1);
    assert!((60.0..110.0).contains(&bytes), "{bytes}");
    for (partitions, all) in [(1, 1), (64, 64), (4, 8), (4096, 4096), (1 << 16, 1 << 16)] {
        let (records, of_each) = size(partitions, all);
        assert!((records / f64::from(KEYS) - 1.0).abs() < 0.05, "{records} with {all} partitions");
        assert!((of_each / bytes - 1.0).abs() < 0.05, "{of_each} bytes with {all} partitions");
    }
    assert_eq!(store.partition_size(LWW, (0..64).map(Partition), 64).unwrap(), DataSize::default());
}
