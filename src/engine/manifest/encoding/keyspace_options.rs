//! The bytes of the options that were set for a keyspace; see `FORMAT.md`.

use super::{DecodeError, Fields, damaged, number, put_bytes, put_number, put_numbers, text, varints};
use crate::options::{ByLevel, Chosen, CompactionStrategy};
use esker_table::codec::compression::{Compression, TAG_LZ4, TAG_NONE, TAG_ZSTD};
use esker_table::codec::varint::{self, Reader};
use std::time::Duration;

mod tag {
    pub(super) const FORMAT: u64 = 1;
    pub(super) const COMPRESSION: u64 = 2;
    pub(super) const FILTER_BITS: u64 = 3;
    pub(super) const BLOCK_BYTES: u64 = 4;
    pub(super) const COMPACTION: u64 = 5;
    pub(super) const TTL: u64 = 6;
}

/// The numbers of the compaction strategies.
mod strategy {
    pub(super) const LEVELED: u64 = 0;
    pub(super) const TIERED: u64 = 1;
    pub(super) const FIFO: u64 = 2;
}

pub(crate) fn encode(chosen: &Chosen) -> Vec<u8> {
    let mut out = Vec::new();
    if let Some(format) = &chosen.format {
        let mut value = Vec::new();
        format.iter().for_each(|name| varint::put_bytes(&mut value, name.as_bytes()));
        put_bytes(&mut out, tag::FORMAT, &value);
    }
    if let Some(compression) = &chosen.compression {
        let numbers = compression.iter().flat_map(|choice| match *choice {
            Compression::Zstd(level) => [Some(u64::from(TAG_ZSTD)), Some(u64::from(level.cast_unsigned()))],
            Compression::Lz4 => [Some(u64::from(TAG_LZ4)), None],
            _ => [Some(u64::from(TAG_NONE)), None],
        });
        put_numbers(&mut out, tag::COMPRESSION, numbers.flatten());
    }
    if let Some(bits) = &chosen.filter_bits {
        put_numbers(&mut out, tag::FILTER_BITS, bits.iter().map(|&bits| u64::from(bits)));
    }
    put_number(&mut out, tag::BLOCK_BYTES, chosen.block_bytes.map(|bytes| bytes as u64));
    match chosen.compaction {
        None => {}
        Some(CompactionStrategy::Leveled { l0_trigger, ratio, table_bytes }) => {
            let numbers = [strategy::LEVELED, l0_trigger as u64, ratio, table_bytes];
            put_numbers(&mut out, tag::COMPACTION, numbers);
        }
        Some(CompactionStrategy::Tiered { runs, max_space_amp_percent }) => {
            put_numbers(&mut out, tag::COMPACTION, [strategy::TIERED, runs as u64, max_space_amp_percent]);
        }
        Some(CompactionStrategy::Fifo { max_bytes }) => {
            put_numbers(&mut out, tag::COMPACTION, [strategy::FIFO, max_bytes]);
        }
    }
    if let Some(ttl) = chosen.ttl {
        let numbers = ttl.map(|ttl| [ttl.as_secs(), u64::from(ttl.subsec_nanos())]);
        put_numbers(&mut out, tag::TTL, numbers.into_iter().flatten());
    }
    out
}

pub(crate) fn decode(bytes: &[u8]) -> Result<Chosen, DecodeError> {
    let mut chosen = Chosen::default();
    let mut fields = Fields::new("keyspace options", bytes);
    while let Some((tag, value)) = fields.next()? {
        match tag {
            tag::FORMAT => fields.once(&mut chosen.format, by_level(texts(value)?)?)?,
            tag::COMPRESSION => {
                fields.once(&mut chosen.compression, by_level(compression(&numbers(value)?)?)?)?;
            }
            tag::FILTER_BITS => {
                let bits = numbers(value)?.into_iter().map(u32::try_from).collect::<Result<_, _>>();
                fields.once(&mut chosen.filter_bits, by_level(bits.map_err(|_| too_large())?)?)?;
            }
            tag::BLOCK_BYTES => fields.once(&mut chosen.block_bytes, size(number(value)?)?)?,
            tag::COMPACTION => fields.once(&mut chosen.compaction, compaction(&numbers(value)?)?)?,
            tag::TTL => fields.once(&mut chosen.ttl, ttl(&numbers(value)?)?)?,
            _ => fields.unknown()?,
        }
    }
    Ok(chosen)
}

fn by_level<T>(choices: Vec<T>) -> Result<ByLevel<T>, DecodeError> {
    if choices.is_empty() {
        Err(damaged("keyspace options: a choice by level has no level"))
    } else {
        Ok(ByLevel::levels(choices))
    }
}

fn texts(value: &[u8]) -> Result<Vec<String>, DecodeError> {
    let mut reader = Reader::new(value);
    let mut texts = Vec::new();
    while !reader.is_empty() {
        texts.push(text(reader.bytes().ok_or_else(|| damaged("keyspace options: a name is cut off"))?)?);
    }
    Ok(texts)
}

fn numbers(value: &[u8]) -> Result<Vec<u64>, DecodeError> {
    varints(value).ok_or_else(|| damaged("keyspace options: a number is cut off"))
}

fn size(number: u64) -> Result<usize, DecodeError> {
    usize::try_from(number).map_err(|_| too_large())
}

fn too_large() -> DecodeError {
    damaged("keyspace options: a number is too large")
}

fn unknown(what: impl std::fmt::Display) -> DecodeError {
    let sentence =
        format!("keyspace options: {what} is unknown to this version; open the store with a newer Esker");
    DecodeError::Unsupported(sentence)
}

fn compression(numbers: &[u64]) -> Result<Vec<Compression>, DecodeError> {
    let (none, lz4, zstd) = (u64::from(TAG_NONE), u64::from(TAG_LZ4), u64::from(TAG_ZSTD));
    let mut choices = Vec::new();
    let mut numbers = numbers.iter().copied();
    while let Some(number) = numbers.next() {
        choices.push(match number {
            _ if number == none => Compression::None,
            _ if number == lz4 => Compression::Lz4,
            _ if number == zstd => {
                let level =
                    numbers.next().and_then(|level| u32::try_from(level).ok()).ok_or_else(too_large)?;
                Compression::Zstd(level.cast_signed())
            }
            _ => return Err(unknown(format_args!("the compression {number}"))),
        });
    }
    Ok(choices)
}

fn compaction(numbers: &[u64]) -> Result<CompactionStrategy, DecodeError> {
    Ok(match *numbers {
        [strategy::LEVELED, l0_trigger, ratio, table_bytes] => {
            CompactionStrategy::Leveled { l0_trigger: size(l0_trigger)?, ratio, table_bytes }
        }
        [strategy::TIERED, runs, max_space_amp_percent] => {
            CompactionStrategy::Tiered { runs: size(runs)?, max_space_amp_percent }
        }
        [strategy::FIFO, max_bytes] => CompactionStrategy::Fifo { max_bytes },
        _ => return Err(unknown(format_args!("the compaction strategy {numbers:?}"))),
    })
}

fn ttl(numbers: &[u64]) -> Result<Option<Duration>, DecodeError> {
    match *numbers {
        [] => Ok(None),
        [seconds, nanos] if nanos < 1_000_000_000 => Ok(Some(Duration::new(seconds, nanos as u32))),
        _ => Err(damaged("keyspace options: the time to live is not as specified")),
    }
}
