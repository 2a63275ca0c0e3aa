package connect

import (
	"errors"
	"fmt"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
)

func TestErrorsMapToExitStatusesAndOneLineMessages(t *testing.T) {
	for _, tc := range []struct {
		err    client.Error
		status int
	}{
		{client.Error{Code: "key_not_found", Outcome: client.NotApplied}, cli.ExitNo},
		{client.Error{Code: "precondition_failed", Outcome: client.NotApplied}, cli.ExitNo},
		{client.Error{Code: "not_a_number", Outcome: client.NotApplied}, cli.ExitNo},
		{client.Error{Code: "bad_key", Outcome: client.NotApplied}, cli.ExitUsage},
		{client.Error{Code: "too_large", Outcome: client.NotApplied}, cli.ExitUsage},
		{client.Error{Code: "future_revision", Outcome: client.NotApplied}, cli.ExitUsage},
		{client.Error{Code: "compacted", Outcome: client.NotApplied}, cli.ExitUnserved},
		{client.Error{Code: "no_leader", Outcome: client.NotApplied}, cli.ExitUnserved},
		{client.Error{Code: "quota_exceeded", Outcome: client.NotApplied}, cli.ExitUnserved},
		{client.Error{Code: "permission_denied", Outcome: client.NotApplied}, cli.ExitUnserved},
		{client.Error{Code: "timeout", Outcome: client.NotApplied}, cli.ExitUnserved},
		{client.Error{Code: "timeout", Outcome: client.Unknown}, cli.ExitUnknown},
		{client.Error{Code: "bad_response", Outcome: client.Unknown}, cli.ExitUnknown},
	} {
		err := cli.WithStatus(cli.ExitUnserved, fmt.Errorf("wrapped: %w", &tc.err))
		status, line := Explain(&cobra.Command{}, err)
		require.Equal(t, tc.status, status, tc.err)
		require.Contains(t, line, tc.err.Code)
	}
	status, line := Explain(&cobra.Command{}, cli.WithStatus(cli.ExitNo, errors.New("trivet: first\n\n\tsecond\r\n")))
	require.Equal(t, cli.ExitNo, status)
	require.Equal(t, "first; second", line)
	_, line = Explain(&cobra.Command{}, cli.WithStatus(cli.ExitNo, &client.Error{Code: "not_found", Subcode: "unknown_path", Detail: "no such path"}))
	require.Contains(t, line, "the member may run an older version")
	status, line = Explain(&cobra.Command{}, &cli.ExitError{Status: cli.ExitNo})
	require.Equal(t, cli.ExitNo, status)
	require.Empty(t, line)
}
