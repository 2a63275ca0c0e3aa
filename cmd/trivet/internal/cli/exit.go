package cli

import (
	"errors"
	"fmt"
	"strings"

	"trivet/client"
)

// Exit statuses. Commands that talk to a cluster use all of them. serve and dev exit with ExitNo if
// they cannot start or had to stop.
const (
	ExitDone = 0
	// ExitNo means a negative result, such as a missing key or an unmet condition. It is also the general
	// failure status of commands such as serve and restore.
	ExitNo = 1
	// ExitUsage means that the command line, environment or request is invalid.
	ExitUsage = 2
	// ExitUnserved means that the cluster could not or would not serve the request, which was not applied.
	ExitUnserved = 3
	// ExitUnknown means that the command failed, but may have taken effect in whole or in part. For example, a
	// write may have been applied.
	ExitUnknown = 4
)

// ExitError is an error with an exit status.
type ExitError struct {
	Status int
	Err    error // nil to exit without a message
}

func (e *ExitError) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("exit status %d", e.Status)
	}
	return e.Err.Error()
}

func (e *ExitError) Unwrap() error { return e.Err }

// PartlyDone is an error with a description of the work completed. Error omits the description; connect.Explain
// appends it to the message that the user sees.
type PartlyDone struct {
	Err  error
	Done string
}

func (e PartlyDone) Error() string { return e.Err.Error() }

func (e PartlyDone) Unwrap() error { return e.Err }

// InnerError wraps an error for embedding in another message. Its text is one line, without the prefix "trivet:
// ".
type InnerError struct{ Err error }

func (e InnerError) Error() string { return OneLine(e.Err) }

func (e InnerError) Unwrap() error { return e.Err }

// Failf returns an error with an exit status.
func Failf(status int, format string, args ...any) error {
	return &ExitError{Status: status, Err: fmt.Errorf(format, args...)}
}

// AfterWrite wraps an error from printing the result of a successful write. The exit status is ExitUnknown,
// because other failure statuses would imply that the write was not applied. An error that already has a status
// is not a printing error, and is returned unchanged.
func AfterWrite(err error) error {
	if own := (*ExitError)(nil); err == nil || errors.As(err, &own) {
		return err
	}
	return Failf(ExitUnknown, "applied, but the result cannot be printed: %w", err)
}

// WithStatus adds an exit status to err, unless err is nil or already has one. If err wraps a *client.Error,
// the status is derived from that error, and the status argument is ignored.
func WithStatus(status int, err error) error {
	var own *ExitError
	var fromClient *client.Error
	switch {
	case err == nil, errors.As(err, &own):
		return err
	case errors.As(err, &fromClient):
		status = clientStatus(fromClient)
	}
	return &ExitError{Status: status, Err: err}
}

// clientStatus maps a client error to an exit status.
func clientStatus(err *client.Error) int {
	for _, c := range []struct {
		status int
		match  []error
	}{
		// An unknown outcome takes precedence: any other status would imply that the write was not applied.
		{ExitUnknown, []error{client.ErrUnknown}},
		{ExitNo, []error{
			client.ErrNotFound, client.ErrConflict, client.ErrNotANumber, client.ErrOverflow,
			client.ErrLeaseNotFound, client.ErrGuardFailed, client.ErrPoolNotFound, client.ErrPoolConflict,
			client.ErrOutOfBounds, client.ErrNoTTL, client.ErrDocument, client.ErrJobLost, client.ErrJobNotFound,
			client.ErrNotUnique, client.ErrNotIndexable, client.ErrIndexNotFound, client.ErrIndexConflict, client.ErrIndexNotReady,
		}},
		{ExitUsage, []error{client.ErrBadRequest, client.ErrFutureRevision, client.ErrTooLarge}},
	} {
		for _, target := range c.match {
			if errors.Is(err, target) {
				return c.status
			}
		}
	}
	return ExitUnserved
}

// OneLine returns the error's text without line breaks, and without the prefix "trivet: ", which package main
// adds when it prints an error.
func OneLine(err error) string {
	lines := strings.FieldsFunc(err.Error(), func(r rune) bool { return r == '\n' || r == '\r' })
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	return strings.TrimPrefix(strings.Join(lines, "; "), "trivet: ")
}
