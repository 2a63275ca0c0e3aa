package kvcmd

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/proc"
)

const (
	// maxEnvValue is the longest value that is passed in the environment. On Linux, exec fails if a variable
	// exceeds 128 KiB.
	maxEnvValue = 64 << 10
	// execGrace is the time between SIGTERM and SIGKILL for a command and its descendants when the watch ends.
	execGrace = 10 * time.Second
)

// watchExec runs a shell command for each event, one after the other.
type watchExec struct {
	cmd     *cobra.Command
	command string
}

func (w *watchExec) frame(ctx context.Context, f client.WatchFrame) error {
	for _, l := range linesOf(f) {
		if ctx.Err() != nil {
			return nil
		}
		if err := w.run(ctx, l); err != nil {
			return err
		}
	}
	return nil
}

// run runs the command for one event. It returns an error if the command fails, so that no event is skipped.
func (w *watchExec) run(ctx context.Context, l eventLine) error {
	c := exec.CommandContext(ctx, "sh", "-c", w.command)
	// Ctrl-C reaches the command through the terminal. Any other cancellation must be relayed.
	c.Cancel = func() error { return c.Process.Signal(syscall.SIGTERM) }
	c.WaitDelay = execGrace
	// Remove inherited event variables, because this event may not set all of them.
	inherited := slices.DeleteFunc(cli.ChildEnv(w.cmd), func(v string) bool {
		name, _, _ := strings.Cut(v, "=")
		return slices.Contains(eventVariables, name)
	})
	c.Env = append(inherited, l.environment()...)
	c.Stdin = bytes.NewReader(l.item.Value)
	c.Stdout, c.Stderr = w.cmd.OutOrStdout(), w.cmd.ErrOrStderr()
	if err := c.Start(); err != nil {
		return cli.Failf(cli.ExitUsage, "--exec: %v", err)
	}
	if err := c.Wait(); err != nil && ctx.Err() == nil {
		if isBrokenPipe(w.cmd.OutOrStdout()) {
			return &cli.ExitError{Status: 128 + int(syscall.SIGPIPE)} // like a watch without --exec, which dies of SIGPIPE
		}
		resume := fmt.Sprint("--from ", l.item.ModRevision)
		if l.name == "item" || l.name == "reset" {
			resume = "--initial"
		}
		return cli.Failf(cli.ExitNo, "--exec: %v, at %s of %s at revision %d; to handle that event again, restart with %s",
			err, l.name, connect.Printable(l.item.Key), l.item.ModRevision, resume)
	}
	proc.ReapOrphans() // also reaps the orphans of earlier commands
	return nil
}

// isBrokenPipe reports whether out is a pipe whose reader has gone.
func isBrokenPipe(out io.Writer) bool {
	f, ok := out.(*os.File)
	if !ok {
		return false
	}
	if info, err := f.Stat(); err != nil || info.Mode()&os.ModeNamedPipe == 0 {
		return false // a closed terminal does not count, because a watch may outlive its terminal
	}
	polled := []unix.PollFd{{Fd: int32(f.Fd()), Events: unix.POLLOUT}}
	_, err := unix.Poll(polled, 0)
	return err == nil && polled[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0
}

// eventVariables lists the variables that eventLine.environment may set.
var eventVariables = []string{"TRIVET_EVENT", "TRIVET_KEY", "TRIVET_KEY64", "TRIVET_MOD_REVISION", "TRIVET_VALUE"}

// environment returns the variables that describe the event to the command.
func (l eventLine) environment() []string {
	env := []string{"TRIVET_EVENT=" + l.name}
	if l.name == "reset" {
		return env
	}
	env = append(env,
		// The variable is not named TRIVET_REVISION, because a trivet get in the command would use that as
		// --revision, and read an old value.
		fmt.Sprintf("TRIVET_MOD_REVISION=%d", l.item.ModRevision),
		"TRIVET_KEY64="+base64.StdEncoding.EncodeToString([]byte(l.item.Key)))
	if !strings.Contains(l.item.Key, "\x00") {
		env = append(env, "TRIVET_KEY="+l.item.Key)
	}
	if v := l.item.Value; l.item.Value != nil && len(v) <= maxEnvValue && bytes.IndexByte(v, 0) < 0 {
		env = append(env, "TRIVET_VALUE="+string(v))
	}
	return env
}
