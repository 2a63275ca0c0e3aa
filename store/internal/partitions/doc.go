// Package partitions assigns a pool's partitions to its instances.
//
// Assignment is deterministic and part of the state machine, so it may change only with a new
// feature level. It moves as little as possible: an instance gives up only what exceeds its share,
// newest first.
package partitions
