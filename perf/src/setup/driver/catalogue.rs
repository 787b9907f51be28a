//! Lists the Java client properties that the load does not use, and how each is treated.

#[derive(Clone, Copy, Debug)]
pub enum Treatment {
    /// The property cannot affect the measurement.
    NoEffect,
    /// The property tunes a part of the Java client that the load generator lacks. It is accepted with a warning.
    NotApplied,
    /// The property is accepted only with these values, which match the load's behaviour.
    Only(&'static [&'static str]),
    /// The property asks for a load that the generator cannot produce.
    NotSupported,
}

use Treatment::{NoEffect, NotApplied, NotSupported, Only};

/// Property names, each with its treatment. A name that ends in a dot stands for every property that starts with it.
pub type Catalogue = &'static [(&'static str, Treatment)];

pub const COMMON: Catalogue = &[
    ("client.dns.lookup", NoEffect),
    ("connections.max.idle.ms", NoEffect),
    ("default.api.timeout.ms", NoEffect),
    ("enable.metrics.push", NoEffect),
    ("metadata.", NoEffect),
    ("metric.reporters", NoEffect),
    ("metrics.", NoEffect),
    ("socket.connection.setup.timeout.ms", NoEffect),
    ("socket.connection.setup.timeout.max.ms", NoEffect),
    ("client.rack", NotApplied),
    ("interceptor.classes", NotApplied),
    ("receive.buffer.bytes", NotApplied),
    ("send.buffer.bytes", NotApplied),
    ("reconnect.backoff.ms", NotApplied),
    ("reconnect.backoff.max.ms", NotApplied),
    ("retry.backoff.ms", NotApplied),
    ("retry.backoff.max.ms", NotApplied),
];

pub const PRODUCER: Catalogue = &[
    ("key.serializer", NoEffect),
    ("value.serializer", NoEffect),
    // No effect, because the load generator never blocks for buffer space.
    ("max.block.ms", NoEffect),
    ("buffer.memory", NotApplied),
    ("delivery.timeout.ms", NotApplied),
    ("compression.gzip.level", NotApplied),
    ("compression.lz4.level", NotApplied),
    ("compression.zstd.level", NotApplied),
    ("partitioner.adaptive.partitioning.enable", NotApplied),
    ("partitioner.availability.timeout.ms", NotApplied),
    ("partitioner.ignore.keys", Only(&["false"])),
    (
        "partitioner.class",
        Only(&["org.apache.kafka.clients.producer.internals.DefaultPartitioner"]),
    ),
    ("transactional.id", NotSupported),
];

pub const CONSUMER: Catalogue = &[
    ("key.deserializer", NoEffect),
    ("value.deserializer", NoEffect),
    ("allow.auto.create.topics", NoEffect),
    ("exclude.internal.topics", NoEffect),
    // The OpenMessaging Benchmark replaces this with the subscription's name.
    ("group.id", NoEffect),
    // The load's consumers process each fetch response whole, without a poll loop.
    ("max.poll.records", NoEffect),
    // Consumers start before the first record, so the earliest and latest offsets are equal.
    ("auto.offset.reset", Only(&["earliest", "latest"])),
    ("check.crcs", NotApplied),
    // A consumer cannot have its own `bootstrap.servers`: it uses the producers' cluster, which the driver file's `commonConfig` names.
    ("bootstrap.servers", NotSupported),
    ("group.instance.id", NotSupported),
];

pub fn treatment(catalogue: Catalogue, name: &str) -> Option<Treatment> {
    let covers = |known: &str| known == name || (known.ends_with('.') && name.starts_with(known));
    let mut all = COMMON.iter().chain(catalogue);
    all.find(|(known, _)| covers(known))
        .map(|(_, treatment)| *treatment)
}
