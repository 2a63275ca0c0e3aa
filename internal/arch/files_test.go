package arch

import (
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// sourceFiles lists the project's files that have one of the suffixes, relative to its root. It does not
// ask Git, so that the tests also pass in a source archive.
func sourceFiles(t *testing.T, suffixes ...string) (files []string) {
	root := os.DirFS("../..")
	gitignore, err := fs.ReadFile(root, ".gitignore")
	require.NoError(t, err)
	patterns := strings.Fields(string(gitignore))
	ignored := func(dir string) bool {
		name := path.Base(dir)
		return dir != "." && (name[0] == '.' || name == "node_modules" || slices.Contains(patterns, name+"/") || slices.Contains(patterns, "/"+dir+"/"))
	}
	require.NoError(t, fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && ignored(name):
			return fs.SkipDir
		case !entry.IsDir() && slices.ContainsFunc(suffixes, func(suffix string) bool { return strings.HasSuffix(name, suffix) }):
			files = append(files, name)
		}
		return nil
	}))
	return files
}
