package rows

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/bench/internal/systems"
)

// slowedCluster takes 10 ms for a put, and 30 beside a backup or a snapshot. It writes a snapshot in the last two of each ten seconds.
type slowedCluster struct {
	systems.Cluster
	began     time.Time
	backingUp atomic.Bool
	silent    bool  // backups have no bytes
	putErr    error // of every put
}

func (c *slowedCluster) Open(context.Context, string, systems.Options) (systems.Client, error) {
	return slowedClient{cluster: c}, nil
}

func (c *slowedCluster) Snapshot(ctx context.Context, w io.Writer) error {
	c.backingUp.Store(true)
	defer c.backingUp.Store(false)
	if !c.silent {
		io.WriteString(w, "backup")
	}
	return sleep(ctx, 3*time.Second)
}

func (c *slowedCluster) SnapshotsUnderWay() []string {
	const every = 10 * time.Second
	if age := time.Since(c.began); !c.began.IsZero() && age%every >= 8*time.Second {
		return []string{fmt.Sprint(int(age / every))}
	}
	return nil
}

type slowedClient struct {
	fakeClient
	cluster *slowedCluster
}

func (c slowedClient) Caller(int) (systems.Caller, error) {
	return slowedCaller{cluster: c.cluster}, nil
}

type slowedCaller struct {
	fakeCaller
	cluster *slowedCluster
}

func (c slowedCaller) Put(ctx context.Context, _ int, _ []byte) error {
	took := 10 * time.Millisecond
	if c.cluster.backingUp.Load() || c.cluster.SnapshotsUnderWay() != nil {
		took *= 3
	}
	return errors.Join(sleep(ctx, took), c.cluster.putErr)
}

func measuring(t *testing.T, c *slowedCluster) measurement {
	plan := Plan{Warmup: time.Second, Measure: 8 * time.Second, Rounds: 1, ValueBytes: 1}
	return measurement{Runner: &Runner{Plan: plan, Log: t.Logf}, cluster: c, system: &fakeSystem{}, keys: 1, valueBytes: 1}
}

func TestPutsBesideABackupAreComparedWithThoseWithout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		result, err := measuring(t, &slowedCluster{}).snapshot(t.Context())
		require.NoError(t, err)
		require.InEpsilon(t, 3, result.Value, 0.1)
		require.Contains(t, result.Details, "standard_error")
		require.InEpsilon(t, snapshotCallers*100, result.Details["puts_per_second_without"], 0.1)
		require.InEpsilon(t, snapshotCallers*100/3, result.Details["puts_per_second_with"], 0.1)
	})
}

func TestPutsBesideAMembersSnapshotAreComparedWithThoseWithout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &slowedCluster{began: time.Now()}
		result, err := measuring(t, c).ownSnapshot(t.Context())
		require.NoError(t, err)
		require.InEpsilon(t, 3, result.Value, 0.1)
		require.Equal(t, 2, int(time.Since(c.began)/(10*time.Second)), "it ends after two snapshots")
		require.NotContains(t, result.Details, "standard_error", "two are too few")
	})
}

func TestACycleEndsAfterItsTimeWithASnapshot(t *testing.T) {
	p := &phased{cycles: []*cycle{{}}}
	put := p.count(func(context.Context, *rand.Rand) error { return nil })
	for _, in := range []phase{uncounted, without, without, with, with, uncounted, without, with, without} {
		p.enter(in)
		require.NoError(t, put(t.Context(), nil))
	}
	var puts [][2]uint64
	for _, c := range p.cycles {
		puts = append(puts, [2]uint64{c[without].Count, c[with].Count})
	}
	require.Equal(t, [][2]uint64{{2, 2}, {1, 1}, {1, 0}}, puts)
}

func TestTheStandardErrorSaysHowMuchSingleCyclesMatter(t *testing.T) {
	// 20 puts take 1 ms each without a snapshot, and so long with one.
	taking := func(d time.Duration) *cycle {
		c := new(cycle)
		for range 20 {
			c[without].Add(time.Millisecond)
			c[with].Add(d)
		}
		return c
	}
	alike := []*cycle{taking(2 * time.Millisecond), taking(2 * time.Millisecond), taking(2 * time.Millisecond), {}}
	e, ok := standardError(alike)
	require.True(t, ok)
	require.InDelta(t, 0, e, 1e-9)
	e, _ = standardError(append(alike, taking(6*time.Millisecond)))
	require.InDelta(t, 3, e, 1e-9, "of the ratios 6, 6, 6 and 2")
}

func TestNoFigureIsGivenIfBackupsOrPutsFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, err := measuring(t, &slowedCluster{silent: true}).snapshot(t.Context())
		require.ErrorContains(t, err, "no byte of a backup")
		_, err = measuring(t, &slowedCluster{putErr: io.ErrClosedPipe}).snapshot(t.Context())
		require.ErrorIs(t, err, io.ErrClosedPipe)
	})
}
