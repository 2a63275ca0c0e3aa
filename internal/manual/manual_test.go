package manual

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCitedPagesAreInstalledWhereMessagesSay(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the installation needs GNU tools")
	}
	root := t.TempDir()
	program := filepath.Join(root, "usr/bin/trivet")
	require.Equal(t, "docs/sizing.md in Trivet's source", locate(program, "sizing.md"))
	out, err := exec.Command("../../tools/scripts/package-manual", filepath.Join(root, "usr/share/doc/trivet")).CombinedOutput()
	require.NoError(t, err, "%s", out)

	cited, literal, found := regexp.MustCompile(`manual\.Page\("([^"]+)"\)`), regexp.MustCompile(`(?m)^[^/\n]*"[^"\n]*\bdocs/[\w/-]+\.md`), 0
	for _, dir := range []string{"cmd/trivet", "httpapi", "internal", "raftnode"} {
		require.NoError(t, filepath.WalkDir("../../"+dir, func(path string, _ os.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			source, err := os.ReadFile(path)
			require.Empty(t, literal.FindString(string(source)), "%s must cite pages with manual.Page", path)
			for _, match := range cited.FindAllStringSubmatch(string(source), -1) {
				require.FileExists(t, locate(program, match[1]), path)
				found++
			}
			return err
		}))
	}
	require.NotZero(t, found)
}
