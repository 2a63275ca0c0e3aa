package store

import (
	"strings"

	"trivet/internal/queuekey"
	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/levels"
)

// A queue consists of ordinary keys, which package queuekey defines. This file derives the ready jobs and the
// statistics from those keys, whoever writes them. Nothing derived is in snapshots or the state hash.

const queuePrefix = queuekey.Prefix

// maxQueueNameBytes and maxJobIDBytes keep all keys of a job within MaxKeyBytes.
const (
	maxQueueNameBytes = queuekey.MaxNameBytes
	maxJobIDBytes     = queuekey.MaxIDBytes
)

// jobPart names one of a job's keys.
type jobPart = queuekey.Part

const (
	partData     = queuekey.Data
	partJob      = queuekey.Job
	partTaken    = queuekey.Taken
	partTries    = queuekey.Tries
	partDelayed  = queuekey.Delayed
	partDead     = queuekey.Dead
	partGroup    = queuekey.Group
	partError    = queuekey.Error
	partUnique   = queuekey.Unique
	partSettings = queuekey.Settings
	jobParts     = queuekey.NumParts
)

// job names a job.
type job struct{ queue, id string }

func (j job) appendKey(b []byte, part jobPart) []byte { return queuekey.Append(b, j.queue, part, j.id) }

// parseJobKey splits a key into its job and part. ok is false if it is not the key of a job or of a queue's
// setting.
func parseJobKey(key string) (j job, part jobPart, ok bool) {
	j.queue, part, j.id, ok = queuekey.Parse(key)
	return j, part, ok
}

// queue is the derived state of a queue that has keys.
type queue struct {
	// ready holds the jobs that have data/ and jobs/ keys, but no taken/ key.
	ready  readyJobs
	groups jobGroups
	unique uniqueJobs
	// dead indexes the dead letters by the retention with which their dead/ID was written.
	dead        jobsByRetention
	retentionMS uint64
	paused      bool
	// keys counts the live keys of each part.
	keys [jobParts]int
}

// available returns how many jobs a receive could choose from.
func (q *queue) available(op *trivetpb.ReceiveOp) int {
	if q.paused || op.Ordered && q.keys[partTaken]+q.keys[partDelayed] > 0 {
		return 0
	}
	return q.ready.lenFor(op)
}

// partsOfAJob returns the number of parts that a job can have at the state's level. They are the lowest values
// of jobPart.
func (st *state) partsOfAJob() jobPart {
	switch {
	case st.Settings.Level < levels.Groups:
		return partGroup
	case st.Settings.Level < levels.QueueControl:
		return partUnique
	}
	return partSettings
}

// tracks reports whether keys of the part belong to a queue at the state's level.
func (st *state) tracks(part jobPart) bool {
	return part < partUnique || st.Settings.Level >= levels.QueueControl
}

// jobChain returns the chain of a job's key, or nil.
func (st *state) jobChain(j job, part jobPart) *keyindex.Chain {
	st.queues.jobKey = j.appendKey(st.queues.jobKey[:0], part)
	return st.keys.find(cast.String(st.queues.jobKey))
}

func (st *state) hasPart(j job, part jobPart) bool { return st.jobChain(j, part).Newest().Live() }

func (st *state) partValue(j job, part jobPart) []byte {
	return valueIn(st.jobChain(j, part).Newest())
}

func valueIn(v *keyindex.Version) []byte {
	if v.Live() {
		return v.Bytes()
	}
	return nil
}

// trackJobKey updates a queue after a job's key was created (+1), overwritten (0) or deleted (-1). It returns
// the job's previous group membership. The strings in j are retained, so they must be substrings of a chain's
// key.
func (st *state) trackJobKey(j job, part jobPart, change int) (was groupMember) {
	st.totals.retries.count(j, part, change)
	q, ok := btrees.Of(&st.queues.byName).Get(j.queue)
	if !ok {
		q = new(queue)
		btrees.Of(&st.queues.byName).Set(j.queue, q)
	}
	if q.keys[part] += change; q.keys == [jobParts]int{} {
		btrees.Of(&st.queues.byName).Delete(j.queue)
		st.queues.retaining.Remove(j.queue)
		return was
	}
	if part == partDead || part == partSettings {
		if st.trackRetention(q, j, part); part == partSettings {
			return was
		}
	}
	has := func(part jobPart) bool { return q.keys[part] > 0 && st.hasPart(j, part) }
	if part <= partTries || part == partError {
		q.ready.remove(j.id)
		if v := st.jobChain(j, partJob).Newest(); v.Live() && !has(partTaken) && has(partData) {
			st.trackReady(q, j, v.Mod)
		}
	}
	if q.keys[partUnique] > 0 || part == partUnique {
		st.trackUnique(q, j, has)
	}
	if q.keys[partGroup] == 0 && part != partGroup {
		return was
	}
	var now groupMember
	v := st.jobChain(j, partGroup).Newest()
	if group := nameIn(v); len(group) > 0 && (has(partData) || st.holdsAfterDeletion(j)) {
		holds := queuekey.HoldsGroup(has)
		if holds || !has(partDelayed) && !has(partDead) {
			now = groupMember{group: cast.String(group), id: j.id, blocked: !holds}
			if !holds {
				now.place, _ = st.placeOf(j)
				now.since = v.Mod
			}
		}
	}
	return q.groups.replace(j.id, now)
}

func (st *state) trackReady(q *queue, j job, revision uint64) {
	var tries uint64
	if q.keys[partTries] > 0 {
		tries = st.deliveries(j)
	}
	switch {
	case tries == 0:
		q.ready.addFresh(j.id, revision)
	case !st.timedOut(j):
		q.ready.addRetry(j.id, revision, retryFailed)
	case tries == 1:
		q.ready.addRetry(j.id, revision, retryFirstTimedOut)
	default:
		q.ready.addRetry(j.id, revision, retrySuspect)
	}
}

// jobKeyChanged must be called for each key that a command changes. For a job's key, it calls trackJobKey, and
// records what settleJobs has to examine.
func (a *applier) jobKeyChanged(c *keyindex.Chain, change int) {
	j, part, ok := parseJobKey(c.Key())
	if !ok || !a.tracks(part) {
		return
	}
	was := a.trackJobKey(j, part, change)
	if n := len(a.queues.changed); n == 0 || a.queues.changed[n-1] != j.queue {
		a.queues.changed = append(a.queues.changed, j.queue)
	}
	if a.Settings.Level < levels.Groups {
		return
	}
	if was.holds() {
		a.queues.unsettled.groups = append(a.queues.unsettled.groups, groupName{j.queue, was.group})
	}
	lost := change < 0 && (part == partData || part.IsTimer())
	if a.Settings.Level >= levels.QueueControl {
		lost = lost || change < 0 && part == partJob || was.blocked && part == partGroup && was.group != cast.String(a.groupOf(j))
	}
	if lost {
		a.queues.unsettled.deletions = append(a.queues.unsettled.deletions, jobDeletion{j, part, a.expiring})
	}
}

// scanJobKeys visits the live keys of all queues.
func (st *state) scanJobKeys(visit func(job, jobPart)) {
	st.keys.ascend(queuePrefix, func(c *keyindex.Chain) bool {
		if j, part, ok := parseJobKey(c.Key()); ok && st.tracks(part) && c.Newest().Live() {
			visit(j, part)
		}
		return strings.HasPrefix(c.Key(), queuePrefix)
	})
}

// loadQueues derives the queues of a state that was read from a snapshot.
func (st *state) loadQueues() {
	st.scanJobKeys(func(j job, part jobPart) { st.trackJobKey(j, part, +1) })
}

// upgradeQueues derives the queue state that levels.QueueControl adds, when the level is raised to it. It runs
// within a single entry and must be fast, so it skips the jobs that the new level does not affect.
func (st *state) upgradeQueues() {
	st.scanJobKeys(func(j job, part jobPart) {
		if part >= partUnique {
			st.trackJobKey(j, part, +1)
		} else if part == partGroup {
			if _, moved := st.placeOf(j); moved {
				st.trackJobKey(j, part, 0)
			}
		}
	})
	btrees.Of(&st.queues.byName).Scan(func(name string, q *queue) bool {
		st.trackRetaining(name, q)
		return true
	})
}

// CheckQueueName returns nil if name is a valid queue name.
func CheckQueueName(name []byte) *trivetpb.Problem {
	if len(name) == 0 || len(name) > maxQueueNameBytes || strings.Contains(cast.String(name), "/") {
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "a queue name must have 1 to %d bytes and no slash", maxQueueNameBytes)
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
	// BlockedSinceMS is the Unix time since which the longest-blocked job has been blocked, and BlockedGroup is
	// its group. They are unset if no job is blocked, and below levels.QueueControl.
	BlockedSinceMS uint64
	BlockedGroup   string
	Paused         bool
	// RetentionMS is how long dead letters are kept; 0 for no limit.
	RetentionMS uint64
}

func (st *state) queueInfo(name string, q *queue) QueueInfo {
	info := QueueInfo{
		Name: name, Ready: uint64(q.ready.len()), InFlight: uint64(q.keys[partTaken]), Delayed: uint64(q.keys[partDelayed]),
		Dead: uint64(q.keys[partDead]), Blocked: uint64(q.groups.blocked.len()), Paused: q.paused, RetentionMS: q.retentionMS,
	}
	if oldest, ok := q.ready.byRevision.min(); ok {
		info.ReadySinceMS = st.queues.readyTimes.at(oldest.rank)
	}
	if oldest, ok := q.groups.blocked.min(); ok && st.Settings.Level >= levels.QueueControl {
		member, _ := btrees.Of(&q.groups.byID).Get(oldest.id)
		info.BlockedSinceMS, info.BlockedGroup = st.queues.readyTimes.at(oldest.rank), member.group
	}
	return info
}

// Queue returns a queue's statistics and the current revision. A queue that was never used is empty.
func (s *Store) Queue(name string) (info QueueInfo, revision uint64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if q, ok := btrees.Of(&s.state.queues.byName).Get(name); ok {
		return s.state.queueInfo(name, q), s.state.revision
	}
	return QueueInfo{Name: name}, s.state.revision
}

// Queues returns up to limit queues in byte order after the given name, and whether there are more. It lists
// the queues that have any keys, even if only settings. It holds the read lock, so limit should be moderate.
func (s *Store) Queues(after string, limit int) (infos []QueueInfo, more bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	btrees.Of(&s.state.queues.byName).Ascend(after+"\x00", func(name string, q *queue) bool {
		if more = len(infos) >= limit; !more {
			infos = append(infos, s.state.queueInfo(name, q))
		}
		return !more
	})
	return infos, more
}
