"""Tests that each start their own brokers. What several files need is in the modules without `test_`."""
