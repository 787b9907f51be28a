"""Carries out the remedies of docs/operations.md on audited topics, tiered and not. A test's name begins with its section."""
