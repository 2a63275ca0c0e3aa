package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"

	"trivet/client"
)

// heldCommand is a command that runs while a lock is held.
type heldCommand struct {
	groupCommand
	lock *client.Lock
}

// forwardedSignals are sent on to the command, instead of ending this process.
var forwardedSignals = withHangup(os.Interrupt, syscall.SIGTERM, syscall.SIGQUIT)

// run runs the command to its end and returns its exit status. If the lock is lost first, run ends
// the command and returns an error that says so. When run returns, no process that the command
// started still runs (endGroup). ctx ends with a signal that arrived before the command was
// started.
func (h *heldCommand) run(ctx context.Context) (status int, err error) {
	signals := make(chan os.Signal, len(forwardedSignals))
	signal.Notify(signals, forwardedSignals...)
	defer signal.Stop(signals)
	if ctx.Err() != nil {
		return 0, failf(exitUnserved, "lock %s: interrupted", printable(h.lock.Name()))
	}
	// The thread that starts the command must live as long as the command, see childStarter.
	starter := newChildStarter()
	defer starter.close()
	if err := starter.start(h.cmd); err != nil {
		return 0, failf(exitUsage, "%v", err)
	}
	defer h.giveTerminal()()
	ended := make(chan error, 1)
	go func() { ended <- h.cmd.Wait() }()
	gone := h.lock.Lost()
	var kill <-chan time.Time
	end := func() {
		if kill == nil {
			kill = time.After(h.grace)
		}
	}
	for {
		select {
		case err := <-ended:
			h.endRest(kill == nil)
			if h.lock.Err() != nil {
				return 0, lockLost(h.lock, h.lock.Err())
			}
			return h.status(err)
		case s := <-signals:
			h.signal(s.(syscall.Signal))
			h.signal(syscall.SIGCONT) // a stopped process would not handle the signal
			if s == syscall.SIGTERM { // the other signals may not be meant to end it
				end()
			}
		case <-gone:
			gone = nil
			h.signal(syscall.SIGTERM)
			h.signal(syscall.SIGCONT) // a stopped process would not handle the signal
			end()
		case <-kill:
			h.signal(syscall.SIGKILL)
		}
	}
}
