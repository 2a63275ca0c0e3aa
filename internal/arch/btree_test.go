package arch

import (
	"bytes"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var definesHeight = regexp.MustCompile(`(?m) T github.com/tidwall/btree\..*\.Height$`)

// See package btrees. Nothing calls a B-tree's Height, so a package defines that method only if the compiler
// has generated all methods of an instantiation.
func TestBTreesAreCompiledOnlyInStore(t *testing.T) {
	out, err := exec.Command("go", "list", "-export", "-deps", "-f", `{{if and .Module .Module.Main}}{{.ImportPath}} {{.Export}}{{end}}`,
		"trivet/cmd/trivet/internal/...", "trivet/trivettest").Output()
	require.NoError(t, err)
	var compiledIn []string
	for line := range strings.Lines(string(out)) {
		pkg, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		archive, err := os.ReadFile(file)
		require.NoError(t, err, pkg)
		if !bytes.Contains(archive, []byte("]).Height")) {
			continue
		}
		symbols, err := exec.Command("go", "tool", "nm", file).Output() // the name may be only a reference
		require.NoError(t, err, pkg)
		if definesHeight.Match(symbols) {
			compiledIn = append(compiledIn, pkg)
		}
	}
	require.Contains(t, compiledIn, "trivet/store")
	for _, pkg := range compiledIn {
		assert.Regexp(t, `^trivet/store(/internal/(btrees|sessions|tokens|pools))?$`, pkg)
	}
}
