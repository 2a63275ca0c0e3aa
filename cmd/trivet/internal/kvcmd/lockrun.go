package kvcmd

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/proc"
)

// heldCommand is a command that runs while a lock is held.
type heldCommand struct {
	proc.GroupCommand
	lock *client.Lock
}

// run runs the command and returns its exit status. If the lock is lost, run terminates the command and returns
// an error. Whenever the command exits, run terminates the rest of its process group (EndRest). A canceled ctx
// means that a signal arrived before the command started.
func (h *heldCommand) run(ctx context.Context) (status int, err error) {
	signals := make(chan os.Signal, len(proc.ForwardedSignals))
	signal.Notify(signals, proc.ForwardedSignals...)
	defer signal.Stop(signals)
	if ctx.Err() != nil {
		return 0, cli.Failf(cli.ExitUnserved, "lock %s: interrupted", connect.Printable(h.lock.Name()))
	}
	// The thread that starts the command must live as long as the command (see proc.ChildStarter).
	starter := proc.NewChildStarter()
	defer starter.Close()
	if err := starter.Start(h.Cmd); err != nil {
		return 0, cli.Failf(cli.ExitUsage, "%v", err)
	}
	defer h.GiveTerminal()()
	ended := make(chan error, 1)
	go func() { ended <- h.Cmd.Wait() }()
	gone := h.lock.Lost()
	var kill <-chan time.Time
	end := func() {
		if kill == nil {
			kill = time.After(h.Grace)
		}
	}
	for {
		select {
		case err := <-ended:
			h.EndRest(kill == nil)
			if h.lock.Err() != nil {
				return 0, lockLost(h.lock, h.lock.Err())
			}
			return h.Status(err)
		case s := <-signals:
			h.Signal(s.(syscall.Signal))
			h.Signal(syscall.SIGCONT) // a stopped process would not handle the signal
			if s == syscall.SIGTERM { // the command may handle other signals without exiting
				end()
			}
		case <-gone:
			gone = nil
			h.Signal(syscall.SIGTERM)
			h.Signal(syscall.SIGCONT) // a stopped process would not handle the signal
			end()
		case <-kill:
			h.Signal(syscall.SIGKILL)
		}
	}
}
