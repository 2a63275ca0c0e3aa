//go:build !linux

package cli

import (
	"errors"
	"os"
)

var errNoJobControl = errors.New("job control is not supported on this platform")

func Foreground(*os.File) (group int, err error) { return 0, errNoJobControl }

func SetForeground(*os.File, int) error { return errNoJobControl }
