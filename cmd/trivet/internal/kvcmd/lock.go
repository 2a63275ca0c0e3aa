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

func NewLock() *cobra.Command {
	var l lockFlags
	cmd := &cobra.Command{
		Use:   "lock NAME -- CMD…",
		Short: "Run a command while holding a lock",
		Long: `Run a command while holding a lock that only one at a time holds in the whole
cluster. Where another holds it, wait: first come, first served. The lock is kept
alive while CMD runs and released when it ends, however it ends; where this
process or its machine is gone, the lock is free after --ttl.

CMD finds TRIVET_LOCK_NAME and TRIVET_LOCK_TOKEN in its environment. The token is
greater than that of any holder before; with it a write can be held to the lock
(put --guard NAME=TOKEN). SIGINT, SIGTERM, SIGHUP and SIGQUIT are passed on to CMD
and what it started. Where the lock is lost or may be, because the cluster could
not be reached in time, all of them are ended: by SIGTERM, and by SIGKILL after
--grace. After a SIGTERM they have as long.

Nothing that CMD started outlives it for long: what still runs a second after CMD
has ended is ended so too, before the lock is free for others. A daemon that is to
stay takes a session of its own (setsid). If this process gets SIGKILL, only CMD
itself ends with it (on Linux): guard the writes of what it started.

A waiter leaves the queue when this process ends, as by Ctrl-C, and gives up if no
member can be reached for --timeout. If the member that it waits at is restarted,
it begins again at the end. If that member is killed, or stops with the majority,
the place that it had also stays, and blocks the lock for one --ttl in its turn.

With --keep-place a waiter keeps its place when members are restarted or killed.
It must tell the cluster that it leaves. If it cannot (SIGKILL, no majority), its
place stays for up to five minutes, and blocks the lock for one --ttl in its turn.
A cluster with members of Trivet's first version cannot be told so; there a waiter
also begins again at the end every five minutes.

The exit status is CMD's, 128 and the signal where one ended it; 3 where the lock
was not got and CMD not run; 4 where the lock was or may have been lost before CMD
ended.`,
		Example: `  trivet lock deploy -- ./deploy.sh
  trivet lock nightly --wait 0s -- ./report || echo somebody is at it
  trivet lock jobs -- sh -c 'trivet put job done --guard jobs=$TRIVET_LOCK_TOKEN'`,
		Args: cli.TakesCommand,
	}
	flags := cmd.Flags()
	flags.DurationVar(&l.ttl, "ttl", 10*time.Second, "the lock is free this long after its holder is gone")
	flags.DurationVar(&l.wait, "wait", 0, "wait this long at most, 0s for not at all (default: until it is free)")
	flags.StringVar(&l.owner, "owner", "", "who holds it, for others to see (default: the host and this process)")
	flags.DurationVar(&l.grace, "grace", 5*time.Second, "how long CMD and what it started may take to end")
	flags.BoolVar(&l.keepPlace, "keep-place", false, "keep the place in the queue if a member is restarted or killed")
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
		defer end() // which leaves the queue, so no signal may end this process before
		ctx, stop := signal.NotifyContext(ctx, proc.ForwardedSignals...)
		defer stop()
		lock, err := l.acquire(ctx, c, f, cmd, args[0])
		if err != nil {
			return err
		}
		held := &heldCommand{lock: lock, GroupCommand: proc.GroupCommand{Grace: l.grace, Why: "lock " + connect.Printable(lock.Name()), Cmd: &exec.Cmd{
			Path: program, Args: args[1:], SysProcAttr: proc.ChildAttr(),
			Env: append(cli.ChildEnv(cmd), "TRIVET_LOCK_NAME="+lock.Name(), fmt.Sprintf("TRIVET_LOCK_TOKEN=%d", lock.Token())),
		}}}
		held.Cmd.Stdin, held.Cmd.Stdout, held.Cmd.Stderr = cmd.InOrStdin(), cmd.OutOrStdout(), cmd.ErrOrStderr()
		status, runErr := held.run(ctx)

		// The lock is released however CMD ended, even by a signal.
		release, cancel := context.WithTimeout(context.WithoutCancel(ctx), f.Timeout)
		defer cancel()
		unlockErr := lock.Unlock(release)
		switch {
		case runErr != nil:
			return runErr
		case errors.Is(unlockErr, client.ErrGuardFailed):
			return lockLost(lock, unlockErr)
		case unlockErr != nil:
			fmt.Fprintf(cmd.ErrOrStderr(), "trivet: %s; the lock is free in %v\n", cli.OneLine(unlockErr), l.ttl)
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

// acquire waits for the lock. If it fails, the exit status is 3, or 2 if the request was wrong,
// because CMD has certainly not run, whatever happened to the lock.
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

// holder returns what to call the owner of a lock, who need not have given a name.
func holder(owner string) string {
	if owner == "" {
		return "somebody without a name"
	}
	return connect.Printable(owner)
}

// reportLeaderlessAfter is how long to wait before printing that the cluster has no leader. It is
// longer than an election.
const reportLeaderlessAfter = 3 * time.Second

// reportLeaderless prints once if the wait is for a leader, and not for the holder of the lock. The
// returned function stops it.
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
	return cli.Failf(cli.ExitUnknown, "lock %s: lost, or may have been, before the command ended: %s", connect.Printable(lock.Name()), cli.OneLine(err))
}
