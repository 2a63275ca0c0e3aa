// Package clitest runs commands in the process of a test.
package clitest

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"trivet/cmd/trivet/internal/connect"
)

// Execute runs cmd, and returns the exit status and the standard error that the program would have.
func Execute(t *testing.T, cmd *cobra.Command, in io.Reader, out io.Writer, args ...string) (status int, stderr string) {
	var errOut strings.Builder
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetArgs(args)
	cmd.SetIn(in)
	cmd.SetOut(out)
	cmd.SetErr(&errOut)
	if err := cmd.ExecuteContext(t.Context()); err != nil {
		var line string
		status, line = connect.Explain(cmd, err)
		fmt.Fprintln(&errOut, line)
	}
	return status, errOut.String()
}
