// Package monitor tracks leadership, state hashes and each member's recovery time during a run. It
// writes one key per member, ten times a second.
package monitor
