package rehearsal

import (
	"fmt"
	"hash/crc32"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
)

// A live chain ends with the loss of a full cluster, whose contents must come back from the backup.

const ballastPrefix = "ballast/"

var createIndex = from("migrate.md", "trivet index create email --prefix users/ --field /email --unique")

// endings fill the quota that a small disk determines, or a fixed one.
var endings = map[string]func(*site){
	"full-disk":  func(s *site) { s.loseFullCluster(!s.smallDisks) },
	"full-quota": func(s *site) { s.loseFullCluster(true) },
}

// must requires that a call of the service's client has succeeded.
func (s *site) must(_ any, err error) {
	s.t.Helper()
	require.NoError(s.t, err)
}

// seedData stores indexed documents, keys with a TTL, and delayed jobs.
func (s *site) seedData() {
	c, ctx := s.service, s.t.Context()
	s.run(createIndex)
	for i := range 10 {
		days := time.Duration(1+s.rnd.IntN(29)) * 24 * time.Hour
		s.must(c.Put(ctx, fmt.Sprint("users/", i), fmt.Appendf(nil, `{"email":"%d@example.com"}`, s.rnd.Uint64())))
		s.must(c.Put(ctx, fmt.Sprint("logins/", i), nil, client.WithTTL(days)))
		s.must(c.Queue("mail").Enqueue(ctx, fmt.Append(nil, "reminder ", i), client.Delay(days)))
	}
}

// fillQuota stores compressible values until even small ones are refused, and then fails some jobs, whose retry
// data adds to the size.
func (s *site) fillQuota() {
	const jobs = 20
	c, ctx := s.service, s.t.Context()
	for i := range jobs {
		s.must(c.Queue("mail").Enqueue(ctx, fmt.Append(nil, "receipt ", i)))
	}
	for i, size := 0, 512<<10; size > 0; i++ {
		require.Less(s.t, i, 500, "the quota does not apply")
		if _, err := c.Put(ctx, fmt.Sprint(ballastPrefix, i), make([]byte, size)); err != nil {
			require.ErrorIs(s.t, err, client.ErrQuota)
			size /= 8
		}
	}
	for range jobs / 2 {
		job, err := c.Queue("mail").Receive(ctx)
		require.NoError(s.t, err)
		require.NoError(s.t, job.ReleaseAfter(ctx, 24*time.Hour))
	}
}

// contents describes the indexes, the jobs and the keys outside keyPrefix, and returns when keys and delays expire.
func (s *site) contents() (lines []string, remaining map[string]time.Duration) {
	c, ctx := s.service, s.t.Context()
	remaining = map[string]time.Duration{}
	for item, err := range c.List(ctx, client.All()) {
		require.NoError(s.t, err)
		if strings.HasPrefix(item.Key, keyPrefix) {
			continue
		}
		lines = append(lines, fmt.Sprintln(item.Key, item.ModRevision, item.Lease, crc32.ChecksumIEEE(item.Value)))
		if item.Lease != 0 {
			lease, err := c.LeaseInfo(ctx, item.Lease)
			require.NoError(s.t, err)
			remaining[item.Key] = lease.Remaining
		}
	}
	index, err := c.Index(ctx, "email")
	require.NoError(s.t, err)
	lines = append(lines, fmt.Sprintln(index.IndexSpec, index.State, index.Entries))
	for item, err := range c.Query(ctx, index.Name, client.Query{}) {
		require.NoError(s.t, err)
		lines = append(lines, item.Key)
	}
	jobs, err := c.Queue("mail").Stats(ctx)
	require.NoError(s.t, err)
	require.Greater(s.t, uint64(len(remaining)), jobs.Delayed)
	return append(lines, fmt.Sprintln(jobs.Ready, jobs.InFlight, jobs.Delayed, jobs.Dead)), remaining
}

// loseFullCluster restores the latest backup into a new cluster with the same flags and disks.
func (s *site) loseFullCluster(fixedQuota bool) {
	if fixedQuota {
		s.reconfigure("--quota", "8MiB")
	}
	s.fillQuota()
	began, lost := time.Now(), s.cluster()
	want, before := s.contents()
	s.must(s.service.DeleteRange(s.t.Context(), client.Prefix("absent/"))) // advances the replicated clock past the reads above
	values := s.archived()
	s.archiver.Kill()
	s.replaceCluster(values)
	s.run(restoreTarget.with("TARGET", archiveTarget).plus("--cluster", lost, "--endpoints", s.members[1].url())) // a member that joined
	got, after := s.contents()
	require.Equal(s.t, want, got)
	for key := range before {
		const slack = time.Second // between the members' estimates of the replicated clock
		require.LessOrEqual(s.t, after[key], before[key]+slack, "%s waits again", key)
		require.GreaterOrEqual(s.t, after[key], before[key]-time.Since(began)-slack, "%s ends early", key)
	}
	s.must(s.service.DeleteRange(s.t.Context(), client.Prefix(ballastPrefix)))
}
