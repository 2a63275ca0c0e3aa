package store

import (
	"github.com/tidwall/btree"

	"trivet/trivetpb"
)

// One job holds each group: it is ready, in flight or waiting for a retry. The others are blocked: they
// have only data/ID and group/ID. Without jobs/ID they are invisible even to released workers that claim
// jobs by key. Dead jobs, and those still in the delay of their enqueue, are not members.

// LevelGroups is the first level with job groups, fair retries and the outcomes of a nack.
const LevelGroups = 8

// MaxGroupBytes is the longest name of a group.
const MaxGroupBytes = 256

// jobGroups holds the members of a queue's groups. The zero value is empty.
type jobGroups struct {
	byID btree.Map[string, groupMember]
	// lines is sorted by group, with the holder first and then by ID.
	lines   *btree.BTreeG[groupMember]
	blocked int
}

type groupMember struct {
	group, id string
	blocked   bool
}

func (m groupMember) holds() bool { return m.group != "" && !m.blocked }

func (m groupMember) less(n groupMember) bool {
	switch {
	case m.group != n.group:
		return m.group < n.group
	case m.blocked != n.blocked:
		return n.blocked
	}
	return m.id < n.id
}

func (g *jobGroups) add(m groupMember) {
	if g.lines == nil {
		g.lines = btree.NewBTreeGOptions(groupMember.less, btree.Options{NoLocks: true})
	}
	g.byID.Set(m.id, m)
	g.lines.Set(m)
	g.blocked += int(bit(m.blocked))
}

// remove returns the zero value if the job is no member.
func (g *jobGroups) remove(id string) groupMember {
	m, ok := g.byID.Delete(id)
	if ok {
		g.lines.Delete(m)
		g.blocked -= int(bit(m.blocked))
	}
	return m
}

// successor returns the ID of a group's first blocked job, or "" if there is none or the group is held.
func (g *jobGroups) successor(group string) (id string) {
	if g.blocked > 0 {
		g.lines.Ascend(groupMember{group: group}, func(m groupMember) bool {
			if m.group == group && m.blocked {
				id = m.id
			}
			return false
		})
	}
	return id
}

// groupOf returns the name of a job's group, which is empty if it has none.
func (st *state) groupOf(j job) []byte {
	if v := st.jobChain(j, partGroup).Newest(); v.Live() && v.ValueLen() <= MaxGroupBytes {
		return v.Bytes()
	}
	return nil
}

// joinGroup leaves it to settleJobs to make a job ready, and returns false if the job has no group.
func (a *applier) joinGroup(j job) bool {
	group := a.groupOf(j)
	if len(group) == 0 || a.settings.Level < LevelGroups {
		return false
	}
	a.unsettled.groups = append(a.unsettled.groups, groupName{j.queue, string(group)})
	return true
}

// makeReady makes a job ready, unless its group blocks it.
func (a *applier) makeReady(j job) *trivetpb.Problem {
	if a.joinGroup(j) {
		return nil
	}
	return a.setPart(j, partJob, nil, 0)
}

// groupsIn returns what in the operation needs LevelGroups; "" if nothing does.
func groupsIn(op *trivetpb.Op) string {
	switch {
	case len(op.GetEnqueue().GetGroup()) > 0:
		return "job groups"
	case hasOutcome(op.GetJob()):
		return "a nack with error, dead or refund"
	}
	return inBranches(op, groupsIn)
}
