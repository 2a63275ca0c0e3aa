package client

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"time"

	"trivet/internal/apijson"
)

// maxReleasePause is the longest interval at which a pending release is retried.
const maxReleasePause = 50 * time.Millisecond

// releasePartitions releases the ownerships in toRelease, in batches.
func (m *PoolMember) releasePartitions() {
	var pending []*tenure
	var retry <-chan time.Time
	for pause := time.Millisecond; ; pause = min(2*pause, maxReleasePause) {
		select {
		case <-m.releaseReady:
			pause = time.Millisecond
		case <-retry:
		case <-m.life.Done():
			return
		}
		m.mu.Lock()
		pending = append(pending, m.toRelease...)
		m.toRelease = nil
		m.mu.Unlock()
		batch := pending
		if pending = nil; m.in.AwaitFollowers && len(batch) > 0 {
			batch, pending = m.splitUnused(batch)
		}
		// Retry only if the cluster was unavailable. A partition that is not released is reassigned anyway when
		// its handover time ends.
		if len(batch) > 0 && errors.Is(m.release(batch), ErrUnavailable) {
			pending = append(pending, batch...)
		}
		if retry = nil; len(pending) > 0 {
			retry = time.After(pause)
		}
	}
}

// splitUnused separates the ownerships that can be released from those for which a follower may still have
// requests in flight. After the handover time, an ownership counts as unused regardless.
func (m *PoolMember) splitUnused(all []*tenure) (unused, used []*tenure) {
	ctx, cancel := context.WithTimeout(m.life, m.interval())
	defer cancel()
	followers, err := m.holdingFollowers(ctx)
	var instance Item
	if err == nil && len(followers) > 0 && slices.ContainsFunc(all, func(t *tenure) bool { return t.requestedBy == 0 }) {
		instance, err = m.p.c.Get(ctx, m.p.key("instances/"+m.in.ID))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, t := range all {
		if t.requestedBy == 0 {
			t.requestedBy = instance.ModRevision
		}
		inUse := err != nil || slices.ContainsFunc(followers, func(f FollowerReport) bool {
			return f.Applied < t.requestedBy || slices.Contains(f.Moving, t.partition)
		})
		if inUse && time.Since(t.unusedAt) < m.handover {
			used = append(used, t)
		} else {
			unused = append(unused, t)
		}
	}
	return unused, used
}

// holdingFollowers returns the reports of the followers that hold back new requests for releasing partitions.
// Waiting for any other follower would be useless, because it keeps sending requests.
func (m *PoolMember) holdingFollowers(ctx context.Context) (reports []FollowerReport, _ error) {
	for item, err := range m.p.c.List(ctx, Prefix(m.p.key("followers/"))) {
		if err != nil {
			return nil, err
		}
		var f FollowerReport
		if json.Unmarshal(item.Value, &f) == nil && f.Moving != nil {
			reports = append(reports, f)
		}
	}
	return reports, nil
}

func (m *PoolMember) release(batch []*tenure) error {
	r := m.p.request("release partitions of", http.MethodPost, "/release")
	r.write, r.idempotent = true, true // the fencing tokens make retries safe
	r.setJSON(apijson.Release{Partitions: apijson.Map(batch, func(t *tenure) apijson.ReleasedPartition {
		return apijson.ReleasedPartition{Partition: &t.partition, Token: &t.token}
	})})
	expectJSON(r, "released", func(j *apijson.Counted) bool { return j.Released != nil })
	return m.p.do(m.life, r)
}
