package httpapi

import (
	"context"
	"net/http"
	"time"

	"trivet/httpapi/internal/request"
	"trivet/internal/apijson"
	"trivet/internal/server/gate"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// instanceLeft is the state of an instance that has drained and then left the pool.
const instanceLeft = "left"

// drain is a request to drain an instance, and its progress.
type drain struct {
	c        *call
	pool, id string
	// startedAt is the revision at which the drain began.
	startedAt uint64
	// state is the state of the instance; partitions is the number that it still has.
	state      store.InstanceState
	partitions int
	// changedAt is the revision of the pool's last change to the instance. waitingFor are the
	// followers that have not applied it yet.
	changedAt  uint64
	waitingFor []string
}

// drainInstance serves POST /v1/pools/{pool}/instances/{id}/drain. It responds once the instance has no
// partition left and all followers have stopped using it, when the drain is canceled, or when the wait is over.
// The drain itself belongs to the cluster, and continues whether or not a request waits for it.
func (s *Server) drainInstance(c *call) *trivetpb.Problem {
	pool, id, p := poolMember(c, "instance")
	if p != nil {
		return p
	}
	if p := c.noBody(); p != nil {
		return p
	}
	token, _, p := c.query.Uint("token", 1, request.MaxNumber)
	if p != nil {
		return p
	}
	hold, p := c.query.Bool("hold")
	if p != nil {
		return p
	}
	wait, p := c.query.Wait()
	if p != nil {
		return p
	}
	if wait > 0 {
		// Like requests that wait for locks, this one may take long.
		if !s.lockWaits.Take(c.name(), 1) {
			return c.overloaded(refusedLockWaits, "too many requests are waiting for locks and drains on this member")
		}
		defer s.lockWaits.Release(c.name(), 1)
		c.releaseSlot()
	}
	_, p = proposePool(c, c.stamp(&trivetpb.Command{Command: &trivetpb.Command_PoolDrain{
		PoolDrain: &trivetpb.PoolDrain{Pool: []byte(pool), Id: []byte(id), Token: token, Hold: hold},
	}}))
	d := &drain{c: c, pool: pool, id: id, startedAt: c.revision, changedAt: c.revision}
	if p == nil {
		p = awaitOwnWrite(c)
	}
	if p != nil {
		return p
	}
	p = d.await(wait)
	// Restart the write deadline, which the wait may have used up.
	c.setWriteDeadline(time.Now().Add(s.cfg.WriteTimeout))
	if p != nil {
		return p
	}
	if p := mayReadPool(c, pool); p != nil { // the token may have been revoked during the wait
		p.Unknown = true
		return p
	}
	c.respondJSON(http.StatusOK, apijson.Drain{ID: id, State: string(d.state), Partitions: d.partitions, WaitingFor: d.waitingFor})
	return nil
}

// undrainInstance serves DELETE /v1/pools/{pool}/instances/{id}/drain.
func (s *Server) undrainInstance(c *call) *trivetpb.Problem {
	pool, id, p := poolMember(c, "instance")
	if p != nil {
		return p
	}
	if p := c.noBody(); p != nil {
		return p
	}
	token, _, p := c.query.Uint("token", 1, request.MaxNumber)
	if p != nil {
		return p
	}
	undo := &trivetpb.PoolDrain{Pool: []byte(pool), Id: []byte(id), Token: token, Undo: true}
	if _, p := proposePool(c, c.stamp(&trivetpb.Command{Command: &trivetpb.Command_PoolDrain{PoolDrain: undo}})); p != nil {
		return p
	}
	c.respondJSON(http.StatusOK, apijson.Done{Undrained: true, Revision: c.revision})
	return nil
}

// await waits until the instance is drained and all followers have stopped using it, the drain is canceled, or
// wait has elapsed.
func (d *drain) await(wait time.Duration) *trivetpb.Problem {
	s := d.c.srv
	over := time.NewTimer(wait)
	defer over.Stop()
	ctx, stop := d.c.untilIsolated(d.c.r.Context())
	defer stop()
	for {
		changes, p := d.watch()
		if p != nil {
			return p
		}
		done, p := d.follow(ctx, changes, over.C)
		changes.close()
		if p != nil || done {
			d.c.revision = s.node.Store().Revision()
			return p
		}
		// The watched revisions are no longer retained, or the state was replaced. Read the
		// instance again.
	}
}

// follow waits like await, but returns done == false if a watcher ends first.
func (d *drain) follow(ctx context.Context, changes *drainChanges, over <-chan time.Time) (done bool, _ *trivetpb.Problem) {
	s := d.c.srv
	for {
		if !changes.update(d) {
			return false, nil
		}
		if err := d.refresh(); err != nil {
			return true, s.problemOf(err, true)
		}
		if d.state == store.InstanceReady { // the drain was canceled by an undrain
			return true, nil
		}
		var followers <-chan struct{}
		if d.drained() {
			if len(d.waitingFor) == 0 {
				return true, nil
			}
			followers = changes.followers.Ready()
		}
		select {
		case <-over: // fires at once if there is no wait
			return true, nil
		default:
		}
		select {
		case <-changes.instance.Ready():
		case <-followers:
		case <-over:
			return true, nil
		case <-ctx.Done():
			if gate.Isolated(ctx) {
				return true, stillWaiting("this member cannot reach a leader, but the drain continues: retry on another member to wait for it")
			}
			return true, s.problemOf(context.Canceled, true)
		case <-s.stopping:
			return true, stillWaiting("the member is stopping, but the drain continues: retry on another member to wait for it")
		case <-s.node.Done():
			return true, stillWaiting("the member has failed, but the drain continues: retry on another member to wait for it")
		}
	}
}

// drained reports whether the pool gives no more work to the instance.
func (d *drain) drained() bool { return d.state == store.InstanceDrained || d.state == instanceLeft }

// refresh reads the progress of the drain.
func (d *drain) refresh() (err error) {
	data := d.c.srv.node.Store()
	if data.Loading() {
		return store.NotLoaded()
	}
	in, _, ok := data.PoolInstance(d.pool, d.id)
	// The key is read after the instance, so it is not older.
	key, there, _ := data.Get([]byte(instanceKey(d.pool, d.id)))
	if !ok || !there || key.CreateRevision > d.startedAt { // the instance is gone, or was replaced by a later one
		d.state, d.partitions = instanceLeft, 0
	} else {
		d.state, d.partitions, d.changedAt = in.State, in.Partitions, key.ModRevision
	}
	followers, err := followersOf(data, d.pool)
	d.waitingFor = d.waitingFor[:0]
	for _, f := range followers {
		if !f.Finished(d.id, d.changedAt) {
			d.waitingFor = append(d.waitingFor, f.ID)
		}
	}
	return err
}

// drainChanges watches the keys of the instance and of the pool's followers.
type drainChanges struct{ instance, followers *store.Watcher }

func (d *drain) watch() (*drainChanges, *trivetpb.Problem) {
	data := d.c.srv.node.Store()
	key := instanceKey(d.pool, d.id)
	// The watch starts where the drain began, because the drain may have ended before now.
	instance, err := data.Watch(&trivetpb.KeyRange{Start: []byte(key), End: []byte(key + "\x00")}, d.changedAt+1)
	if err != nil { // that revision may be compacted, for example if the request is a late retry
		instance, err = data.Watch(&trivetpb.KeyRange{Start: []byte(key), End: []byte(key + "\x00")}, 0)
	}
	if err != nil {
		return nil, d.c.srv.problemOf(err, true)
	}
	followers, err := data.Watch(store.PrefixRange([]byte(followerKey(d.pool, ""))), 0)
	if err != nil {
		instance.Close()
		return nil, d.c.srv.problemOf(err, true)
	}
	return &drainChanges{instance, followers}, nil
}

func (w *drainChanges) close() {
	w.instance.Close()
	w.followers.Close()
}

// update applies the changes that have arrived. It returns false if a watcher has ended.
func (w *drainChanges) update(d *drain) bool {
	for {
		frame, err := w.instance.Next()
		if err != nil {
			return false
		}
		if frame == nil {
			break
		}
		if d.state != instanceLeft { // later changes belong to another instance
			d.changedAt = frame.Revision
		}
	}
	for {
		frame, err := w.followers.Next()
		if err != nil {
			return false
		}
		if frame == nil {
			return true
		}
	}
}
