package main

import (
	"fmt"
	"hash/crc32"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
)

// Each round of TestOperatorActions ends with the loss of a full cluster, whose contents must come back from the backup.

const ballastPrefix = "ballast/"

// seedData stores indexed documents, keys with a TTL, and jobs that are ready or delayed.
func (o *operator) seedData() {
	c, ctx := o.load.client, o.t.Context()
	o.must("index", "create", "email", "--prefix", "users/", "--field", "email", "--unique")
	for i := range 10 {
		days := time.Duration(1+o.rnd.IntN(29)) * 24 * time.Hour
		_, err := c.Put(ctx, fmt.Sprint("users/", i), fmt.Appendf(nil, `{"email":"%d@example.com"}`, o.rnd.Uint64()))
		require.NoError(o.t, err)
		_, err = c.Put(ctx, fmt.Sprint("logins/", i), nil, client.WithTTL(days))
		require.NoError(o.t, err)
		_, err = c.Queue("mail").Enqueue(ctx, fmt.Append(nil, "reminder ", i), client.Delay(days))
		require.NoError(o.t, err)
	}
}

// fillQuota stores compressible values until even small ones are refused, and then fails some jobs, whose retry
// data adds to the size.
func (o *operator) fillQuota() {
	c, ctx := o.load.client, o.t.Context()
	const jobs = 20
	for i := range jobs {
		_, err := c.Queue("mail").Enqueue(ctx, fmt.Append(nil, "receipt ", i))
		require.NoError(o.t, err)
	}
	for i, size := 0, 512<<10; size > 0; i++ {
		require.Less(o.t, i, 500, "the quota does not apply")
		if _, err := c.Put(ctx, fmt.Sprint(ballastPrefix, i), make([]byte, size)); err != nil {
			require.ErrorIs(o.t, err, client.ErrQuota)
			size /= 8
		}
	}
	for range jobs / 2 {
		job, err := c.Queue("mail").Receive(ctx)
		require.NoError(o.t, err)
		require.NoError(o.t, job.ReleaseAfter(ctx, 24*time.Hour))
	}
}

// contents describes the keys, indexes and jobs apart from those of the load, and returns when keys and delays expire.
func (o *operator) contents() (lines []string, remaining map[string]time.Duration) {
	c, ctx := o.load.client, o.t.Context()
	remaining = map[string]time.Duration{}
	for item, err := range c.List(ctx, client.All()) {
		require.NoError(o.t, err)
		if strings.HasPrefix(item.Key, loadPrefix) {
			continue
		}
		lines = append(lines, fmt.Sprintln(item.Key, item.ModRevision, item.Lease, crc32.ChecksumIEEE(item.Value)))
		if item.Lease != 0 {
			lease, err := c.LeaseInfo(ctx, item.Lease)
			require.NoError(o.t, err)
			remaining[item.Key] = lease.Remaining
		}
	}
	index, err := c.Index(ctx, "email")
	require.NoError(o.t, err)
	lines = append(lines, fmt.Sprintln(index.IndexSpec, index.State, index.Entries))
	for item, err := range c.Query(ctx, index.Name, client.Query{}) {
		require.NoError(o.t, err)
		lines = append(lines, item.Key)
	}
	jobs, err := c.Queue("mail").Stats(ctx)
	require.NoError(o.t, err)
	require.Greater(o.t, uint64(len(remaining)), jobs.Delayed)
	return append(lines, fmt.Sprintln(jobs.Ready, jobs.InFlight, jobs.Delayed, jobs.Dead)), remaining
}

// loseFullCluster restores the latest backup into a new cluster with the same flags and disks.
func (o *operator) loseFullCluster(round int) {
	quota := "auto"
	if !o.smallDisks || round%2 == 1 {
		quota = "8MiB"
	}
	o.reconfigure("--quota", quota)
	o.fillQuota()
	began := time.Now()
	want, before := o.contents()
	_, err := o.load.client.DeleteRange(o.t.Context(), client.Prefix("absent/")) // advances the replicated clock past the reads above
	require.NoError(o.t, err)
	at, lost := o.load.checkpoint(), o.cluster()
	o.awaitCovered()
	o.archiver.Kill()
	o.replaceCluster(at)
	o.must("restore", "--from", o.path("target"), "--cluster", lost, "--yes", "--endpoints", o.url(1)) // a member that joined
	got, after := o.contents()
	require.Equal(o.t, want, got)
	for key := range before {
		const slack = time.Second // between the members' estimates of the replicated clock
		require.LessOrEqual(o.t, after[key], before[key]+slack, "%s waits again", key)
		require.GreaterOrEqual(o.t, after[key], before[key]-time.Since(began)-slack, "%s ends early", key)
	}
	_, err = o.load.client.DeleteRange(o.t.Context(), client.Prefix(ballastPrefix))
	require.NoError(o.t, err)
}
