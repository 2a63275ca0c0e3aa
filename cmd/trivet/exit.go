package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"trivet/client"
)

// Exit statuses. Commands that talk to a cluster use all of them. serve and dev exit with exitNo if
// they cannot start or had to stop.
const (
	exitDone = 0
	// exitNo: the key does not exist, or a condition was not met.
	exitNo = 1
	// exitUsage: the command line, the environment or the request is wrong.
	exitUsage = 2
	// exitUnserved: no node could serve the request; it was certainly not applied.
	exitUnserved = 3
	// exitUnknown: a write may have been applied, or may still be.
	exitUnknown = 4
)

// exitError is an error with an exit status.
type exitError struct {
	status int
	err    error // nil if the status says everything and nothing is printed
}

func (e *exitError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit status %d", e.status)
	}
	return e.err.Error()
}

func (e *exitError) Unwrap() error { return e.err }

// partlyDone is an error with how far the command has come. explain may reword the error, and keeps done at the end of the line.
type partlyDone struct {
	error
	done string
}

func (e partlyDone) Unwrap() error { return e.error }

// innerError is an error of the client for the middle of a line, where it goes without the program's name.
type innerError struct{ error }

func (e innerError) Error() string { return oneLine(e.error) }

func (e innerError) Unwrap() error { return e.error }

// failf returns an error with an exit status.
func failf(status int, format string, args ...any) error {
	return &exitError{status, fmt.Errorf(format, args...)}
}

// afterWrite handles an error that occurred while the result of a successful write was printed. The
// write was applied, so the status must not say otherwise. It is exitUnknown, because the caller
// does not know the result. An error that already has a status has another cause, and is returned
// unchanged.
func afterWrite(err error) error {
	if own := (*exitError)(nil); err == nil || errors.As(err, &own) {
		return err
	}
	return failf(exitUnknown, "applied, but the result cannot be printed: %w", err)
}

// withStatus adds an exit status to err, unless it has one.
func withStatus(status int, err error) error {
	var own *exitError
	var fromClient *client.Error
	switch {
	case err == nil, errors.As(err, &own):
		return err
	case errors.As(err, &fromClient):
		status = clientStatus(fromClient)
	}
	return &exitError{status, err}
}

// clientStatus returns the exit status of a failed call.
func clientStatus(err *client.Error) int {
	for _, c := range []struct {
		status int
		match  []error
	}{
		// This must come first: if the outcome of a write is unknown, no other error matters more.
		{exitUnknown, []error{client.ErrUnknown}},
		{exitNo, []error{
			client.ErrNotFound, client.ErrConflict, client.ErrNotANumber, client.ErrOverflow,
			client.ErrLeaseNotFound, client.ErrGuardFailed, client.ErrPoolNotFound, client.ErrPoolConflict,
		}},
		{exitUsage, []error{client.ErrBadRequest, client.ErrFutureRevision, client.ErrTooLarge}},
	} {
		for _, target := range c.match {
			if errors.Is(err, target) {
				return c.status
			}
		}
	}
	return exitUnserved
}

// explain returns the exit status of an error, and the line to print, "" for none. An error without
// a status comes from the parsing of the command line.
func explain(cmd *cobra.Command, err error) (status int, line string) {
	var e *exitError
	if !errors.As(err, &e) {
		return exitUsage, joinSuggestions(oneLine(err)) + " (see " + cmd.CommandPath() + " --help)"
	}
	if e.err == nil {
		return e.status, ""
	}
	line = oneLine(e.err)
	if why := memberPort(err); why != "" {
		line = "unavailable: " + why
	}
	var call *client.Error
	if e.status == exitUnserved && !errors.Is(err, errNobodyThere) {
		if namesNoNodes(cmd) {
			if allRefuse(defaultEndpoints) {
				line = "unavailable: " + errNobodyThere.Error()
			}
		} else if errors.As(err, &call) && unanswered(call) {
			if what, _, ok := strings.Cut(line, call.Code+": "); ok {
				if why := nobodyListens(cmd); why != "" {
					line = what + "unavailable: " + why
				}
			}
		}
	}
	if errors.Is(err, client.ErrTooLarge) && strings.Contains(line, "the value has") {
		line += "; --max-value of the nodes sets that"
	}
	if strings.Contains(line, "not_found: no such path") {
		line += "; the node may run an older version than this command: trivet status shows the versions"
	}
	if partly := (partlyDone{}); errors.As(err, &partly) {
		line += "; " + partly.done
	}
	return e.status, line
}

// joinSuggestions makes a question of the commands that cobra lists after an unknown one.
func joinSuggestions(line string) string {
	what, names, ok := strings.Cut(line, "; Did you mean this?; ")
	if !ok {
		return line
	}
	return what + "; did you mean " + strings.ReplaceAll(names, "; ", " or ") + "?"
}

// unanswered reports whether a call failed because no node has answered.
func unanswered(e *client.Error) bool {
	return e.Status == 0 && (errors.Is(e, client.ErrUnavailable) || errors.Is(e, context.DeadlineExceeded) || errors.Is(e, errNoFrame))
}

// oneLine returns the error's text without line breaks, and without the program's name, which run
// adds to every error.
func oneLine(err error) string {
	lines := strings.FieldsFunc(err.Error(), func(r rune) bool { return r == '\n' || r == '\r' })
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	return strings.TrimPrefix(strings.Join(lines, "; "), "trivet: ")
}
