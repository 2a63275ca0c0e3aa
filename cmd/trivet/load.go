package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/client/pkg/v3/transport"

	"trivet/cmd/trivet/internal/etcdcopy"
	"trivet/store"
)

// loadFlags holds the flags of load.
type loadFlags struct {
	*clusterFlags
	from, to    []string
	prefix      string
	once, merge bool
	// Of a file: whether to keep what is there, and whether to load keys that had a lease.
	ifAbsent, leased bool
	user             string
	passwordFile     string
	etcdTLS          transport.TLSInfo
	// etcdConfig is made of etcdTLS; nil without TLS.
	etcdConfig *tls.Config
}

func newLoad() *cobra.Command {
	f := &loadFlags{}
	cmd := &cobra.Command{
		Use:   "load [FILE | --from-etcd URL]",
		Short: "Write the keys of a file, or move them from etcd or back",
		Long: `Write the keys of a FILE, or of standard input for -. It has what trivet list
--json prints, or two columns of CSV, key and value, as a spreadsheet saves
them; a first line with the words key and value is a heading. A file that cannot
be read to its end, or has a key or value that is too long, changes nothing. (A
pipe is then loaded in part: load all of it again.) Keys of the same name are
replaced, also by a later line, or kept with --if-absent.

With --from-etcd, copy all keys from a running etcd into the cluster, and follow
its changes, so that the programs that use it stop for a moment only:

  1. Start this command. It copies everything, then says that it follows.
  2. Stop what writes to etcd, and press Ctrl-C here. The command copies what is
     left, counts the keys on both sides, and exits with status 0 if they are
     equal. With --merge the new cluster may have more.
  3. Start the programs again with Trivet's addresses.

Keys keep their values and their leases. Leases keep their ids, and are renewed
as this command ends: do step 3 well within the shortest ttl. Those without
keys are copied too, unless there is a --prefix. Revisions and versions are the
new cluster's. The cluster's nodes must serve etcd's API (trivet serve --etcd;
trivet dev does).

With --to-etcd instead, keys go from Trivet to etcd.`,
		Example: `  trivet list --json >keys.json && trivet load keys.json
  trivet load settings.csv --if-absent
  trivet load --from-etcd http://10.0.0.9:2379
  trivet load --from-etcd https://10.0.0.9:2379 --etcd-ca ca.crt
  trivet load --from-etcd http://10.0.0.9:2379 --prefix /registry/ --once
  trivet load --to-etcd http://10.0.0.9:2379`,
		Args: takesNames(0, 1),
	}
	f.clusterFlags = addConnectionFlags(cmd)
	flags := cmd.Flags()
	flags.StringSliceVar(&f.from, "from-etcd", nil, "URLs of the etcd to copy from")
	flags.StringSliceVar(&f.to, "to-etcd", nil, "URLs of the etcd to copy to")
	flags.StringVar(&f.prefix, "prefix", "", "copy only keys that start with this")
	notFromEnv(cmd, "prefix") // TRIVET_PREFIX may be set for another command, and would leave out keys here
	flags.BoolVar(&f.ifAbsent, "if-absent", false, "of a file: keep keys that are there already")
	flags.BoolVar(&f.leased, "leased", false, "of a file: also load keys that had a lease; they then stay for good")
	flags.BoolVar(&f.once, "once", false, "do not follow: copy what is there, count and end")
	flags.BoolVar(&f.merge, "merge", false, "copy although there are such keys already; those of the same name are replaced")
	flags.StringVar(&f.etcdTLS.TrustedCAFile, "etcd-ca", "", "file with the CA of etcd's certificate")
	flags.StringVar(&f.etcdTLS.CertFile, "etcd-cert", "", "file with a certificate for etcd")
	flags.StringVar(&f.etcdTLS.KeyFile, "etcd-key", "", "file with its key")
	flags.StringVar(&f.user, "etcd-user", "", "user name for etcd")
	flags.StringVar(&f.passwordFile, "etcd-password-file", "", "file with its password")
	needValues(cmd, "prefix", "etcd-ca")
	cmd.RunE = action(exitUnserved, func(cmd *cobra.Command, args []string) error {
		switch etcd := len(f.from)+len(f.to) > 0; {
		case etcd && len(args) > 0:
			return failf(exitUsage, "a FILE does not go with --from-etcd or --to-etcd")
		case etcd && f.ifAbsent:
			return failf(exitUsage, "--if-absent is for a FILE: a copy from or to etcd replaces keys of the same name with --merge, and refuses to without")
		case len(args) == 0:
			return f.run(cmd)
		case isTyped(cmd, "merge") || isTyped(cmd, "once"):
			return failf(exitUsage, "--merge and --once are for a copy from or to etcd: leave them out for a FILE")
		}
		return f.loadFile(cmd, args[0])
	})
	return cmd
}

func (f *loadFlags) run(cmd *cobra.Command) error {
	if len(f.from) > 0 && len(f.to) > 0 {
		return failf(exitUsage, "--from-etcd and --to-etcd exclude each other: one side is the cluster at --endpoints")
	}
	if len(f.from)+len(f.to) == 0 {
		return failf(exitUsage, "what to load is missing: a FILE, - for standard input, or --from-etcd or --to-etcd with the URL of an etcd")
	}
	etcd, err := f.etcd(cmd.Context())
	if err != nil {
		return err
	}
	defer etcd.Close()
	trivet, ctx, end, err := f.trivet(cmd)
	if err != nil {
		return err
	}
	defer end()
	one, err := f.reach(ctx, etcd, f.toEtcd())
	if err != nil {
		return err
	}
	if other, err := f.reach(ctx, trivet, f.toTrivet()); err != nil {
		return err
	} else if one == other { // following it would never end
		return failf(exitUsage, "both are the same cluster: --endpoints is for Trivet, and the URL of the other option for etcd")
	}
	c := &etcdcopy.Copier{From: etcd, To: trivet, Prefix: f.prefix, MaxKeyBytes: store.MaxKeyBytes}
	from, to := "etcd", "Trivet"
	if len(f.to) > 0 {
		c.From, c.To, c.MaxKeyBytes, from, to = trivet, etcd, 0, to, from
	}
	return f.move(ctx, c, cmd.ErrOrStderr(), from, to)
}

// move copies, follows until ctx ends, and compares.
func (f *loadFlags) move(ctx context.Context, c *etcdcopy.Copier, out io.Writer, from, to string) error {
	there, _, err := c.Count(ctx, c.To)
	if err != nil {
		return failf(exitUnserved, "%s: %w", to, err)
	}
	if there > 0 && !f.merge {
		return failf(exitNo, "%s has %d keys in the range to be copied already: delete them first (by a prefix, with trivet delete or etcdctl del), or use --merge to replace those of the same name", to, there)
	}
	defer c.End()
	shown := time.Time{}
	if err := c.Copy(ctx, func(done, all int64) {
		if time.Since(shown) > time.Second || done == all {
			shown = time.Now()
			fmt.Fprintf(out, "copied %d of %d keys\n", done, all)
		}
	}); err != nil {
		return failf(exitUnserved, "copying from %s to %s: %w", from, to, err)
	}
	fmt.Fprintf(out, "copied everything up to revision %d of %s\n", c.Revision(), from)
	// Ctrl-C is how it is told to finish. A second one ends the process.
	defer context.AfterFunc(ctx, func() { signal.Reset(os.Interrupt, syscall.SIGTERM) })()
	old, now, err := f.copyChanges(ctx, c, out, from)
	if err != nil {
		return err
	}
	if err := handOver(context.WithoutCancel(ctx), c, out, to); err != nil {
		return err
	}
	if now < old || now > old && !f.merge {
		return failf(exitNo, "%s has %d keys and %s %d: something else writes to one of them", from, old, to, now)
	}
	fmt.Fprintf(out, "done: %d keys in %s, %d in %s\n", old, from, now, to)
	if now != old {
		fmt.Fprintf(out, "--merge leaves keys that only %s has, also those that were deleted in %s after an earlier copy\n", to, from)
	}
	return nil
}

// copyChanges follows until ctx ends, unless --once is set, and then until no change is missing. It returns how many keys the old and
// the new cluster then have. When it returns, c is idle.
func (f *loadFlags) copyChanges(ctx context.Context, c *etcdcopy.Copier, out io.Writer, from string) (old, now int64, err error) {
	final, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var follower sync.WaitGroup
	defer follower.Wait()
	defer cancel()
	following := make(chan error, 1)
	follower.Go(func() { following <- c.Follow(final) })
	if !f.once {
		fmt.Fprintf(out, "following its changes: stop what writes to %s, then press Ctrl-C to finish\n", from)
		if err := follow(ctx, c, out, following, from); err != nil {
			return 0, 0, err
		}
	}
	if err := catchUp(final, c, following, from); err != nil {
		return 0, 0, err
	}
	counting, stop := context.WithTimeout(final, lastChangesTime)
	defer stop()
	old, _, err = c.Count(counting, c.From)
	now, _, failed := c.Count(counting, c.To)
	if err := errors.Join(err, failed); err != nil {
		return 0, 0, failf(exitUnserved, "counting: %w", err)
	}
	return old, now, nil
}

// answerTime is how long a cluster may take to answer while it is followed.
const answerTime = 10 * time.Second

// follow returns when ctx ends, which tells it to finish. Meanwhile it says whether the cluster that is followed answers.
func follow(ctx context.Context, c *etcdcopy.Copier, out io.Writer, following <-chan error, from string) error {
	look := time.NewTicker(answerTime / 2)
	defer look.Stop()
	for gone := false; ; {
		select {
		case <-ctx.Done():
			return nil
		case err := <-following:
			return failf(exitUnserved, "following %s: %w", from, err)
		case <-look.C:
		}
		one, cancel := context.WithTimeout(ctx, answerTime)
		_, err := c.Behind(one)
		cancel()
		switch {
		case ctx.Err() != nil:
		case err != nil && !gone:
			fmt.Fprintf(out, "%s does not answer; waiting for it\n", from)
		case err == nil && gone:
			fmt.Fprintf(out, "%s answers again\n", from)
		}
		gone = err != nil
	}
}

// lastChangesTime is how long the last changes may take.
const lastChangesTime = time.Minute

// catchUp waits until everything was copied.
func catchUp(ctx context.Context, c *etcdcopy.Copier, following <-chan error, from string) error {
	ctx, cancel := context.WithTimeout(ctx, lastChangesTime)
	defer cancel()
	look := time.NewTicker(20 * time.Millisecond)
	defer look.Stop()
	for {
		one, cancel := context.WithTimeout(ctx, answerTime)
		behind, err := c.Behind(one)
		cancel()
		if errors.Is(err, context.DeadlineExceeded) {
			return failf(exitUnserved, "%s does not answer, and its last changes may be missing: start it, and run this again with --merge", from)
		}
		if err != nil {
			return failf(exitUnserved, "%s: %w", from, err)
		}
		if behind == 0 {
			return nil
		}
		select {
		case <-look.C:
		case err := <-following:
			return failf(exitUnserved, "following %s: %w", from, err)
		case <-ctx.Done():
			return failf(exitUnserved, "%s is still written to: %d revisions were not copied after %v", from, behind, lastChangesTime)
		}
	}
}

// handOverTime is how long handing over leases may take.
const handOverTime = 5 * time.Minute

// handOver leaves the leases to their owners.
func handOver(ctx context.Context, c *etcdcopy.Copier, out io.Writer, to string) error {
	ctx, cancel := context.WithTimeout(ctx, handOverTime)
	defer cancel()
	fmt.Fprintln(out, "renewing the leases")
	leftOut, err := c.HandOver(ctx)
	if err != nil {
		return failf(exitUnserved, "not all leases were moved: %w; run this again with --merge", err)
	}
	for _, id := range leftOut.TooLong {
		fmt.Fprintf(out, "left out lease %x, which has no keys: its ttl is too long for %s\n", id, to)
	}
	for _, id := range leftOut.Late {
		fmt.Fprintf(out, "left out lease %x: its keys were written after the copy; stop what writes, and run this again with --merge\n", id)
	}
	return nil
}
