// Package failover replaces a leader that has crashed, is silent or cannot be reached, sooner than Raft's
// timeouts would.
//
// liveness.go detects crashed processes, leaderlink.go a leader that requests do not reach, and deadleader.go
// has the voters agree on that and choose a candidate. spares.go keeps connections ready for the election, and
// probes.go tells readiness whether requests reach the leader.
//
// # Invariants
//
//  1. Safety does not depend on this package. It only makes this member a candidate, which needs a quorum of
//     votes like any other.
//  2. Fast failover starts an election only if a quorum of voters considers the leader gone, so a minority
//     cannot depose it.
//  3. Only a refused connection counts as a crash, and only for one heartbeat timeout.
//  4. Replicas are not asked, do not count and never campaign.
//  5. Raft's own timeouts keep running, and cover whatever is missed here.
package failover
