//! [`MetricsPage`]: the values of metrics at one moment, as a page for Prometheus.

use super::port::Reply;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{
    DescriptorEncoder, EncodeCounterValue, EncodeGaugeValue, NoLabelSet, prometheus_text,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use std::fmt::{self, Debug};

/// The names and values of a sample's labels, and its value.
pub(super) type Sample = (Vec<(&'static str, String)>, u64);

/// The name of a counter is given with its `_total`, and each help ends in a full stop.
#[derive(Default)]
pub(super) struct MetricsPage(Registry);

impl MetricsPage {
    pub(super) fn counter<N>(&mut self, name: &str, help: &str, value: N)
    where
        N: EncodeCounterValue + Debug + Send + Sync + 'static,
    {
        self.0.register(
            name.trim_end_matches("_total"),
            help.trim_end_matches('.'),
            ConstCounter::new(value),
        );
    }

    pub(super) fn gauge<N>(&mut self, name: &str, help: &str, value: N)
    where
        N: EncodeGaugeValue + Debug + Send + Sync + 'static,
    {
        self.0.register(name, help.trim_end_matches('.'), ConstGauge::new(value));
    }

    pub(super) fn counters(&mut self, name: &'static str, help: &'static str, samples: Vec<Sample>) {
        self.add(name.trim_end_matches("_total"), help, Values::Counters(samples));
    }

    pub(super) fn gauges(&mut self, name: &'static str, help: &'static str, samples: Vec<Sample>) {
        self.add(name, help, Values::Gauges(samples));
    }

    /// Each bucket has its upper bound, and the count of the values between that and the bound before.
    pub(super) fn histogram(
        &mut self,
        name: &'static str,
        help: &'static str,
        sum: f64,
        buckets: Vec<(f64, u64)>,
    ) {
        self.add(name, help, Values::Histogram { sum, buckets });
    }

    fn add(&mut self, name: &'static str, help: &'static str, values: Values) {
        self.0.register_collector(Box::new(Family { name, help, values }));
    }

    pub(super) fn reply(&self) -> Reply {
        let mut text = String::new();
        prometheus_text::encode(&mut text, &self.0).expect("writing to a string cannot fail");
        Reply::of(prometheus_text::CONTENT_TYPE, text.into())
    }
}

/// A metric with several samples.
#[derive(Debug)]
struct Family {
    name: &'static str,
    help: &'static str,
    values: Values,
}

#[derive(Debug)]
enum Values {
    Counters(Vec<Sample>),
    Gauges(Vec<Sample>),
    Histogram { sum: f64, buckets: Vec<(f64, u64)> },
}

impl Collector for Family {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Family { name, help, values } = self;
        match values {
            Values::Counters(samples) => {
                let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
                for (labels, value) in samples {
                    family.encode_family(labels)?.encode_counter::<NoLabelSet, _, u64>(value, None)?;
                }
            }
            Values::Gauges(samples) => {
                let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
                for (labels, value) in samples {
                    family.encode_family(labels)?.encode_gauge(value)?;
                }
            }
            Values::Histogram { sum, buckets } => {
                let count = buckets.iter().map(|(_, count)| count).sum();
                let mut family = encoder.encode_descriptor(name, help, None, MetricType::Histogram)?;
                family.encode_histogram::<NoLabelSet>(*sum, count, buckets, None)?;
            }
        }
        Ok(())
    }
}
