package store

import (
	"cmp"
	"fmt"
	"strings"

	"trivet/internal/queuekey"
	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/levels"
)

// At most one job of a group, its holder, is ready, in flight or waiting for a retry. The group's other jobs
// are blocked: they have data/ID and group/ID, but no jobs/ID, so even released workers that claim jobs by key
// do not see them. Dead jobs, and jobs that were enqueued with a delay that has not ended, are not members of
// their group.

// maxGroupBytes is the longest name of a group, and the longest unique key.
const maxGroupBytes = 256

// jobGroups holds the members of a queue's groups. The zero value is empty.
type jobGroups struct {
	byID btrees.Map[string, groupMember]
	// lines is sorted by group, with the holder first and then by place and ID.
	lines *btrees.Items[groupMember]
	// blocked holds the blocked jobs of all groups, sorted by groupMember.since.
	blocked rankedJobs
}

type groupMember struct {
	group, id string
	blocked   bool
	// place sorts the blocked jobs of a group; see placeOf. since is the revision of a blocked job's group/ID.
	place string
	since uint64
}

func (m groupMember) holds() bool { return m.group != "" && !m.blocked }

func (m groupMember) less(n groupMember) bool {
	switch {
	case m.group != n.group:
		return m.group < n.group
	case m.blocked != n.blocked:
		return n.blocked
	case m.place != n.place:
		return m.place < n.place
	}
	return m.id < n.id
}

// replace sets the job's group membership to now, and returns the previous membership. The zero groupMember
// means that the job is in no group. replace copies the name of the group.
func (g *jobGroups) replace(id string, now groupMember) (was groupMember) {
	was, ok := btrees.Of(&g.byID).Get(id)
	if was == now {
		return was
	}
	if ok {
		btrees.OfItems(g.lines).Delete(was)
	}
	if was.blocked {
		g.blocked.remove(was.since, id)
	}
	switch now.group {
	case "":
		btrees.Of(&g.byID).Delete(id)
		return was
	case was.group:
		now.group = was.group
	default:
		now.group = strings.Clone(now.group)
	}
	if g.lines == nil {
		g.lines = btrees.NewItems(groupMember.less)
	}
	btrees.Of(&g.byID).Set(id, now)
	btrees.OfItems(g.lines).Set(now)
	if now.blocked {
		g.blocked.add(now.since, id)
	}
	return was
}

// successor returns the ID of a group's first blocked job, or "" if there is none or the group is held.
func (g *jobGroups) successor(group string) (id string) {
	if g.blocked.len() > 0 {
		btrees.OfItems(g.lines).Ascend(groupMember{group: group}, func(m groupMember) bool {
			if m.group == group && m.blocked {
				id = m.id
			}
			return false
		})
	}
	return id
}

// placeOf returns the sort key of a grouped job among the blocked jobs of its group, and whether that key
// differs from the job's ID. Below levels.QueueControl it never does.
//
// Jobs are sorted by the revision of group/ID, which is written at the enqueue, and again when a scheduled job
// is due. A generated ID begins with the revision of the enqueue, so it serves as the sort key until group/ID
// is rewritten. Jobs that were copied key by key have arbitrary revisions, so they come first, in the order of
// their IDs.
func (st *state) placeOf(j job) (place string, moved bool) {
	if st.Settings.Level < levels.QueueControl {
		return j.id, false
	}
	group, data := st.jobChain(j, partGroup).Newest(), st.jobChain(j, partData).Newest()
	switch enqueued := queuekey.RevisionIn(j.id); {
	case enqueued == 0:
	case !data.Live() || data.Create() != enqueued || group.Create() != enqueued:
		return "", true
	case group.Mod == enqueued:
		return j.id, false
	}
	return fmt.Sprintf("%016x", group.Mod), true
}

// groupOf returns the name of a job's group, which is empty if it has none.
func (st *state) groupOf(j job) []byte { return nameIn(st.jobChain(j, partGroup).Newest()) }

// nameIn returns the name in a version of group/ID or unique/ID, or nil if the key does not exist or the name
// exceeds maxGroupBytes.
func nameIn(v *keyindex.Version) []byte {
	if v.Live() && v.ValueLen() <= maxGroupBytes {
		return v.Bytes()
	}
	return nil
}

// joinGroup schedules the job's group for settleJobs, which makes the group's next job ready unless the group
// is held. It returns false if the job has no group, and below levels.Groups.
func (a *applier) joinGroup(j job) bool {
	group := a.groupOf(j)
	if len(group) == 0 || a.Settings.Level < levels.Groups {
		return false
	}
	a.queues.unsettled.groups = append(a.queues.unsettled.groups, groupName{j.queue, string(group)})
	return true
}

// makeReady makes a job ready, unless its group blocks it.
func (a *applier) makeReady(j job) *trivetpb.Problem {
	if a.joinGroup(j) {
		return nil
	}
	return a.setPart(j, partJob, nil, 0)
}

// requeueInGroup puts a scheduled job that has become due behind the present members of its group.
func (a *applier) requeueInGroup(j job) {
	if v := a.jobChain(j, partGroup).Newest(); v.Live() && a.Settings.Level >= levels.QueueControl {
		_ = a.setPart(j, partGroup, v.Bytes(), v.Lease()) // fails only if the command has already written the key, which has the same effect
	}
}

// holdsAfterDeletion reports whether a job was deleted in flight and still holds its group.
func (st *state) holdsAfterDeletion(j job) bool {
	return st.Settings.Level >= levels.QueueControl && queuekey.DeletedInFlight(cast.String(st.partValue(j, partTaken)))
}

// holdsFor reports whether a deleted job holds its group for the worker with this receipt.
func (st *state) holdsFor(j job, receipt []byte) bool {
	return st.holdsAfterDeletion(j) && string(st.partValue(j, partTaken)) == queuekey.DeletedReceipt+string(receipt)
}

// releaseOnAck is called after an operation has failed with JOB_LOST. If that was the ack of a deleted job, the
// worker has finished, so it releases the job's group, and reports that. From levels.CleanRefusals, the ack then
// succeeds. op is nil for a transaction, which must not commit its other writes for a deleted job.
func (a *applier) releaseOnAck(op *trivetpb.JobOp) bool {
	if op == nil || op.Action != trivetpb.JobOp_ACK || a.Settings.Level < levels.JobEnds {
		return false
	}
	j := job{cast.String(op.Queue), cast.String(op.Id)}
	return a.holdsFor(j, op.Receipt) && a.deleteParts(j, partTaken) == nil
}

// holdGroup makes a grouped job that is deleted in flight keep holding its group, and reports whether it does.
// It replaces the receipt and its lease, so that the worker learns that the job is lost.
func (a *applier) holdGroup(j job) bool {
	taken := a.jobChain(j, partTaken).Newest()
	switch {
	case !taken.Live() || len(a.groupOf(j)) == 0:
		return false
	case a.holdsAfterDeletion(j):
		return true
	case taken.Mod > a.revision:
		return false
	}
	l, _ := a.leases.get(taken.Lease())
	hold := a.grantPerKeyLease(lease{ttlMS: cmp.Or(l.ttlMS, defaultVisibilityMS), urgent: true})
	return a.setPart(j, partTaken, append([]byte(queuekey.DeletedReceipt), taken.Bytes()...), hold) == nil
}

// groupsIn returns what in the operation needs levels.Groups; "" if nothing does.
func groupsIn(op *trivetpb.Op) string {
	switch {
	case len(op.GetEnqueue().GetGroup()) > 0:
		return "job groups"
	case hasOutcome(op.GetJob()):
		return "a nack with error, dead or refund"
	}
	return inBranches(op, groupsIn)
}
