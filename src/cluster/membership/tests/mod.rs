//! Simulates the gossip of whole clusters in virtual time, on an unreliable network whose faults a seed
//! determines.

mod conflicts;
mod convergence;
mod failure;
mod ghosts;
mod partition;
mod rules;
mod simulator;
mod size;
