package kvcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"time"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/proc"
)

// NewLock returns the lock command.
func NewLock() *cobra.Command {
	var l lockFlags
	cmd := &cobra.Command{
		Use:   "lock NAME -- CMD…",
		Short: "Run a command while holding a lock",
		Long: `Run CMD while holding a cluster-wide exclusive lock. Waiters acquire the lock in
arrival order. It is renewed while CMD runs and released when CMD exits. If this
process or its host dies, the lock expires after --ttl.

CMD receives TRIVET_LOCK_NAME and TRIVET_LOCK_TOKEN in its environment. The
fencing token increases with every holder; use it to guard writes (put --guard
NAME=TOKEN). SIGINT, SIGTERM, SIGHUP and SIGQUIT are forwarded to CMD's process
group. If the lock is lost or cannot be renewed in time, the group is sent
SIGTERM. SIGKILL follows any SIGTERM after --grace.

Child processes still running one second after CMD exits are terminated before
the lock is released. A daemon that should survive must call setsid. If this
process receives SIGKILL, only CMD itself is killed (on Linux), so guard the
writes of its children.

A waiter leaves the queue when this process exits, and gives up if no member is
reachable for --timeout. If its member restarts, it moves to the back of the
queue. If that member is killed, or stops together with the quorum, the old
entry also remains and blocks the lock for one --ttl when its turn comes.

With --keep-place, a waiter keeps its position across member failures, but must
leave the queue explicitly. If it cannot (SIGKILL, no quorum), its entry remains
for about one --ttl and may block the lock for as long. Members running the
first Trivet release do not support leaving; with them, a waiter also moves to
the back every five minutes.

The exit status is CMD's, or 128 plus the number of the signal that killed it.
It is 3 if the lock was not acquired and CMD did not run, and 4 if the lock may
have been lost before CMD exited.`,
		Example: `  trivet lock deploy -- ./deploy.sh
  trivet lock nightly --wait 0s -- ./report || echo already running
  trivet lock jobs -- sh -c 'trivet put job done --guard jobs=$TRIVET_LOCK_TOKEN'`,
		Args: cli.TakesCommand,
	}
	flags := cmd.Flags()
	flags.DurationVar(&l.ttl, "ttl", 10*time.Second, "time until the lock expires after its holder dies")
	flags.DurationVar(&l.wait, "wait", 0, "maximum time to wait; 0s fails immediately (default: no limit)")
	flags.StringVar(&l.owner, "owner", "", "holder description shown to others (default: host name and process ID)")
	flags.DurationVar(&l.grace, "grace", 5*time.Second, "time between SIGTERM and SIGKILL for CMD and its children")
	flags.BoolVar(&l.keepPlace, "keep-place", false, "keep the queue position if a member restarts or is killed")
	f := connect.AddConnectionFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		switch {
		case l.wait < 0:
			return cli.Failf(cli.ExitUsage, "--wait must not be negative")
		case l.grace < 0:
			return cli.Failf(cli.ExitUsage, "--grace must not be negative")
		}
		program, err := exec.LookPath(args[1])
		if err != nil {
			return cli.Failf(cli.ExitUsage, "%v", err)
		}
		c, ctx, end, err := f.Open(cmd, true)
		if err != nil {
			return err
		}
		defer end()
		// Catch signals so that end runs: closing the client removes its request from the lock's queue.
		ctx, stop := signal.NotifyContext(ctx, proc.ForwardedSignals...)
		defer stop()
		lock, err := l.acquire(ctx, c, f, cmd, args[0])
		if err != nil {
			return err
		}
		held := &heldCommand{lock: lock, Grace: l.grace, Why: "lock " + connect.Printable(lock.Name()), Cmd: &exec.Cmd{
			Path: program, Args: args[1:], SysProcAttr: proc.ChildAttr(),
			Env: append(cli.ChildEnv(cmd), "TRIVET_LOCK_NAME="+lock.Name(), fmt.Sprintf("TRIVET_LOCK_TOKEN=%d", lock.Token())),
		}}
		held.SetStreams(cmd.InOrStdin(), cmd.OutOrStdout(), cmd.ErrOrStderr())
		status, runErr := held.run(ctx)

		// Release the lock even if a signal has canceled ctx.
		release, cancel := context.WithTimeout(context.WithoutCancel(ctx), f.Timeout)
		defer cancel()
		unlockErr := lock.Unlock(release)
		switch {
		case runErr != nil:
			return runErr
		case errors.Is(unlockErr, client.ErrGuardFailed):
			return lockLost(lock, unlockErr)
		case unlockErr != nil:
			fmt.Fprintf(cmd.ErrOrStderr(), "trivet: %s; the lock expires in %v\n", cli.OneLine(unlockErr), l.ttl)
		}
		if status != 0 {
			return &cli.ExitError{Status: status}
		}
		return nil
	})
	return cmd
}

type lockFlags struct {
	ttl, wait, grace time.Duration
	owner            string
	keepPlace        bool
}

// acquire waits for the lock. Its errors have exit status 3, or 2 for an invalid request. An unknown outcome is
// also 3, because CMD has certainly not run.
func (l *lockFlags) acquire(ctx context.Context, c *client.Client, f *connect.Flags, cmd *cobra.Command, name string) (*client.Lock, error) {
	owner := l.owner
	if owner == "" {
		host, _ := os.Hostname()
		owner = fmt.Sprintf("%s, process %d", host, os.Getpid())
	}
	options := []client.LockOption{client.WithTTL(l.ttl), client.WithOwner(owner)}
	if !l.keepPlace {
		options = append(options, client.LeaveWithConnection())
	}
	waits := !cmd.Flags().Changed("wait")
	if !waits {
		options = append(options, client.WithWait(l.wait))
	}
	if cli.TerminalOf(cmd.ErrOrStderr()) != nil && (waits || l.wait > 0) {
		lock, err := c.TryLock(ctx, name, options...)
		var e *client.Error
		if !errors.As(err, &e) || !errors.Is(err, client.ErrLocked) {
			return lock, l.refused(ctx, f, name, err)
		}
		if e.Holder != nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "trivet: waiting for the lock, which %s holds\n", holder(e.Holder.Owner))
		}
	}
	defer reportLeaderless(ctx, f, cmd.ErrOrStderr())()
	lock, err := c.Lock(ctx, name, options...)
	return lock, l.refused(ctx, f, name, err)
}

// holder returns the display name of a lock owner.
func holder(owner string) string {
	if owner == "" {
		return "an unnamed owner"
	}
	return connect.Printable(owner)
}

// reportLeaderlessAfter is the delay before checking for a missing leader. It is longer than an election.
const reportLeaderlessAfter = 3 * time.Second

// reportLeaderless prints one notice if the lock is delayed because the cluster has no leader. The returned
// function cancels the check and waits for it.
func reportLeaderless(ctx context.Context, f *connect.Flags, to io.Writer) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		select {
		case <-time.After(reportLeaderlessAfter):
			if f.Leaderless(ctx) {
				fmt.Fprintf(to, "trivet: waiting: %v\n", connect.ErrNoLeader)
			}
		case <-ctx.Done():
		}
	}()
	return func() {
		cancel()
		<-ended
	}
}

func (l *lockFlags) refused(ctx context.Context, f *connect.Flags, name string, err error) error {
	var e *client.Error
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return cli.Failf(cli.ExitUnserved, "lock %s: interrupted while waiting", connect.Printable(name))
	case errors.As(err, &e) && errors.Is(err, client.ErrLocked) && e.Holder != nil:
		return cli.Failf(cli.ExitUnserved, "lock %s: locked: %s holds it", connect.Printable(name), holder(e.Holder.Owner))
	case errors.Is(err, client.ErrBadRequest):
		return &cli.ExitError{Status: cli.ExitUsage, Err: err}
	case errors.Is(err, client.ErrUnavailable) && f.Leaderless(ctx):
		return cli.Failf(cli.ExitUnserved, "lock %s: %w", connect.Printable(name), connect.ErrNoLeader)
	}
	return &cli.ExitError{Status: cli.ExitUnserved, Err: err}
}

// lockLost returns the error for a lock that was lost while CMD ran.
func lockLost(lock *client.Lock, err error) error {
	return cli.Failf(cli.ExitUnknown, "lock %s: may have been lost before the command exited: %s", connect.Printable(lock.Name()), cli.OneLine(err))
}
