//go:build unix

package connect

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/access"
)

func TestAWorldReadableTokenFileCausesAWarning(t *testing.T) {
	t.Setenv("GOTMPDIR", "/tmp") // so that other users can traverse TempDir's parents
	secret, _ := access.Secret([32]byte{1})
	for _, c := range []struct {
		dirMode, file fs.FileMode
		warnings      int
	}{{0o755, 0o644, 1}, {0o711, 0o444, 1}, {0o755, 0o640, 0}, {0o755, 0o600, 0}, {0o700, 0o644, 0}} {
		dir := t.TempDir()
		path := filepath.Join(dir, "token")
		require.NoError(t, os.WriteFile(path, []byte(secret), 0o600))
		require.NoError(t, os.Chmod(path, c.file))
		require.NoError(t, os.Chmod(dir, 0o755))
		require.NoError(t, os.Chmod(filepath.Dir(dir), c.dirMode)) // the test's own
		for _, given := range []Credentials{{Certs: dir}, {tokenFile: path}} {
			var said strings.Builder
			require.NoError(t, given.load(&said))
			require.NoError(t, given.load(&said))
			require.Equal(t, secret, given.Token)
			require.Equal(t, c.warnings, strings.Count(said.String(), "run chmod 600 "+path), "%v in %v", c.file, c.dirMode)
		}
	}
}

// Only a new, empty file is made private: not a log that is appended to, or a file that is shared with a group.
func TestKeepSecretMakesOnlyANewEmptyFilePrivate(t *testing.T) {
	for _, c := range []struct {
		has           string
		before, after fs.FileMode
	}{{"", 0o644, 0o600}, {"", 0o664, 0o600}, {"", 0o640, 0o640}, {"a log\n", 0o644, 0o644}} {
		f, err := os.Create(filepath.Join(t.TempDir(), "out"))
		require.NoError(t, err)
		defer f.Close()
		_, err = f.WriteString(c.has)
		require.NoError(t, err)
		require.NoError(t, f.Chmod(c.before))
		KeepSecret(f)
		info, err := f.Stat()
		require.NoError(t, err)
		require.Equal(t, c.after, info.Mode())
	}
}

func TestCurrentTokenRereadsTheTokenFileAndIgnoresInvalidContent(t *testing.T) {
	first, _ := access.Secret([32]byte{1})
	second, _ := access.Secret([32]byte{2})
	path := filepath.Join(t.TempDir(), "token")
	require.NoError(t, os.WriteFile(path, []byte(first), 0o600))
	fromFile, fromFlag := Credentials{tokenFile: path}, Credentials{tokenFile: path, Token: first}
	require.NoError(t, fromFile.load(t.Output()))
	require.NoError(t, fromFlag.load(t.Output()))
	for _, content := range []string{second + "\r\n", "", first[:30]} {
		require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
		require.Equal(t, []string{second, first}, []string{fromFile.CurrentToken(), fromFlag.CurrentToken()})
	}
}
