package raftnode

import (
	"context"
	"slices"
	"time"

	"trivet/raftnode/internal/raftconf"
)

// beginMemberChange starts a membership change for a burst to strike. It returns the member that the burst should
// prefer, and a function that completes the change after the repair.
func (r *search) beginMemberChange() (subject string, complete func()) {
	in := r.in()
	id, via := oneOf(r.rnd, in[0], oneOf(r.rnd, in...)), oneOf(r.rnd, in...) // the first member has the longest past
	subject = oneOf(r.rnd, id, r.leader().ID())
	switch kind := r.rnd.Intn(5); {
	case kind < 2:
		next := oneOf(r.rnd, id, id, r.spare())
		r.retire(id)
		r.admit(next, false)
		r.disturbCatchUp(next)
		return next, func() {}
	case kind == 2 && len(in) > 3:
		r.note("removing %s through %s", id, via)
		r.setLeaving(id)
		done := r.attempt(via, func(ctx context.Context, n *Node) { _, _ = n.RemoveMember(ctx, id) })
		return subject, func() {
			<-done
			r.retire(id)
		}
	case kind == 2:
		id, replica := r.spare(), r.rnd.Intn(3) == 0
		r.note("adding %s through %s", id, via)
		done := r.attempt(via, func(ctx context.Context, n *Node) { _ = r.letIn(ctx, id, n, replica) })
		return subject, func() {
			<-done
			r.admit(id, replica)
		}
	}
	change := (*Node).PromoteMember
	if raftconf.IsVoter(r.leader().configuration(), id) {
		change = (*Node).DemoteMember
	}
	r.note("changing the role of %s through %s", id, via)
	done := r.attempt(via, func(ctx context.Context, n *Node) { _, _ = change(n, ctx, id) })
	return subject, func() { <-done }
}

// spare returns a machine without a member.
func (r *search) spare() string {
	return oneOf(r.rnd, slices.DeleteFunc(slices.Clone(r.ids), r.isIn)...)
}

func (r *search) setLeaving(id string) {
	r.allowErrors(id, ErrRemoved.Error())
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leaving = id
}

// removeForGood is sim.removeForGood for a member that may notice its removal.
func (r *search) removeForGood(id string) {
	r.allowErrors(id, ErrRemoved.Error())
	r.sim.removeForGood(id)
}

// retire removes a member and wipes its disk. The machine may keep its certificate.
func (r *search) retire(id string) {
	r.note("retiring %s", id)
	r.removeForGood(id)
	r.setLeaving("")
	if r.rnd.Intn(2) == 0 {
		r.certs.forget(id)
	}
}

// admit adds a member and starts it, without waiting for it to catch up.
func (r *search) admit(id string, replica bool) {
	r.note("admitting %s", id)
	r.eventually(id+" is admitted", func() bool {
		ctx, cancel := within(r.scaled(5 * time.Second))
		defer cancel()
		return r.letIn(ctx, id, r.anyone(), replica) == nil
	})
	r.sim.mu.Lock()
	r.members[id].in = true
	r.sim.mu.Unlock()
	r.start(id)
}

// disturbCatchUp returns when a new member has stored its first entries or snapshot, which may be far older than its
// admission. Often the member then hears nothing for longer than an election takes, and may restart meanwhile.
func (r *search) disturbCatchUp(id string) {
	for end := time.Now().Add(r.timing.RPC); r.node(id).raft.LastIndex() == 0 && time.Now().Before(end); {
		time.Sleep(r.latency / 3) // virtual
	}
	if r.rnd.Intn(3) == 0 {
		return
	}
	r.inject([]string{id}, "isolation")
	if r.rnd.Intn(2) == 0 {
		r.sleepUpTo(50 * time.Millisecond)
		r.note("power cycle: %s", id)
		r.powerOff(id)
		r.start(id)
	}
	time.Sleep(3 * r.timing.Election) // virtual
	r.heal()
}

// admitVoter returns once the new member knows that it votes.
func (r *search) admitVoter(id string) {
	r.admit(id, false)
	r.disturbCatchUp(id)
	r.eventually(id+" votes", func() bool { return !r.node(id).storage.BecomesVoter.Load() })
}

// assignRoles gives the cluster the plan's numbers of voters and replicas.
func (r *search) assignRoles() { r.resize(r.voters, r.replicas) }

// resize adds and removes members, and makes the first ones the voters.
func (r *search) resize(voters, replicas int) {
	for _, id := range r.ids {
		if len(r.in()) < voters+replicas && !r.isIn(id) {
			r.admit(id, true)
		}
	}
	for i, id := range r.in() {
		if i >= voters+replicas {
			r.removeForGood(id)
			continue
		}
		change, role := (*Node).PromoteMember, "voter"
		if i >= voters {
			change, role = (*Node).DemoteMember, "replica"
		}
		r.eventually(id+" becomes a "+role, func() bool {
			ctx, cancel := within(r.scaled(5 * time.Second))
			defer cancel()
			asks := r.node(id).storage.BecomesVoter.Load() // it would undo a demotion
			_, err := change(r.leader(), ctx, id)
			return err == nil && !asks
		})
	}
	r.converge()
}
