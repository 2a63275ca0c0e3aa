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
//	queues/NAME/group/ID    the name of the job's group, from LevelGroups
//	queues/NAME/error/ID    why the last attempt failed, from LevelGroups
//
// This file derives the ready jobs and the statistics from those keys, whoever writes them. Nothing
// derived is in snapshots or the state hash, or depends on the level.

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
	partGroup
	partError
	jobParts
)

var partNames = [jobParts]string{"data", "jobs", "taken", "tries", "delayed", "dead", "group", "error"}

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
	// ready holds the jobs that have data/ and jobs/ keys, but no taken/ key.
	ready  readyJobs
	groups jobGroups
	// keys counts the live keys of each part.
	keys [jobParts]int
}

// busy reports whether an ordered receive has to wait.
func (q *queue) busy() bool { return q.keys[partTaken]+q.keys[partDelayed] > 0 }

// jobChain returns the chain of a job's key, or nil.
func (st *state) jobChain(j job, part jobPart) *keyindex.Chain {
	st.jobKey = j.appendKey(st.jobKey[:0], part)
	return st.table.Find(keyString(st.jobKey))
}

func (st *state) hasPart(j job, part jobPart) bool { return st.jobChain(j, part).Newest().Live() }

// trackJobKey updates a queue after a job's key was created (+1), overwritten (0) or deleted (-1). It
// returns the group that the job was in before. j must be cut from a chain's key, because it is retained.
func (st *state) trackJobKey(j job, part jobPart, change int) (was groupMember) {
	st.totals.retries.count(j, part, change)
	q, ok := st.queues.Get(j.queue)
	if !ok {
		q = new(queue)
		st.queues.Set(j.queue, q)
	}
	if q.keys[part] += change; q.keys == [jobParts]int{} {
		st.queues.Delete(j.queue)
		return was
	}
	has := func(part jobPart) bool { return q.keys[part] > 0 && st.hasPart(j, part) }
	if part <= partTries {
		q.ready.remove(j.id)
		if v := st.jobChain(j, partJob).Newest(); v.Live() && !has(partTaken) && has(partData) {
			q.ready.add(j.id, v.Mod, q.keys[partTries] > 0 && st.deliveries(j) > 0)
		}
	}
	was = q.groups.remove(j.id)
	if has(partGroup) && has(partData) {
		holds := has(partJob) || has(partTaken) || has(partDelayed) && has(partTries)
		if group := st.groupOf(j); len(group) > 0 && (holds || !has(partDelayed) && !has(partDead)) {
			q.groups.add(groupMember{string(group), j.id, !holds})
		}
	}
	return was
}

// jobKeyChanged is trackJobKey during a command, for any key.
func (a *applier) jobKeyChanged(c *keyindex.Chain, change int) {
	j, part, ok := parseJobKey(c.Key())
	if !ok {
		return
	}
	was := a.trackJobKey(j, part, change)
	if n := len(a.changedQueues); n == 0 || a.changedQueues[n-1] != j.queue {
		a.changedQueues = append(a.changedQueues, j.queue)
	}
	if a.settings.Level < LevelGroups {
		return
	}
	if was.holds() {
		a.unsettled.groups = append(a.unsettled.groups, groupName{j.queue, was.group})
	}
	if change < 0 && (part == partData || part == partTaken || part == partDelayed || part == partDead) {
		a.unsettled.deletions = append(a.unsettled.deletions, jobDeletion{j, part, a.expiring})
	}
}

// loadQueues derives the queues of a state that was read from a snapshot.
func (st *state) loadQueues() {
	st.tree.Ascend(queuePrefix, func(c *keyindex.Chain) bool {
		if j, part, ok := parseJobKey(c.Key()); ok && c.Newest().Live() {
			st.trackJobKey(j, part, +1)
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
	// Blocked counts the jobs that wait for an earlier one of their group.
	Blocked uint64
	// ReadySinceMS is the Unix time at which the oldest ready job became ready, or 0 if there is none
	// or it is unknown.
	ReadySinceMS uint64
}

func (st *state) queueInfo(name string, q *queue) QueueInfo {
	info := QueueInfo{
		Name: name, Ready: uint64(q.ready.len()), InFlight: uint64(q.keys[partTaken]), Delayed: uint64(q.keys[partDelayed]),
		Dead: uint64(q.keys[partDead]), Blocked: uint64(q.groups.blocked),
	}
	if oldest, ok := q.ready.oldest(); ok {
		info.ReadySinceMS = st.readyTimes.at(oldest.revision)
	}
	return info
}

// Queue returns a queue's statistics and the current revision. A queue that was never used is empty.
func (s *Store) Queue(name string) (info QueueInfo, revision uint64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if q, ok := s.state.queues.Get(name); ok {
		return s.state.queueInfo(name, q), s.state.revision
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
			infos = append(infos, s.state.queueInfo(name, q))
		}
		return !more
	})
	return infos, more
}
