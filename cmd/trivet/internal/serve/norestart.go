package serve

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"syscall"

	"trivet/cmd/trivet/internal/cli"
	"trivet/raftnode"
)

// explainExit adds advice and an exit status to a member's final error.
//
// Permanent failures use --no-restart-status, which defaults to 1 for compatibility. The systemd unit
// sets it to 78 (EX_CONFIG), which neither another command nor the Go runtime uses.
func (f *serveFlags) explainExit(err error) error {
	if errors.Is(err, raftnode.ErrRemoved) && errors.Is(err, raftnode.ErrFoundCluster) {
		advice := "its data directory is new, so add --join to enter the running cluster"
		if f.certs != "" {
			advice += ", and --join-token-file with a token from trivet token join"
		}
		err = fmt.Errorf("%w: %s", err, advice)
	}
	if err != nil {
		cli.Notify(cli.StatusLine(err.Error()))
	}
	if raftnode.IsPermanent(err) {
		return &cli.ExitError{Status: f.noRestartStatus, Err: err}
	}
	if advice := dataDirAdvice(f.data, err); advice != "" {
		return fmt.Errorf("%w: %s", err, advice)
	}
	return err
}

// dataDirAdvice returns a remedy if the OS denies this process the use of its data directory, and otherwise "".
func dataDirAdvice(dataDir string, err error) string {
	failed := (*fs.PathError)(nil)
	if !errors.As(err, &failed) || !within(failed.Path, dataDir) && !within(dataDir, failed.Path) {
		return ""
	}
	switch {
	case errors.Is(err, fs.ErrPermission):
		name := fmt.Sprint(os.Geteuid())
		if u, err := user.Current(); err == nil && u.Username != "" {
			name = u.Username
		}
		return fmt.Sprintf("the data directory and its contents must be owned by the member's user, %s: chown -R %s %s", name, name, dataDir)
	case errors.Is(err, syscall.EROFS):
		return fmt.Sprintf("the file system is read-only; under systemd, add this to the unit: ReadWritePaths=%s", dataDir)
	}
	return ""
}

// within reports whether a path is the directory or below it.
func within(path, dir string) bool {
	rest, err := filepath.Rel(dir, path)
	return err == nil && rest != ".." && !strings.HasPrefix(rest, "../")
}
