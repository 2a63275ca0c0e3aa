// Package differential sends the same requests to a real etcd and to Trivet, and holds
// their answers against each other. Everything must be equal: fields, revisions, the
// order of events, codes and texts of errors. Only what a cluster chooses for itself is
// not compared: ids, terms, sizes. What differs on purpose is in the table Differences.
//
// A test sends sequences of steps. Each begins on an empty store at a revision that both
// have in common, which requests and answers count from, so any sequence can be sent
// again and reads as on a new cluster. That is how a sequence that shows a difference is
// made shorter (shrink.go).
//
// Read step.go first, then target.go, answer.go and generate.go.
package differential
