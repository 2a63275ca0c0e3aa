package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"time"

	"trivet/internal/apijson"
)

// Leaving returns a channel that is closed when the instance starts to drain, whether through Drain, Leave,
// [Pool.Drain] or trivet pool drain. The instance must keep serving until Drain returns. After [Pool.Undrain],
// Leaving returns a new channel, unless Drain or Leave has been called.
func (m *PoolMember) Leaving() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.leaving
}

// Drained reports whether the instance is draining or drained. That state survives expiry and rejoining.
// [Pool.Undrain] clears it, unless Drain or Leave has been called.
func (m *PoolMember) Drained() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.drained || m.stopping
}

// Handover returns how long the instance may take to release a partition.
func (m *PoolMember) Handover() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.handover
}

// recordDrained records whether the pool reports this instance as draining or drained, and updates the leaving
// channel. The caller must hold mu.
func (m *PoolMember) recordDrained(drained bool) {
	switch {
	case drained == m.drained:
	case drained:
		m.closeLeaving()
	case m.stopping:
		m.drainAgain = true
	default:
		select {
		case <-m.leaving:
			m.leaving = make(chan struct{})
		default:
		}
	}
	m.drained = drained
}

// closeLeaving closes the leaving channel unless it is already closed. The caller must hold mu.
func (m *PoolMember) closeLeaving() {
	select {
	case <-m.leaving:
	default:
		close(m.leaving)
	}
}

// resumeDrain restarts the drain if the instance was undrained while shutting down.
func (m *PoolMember) resumeDrain() {
	m.mu.Lock()
	again, token := m.drainAgain && !m.drained, m.token
	m.mu.Unlock()
	if again && token != 0 {
		ctx, cancel := context.WithTimeout(m.life, m.interval())
		defer cancel()
		_, _ = m.p.drain(ctx, m.in.ID, token, 0) // retried after the next renewal
	}
}

// Drain starts a graceful shutdown. The instance receives no new partitions and releases each one as soon as it
// is unused, and load balancers stop sending it requests. It must keep serving, including on new connections,
// until Drain returns. Then finish the requests in flight, close the listener and call Leave:
//
//	<-sigterm
//	err := m.Drain(ctx)
//	server.Shutdown(ctx)
//	m.Leave(ctx)
//
// Drain waits until all of the pool's followers, such as trivet pool haproxy, have acknowledged the drain. If
// the pool has no followers other than PoolTransports, Drain also waits for Instance.Linger. It returns a
// context error if ctx is done before the drain is complete; after that, ctx only cuts the remaining wait
// short. If ctx has no deadline, the limit is the pool's handover time plus 20 seconds, and at least 30
// seconds.
func (m *PoolMember) Drain(ctx context.Context) error {
	m.mu.Lock()
	m.stopping = true
	m.closeLeaving()
	m.mu.Unlock()
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, max(m.Handover()+drainSlack, minDrain))
		defer cancel()
	}
	ended := func() error {
		return m.p.request("drain "+quoteShort(m.in.ID)+" of", "", "").contextError(context.Cause(ctx), &attemptLog{})
	}
	select {
	case m.draining <- struct{}{}:
		defer func() { <-m.draining }()
	case <-ctx.Done():
		return ended()
	}
	if m.life.Err() == nil {
		if err := m.settleJoin(ctx); err != nil {
			return err
		}
	}
	for !m.isDrained {
		token := m.Token()
		if token == 0 || m.life.Err() != nil {
			return nil // the instance has left, and a replacement with its ID must not be drained
		}
		status, err := m.p.drain(ctx, m.in.ID, token, max(timeLeft(ctx), time.Second))
		switch {
		case errors.Is(err, ErrPoolNotFound):
			return nil // the instance has already left
		case err != nil:
			return err
		}
		if m.isDrained = status.Done(); m.isDrained {
			m.linger(ctx)
		} else if ctx.Err() != nil {
			return ended()
		}
	}
	return nil
}

// linger waits for load balancers and other instances to learn of the drain and stop sending requests.
func (m *PoolMember) linger(ctx context.Context) {
	if m.in.Linger > 0 && !m.followed(ctx) {
		linger := time.NewTimer(m.in.Linger)
		defer linger.Stop()
		select {
		case <-linger.C:
		case <-ctx.Done():
		}
	}
	m.awaitQuiet(ctx)
}

// awaitQuiet waits until other instances no longer forward requests to this one.
func (m *PoolMember) awaitQuiet(ctx context.Context) {
	for ctx.Err() == nil {
		last := m.lastRouted.Load()
		if last == nil || time.Since(*last) >= routeQuiet {
			return
		}
		quiet := time.Since(*last)
		pause := time.NewTimer(routeQuiet - quiet)
		select {
		case <-pause.C:
		case <-ctx.Done():
			pause.Stop()
		}
	}
}

// followed reports whether a load balancer follows the pool. If so, it has acknowledged the drain.
// PoolTransport followers do not count, because external requests may still arrive through a load balancer that
// only polls Healthz.
func (m *PoolMember) followed(ctx context.Context) bool {
	all, err := m.p.c.Count(ctx, Prefix(m.p.key("followers/")))
	if err != nil || all == 0 {
		return false
	}
	transports, err := m.p.c.Count(ctx, Prefix(m.p.key("followers/"+transportPrefix)))
	return err == nil && all > transports
}

// Leave removes the instance from the pool, draining it first if necessary. If the drain fails or
// times out, the instance still leaves and Leave returns the error from Drain. Like [Lock.Unlock], it
// works even if ctx has ended, but then it cannot drain.
func (m *PoolMember) Leave(ctx context.Context) error {
	drained := m.Drain(ctx)
	m.end(context.Canceled)
	m.running.Wait() // renewals have stopped
	err := m.p.c.release(ctx, func(ctx context.Context) error {
		err := m.settleJoin(ctx)
		m.stop(context.Canceled) // an adopted entry may own partitions
		token := m.Token()
		if token == 0 {
			return err
		}
		r := m.p.write("leave", http.MethodDelete, "/instances/"+escaped(m.in.ID))
		r.query.add("token", strconv.FormatUint(token, 10))
		expectJSON(r, "left", func(j *apijson.Done) bool { return j.Left })
		return m.p.do(ctx, r)
	})
	if errors.Is(err, ErrPoolNotFound) {
		err = nil // its lease has expired, or another instance has replaced it
	}
	if drained != nil {
		return drained
	}
	return err
}

// Healthz serves load balancer health checks. It responds with 200 while the instance should receive requests
// and with 404 while it is draining or drained, which signals a drain to balancers that do not follow the pool.
// If the membership has ended without a drain (see [PoolMember.Context]), it responds with 503.
func (m *PoolMember) Healthz() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		switch {
		case m.Drained():
			w.WriteHeader(http.StatusNotFound)
			_, _ = io.WriteString(w, "leaving\n")
		case m.life.Err() != nil:
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = io.WriteString(w, "no longer a member of the pool\n")
		default:
			_, _ = io.WriteString(w, "ok\n")
		}
	})
}
