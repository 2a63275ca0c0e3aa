package cli

import (
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
)

// patient are the commands that take long by design, or show by themselves how far they are.
var patient = []string{
	"dev", "serve", "watch", "lock", "run", "haproxy", "keepalive", "bench", "load", "list", "save", "restore", "backup", "ready", "drain", "status", "doctor",
}

// ReportWaiting says on a terminal that a command waits for the cluster, once that takes more than a second. The returned function
// ends that.
func ReportWaiting(cmd *cobra.Command) (end func()) {
	tty, timeout := TerminalOf(cmd.ErrOrStderr()), cmd.Flags().Lookup("timeout")
	typed := TerminalOf(cmd.InOrStdin()) != nil && slices.Contains([]string{"put", "txn"}, cmd.Name()) // a person may be typing the value
	if tty == nil || timeout == nil || typed || slices.Contains(patient, cmd.Name()) {
		return func() {}
	}
	timer := time.AfterFunc(time.Second, func() {
		fmt.Fprintf(tty, "waiting for the cluster, for %s at most (--timeout)\n", timeout.Value)
	})
	return func() { timer.Stop() }
}
