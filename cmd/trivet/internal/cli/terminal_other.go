//go:build !linux

package cli

import (
	"errors"
	"os"
)

// IsTerminal reports whether the file is probably a terminal.
func IsTerminal(f *os.File) bool {
	info, err := f.Stat()
	null, nerr := os.Stat(os.DevNull)
	return err == nil && nerr == nil && info.Mode()&os.ModeCharDevice != 0 && !os.SameFile(info, null)
}

var errNoJobControl = errors.New("job control is not supported on this platform")

func Foreground(*os.File) (group int, err error) { return 0, errNoJobControl }

func SetForeground(*os.File, int) error { return errNoJobControl }
