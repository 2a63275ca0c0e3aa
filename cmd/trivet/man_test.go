package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Every command has a valid, reproducible man page.
func TestManPagesAreValidAndReproducible(t *testing.T) {
	dirs := [2]string{t.TempDir(), t.TempDir()}
	for _, dir := range dirs {
		require.NoError(t, writeManPages(dir, newRoot()))
	}
	pages, err := os.ReadDir(dirs[0])
	require.NoError(t, err)
	names := map[string]bool{}
	for _, page := range pages {
		names[page.Name()] = true
		first, err := os.ReadFile(filepath.Join(dirs[0], page.Name()))
		require.NoError(t, err)
		second, err := os.ReadFile(filepath.Join(dirs[1], page.Name()))
		require.NoError(t, err)
		require.Equal(t, string(first), string(second))
		for line := range strings.Lines(string(first)) {
			if strings.HasPrefix(line, ".") || strings.HasPrefix(line, "'") {
				require.Regexp(t, `^\.(TH|SH|B|BR|TP|nf|fi)\b`, line, page.Name())
			}
		}
	}
	for _, name := range []string{"trivet.1", "trivet-serve.1", "trivet-cluster-remove.1", "trivet-token-create.1"} {
		require.True(t, names[name], name)
	}
	require.False(t, names["trivet-man.1"])

	groff, err := exec.LookPath("groff")
	if err != nil {
		t.Skip("groff is not installed")
	}
	cmd := exec.Command(groff, "-man", "-Kutf8", "-Tutf8", "-ww", "-z", filepath.Join(dirs[0], "trivet-serve.1"))
	var complaints bytes.Buffer
	cmd.Stderr = &complaints
	require.NoError(t, cmd.Run())
	require.Empty(t, complaints.String())
}
