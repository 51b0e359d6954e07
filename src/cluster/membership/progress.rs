//! [`CopyProgress`]: the progress of a member that copies data from others.

use std::fmt;

/// The progress of a member that copies data from others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyProgress {
    /// The share of the data that the member has copied, in thousandths.
    pub per_mille: u16,
    /// How long the rest takes at the recent speed. `None` if the copy has just begun, or has stalled.
    pub seconds_left: Option<u32>,
}

impl fmt::Display for CopyProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} %, ", self.per_mille / 10)?;
        match self.seconds_left {
            None if self.per_mille == 1000 => f.write_str("and checks it"),
            None => f.write_str("time left unknown"),
            Some(seconds @ 0..100) => write!(f, "about {seconds} s left"),
            Some(seconds @ 100..6000) => write!(f, "about {} min left", seconds.div_ceil(60)),
            Some(seconds) => write!(f, "about {} h left", seconds.div_ceil(3600)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_shown() {
        for (per_mille, seconds_left, text) in [
            (0, None, "0 %, time left unknown"),
            (425, Some(12), "42 %, about 12 s left"),
            (999, Some(150), "99 %, about 3 min left"),
            (10, Some(7200), "1 %, about 2 h left"),
            (1000, None, "100 %, and checks it"),
        ] {
            let progress = CopyProgress { per_mille, seconds_left };
            assert_eq!(progress.to_string(), text);
        }
    }
}
