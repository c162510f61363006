//! Orders the clusters of a fleet into waves, and decides whose turn it is.
