package loadcmd

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"time"

	"trivet/client"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/jsonobj"
	"trivet/cmd/trivet/internal/kvfile"
)

// Without --merge and --if-absent, a load accepts an existing key only if an earlier load of the same row could have
// written it. That protects newer data, and lets an interrupted load be repeated.

var (
	errDiffers     = errors.New("already has another value or expiry")
	errMarkDiffers = fmt.Errorf("%w: only one of the key and the row is evictable", errDiffers)
	// errKeyChanged means that a key must be read again.
	errKeyChanged = errors.New("the key has changed since it was read")
)

// putUnlessDifferent creates a key, or reconciles the pair with the existing one.
func (w *writer) putUnlessDifferent(ctx context.Context, p kvfile.Pair) error {
	const attempts = 5
	for range attempts {
		if err := w.putAt(ctx, p, 0); !failedCondition(err) {
			return err
		}
		item, err := w.c.Get(ctx, string(p.Key))
		if err == nil {
			err = w.reconcile(ctx, p, item)
		}
		if err != errKeyChanged && !errors.Is(err, client.ErrNotFound) {
			return err
		}
	}
	return errDiffers // another client keeps writing the key
}

// reconcile returns errDiffers unless an existing key has the value, the mark and the expiry of a pair. It
// never rewrites the key, but restarts a TTL that equals the pair's, unless the pair says when it ends.
func (w *writer) reconcile(ctx context.Context, p kvfile.Pair, item client.Item) error {
	switch permanent := isPermanent(p); {
	case !jsonobj.Equal(p.Value, item.Value), permanent != (item.Lease == 0):
		return errDiffers
	case p.Evictable != item.Evictable:
		return errMarkDiffers
	case permanent:
		return nil
	}
	lease, err := w.c.LeaseInfo(ctx, item.Lease)
	switch {
	case errors.Is(err, client.ErrLeaseNotFound):
		return errKeyChanged
	case errors.Is(err, client.ErrPermissionDenied): // the lease was granted to another token
	case err != nil:
		return err
	case lease.Lock != "", lease.Pool != "", w.lacksPause(p, lease.Deadline):
	case !lease.ExpiresAt.IsZero():
		if p.TTL == 0 && lease.ExpiresAt.Sub(p.ExpiresAt).Abs() < time.Millisecond {
			return nil
		}
	case p.HasRunningTTL():
		if sameRunningTTL(p, lease.TTL, lease.Deadline) {
			return nil
		}
	case p.TTL == lease.TTL:
		switch _, err = w.c.Touch(ctx, item.Key); {
		case errors.Is(err, client.ErrNotFound):
			return errKeyChanged
		case errors.Is(err, client.ErrNoTTL): // the owner of a granted lease renews it
			return nil
		}
		return err
	case p.TTL > 0:
		if sameTTL(p.TTL, lease.TTL, lease.Remaining) {
			return nil
		}
	case (time.Until(p.ExpiresAt) - lease.Remaining).Abs() <= expirySlack: // the row was exported from this key
		return nil
	}
	return errDiffers
}

// lacksPause reports whether --ttl-pauses applies to a pair whose key has a deadline in real time, which a touch keeps.
func (o *loadOptions) lacksPause(p kvfile.Pair, deadline time.Time) bool {
	return o.ttlPauses && p.TTL > 0 && !p.RealTime && !deadline.IsZero()
}

// renewTogether restarts TTLs in one transaction, and reports which pairs need no reconcile. It saves a request for
// each lease if the keys are neighbors in the cluster, as those of a sorted file are. gets has the key of each pair.
func (w *writer) renewTogether(ctx context.Context, group []kvfile.Pair, gets []client.OpResult) (renewed []bool) {
	renewed = make([]bool, len(group))
	var keys []string
	candidates := map[uint64]int{} // the index of a pair, by its key's lease
	for i, p := range group {
		if item := gets[i].Get.Item; p.TTL > 0 && !p.HasRunningTTL() && item.Lease != 0 && p.Evictable == item.Evictable && jsonobj.Equal(p.Value, item.Value) {
			keys, candidates[item.Lease] = append(keys, item.Key), i
		}
	}
	if len(keys) < 2 || w.streamFailed.Load() {
		return renewed
	}
	txn, touches, stream := w.c.Txn(), 0, w.source
	stream.Query = url.Values{"start": {slices.Min(keys)}, "end": {slices.Max(keys) + "\x00"}, "limit": {fmt.Sprint(2 * groupRows)}, "keys_only": {"true"}}
	err := stream.Each(ctx, func(it connect.StreamedItem) error {
		i, ok := candidates[it.Lease]
		if ttl, _ := time.ParseDuration(it.TTL); ok && ttl == group[i].TTL && !renewed[i] && !w.lacksPause(group[i], it.Deadline) {
			txn.If(client.Unchanged(gets[i].Get.Item)).Then(client.OpTouch(string(group[i].Key)))
			renewed[i] = true
			touches++
		}
		return nil
	})
	if err != nil {
		w.streamFailed.Store(true)
	} else if touches > 0 {
		if res, err := txn.Commit(ctx); err == nil && res.Succeeded {
			return renewed
		}
	}
	clear(renewed) // reconcile finds out what is wrong, and may touch a key again
	return renewed
}

func failedCondition(err error) bool { return errors.Is(err, client.ErrConflict) && !rejectsRow(err) }
