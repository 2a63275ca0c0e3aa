// Package history records the requests, responses and faults of a run.
//
// A Recorder is safe for concurrent use. It appends each event to record.jsonl and keeps Calls in
// memory for the checkers. Events have Jepsen's fields plus the member and the workload. EDN
// converts the file for Jepsen's tools.
//
// Times are nanoseconds since the start of the run on one monotonic clock, so all clients must run
// on one machine.
package history
