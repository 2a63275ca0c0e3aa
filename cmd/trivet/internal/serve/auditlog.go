package serve

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
)

// openAuditLog returns the logger for --audit-log, or nil if path is empty. It reopens the file at
// every signal on reopen, until closeLog is called.
func openAuditLog(path string, reopen <-chan os.Signal, log *slog.Logger) (audit *slog.Logger, closeLog func(), err error) {
	switch path {
	case "":
		return nil, func() {}, nil
	case "-":
		return slog.New(slog.NewJSONHandler(os.Stderr, nil)), func() {}, nil
	}
	out := new(auditFile)
	if err := out.open(path); err != nil {
		return nil, nil, fmt.Errorf("--audit-log: %w", err)
	}
	stop := make(chan struct{})
	// Not joined: a failed member must exit even if the disk hangs. Writes are unbuffered.
	go func() {
		defer out.replace(nil)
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
	return slog.New(slog.NewJSONHandler(out, nil)), func() { close(stop) }, nil
}

// isInDirectory reports whether path names an entry of dir, which need not exist yet.
func isInDirectory(path, dir string) bool {
	resolve := func(path string) string {
		path, _ = filepath.Abs(path) // without a working directory, opening it fails too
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
}

func (a *auditFile) open(path string) error {
	file, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err == nil {
		a.replace(file)
	}
	return err
}

func (a *auditFile) replace(file *os.File) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.file != nil {
		a.file.Close()
	}
	a.file = file
}

func (a *auditFile) Write(p []byte) (int, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.file.Write(p)
}
