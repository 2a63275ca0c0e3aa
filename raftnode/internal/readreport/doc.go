// Package readreport proposes a member's reports of the evictable keys that it has read, so that the cluster evicts
// them later. The store chooses the keys and limits each report; this package limits their rate.
//
// A member has at most one report in flight, and does not retry one that fails: the keys are noted again at their
// next read. It does nothing while the store neither changes nor has reads to report.
package readreport
