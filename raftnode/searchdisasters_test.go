package raftnode

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/certs"
	"trivet/raftnode/internal/raftconf"
)

// A disaster needs an operator, who follows docs/recovery.md. It happens between two series of bursts, while the checked
// clients are stopped. It loses none of their writes, so their history is checked across it.
var disasters = map[string]func(*search){
	"revert":   (*search).revertDirectory,
	"recovery": (*search).recoverFromSurvivor,
	"restore":  (*search).restoreIntoNewCluster,
}

var disasterNames = slices.Sorted(maps.Keys(disasters))

func (r *search) runDisaster() {
	r.assignRoles()
	r.note("disaster: %s", r.disaster)
	disasters[r.disaster](r)
	r.assignRoles()
	r.requireRepaired()
}

// diskCopy is a volume snapshot of a member.
type diskCopy struct {
	id   string
	disk *simDisk
}

// keepDiskCopy takes a volume snapshot to which revertDirectory may return.
func (r *search) keepDiskCopy(id string) {
	if r.disaster == "revert" {
		r.diskCopies = append(r.diskCopies, diskCopy{id, r.members[id].disk.clone()})
	}
}

// revertDirectory starts a member on an older copy of its directory. It must stop or pause, and harm no other member.
func (r *search) revertDirectory() {
	r.keepDiskCopy(r.anyone().ID())
	old := oneOf(r.rnd, slices.DeleteFunc(r.diskCopies, func(c diskCopy) bool {
		return c.disk.incarnation != r.members[c.id].disk.incarnation
	})...)
	r.converge()
	revision, others := r.leader().store.Revision(), without(r.in(), old.id)
	time.Sleep(r.scaled(2 * saveInterval)) // virtual: its peers record its progress
	r.powerOff(oneOf(r.rnd, []string{old.id}, r.in())...)
	r.note("reverting %s to entry %d", old.id, old.disk.Last)
	r.members[old.id].disk = old.disk
	r.allowErrors(old.id, errRolledBack.Error(), loggedEndlessPause)
	reverted, stop := r.startOutdated(old.id)
	defer stop()
	for _, id := range others {
		if r.node(id) == nil {
			r.sleepUpTo(300 * time.Millisecond)
			r.start(id)
		}
	}
	if len(raftconf.Voters(reverted.configuration())) > 1 { // a sole voter serves until a peer calls it
		r.checkReadIncludes(reverted, revision)
	}
	r.requireWithin(r.scaled(burstRecoveryTime), "the reverted member stops or pauses", func() bool {
		return reverted.Err() != nil || reverted.pauseReason() != ""
	})
	r.requireService(r.scaled(burstRecoveryTime), others...)
	require.NotNil(r.t, simPut(reverted, "check", "v", r.timing.RPC), "the reverted member has resumed")
	stop()
	r.retire(old.id)
}

// recoverFromSurvivor recovers a voter or a replica after the loss of all other members.
func (r *search) recoverFromSurvivor() {
	survivor := r.anyone()
	id := survivor.ID()
	lost, revision := r.loseCluster(id)
	_, err := Recover(survivor.cfg.DataDir, []Peer{{ID: id, Addr: r.members[id].at}}, r.log, func(Recovery) error { return nil })
	require.NoError(r.t, err)
	r.start(id)
	r.requireRevisionAfter(revision)
	r.returnLostMembers(lost)
}

// restoreIntoNewCluster bootstraps a cluster on one of the machines, and restores a backup before or after the others join.
func (r *search) restoreIntoNewCluster() {
	backup, id := r.takeBackup(r.t.Context(), r.anyone()), r.anyone().ID()
	lost, revision := r.loseCluster(id)
	r.wipe(id)
	r.first = []string{id}
	r.start(id)
	if r.rnd.Intn(2) == 0 {
		r.discard(lost)
		lost = nil
		r.assignRoles()
	}
	r.converge()
	ctx, cancel := within(r.scaled(burstRecoveryTime))
	defer cancel()
	require.True(r.t, uploadBackup(ctx, r.anyone(), backup, uint64(time.Now().UnixMicro())), "the restore failed")
	r.requireRevisionAfter(revision)
	r.returnLostMembers(lost)
}

// loseCluster stops all members, and prepares for a new cluster that begins on the founder's machine, possibly with a
// new CA. It returns the other members and the last revision.
func (r *search) loseCluster(founder string) (lost []string, revision uint64) {
	nodes := r.up()
	r.powerOff(r.in()...)
	for _, n := range nodes {
		revision = max(revision, n.store.Revision())
	}
	r.note("the cluster is lost at revision %d; %s founds the next", revision, founder)
	if r.tls && r.rnd.Intn(2) == 0 {
		r.note("rotating the CA")
		ca, err := certs.NewAuthority(time.Now())
		require.NoError(r.t, err)
		r.reissue(ca, founder)
		r.certs.ca = ca
	}
	lost = without(r.in(), founder)
	r.discard(slices.DeleteFunc(slices.Clone(r.ids), r.isIn))
	r.ledger = newLedger(r.logStore == "")
	r.sim.mu.Lock()
	defer r.sim.mu.Unlock()
	clear(r.hashes)
	clear(r.leaders)
	for _, id := range lost {
		r.members[id].in = false
	}
	return lost, revision
}

func (r *search) requireRevisionAfter(lost uint64) {
	r.requireService(r.scaled(burstRecoveryTime), r.in()...)
	// The writes of requireService alone would get past the lost revision, but not far.
	require.Greater(r.t, r.leader().store.Revision(), 2*lost, "the revision has not jumped")
}

// returnLostMembers starts the members of the lost cluster. They must acknowledge no write, and stop.
func (r *search) returnLostMembers(lost []string) {
	defer r.discard(lost)
	var returned []*Node
	for _, id := range lost {
		r.note("%s of the lost cluster returns", id)
		r.allowErrors(id, errClusterReplaced.Error(), loggedSplitBrain)
		n, stop := r.startOutdated(id)
		defer stop()
		returned = append(returned, n)
		r.sleepUpTo(oneOf(r.rnd, time.Millisecond, 300*time.Millisecond))
	}
	for _, n := range returned {
		require.NotNil(r.t, simPut(n, "check", "v", r.scaled(failoverTime)), "%s of the lost cluster acknowledged a write", n.ID())
		r.requireWithin(r.scaled(burstRecoveryTime), n.ID()+" of the lost cluster stops", func() bool { return n.Err() != nil })
	}
}

// discard deletes the disks and certificates of machines.
func (r *search) discard(ids []string) {
	for _, id := range ids {
		r.wipe(id)
		r.certs.forget(id)
	}
}

// startOutdated starts a member whose history may differ from the cluster's. Clients avoid it, and its entries and votes
// are not checked. stop is idempotent.
func (r *search) startOutdated(id string) (n *Node, stop func()) {
	c := r.config(id)
	c.onApplied, c.onResults, c.onLeading = nil, nil, nil
	if s, disk := c.storage, r.members[id].disk; s != nil {
		s.Log, s.Stable = disk, disk
	}
	n, err := Open(c)
	require.NoError(r.t, err)
	return n, func() {
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		n.Close(ctx)
	}
}
