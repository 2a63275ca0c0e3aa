package migratecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect/etcdclient"
	"trivet/cmd/trivet/internal/migratecmd/etcdcopy"
	"trivet/store"
)

const (
	// sourceTimeout is how long the source may take to respond to a health check.
	sourceTimeout = 10 * time.Second
	// writerGrace is how long verification waits for writes to the source to stop.
	writerGrace = time.Minute
	// handOverTimeout limits the final renewal of all leases.
	handOverTimeout = 5 * time.Minute
)

// migration is one run of trivet migrate.
type migration struct {
	copier   *etcdcopy.Copier
	from, to string // the clusters' names in messages
	once     bool
	out      io.Writer
	// advance raises the destination's revision. It is nil with --keep-revision.
	advance func(ctx context.Context, atLeast uint64) (uint64, error)
	// advancedTo is the revision that the latest successful advance returned.
	advancedTo int64
}

func (f *migrateFlags) migrate(cmd *cobra.Command) error {
	etcd, err := f.etcd(cmd.Context())
	if err != nil {
		return err
	}
	defer etcd.Close()
	native, ctx, end, err := f.Open(cmd, true)
	if err != nil {
		return err
	}
	defer end()
	trivet, err := etcdclient.Open(ctx, f.Flags, native)
	if err != nil {
		return err
	}
	defer trivet.Close()
	etcdID, err := f.fetchClusterID(ctx, etcd, f.toEtcd())
	if err != nil {
		return err
	}
	if trivetID, err := f.fetchClusterID(ctx, trivet, f.toTrivet()); err != nil {
		return err
	} else if trivetID == etcdID {
		return cli.Failf(cli.ExitUsage, "source and destination are the same cluster: --endpoints selects Trivet, and --from-etcd or --to-etcd selects etcd")
	}

	c := &etcdcopy.Copier{Prefix: f.prefix, Merge: f.merge}
	defer c.Close()
	m := &migration{copier: c, once: f.once, out: cli.QueueStderr(cmd)}
	if len(f.to) > 0 {
		c.From, c.To, m.from, m.to = trivet, etcd, "Trivet", "etcd"
		return m.run(ctx)
	}
	c.From, c.To, m.from, m.to = etcd, trivet, "etcd", "Trivet"
	batches := newBatchWriter(f.Credentials, f.Endpoints, f.Timeout)
	defer batches.close()
	c.PutOrdered, c.MaxKeyBytes = batches.put, store.MaxKeyBytes
	if !f.keepRevision {
		m.advance = native.AdvanceRevision
	}
	return m.run(ctx)
}

// run copies the keys, follows changes until ctx is canceled (unless m.once is set), and verifies the result.
func (m *migration) run(ctx context.Context) error {
	if err := m.copy(ctx); err != nil {
		return err
	}
	// From here on, the first Ctrl-C finishes the migration and a second one kills the process.
	defer context.AfterFunc(ctx, func() { signal.Reset(os.Interrupt, syscall.SIGTERM) })()
	if !m.once {
		if err := m.follow(ctx); err != nil {
			return m.failed("following "+m.from, err)
		}
	}
	return m.finish(context.WithoutCancel(ctx))
}

func (m *migration) copy(ctx context.Context) error {
	existing, err := m.copier.DestinationKeys(ctx)
	if err != nil {
		return m.failed(m.to, err)
	}
	if existing > 0 && !m.copier.Merge {
		return cli.Failf(cli.ExitNo, "%s already has %d keys in the range to copy: narrow the range with --prefix, or use --merge to overwrite keys with the same name", m.to, existing)
	}
	if err := m.advanceRevision(ctx); err != nil {
		return err
	}
	m.copier.CreateAfter = m.advancedTo
	fmt.Fprintf(m.out, "listing the keys in %s\n", m.from)
	var shown time.Time
	summary, err := m.copier.Copy(ctx, func(done, total int) {
		if time.Since(shown) > time.Second || done == total {
			shown = time.Now()
			fmt.Fprintf(m.out, "copied %d of %d keys\n", done, total)
		}
	})
	if err != nil {
		return m.failed("copying from "+m.from+" to "+m.to, err)
	}
	fmt.Fprintf(m.out, "copied everything up to revision %d of %s\n", summary.Revision, m.from)
	return nil
}

// advanceRevision advances the destination's revision past every revision that the source has issued, and
// compacts its history, so that clients which resume from a source revision must resynchronize.
func (m *migration) advanceRevision(ctx context.Context) error {
	if m.advance == nil {
		return nil
	}
	source, err := m.copier.SourceRevision(ctx)
	if err != nil {
		return m.failed(m.from, err)
	}
	if source < m.advancedTo {
		return nil
	}
	revision, err := m.advance(ctx, uint64(source)+1)
	if err != nil {
		return cli.Failf(cli.ExitUnserved, "%w; watches that resume at a revision of %s would miss changes: run the command again with admin permission on a fully upgraded cluster, or %s", err, m.from, keepRevisionAdvice)
	}
	m.advancedTo = int64(revision)
	fmt.Fprintf(m.out, "advanced the revision of %s to %d\n", m.to, revision)
	return nil
}

// follow copies changes until ctx is canceled, and reports when the source stops or resumes responding.
func (m *migration) follow(ctx context.Context) error {
	fmt.Fprintf(m.out, "following its changes: stop all writers to %s, then press Ctrl-C to finish\n", m.from)
	result := make(chan error, 1)
	go func() { result <- m.copier.Follow(ctx) }()
	for down := false; ; {
		select {
		case err := <-result:
			return err
		case <-time.After(sourceTimeout / 2):
		}
		err := m.ping(ctx)
		switch {
		case ctx.Err() != nil:
		case err != nil && !down:
			fmt.Fprintf(m.out, "%s is not responding; waiting for it\n", m.from)
		case err == nil && down:
			fmt.Fprintf(m.out, "%s is responding again\n", m.from)
		}
		down = err != nil
	}
}

func (m *migration) ping(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, sourceTimeout)
	defer cancel()
	_, err := m.copier.SourceRevision(ctx)
	return err
}

func (m *migration) finish(ctx context.Context) error {
	if err := m.ping(ctx); err != nil {
		return cli.Failf(cli.ExitUnserved, "%s is not responding (%w), so its latest changes may be missing: when it is back, run the command again with --merge", m.from, err)
	}
	fmt.Fprintln(m.out, "verifying keys, values, leases and creation order")
	summary, err := m.copier.Verify(ctx, writerGrace)
	if err != nil {
		return m.failed("verification failed", err)
	}
	fmt.Fprintf(m.out, "%s matches revision %d of %s\n", m.to, summary.Revision, m.from)
	if err := m.advanceRevision(ctx); err != nil {
		return err
	}
	if err := m.handOver(ctx); err != nil {
		return err
	}
	if m.advance == nil {
		fmt.Fprintf(m.out, "warning: %s may reuse revisions of %s: restart clients that remember one, or their watches may silently miss changes\n", m.to, m.from)
	}
	fmt.Fprintf(m.out, "done: %d keys in %s, %d in %s\n", summary.Keys, m.from, summary.Keys+summary.Extra, m.to)
	if summary.Extra > 0 {
		fmt.Fprintf(m.out, "--merge keeps keys that exist only in %s, including those deleted from %s since an earlier copy\n", m.to, m.from)
	}
	return nil
}

func (m *migration) handOver(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, handOverTimeout)
	defer cancel()
	fmt.Fprintln(m.out, "renewing the leases")
	skipped, err := m.copier.HandOver(ctx)
	if err != nil {
		return cli.Failf(cli.ExitUnserved, "not all leases were migrated: %w; run the command again with --merge", err)
	}
	for _, id := range skipped {
		fmt.Fprintf(m.out, "skipped lease %x, which has no keys: its TTL exceeds the limit of %s\n", id, m.to)
	}
	return nil
}

// failed adds the exit status, and advice if there is any, to an error of the copier.
func (m *migration) failed(step string, err error) error {
	const advice = "%s: %w; stop all writers to %s and run the command again with --merge"
	switch {
	case errors.Is(err, etcdcopy.ErrDiverged):
		return cli.Failf(cli.ExitNo, advice, step, err, m.to)
	case errors.Is(err, etcdcopy.ErrSourceBusy):
		return cli.Failf(cli.ExitUnserved, advice, step, err, m.from)
	}
	return cli.Failf(cli.ExitUnserved, "%s: %w", step, err)
}
