//! Measuring instruments: the clock, latency histograms, /proc and a broker's Prometheus endpoint.

pub mod broker_metrics;
pub mod clock;
pub mod cpu;
pub mod histogram;
pub mod send_queues;
