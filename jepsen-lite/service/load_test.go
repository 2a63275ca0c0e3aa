package service

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// writeOutage is a Store that serves reads, but rejects writes during an interval.
type writeOutage struct{ from, to time.Time }

func (writeOutage) Get(context.Context, string) error { return nil }

func (o writeOutage) Put(context.Context, string) error {
	if now := time.Now(); now.After(o.from) && now.Before(o.to) {
		return errors.New("no quorum")
	}
	return nil
}

func TestLongestWriteGapIsThePartOfAnOutageThatWasObserved(t *testing.T) {
	for _, load := range []func(context.Context, Store) History{
		func(ctx context.Context, s Store) History { return Load(ctx, s, 1000, 1) },
		func(ctx context.Context, s Store) History { return Probe(ctx, s, Deadline) },
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			second := func(n time.Duration) time.Time { return start.Add(n * time.Second) }
			ctx, cancel := context.WithDeadline(t.Context(), second(5))
			defer cancel()
			history := load(ctx, writeOutage{second(1), second(4)})
			require.InDelta(t, 3, history.LongestWriteGap(second(0), second(5)).Seconds(), 0.05)
			require.InDelta(t, 2, history.LongestWriteGap(second(2), second(5)).Seconds(), 0.05)
			require.InDelta(t, 1, history.LongestWriteGap(second(0), second(2)).Seconds(), 0.05)
		})
	}
}
