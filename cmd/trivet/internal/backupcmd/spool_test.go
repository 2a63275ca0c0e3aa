package backupcmd

import (
	"io"
	"os"
	"syscall"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

func TestRestoreSuggestsTheSpoolFlagIfTheSpoolDirectoryIsFull(t *testing.T) {
	for _, errno := range []syscall.Errno{syscall.ENOSPC, syscall.EDQUOT} {
		f := restoreFlags{yes: true, spool: t.TempDir()}
		err := f.intoCluster(&cobra.Command{}, func(io.Writer) error { return &os.PathError{Op: "write", Err: errno} }, nil)
		require.ErrorContains(t, err, "nothing was restored; choose a larger directory with --spool")
	}
}
