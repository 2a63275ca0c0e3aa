package store

import (
	"slices"

	"trivet/internal/queuekey"
	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/keyindex"
)

// JobState is the state of a job, as the HTTP API names it.
type JobState string

// The states of a job.
const (
	JobReady    JobState = "ready"
	JobInFlight JobState = "in_flight"
	JobDelayed  JobState = "delayed"
	JobBlocked  JobState = "blocked"
	JobDead     JobState = "dead"
)

// JobStates lists all states.
var JobStates = []JobState{JobReady, JobInFlight, JobDelayed, JobBlocked, JobDead}

// JobInfo describes a job. Its slices must not be modified.
type JobInfo struct {
	ID                          string
	State                       JobState
	Value, Group, Unique, Error []byte
	Attempts                    uint64
	// Lease is the visibility timeout, delay or retention that ends the state. Its ID is 0 if there is none.
	Lease LeaseInfo
}

// statesOfParts is in order of precedence, which matters if a client has written the keys of several states.
var statesOfParts = [...]struct {
	part  jobPart
	state JobState
}{{partTaken, JobInFlight}, {partJob, JobReady}, {partDelayed, JobDelayed}, {partDead, JobDead}}

// hasState reports whether a job has one of the keys of statesOfParts. A blocked job has none.
func (st *state) hasState(j job) bool {
	return queuekey.HasState(func(part jobPart) bool { return st.hasPart(j, part) })
}

// Job returns a job and the current revision. ok is false if the queue has no such job.
func (s *Store) Job(queue, id string) (info JobInfo, revision uint64, ok bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	st := s.state
	var keys [jobParts]*keyindex.Version
	for part := range st.partsOfAJob() { // not with jobChain, which uses the writer's scratch space
		keys[part] = st.keys.find(string(job{queue, id}.appendKey(nil, part))).Newest()
	}
	info = JobInfo{
		ID: id, Value: valueIn(keys[partData]), Group: nameIn(keys[partGroup]), Unique: nameIn(keys[partUnique]), Error: valueIn(keys[partError]),
		Attempts: countIn(keys[partTries]),
	}
	info.Error = info.Error[:min(len(info.Error), MaxJobErrorBytes)]
	if len(info.Group) > 0 {
		info.State = JobBlocked
	}
	for _, of := range statesOfParts {
		if v := keys[of.part]; v.Live() {
			info.State = of.state
			if l, ok := st.leases.get(v.Lease()); ok {
				info.Lease = st.leaseInfo(v.Lease(), l)
			}
			break
		}
	}
	return info, st.revision, info.State != "" && keys[partData].Live()
}

// JobIDs returns up to limit IDs of the jobs in a state, in byte order after the given ID. A job that has the
// keys of several states can be listed under more than one; Job returns its actual state. JobIDs may hold the
// read lock, so limit should be moderate.
func (s *Store) JobIDs(queue string, state JobState, after string, limit int) (ids []string, _ error) {
	from := after + "\x00"
	for _, of := range statesOfParts {
		if of.state == state && state != JobReady {
			return s.idsOfPart(job{queue, from}, of.part, limit)
		}
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	switch q, ok := btrees.Of(&s.state.queues.byName).Get(queue); {
	case !ok:
	case state == JobReady:
		ids = append(firstIDs(&q.ready.fresh, from, limit, nil), firstIDs(&q.ready.retried, from, limit, nil)...)
		slices.Sort(ids)
	case q.groups.blocked.len() > 0:
		ids = firstIDs(&q.groups.byID, from, limit, groupMember.holds)
	}
	return ids[:min(len(ids), limit)], nil
}

// idsOfPart returns up to limit IDs of the jobs that have a key for the given part, starting at from.id.
func (s *Store) idsOfPart(from job, part jobPart, limit int) (ids []string, _ error) {
	v, err := s.View(0)
	if err != nil {
		return nil, err
	}
	defer v.Close()
	end := job{queue: from.queue}.appendKey(nil, part)
	end[len(end)-1]++
	for it := range v.Range(&trivetpb.KeyRange{Start: from.appendKey(nil, part), End: end}, RangeOptions{}) {
		if j, _, ok := parseJobKey(string(it.Key)); ok {
			if ids = append(ids, j.id); len(ids) >= limit {
				break
			}
		}
	}
	return ids, nil
}

// firstIDs returns up to limit keys of m, starting at the given key. skip may be nil.
func firstIDs[V any](m *btrees.Map[string, V], from string, limit int, skip func(V) bool) (ids []string) {
	btrees.Of(m).Ascend(from, func(id string, v V) bool {
		if skip == nil || !skip(v) {
			ids = append(ids, id)
		}
		return len(ids) < limit
	})
	return ids
}
