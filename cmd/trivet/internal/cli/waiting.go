package cli

import (
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
)

// longRunningCommands lists the commands that are long-running or report their own progress.
var longRunningCommands = []string{
	"dev", "serve", "watch", "lock", "run", "haproxy", "keepalive", "bench", "load", "migrate", "export", "list", "save", "restore", "backup", "ready", "drain", "status", "doctor",
	"receive", "dead", "retry", "query",
}

// ReportWaiting prints a notice on the terminal if a command with --timeout takes more than a second. Commands
// that are expected to run for long, or may be reading from the terminal, get no notice. The returned function
// cancels the notice.
func ReportWaiting(cmd *cobra.Command) (end func()) {
	tty, timeout := TerminalOf(cmd.ErrOrStderr()), cmd.Flags().Lookup("timeout")
	typed := TerminalOf(cmd.InOrStdin()) != nil && slices.Contains([]string{"put", "patch", "enqueue", "txn"}, cmd.Name()) // the command may be waiting for the user's input
	if tty == nil || timeout == nil || typed || slices.Contains(longRunningCommands, cmd.Name()) || cmd.CommandPath() == "trivet index create" {
		return func() {}
	}
	if cmd.Flags().Changed("non-atomic") {
		return func() {}
	}
	timer := time.AfterFunc(time.Second, func() {
		fmt.Fprintf(tty, "waiting for the cluster for up to %s (--timeout)\n", timeout.Value)
	})
	return func() { timer.Stop() }
}
