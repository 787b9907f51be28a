//! Runs the state machine and the controller's rules on a model of three replicas.

mod cases;
mod cluster;
mod model_log;
mod resets;
mod small_states;
