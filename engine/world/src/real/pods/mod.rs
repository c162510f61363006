//! Queries, stops, starts and joins a member in a StatefulSet, and works on its PVC.

pub(super) mod pod_action;
pub(super) mod pod_claim;
pub(super) mod pod_join;
pub(super) mod pod_member;
