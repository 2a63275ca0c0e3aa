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

// ended returns the error of a node that has ended, with what to do about the data folder if that is not
// obvious.
//
// A node that must not be started again has the exit status of --no-restart-status. By default that is the one
// of every node that cannot start, because scripts may know it. A supervisor that can tell them apart gives
// another: deploy/systemd/trivet.service has 78, "configuration error" in sysexits.h, which no other command
// uses, nor the Go runtime.
func (f *serveFlags) ended(err error) error {
	if err != nil {
		cli.Notify(cli.StatusLine(err.Error()))
	}
	if raftnode.NeverAgain(err) {
		return &cli.ExitError{Status: f.noRestartStatus, Err: err}
	}
	if advice := folderAdvice(f.data, err); advice != "" {
		return fmt.Errorf("%w: %s", err, advice)
	}
	return err
}

// folderAdvice says what to do if the system does not let this process use its data folder, "" for any other
// error.
func folderAdvice(folder string, err error) string {
	failed := (*fs.PathError)(nil)
	if !errors.As(err, &failed) || !within(failed.Path, folder) && !within(folder, failed.Path) {
		return ""
	}
	switch {
	case errors.Is(err, fs.ErrPermission):
		name := fmt.Sprint(os.Geteuid())
		if u, err := user.Current(); err == nil && u.Username != "" {
			name = u.Username
		}
		return fmt.Sprintf("the data folder and all that is in it must belong to the user that runs the node, %s here: chown -R %s %s", name, name, folder)
	case errors.Is(err, syscall.EROFS):
		return fmt.Sprintf("nothing can be written there; if systemd runs the node, its unit must allow the folder: ReadWritePaths=%s", folder)
	}
	return ""
}

// within reports whether a path is the folder or below it.
func within(path, folder string) bool {
	rest, err := filepath.Rel(folder, path)
	return err == nil && rest != ".." && !strings.HasPrefix(rest, "../")
}
