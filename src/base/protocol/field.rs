//! One field of a Kafka message, as its schema describes it.

/// The wire type of a field. Lengths and counts are varints in flexible versions. Otherwise they take 2 bytes for strings and 4 for the rest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A type of fixed size, such as an integer, a boolean or a UUID.
    Fixed {
        name: &'static str,
        size_bytes: usize,
    },
    String,
    /// Record batches. On the wire they are encoded like `Bytes`.
    Records,
    /// Opaque bytes, such as a group assignment that one client passes to another through the broker.
    Bytes,
    Array(&'static Kind),
    Struct(&'static [Field]),
}

pub const BOOL: Kind = Kind::Fixed {
    name: "bool",
    size_bytes: 1,
};
pub const INT8: Kind = Kind::Fixed {
    name: "int8",
    size_bytes: 1,
};
pub const INT16: Kind = Kind::Fixed {
    name: "int16",
    size_bytes: 2,
};
pub const INT32: Kind = Kind::Fixed {
    name: "int32",
    size_bytes: 4,
};
pub const INT64: Kind = Kind::Fixed {
    name: "int64",
    size_bytes: 8,
};
pub const FLOAT64: Kind = Kind::Fixed {
    name: "float64",
    size_bytes: 8,
};
pub const UUID: Kind = Kind::Fixed {
    name: "uuid",
    size_bytes: 16,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Field {
    pub name: &'static str,
    pub kind: Kind,
    pub since: i16,
    pub until: i16,
    /// The version from which the field may be null.
    pub nullable_since: Option<i16>,
    /// The tag number if this is a tagged field (KIP-482). Such a field is encoded at the end of its struct, not in the regular field order.
    pub tag: Option<u32>,
}

impl Field {
    pub fn is_in(&self, version: i16) -> bool {
        self.since <= version && version <= self.until
    }

    pub fn is_nullable_in(&self, version: i16) -> bool {
        self.nullable_since.is_some_and(|since| since <= version)
    }

    pub const fn since(mut self, version: i16) -> Self {
        self.since = version;
        self
    }

    pub const fn until(mut self, version: i16) -> Self {
        self.until = version;
        self
    }

    pub const fn nullable(self) -> Self {
        self.nullable_since(0)
    }

    pub const fn nullable_since(mut self, version: i16) -> Self {
        self.nullable_since = Some(version);
        self
    }

    pub const fn tag(mut self, tag: u32) -> Self {
        self.tag = Some(tag);
        self
    }
}

pub const UINT16: Kind = Kind::Fixed {
    name: "uint16",
    size_bytes: 2,
};

pub const fn field(name: &'static str, kind: Kind) -> Field {
    Field {
        name,
        kind,
        since: 0,
        until: i16::MAX,
        nullable_since: None,
        tag: None,
    }
}

pub const fn array(name: &'static str, element: &'static Kind) -> Field {
    field(name, Kind::Array(element))
}

/// A field that holds one nested struct. If the field is nullable, a byte precedes the struct, and a negative value means null.
pub const fn one(name: &'static str, fields: &'static [Field]) -> Field {
    field(name, Kind::Struct(fields))
}
