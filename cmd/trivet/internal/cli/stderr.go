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

// QueueStderr puts a queue in front of standard error, so that a long-running command keeps working if standard
// error is blocked or closed. Later calls of QueueStderr and cmd.ErrOrStderr return the same queue. The command
// must end with [FinishStderr].
//
// A child process, such as that of pool run or lock, writes its own output, so it can still block.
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

// FinishStderr writes the command's last output, which may be empty, flushes any queue, and returns the exit
// status. It changes ExitDone to ExitNo if audit records are still queued or were dropped without a notice,
// because the status is the only way left to report their loss.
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

// DropNotice returns a function that formats the notice about dropped log lines in the given log format. The
// notice has error level, so that no --log-level hides it.
func DropNotice(format string, attrs ...any) logqueue.Notice {
	return func(lines, auditRecords uint64) []byte {
		var line bytes.Buffer
		NewLogger(&line, "error", format).With(attrs...).Error("dropped log lines while the output was blocked or failing",
			"lines", lines, "audit_records", auditRecords)
		return line.Bytes()
	}
}
