// Package health decides whether a member is persistently much slower than a healthy quorum. The
// rules and their reasons are in docs/design/slow-members.md.
//
// A member judges only itself, from its own delays and its peers' reports. The package has no clock or
// network. Its caller must:
//
//  1. Pass each delay that it measures to Wrote, Woke or Probed.
//  2. Call Tick once per heartbeat timeout. Time is counted in ticks, so that one pause of the process
//     counts little, however long it lasts.
//  3. Respond to probes with Report and its applied index.
//  4. Make the measurements that NextTrial asks for.
//
// judge.go compares delays by cause. lag.go and trial.go judge the outcome: whether a member keeps up with the
// log, and whether a leader's links carry it. leadership.go decides who should not lead.
package health
