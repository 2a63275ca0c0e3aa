package connect

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"trivet/internal/access"
	"trivet/internal/textfile"
)

// ReadWord reads a text file that contains exactly one word.
func ReadWord(path string) (string, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	text, err := textfile.Decode(data)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	fields := strings.Fields(string(text))
	if len(fields) == 0 {
		return "", fmt.Errorf("%s is empty: expected a token", path)
	}
	if len(fields) != 1 {
		return "", fmt.Errorf("%s has %d words: expected only a token", path, len(fields))
	}
	return fields[0], nil
}

func ReadTokenFile(path string) (string, error) {
	token, err := ReadWord(path)
	if err != nil {
		return "", err
	}
	if access.IsSecret(token) {
		if _, _, err := access.ParseSecret(token); err != nil {
			return "", fmt.Errorf("%s: %w", path, err)
		}
	}
	return token, nil
}

// rereadToken reads a token file again. ok is false if the file is unreadable or invalid, or is not a regular
// file: reading a pipe again would block.
func rereadToken(path string) (token string, ok bool) {
	if !isFile(path) {
		return "", false
	}
	token, err := ReadTokenFile(path)
	return token, err == nil
}

// PermissionWarning returns a warning if all local users can read a token file, judging by its mode and those of its
// ancestor directories. Otherwise it returns "". Such a file is not rejected, because container secrets are
// often mounted world-readable.
func PermissionWarning(path string) string {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() || info.Mode()&0o004 == 0 || runtime.GOOS == "windows" { // Windows has no Unix permission bits
		return ""
	}
	if inPrivateDirectory(path) {
		return ""
	}
	return fmt.Sprintf("%s is world-readable (%v): run chmod 600 %s, or mount a Kubernetes Secret with defaultMode 0440 and an fsGroup; if the token may have leaked, replace and revoke it", path, info.Mode(), path)
}

// inPrivateDirectory reports whether an ancestor directory denies other users access to the file.
func inPrivateDirectory(path string) bool {
	path, err := filepath.Abs(path)
	if err == nil {
		path, err = filepath.EvalSymlinks(path)
	}
	for ; err == nil && path != filepath.Dir(path); path = filepath.Dir(path) {
		if dir, err := os.Stat(filepath.Dir(path)); err == nil && dir.Mode()&0o001 == 0 {
			return true
		}
	}
	return false
}

// KeepSecret sets mode 0600 on out if it is an empty, world-readable file, as created by shell
// redirection. Call it before writing a token.
func KeepSecret(out io.Writer) {
	f, ok := out.(*os.File)
	if !ok {
		return
	}
	if info, err := f.Stat(); err == nil && info.Mode().IsRegular() && info.Size() == 0 && info.Mode()&0o004 != 0 {
		_ = f.Chmod(0o600) // fails on another user's file; PermissionWarning then warns when the token is used
	}
}
