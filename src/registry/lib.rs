//! The schema registry: its state in a topic, and its REST API.
