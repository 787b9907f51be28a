//! The object store of tiered storage, and the format of its objects.
