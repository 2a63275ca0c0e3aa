// Package capacity keeps a cluster within the memory and disk space of its voters.
//
// Its rules are pure functions of the state's size and the members' reports: the quota and the history limit
// (plan.go), which member is too small (shortage.go), and whether a restore fits (restore.go). [Planner] collects
// the reports and acts on the results. Package internal/sizing has the formulas.
//
// # Invariants
//
//  1. Only the leader changes limits, and only through the log.
//  2. The quota follows the largest quorum, so a small minority cannot stop writes.
//  3. Planning again with the same reports changes nothing, so a steady cluster writes no entries.
//  4. A member drops out only while a quorum of ready voters does not share its shortage, and returns by itself.
//  5. A restart does not shorten the history for a minority's disks.
//  6. An upgrade does not lower a fixed quota.
package capacity
