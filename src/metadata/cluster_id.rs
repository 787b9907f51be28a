//! The cluster id and its text form.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use corelog_io::random;

/// The id of a cluster, formatted as in Kafka: a UUID as 22 characters of unpadded URL-safe base64.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, Hash, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize,
)]
pub struct ClusterId(u128);

impl ClusterId {
    /// Generates a random id. The id never begins with `-`, which a command line would parse as an option.
    pub fn random() -> Self {
        loop {
            let id = Self(random::uuid().as_u128());
            if !id.to_string().starts_with('-') {
                return id;
            }
        }
    }

    pub fn from_bits(bits: u128) -> Self {
        Self(bits)
    }

    pub fn to_bits(self) -> u128 {
        self.0
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&URL_SAFE_NO_PAD.encode(self.0.to_be_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_id_is_written_as_kafka_writes_it() {
        // The expected string is the output of `base64 -w0` for the same bytes, in the URL-safe alphabet and without the `==`.
        let id = ClusterId::from_bits(0x0011_2233_4455_6677_8899_aabb_ccdd_eeff);
        assert_eq!(id.to_string(), "ABEiM0RVZneImaq7zN3u_w");
    }
}
