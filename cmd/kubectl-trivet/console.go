package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
)

// console reports an operation's progress, and asks for confirmation.
type console struct {
	in       *bufio.Reader
	out, log io.Writer
	yes      bool
	// state describes the cluster in case the operation stops now. It is empty until the first change.
	state string
	// givingUp says whether and how the operator can abandon the operation now. It is empty if there is nothing to abandon.
	givingUp string
}

func newConsole(in io.Reader, out, log io.Writer) console {
	return console{in: bufio.NewReader(in), out: out, log: log}
}

func (c *console) say(format string, args ...any) { fmt.Fprintf(c.log, format+"\n", args...) }

// step announces a change that is about to be made.
func (c *console) step(format string, args ...any) { c.say("- "+format, args...) }

// ask returns an error unless the operator agrees to continue.
func (c *console) ask(ctx context.Context) error {
	fmt.Fprint(c.log, "Continue? [y/N] ")
	answers := make(chan string, 1)
	go func() { // a read cannot be canceled, but the process exits after an interruption
		line, _ := c.in.ReadString('\n')
		answers <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case answer := <-answers:
		if answer != "y" && answer != "yes" {
			return errors.New("not confirmed: answer y, or pass --yes")
		}
		return nil
	}
}

func (c *console) withState(err error) error {
	if err == nil || errors.Is(err, errStalePlan) { // the state is then stale too
		return err
	}
	state := "This run changed nothing."
	if c.state != "" {
		state = c.state + " Once the cause is fixed, run the command again to finish."
	}
	return fmt.Errorf("%w\n%s", err, strings.TrimSpace(state+"\n"+c.givingUp))
}

// await polls until check returns no reason to wait, or an error. It prints the reason during a long wait.
func (c *console) await(ctx context.Context, limit time.Duration, check func() (reason string, err error)) error {
	began, reported := time.Now(), time.Now()
	for {
		reason, err := check()
		switch {
		case err != nil || reason == "":
			return err
		case time.Since(began) >= limit:
			return fmt.Errorf("timed out after %v: %s", limit, reason)
		case time.Since(reported) >= 15*time.Second:
			c.say("  waiting: %s", reason)
			reported = time.Now()
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(min(time.Second+time.Since(began)/4, 5*time.Second)):
		}
	}
}
