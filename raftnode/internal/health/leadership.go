package health

import "cmp"

// Within handoverTicks, at most maxHandovers members transfer leadership for being slow, and each only once.
// Two slow leaders in a row can be chance; a third suggests that leading itself makes a member slow.
const handoverTicks, maxHandovers = 120, 2

// Declines returns why the member should not lead, or nil: it is slow, it is behind, or its links are too slow for
// a leader.
func (j *Judge) Declines() *Verdict {
	j.mu.Lock()
	defer j.mu.Unlock()
	return cmp.Or(j.Verdict(), j.Behind(), j.unfit(""))
}

// Fault is like Declines, but disregards a member that is merely catching up after a start, a snapshot or a partition.
func (j *Judge) Fault() *Verdict {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.lag.catchingUp {
		return cmp.Or(j.Verdict(), j.unfit(""))
	}
	return cmp.Or(j.Verdict(), j.Behind(), j.unfit(""))
}

// StandsAside reports whether the member declines leadership, and a quorum can replace a lost leader without it.
func (j *Judge) StandsAside(lostLeader string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	v := cmp.Or(j.Verdict(), j.Behind())
	return v != nil && len(j.healthyPeers(v.Delay, lostLeader)) >= j.quorum || j.unfit(lostLeader) != nil
}

// PeerDeclines reports whether another voter declines leadership.
func (j *Judge) PeerDeclines(id string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.links[id] != nil && !mayLead(j.links[id].report)
}

// MayHandOver reports whether this member may transfer leadership for being slow. Within handoverTicks, each
// member may do so once, and at most maxHandovers members in all. A transfer by a member that stayed slow as a
// follower does not count toward these limits.
func (j *Judge) MayHandOver() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	recent := 0
	for _, l := range j.links {
		if l.report.HandedOver {
			recent++
		}
	}
	return j.now >= j.noHandoverUntil && recent < maxHandovers
}

// HandedOver records that the member gave up leadership because it is slow.
func (j *Judge) HandedOver() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.noHandoverUntil = j.now + handoverTicks
}

// stillSlow is called for each new sign that the member is slow. If the measurements no longer include its time
// as leader, leading did not cause the slowness, so its transfer stops counting toward maxHandovers.
func (j *Judge) stillSlow() {
	if j.trials.term == 0 && j.now > j.noHandoverUntil-handoverTicks+windowTicks {
		j.noHandoverUntil = 0
	}
}
