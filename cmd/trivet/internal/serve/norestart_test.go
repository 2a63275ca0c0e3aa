package serve

import (
	"fmt"
	"io/fs"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDataDirectoryAccessErrorsGetARemedy(t *testing.T) {
	const certDir = "/srv/trivet"
	of := func(path string, err error) error {
		return fmt.Errorf("data folder: %w", &fs.PathError{Op: "open", Path: path, Err: err})
	}
	for _, path := range []string{"/srv", certDir, certDir + "/raft/stable.db"} {
		require.Contains(t, dataDirAdvice(certDir, of(path, syscall.EACCES)), "chown -R ", path)
		require.Contains(t, dataDirAdvice(certDir, of(path, syscall.EROFS)), "ReadWritePaths=/srv/trivet", path)
		require.Empty(t, dataDirAdvice(certDir, of(path, syscall.ENOSPC)), path)
	}
	for _, path := range []string{"/srv/trivet2", "/etc/trivet/certs/member.key", "/srv/..trivet"} {
		require.Empty(t, dataDirAdvice(certDir, of(path, syscall.EACCES)), path)
	}
}
