package cli

import (
	"bytes"
	"io"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"trivet/cmd/trivet/internal/logqueue"
)

// QueueStderr makes a long-running command survive a standard error that is blocked or closed. From then on,
// cmd.ErrOrStderr returns the queue, as do further calls. The command must end with [FinishStderr].
func QueueStderr(cmd *cobra.Command) *logqueue.Queue {
	out := cmd.ErrOrStderr()
	if q, ok := out.(*logqueue.Queue); ok {
		return q
	}
	q := logqueue.New(out)
	cmd.SetErr(q)
	if out == io.Writer(os.Stderr) {
		// Make writes to a closed pipe fail with EPIPE instead of killing the process. signal.Ignore would do
		// that too, but child processes would inherit it.
		signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
		log.SetOutput(q) // libraries such as net/http write to the standard logger
	}
	return q
}

// FinishStderr writes the command's last output, which may be empty, and flushes any queue. It returns the exit
// status. That is a failure if audit records are still queued or were dropped unreported, because no other way
// to report the loss is left.
func FinishStderr(cmd *cobra.Command, last string, status int) int {
	if q, ok := cmd.ErrOrStderr().(*logqueue.Queue); ok {
		if q.Flush(last); status == ExitDone && q.AuditUnreported() {
			return ExitNo
		}
	} else if last != "" {
		cmd.PrintErr(last)
	}
	return status
}

// DropNotice returns the notice about dropped log lines, in the given log format. It is logged at error level,
// so that no --log-level hides it.
func DropNotice(format string, attrs ...any) logqueue.Notice {
	return func(lines, auditRecords uint64) []byte {
		var line bytes.Buffer
		NewLogger(&line, "error", format).With(attrs...).Error("dropped log lines while the output was blocked or failing",
			"lines", lines, "audit_records", auditRecords)
		return line.Bytes()
	}
}
