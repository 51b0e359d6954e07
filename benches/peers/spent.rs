//! [`Spent`]: the processor time of this process, and the bytes of its device.

use crate::device::DeviceBytes;
use esker_tools::bench::process;
use std::path::Path;
use std::time::Duration;

/// The resources that this process has used, as far as the system reports them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Spent {
    pub(crate) cpu: Option<Duration>,
    pub(crate) device: Option<DeviceBytes>,
}

impl Spent {
    pub(crate) fn now(dir: &Path) -> Spent {
        Spent { cpu: process::cpu(), device: DeviceBytes::of(dir) }
    }

    /// The difference from an earlier reading.
    pub(crate) fn since(self, before: Spent) -> Spent {
        Spent {
            cpu: self.cpu.zip(before.cpu).map(|(now, before)| now.saturating_sub(before)),
            device: self.device.zip(before.device).map(|(now, before)| now.since(before)),
        }
    }
}
