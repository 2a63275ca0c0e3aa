// Package datadir creates, locks and opens a member's data directory. datadir.go keeps the member's identity, and
// storage.go opens raft's stores.
//
// A data directory holds:
//
//	LOCK          locked by the process that uses the directory
//	member.json   the member's identity and cluster
//	raft/         term and vote (stable.db), and the log (wal/ or log.db)
//	snapshots/    see package snapshotdir
//
// An initial member creates it in these steps, and may crash after any of them:
//
//  1. Write member.json with the state "new" and the incarnation. A start that finds this state recreates the
//     member's other files, which is safe because it has not voted or acknowledged anything. A foreign file
//     fails the start.
//  2. Create empty stores.
//  3. Once all initial members agree (raftnode/bootstrap.go), write the state "formed" and their incarnations. If the
//     others have already bootstrapped with this member, continue like a joining member at its step 3.
//  4. Write the initial configuration as entry 1 of term 1; a start rewrites it if it is missing. The member
//     can now vote.
//  5. Write the state "ready" once that configuration is applied. From now on, a missing log or snapshot is an
//     error, never a fresh start.
//
// A joining member creates it in these steps:
//
//  1. Write member.json with the state "joining" and the incarnation. A start that finds this state asks to
//     join again with the same incarnation. If it was already admitted, that at most updates its address.
//  2. The cluster admits it with a configuration entry (Options.Join).
//  3. Create empty stores, and write the state "joined" and the cluster ID. The member now waits for the
//     leader. Its incarnation is not a voter in any configuration (raftnode/admission.go), so an empty log cannot have
//     lost anything that counted.
//  4. Write the state "ready" once a configuration that includes it is applied. Only after that, and once it
//     has caught up, is it promoted to voter (raftnode/memberchange.go).
//
// A members.json is left over from a version that kept incarnations outside the configuration. It is neither
// read nor written.
package datadir
