package main

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var mutantLine = regexp.MustCompile(`(?m)^  "(\S+)\s+(?:(\S+):)?(\S+)"`)

// Each way to break the program names tests that are there: a name that matches none would pass whatever
// is broken.
func TestMutantsNameTests(t *testing.T) {
	script, err := os.ReadFile(filepath.Join("..", "scripts", "mutants"))
	require.NoError(t, err)
	tests := map[string]string{} // the source of all tests, by folder
	lines := mutantLine.FindAllStringSubmatch(string(script), -1)
	require.Greater(t, len(lines), 50)
	for _, line := range lines {
		mutant, folder, names := line[1], line[2], line[3]
		if folder == "" {
			folder = "raftnode"
		}
		if tests[folder] == "" {
			files, err := filepath.Glob(filepath.Join("..", "..", folder, "*_test.go"))
			require.NoError(t, err)
			for _, f := range files {
				source, err := os.ReadFile(f)
				require.NoError(t, err)
				tests[folder] += string(source)
			}
		}
		for name := range strings.SplitSeq(names, "|") {
			name, _, _ = strings.Cut(name, "/")
			if !strings.Contains(tests[folder], "\nfunc "+name) {
				t.Errorf("%s: %s has no test that begins with %s", mutant, folder, name)
			}
		}
	}
}

func TestEveryListedMutantApplies(t *testing.T) {
	sources, err := patchedSources(os.DirFS("../.."))
	require.NoError(t, err)
	all := strings.Join(slices.Collect(maps.Values(sources)), "")
	for _, name := range []string{"mutants", "mutants-jepsen", "mutants-search"} {
		script, err := os.ReadFile(filepath.Join("..", "scripts", name))
		require.NoError(t, err)
		rows := regexp.MustCompile(`(?m)^  "([a-z-]+) `).FindAllStringSubmatch(string(script), -1)
		require.NotEmpty(t, rows)
		for _, row := range rows {
			require.True(t, strings.Contains(all, `mutant.On("`+row[1]+`")`), "no patch has the mutant %s", row[1])
		}
	}
}

func TestAHunkMustMatchExactlyOnce(t *testing.T) {
	const source = "a() // why\n\n\t// more\n\tb()\nb()\n"
	patched, err := applyHunk(source, " a()\n-b()\n+c()\n")
	require.NoError(t, err)
	require.Equal(t, "a()\nc()\nb()\n", patched)
	_, err = applyHunk(source, "-b()\n")
	require.ErrorContains(t, err, "matches 2 places")
	_, err = applyHunk(source, "-d()\n")
	require.ErrorContains(t, err, "matches 0 places")
}
