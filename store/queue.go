package store

import (
	"strings"

	"trivet/store/internal/keyindex"
	"trivet/trivetpb"
)

// A queue consists of ordinary keys, which released Go clients also write directly:
//
//	queues/NAME/data/ID     the payload
//	queues/NAME/jobs/ID     the job is ready or in flight
//	queues/NAME/taken/ID    the receipt; its TTL is the visibility timeout
//	queues/NAME/tries/ID    the number of deliveries
//	queues/NAME/delayed/ID  replaces jobs/ID until its TTL expires
//	queues/NAME/dead/ID     replaces jobs/ID after the last attempt
//
// This file derives the ready jobs and the statistics from those keys, whoever writes them. Nothing
// derived is in snapshots or the state hash.

const queuePrefix = "queues/"

// MaxQueueNameBytes and MaxJobIDBytes keep all keys of a job within MaxKeyBytes.
const (
	MaxQueueNameBytes = 1024
	MaxJobIDBytes     = 1024
)

// jobPart names one of a job's keys.
type jobPart uint8

const (
	partData jobPart = iota
	partJob
	partTaken
	partTries
	partDelayed
	partDead
	jobParts
)

var partNames = [jobParts]string{"data", "jobs", "taken", "tries", "delayed", "dead"}

// job names a job.
type job struct{ queue, id string }

func (j job) appendKey(b []byte, part jobPart) []byte {
	b = append(append(append(b, queuePrefix...), j.queue...), '/')
	return append(append(append(b, partNames[part]...), '/'), j.id...)
}

// parseJobKey reports whether key belongs to a job.
func parseJobKey(key string) (j job, part jobPart, ok bool) {
	rest, ok := strings.CutPrefix(key, queuePrefix)
	if !ok {
		return j, 0, false
	}
	var name string
	j.queue, rest, _ = strings.Cut(rest, "/")
	name, j.id, _ = strings.Cut(rest, "/")
	for part < jobParts && partNames[part] != name {
		part++
	}
	return j, part, part < jobParts && j.queue != "" && len(j.queue) <= MaxQueueNameBytes && j.id != "" && len(j.id) <= MaxJobIDBytes
}

// queue is the derived state of a queue that has keys.
type queue struct {
	// ready holds the IDs of the jobs that have data/ and jobs/ keys, but no taken/ key.
	ready keySet
	// keys counts the live keys of each part.
	keys [jobParts]int
}

// blocked reports whether an ordered receive has to wait.
func (q *queue) blocked() bool { return q.keys[partTaken]+q.keys[partDelayed] > 0 }

// jobChain returns the chain of a job's key, or nil.
func (st *state) jobChain(j job, part jobPart) *keyindex.Chain {
	st.jobKey = j.appendKey(st.jobKey[:0], part)
	return st.table.Find(keyString(st.jobKey))
}

func (st *state) hasPart(j job, part jobPart) bool { return st.jobChain(j, part).Newest().Live() }

// trackJobKey updates a queue after key was created (+1) or deleted (-1). It returns the queue's name,
// or "" if the key belongs to no job. key must be a chain's, because a part of it is retained.
func (st *state) trackJobKey(key string, change int) string {
	j, part, ok := parseJobKey(key)
	if !ok {
		return ""
	}
	st.totals.retries.count(j, part, change)
	q, ok := st.queues.Get(j.queue)
	if !ok {
		q = new(queue)
		st.queues.Set(j.queue, q)
	}
	if q.keys[part] += change; q.keys == [jobParts]int{} {
		st.queues.Delete(j.queue)
	} else if part <= partTaken {
		if st.hasPart(j, partJob) && !st.hasPart(j, partTaken) && st.hasPart(j, partData) {
			q.ready.Set(j.id, struct{}{})
		} else {
			q.ready.Delete(j.id)
		}
	}
	return j.queue
}

// jobKeyChanged is trackJobKey during a command.
func (a *applier) jobKeyChanged(c *keyindex.Chain, change int) {
	name := a.trackJobKey(c.Key(), change)
	if n := len(a.changedQueues); name != "" && (n == 0 || a.changedQueues[n-1] != name) {
		a.changedQueues = append(a.changedQueues, name)
	}
}

// loadQueues derives the queues of a state that was read from a snapshot.
func (st *state) loadQueues() {
	st.tree.Ascend(queuePrefix, func(c *keyindex.Chain) bool {
		if c.Newest().Live() {
			st.trackJobKey(c.Key(), +1)
		}
		return strings.HasPrefix(c.Key(), queuePrefix)
	})
}

// CheckQueueName returns nil if name is a valid queue name.
func CheckQueueName(name []byte) *trivetpb.Problem {
	if len(name) == 0 || len(name) > MaxQueueNameBytes || strings.Contains(keyString(name), "/") {
		return problemf(trivetpb.Code_BAD_REQUEST, "a queue name must have 1 to %d bytes and no slash", MaxQueueNameBytes)
	}
	return nil
}

// QueueInfo counts a queue's jobs by state.
type QueueInfo struct {
	Name                           string
	Ready, InFlight, Delayed, Dead uint64
}

func (q *queue) info(name string) QueueInfo {
	return QueueInfo{name, uint64(q.ready.Len()), uint64(q.keys[partTaken]), uint64(q.keys[partDelayed]), uint64(q.keys[partDead])}
}

// Queue returns a queue's statistics and the current revision. A queue that was never used is empty.
func (s *Store) Queue(name string) (info QueueInfo, revision uint64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if q, ok := s.state.queues.Get(name); ok {
		return q.info(name), s.state.revision
	}
	return QueueInfo{Name: name}, s.state.revision
}

// Queues returns up to limit nonempty queues in byte order after the given name, and whether there are
// more. It holds the read lock, so limit should be moderate.
func (s *Store) Queues(after string, limit int) (infos []QueueInfo, more bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	s.state.queues.Ascend(after+"\x00", func(name string, q *queue) bool {
		if more = len(infos) >= limit; !more {
			infos = append(infos, q.info(name))
		}
		return !more
	})
	return infos, more
}
