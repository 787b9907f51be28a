"""Compares the public API of the crate `corelog` with a release. README.md has the rules."""
