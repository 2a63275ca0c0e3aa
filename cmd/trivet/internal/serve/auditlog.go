package serve

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/logqueue"
)

const (
	// auditTimeout limits how long a batch of records waits for the audit file.
	auditTimeout = time.Second
	// auditMessage and writeMessage are the messages of both APIs' records of administrative requests and of
	// writes under an audited prefix.
	auditMessage, writeMessage = "admin", "write"
	// divertedMessage is the message of an audit record that goes to the main log instead of the file.
	divertedMessage = "cannot write a record to the audit log"
)

// openAuditLog returns the logger for --audit-log, or nil if path is empty. The path "-" selects stderr. Any
// other path is a file, which is opened again whenever the channel reopen receives a signal, until closeLog is
// called.
func openAuditLog(path string, reopen <-chan os.Signal, stderr io.Writer, log *slog.Logger) (audit *slog.Logger, closeLog func(), err error) {
	switch path {
	case "":
		return nil, func() {}, nil
	case "-":
		return newAuditLogger(stderr, "info", "json"), func() {}, nil
	}
	out := new(auditFile)
	if err := out.open(path); err != nil {
		return nil, nil, fmt.Errorf("--audit-log: %w", err)
	}
	stop := make(chan struct{})
	// This goroutine is not joined, because a failed member must exit even if the disk hangs. Any record that
	// is still queued has already been written to the main log.
	go func() {
		defer out.replace(nil, false)
		for {
			select {
			case <-stop:
				return
			case <-reopen:
			}
			if err := out.open(path); err != nil {
				log.Error("cannot reopen the audit log; still writing to the previous file", "error", err)
			} else {
				log.Info("reopened the audit log", "file", path)
			}
		}
	}()
	return newAuditLogger(newAuditOutput(out, log), "info", "json"), func() { close(stop) }, nil
}

// auditedPrefixes returns the values of --audit-prefix, one per line. It logs them, because a mistyped prefix
// would otherwise go unnoticed until its records are needed.
func (f *process) auditedPrefixes() string {
	var prefixes []string
	for _, p := range f.auditPrefixes {
		if p = strings.TrimSpace(p); p != "" {
			prefixes = append(prefixes, p)
			f.log.Info("auditing writes", "node", f.id, "prefix", p) // in a list, the text format would show "a/ b/" like two prefixes
		}
	}
	return strings.Join(prefixes, "\n")
}

// auditOutput writes records to the audit file or, if that is blocked or fails, to the main log.
type auditOutput struct {
	file *logqueue.Queue
	main *slog.Logger
}

func newAuditOutput(file io.Writer, main *slog.Logger) auditOutput {
	q := logqueue.New(file)
	q.SetNotice(cli.DropNotice("json"))
	return auditOutput{q, main}
}

func (a auditOutput) Write(records []byte) (int, error) {
	if err := a.file.Confirm(records, auditTimeout); err != nil {
		for record := range bytes.Lines(records) {
			a.main.Error(divertedMessage, "error", err, "record", string(bytes.TrimSpace(record)))
		}
	}
	return len(records), nil
}

// isInDirectory reports whether path names an entry of dir, which need not exist yet.
func isInDirectory(path, dir string) bool {
	resolve := func(path string) string {
		path, _ = filepath.Abs(path) // Abs fails only without a working directory, and opening the path then fails too
		if resolved, err := filepath.EvalSymlinks(path); err == nil {
			return resolved
		}
		return path
	}
	return resolve(filepath.Dir(path)) == resolve(dir)
}

// auditFile is a file that can be replaced between two writes.
type auditFile struct {
	mu   sync.Mutex
	file *os.File
	torn bool // the file ended in the middle of a line when it was opened
}

func (a *auditFile) open(path string) error {
	file, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err == nil {
		a.replace(file, endsInTornLine(path))
	}
	return err
}

// endsInTornLine reports whether a regular file lacks its last newline, as after a write to a full disk.
func endsInTornLine(path string) bool {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
		return false
	}
	file, err := os.Open(path)
	if err != nil {
		return true // the member may only append, and an empty line does less harm than a lost record
	}
	defer file.Close()
	var last [1]byte
	_, err = file.ReadAt(last[:], info.Size()-1)
	return err != nil || last[0] != '\n'
}

func (a *auditFile) replace(file *os.File, torn bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.file != nil {
		a.file.Close()
	}
	a.file, a.torn = file, torn
}

func (a *auditFile) Write(p []byte) (int, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.torn {
		if _, err := a.file.WriteString("\n"); err != nil {
			return 0, err
		}
		a.torn = false
	}
	return a.file.Write(p)
}
