package proc

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"

	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/logqueue"
)

// GroupCommand is a command that this process runs, together with the other processes in the command's process
// group.
type GroupCommand struct {
	Cmd *exec.Cmd
	// Grace is the time between SIGTERM and SIGKILL.
	Grace time.Duration
	// Why names the purpose of the command in messages, for example "lock NAME".
	Why string
	// Log receives this process's messages about the command.
	Log io.Writer
}

// SetStreams connects the command to this process's streams. The command's standard error bypasses any log
// queue, which only c.Log uses.
func (c *GroupCommand) SetStreams(stdin io.Reader, stdout, stderr io.Writer) {
	c.Cmd.Stdin, c.Cmd.Stdout, c.Cmd.Stderr, c.Log = stdin, stdout, logqueue.Unwrap(stderr), stderr
}

// finishTime is how long leftover processes may run after the command has exited, for example to flush their
// logs.
const finishTime = time.Second

// EndRest terminates the remaining processes in the group. If finish is set, it first gives them finishTime, or
// c.Grace if that is shorter, to exit by themselves.
func (c *GroupCommand) EndRest(finish bool) {
	id := c.Cmd.Process.Pid
	run := func() bool { return groupRuns(id) }
	if !run() || finish && awaitEnd(run, min(finishTime, c.Grace)) {
		return
	}
	fmt.Fprintf(c.Log, "trivet: %s: terminating leftover child processes\n", c.Why)
	endGroup(id, c.Grace)
}

// StopRest terminates the remaining processes in the group after the command has exited on SIGTERM, and kills them at
// the deadline. Each process gets one SIGTERM, once its parent has exited. A service under a wrapper can thus stop its
// own workers.
func (c *GroupCommand) StopRest(deadline time.Time) {
	id := c.Cmd.Process.Pid
	run := func() bool { return groupRuns(id) }
	signaled := map[int]bool{}
	stopRoots := func() bool {
		for _, pid := range groupRoots(id) {
			if !signaled[pid] {
				signaled[pid] = true
				_ = syscall.Kill(pid, syscall.SIGTERM)
			}
		}
		return run()
	}
	if !awaitEnd(stopRoots, time.Until(deadline)) {
		c.Signal(syscall.SIGKILL)
		awaitEnd(run, killTime)
	}
}

// Signal sends a signal to the command's process group.
func (c *GroupCommand) Signal(s syscall.Signal) {
	// An error normally means that the group has exited, which Wait reports.
	_ = syscall.Kill(-c.Cmd.Process.Pid, s)
}

// Status returns the exit status that a shell would report.
func (c *GroupCommand) Status(err error) (int, error) {
	var exit *exec.ExitError
	switch {
	case err == nil:
		return 0, nil
	case !errors.As(err, &exit):
		return 0, fmt.Errorf("running the command: %w", err)
	}
	if s, ok := exit.Sys().(syscall.WaitStatus); ok && s.Signaled() {
		return 128 + int(s.Signal()), nil
	}
	return exit.ExitCode(), nil
}

// GiveTerminal makes the command's group the foreground group of the terminal, if the command's standard input
// is a terminal and this process is in its foreground. The command can then read from the terminal and gets its
// Ctrl-C. The returned function takes the terminal back.
func (c *GroupCommand) GiveTerminal() (takeBack func()) {
	tty := cli.TerminalOf(c.Cmd.Stdin)
	if tty == nil {
		return func() {}
	}
	own := syscall.Getpgrp()
	if group, err := cli.Foreground(tty); err != nil || group != own || cli.SetForeground(tty, c.Cmd.Process.Pid) != nil {
		return func() {}
	}
	// The command may have been stopped by SIGTTIN, if it read the terminal while still in the background.
	c.Signal(syscall.SIGCONT)
	return func() {
		// A background process that sets the foreground group is stopped by SIGTTOU, unless it ignores that
		// signal.
		signal.Ignore(syscall.SIGTTOU)
		_ = cli.SetForeground(tty, own)
		signal.Reset(syscall.SIGTTOU)
	}
}

// ForwardedSignals are relayed to the command instead of terminating this process.
var ForwardedSignals = WithHangup(os.Interrupt, syscall.SIGTERM, syscall.SIGQUIT)

// WithHangup adds SIGHUP to the signals unless it is ignored, as under nohup. Installing a handler would stop
// child processes from ignoring it too.
func WithHangup(signals ...os.Signal) []os.Signal {
	if signal.Ignored(syscall.SIGHUP) {
		return signals
	}
	return append(signals, syscall.SIGHUP)
}
