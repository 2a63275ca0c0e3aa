package arch

import (
	"os"
	"os/exec"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// make test skips these names in every package, so make test-long must run each package that has one.
func TestLongTestsAreRun(t *testing.T) {
	list, err := os.ReadFile("../../tools/scripts/long-tests")
	require.NoError(t, err)
	makefile, err := os.ReadFile("../../Makefile")
	require.NoError(t, err)
	packages := strings.Fields(regexp.MustCompile(`(?m)^LONG_PACKAGES = .*`).FindString(string(makefile)))
	names := strings.Fields(string(list))
	out, err := exec.Command("git", "-C", "../..", "grep", "-E", "^func ("+strings.Join(names, "|")+`)\(`, "--", "*_test.go").Output()
	require.NoError(t, err)
	for line := range strings.Lines(string(out)) {
		file, _, _ := strings.Cut(line, ":")
		require.Contains(t, packages, "./"+path.Dir(file), line)
	}
	for _, name := range names {
		require.True(t, strings.Contains(string(out), "func "+name+"("), "there is no %s", name)
	}
}
