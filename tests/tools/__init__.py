"""The programs in scripts/, run as a user runs them."""
