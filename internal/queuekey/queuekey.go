package queuekey

import (
	"fmt"
	"strconv"
	"strings"
)

// Prefix begins the keys of all queues.
const Prefix = "queues/"

// MaxNameBytes and MaxIDBytes limit the name of a queue and the ID of a job.
const (
	MaxNameBytes = 1024
	MaxIDBytes   = 1024
)

// Part names one of a job's keys.
type Part uint8

// The parts, in the order in which feature levels added them.
const (
	Data Part = iota
	Job
	Taken
	Tries
	Delayed
	Dead
	Group
	Error
	Unique
	// Settings belongs to no job. The name of a setting takes the place of the ID.
	Settings
	NumParts
)

var partNames = [NumParts]string{"data", "jobs", "taken", "tries", "delayed", "dead", "group", "error", "unique", "settings"}

// QueuePrefix returns the prefix of all keys of a queue.
func QueuePrefix(queue string) string { return Prefix + queue + "/" }

// Key returns a key of a job. With an empty ID, it returns the prefix of that part of all jobs.
func Key(queue string, part Part, id string) string { return string(Append(nil, queue, part, id)) }

// Append appends the result of [Key] to b.
func Append(b []byte, queue string, part Part, id string) []byte {
	b = append(append(append(b, Prefix...), queue...), '/')
	return append(append(append(b, partNames[part]...), '/'), id...)
}

// Parse is the inverse of [Key]. ok is false if key belongs neither to a job nor to the settings of a queue.
func Parse(key string) (queue string, part Part, id string, ok bool) {
	rest, ok := strings.CutPrefix(key, Prefix)
	if !ok {
		return "", 0, "", false
	}
	queue, rest, _ = strings.Cut(rest, "/")
	name, id, _ := strings.Cut(rest, "/")
	for part < NumParts && partNames[part] != name {
		part++
	}
	return queue, part, id, part < NumParts && queue != "" && len(queue) <= MaxNameBytes && id != "" && len(id) <= MaxIDBytes
}

// NewID returns the ID of a job that is enqueued at a revision. IDs sort in commit order.
func NewID(revision, sequence uint64) string { return fmt.Sprintf("%016x-%016x", revision, sequence) }

// RevisionIn returns the revision in a result of [NewID], or 0 for any other ID.
func RevisionIn(id string) uint64 {
	text, sequence, _ := strings.Cut(id, "-")
	if revision, err := strconv.ParseUint(text, 16, 64); err == nil && len(text) == 16 && len(sequence) == 16 {
		return revision
	}
	return 0
}

// IsTimer reports whether the expiry of the part's key changes the state of its job.
func (p Part) IsTimer() bool { return p == Taken || p == Delayed || p == Dead }

// IsState reports whether the part's key gives its job a state.
func (p Part) IsState() bool { return p == Job || p.IsTimer() }

// HasState reports whether a job with these parts is ready, in flight, delayed or dead. A grouped job without a
// state is blocked by its group.
func HasState(has func(Part) bool) bool {
	for part := range NumParts {
		if part.IsState() && has(part) {
			return true
		}
	}
	return false
}

// HoldsGroup reports whether a grouped job with these parts blocks the other jobs of its group: it is ready, in
// flight or waiting for a retry.
func HoldsGroup(has func(Part) bool) bool {
	return has(Job) || has(Taken) || has(Delayed) && has(Tries)
}

// Canceled reports whether a job with these parts is in flight, and is to be deleted when its attempt ends.
func Canceled(has func(Part) bool) bool { return !has(Job) && has(Taken) && has(Data) }

// DeletedReceipt is prepended to the receipt of a grouped job that was deleted in flight. Such a job has only
// taken/ID and group/ID, and holds its group until its worker, which may still run it, responds or times out.
// A payload that is written meanwhile is deleted at that moment, unless the job has another state.
const DeletedReceipt = "deleted:"

// DeletedInFlight reports whether the value of taken/ID begins with [DeletedReceipt].
func DeletedInFlight(receipt string) bool { return strings.HasPrefix(receipt, DeletedReceipt) }
