// Package backup archives a cluster as periodic snapshots plus the log between them. The state is a function of
// the log, so every intermediate state can be restored byte for byte.
//
// It maintains four invariants:
//
//  1. Objects are never overwritten.
//  2. An archive holds one history. A writer extends it only after finding the archive's last entry in the
//     cluster's log.
//  3. Nothing is reported as verified unless it was read back from the target.
//  4. A restore uses any intact copy of the data, and fails rather than stop short of its restore point or guess
//     between two states.
//
// # Reading order
//
//	target       a directory or an S3 bucket
//	names.go     the archive layout
//	archive.go   listing and creating objects
//	contents.go  what a listing says can be restored
//	read.go      reading objects and classifying failures
//	replay.go    applying the log to a snapshot
//	state.go     the memory limits of a replay
//	restore.go   point-in-time restore
//	cut.go       stopping inside a log entry
//	clocks.go    detecting times that wrong clocks make ambiguous
//	select.go    choosing among the archives in a target
//	source.go    reading from the cluster
//	history.go   proving that the cluster continues an archive
//	archiver.go  continuous backup
//	logs.go      copying the log
//	idle.go      recording that the cluster wrote nothing
//	fulls.go     taking snapshots, and one-off backups
//	monitor.go   scheduling snapshots and checking that the archive stays restorable
//	verify.go    verification
//	expire.go    retention, also while the target is full
//	report.go    Prometheus metrics
//	keys.go      encryption with age
//	plaintext.go keeping unencrypted data out of an encrypted target
//
// # Tests
//
// TestRestoreToALogIndexMatchesALiveSnapshotByteForByte compares restores with snapshots of a real cluster
// under mixed load. Most other tests run in virtual time against a fake cluster and target that inject faults.
package backup
