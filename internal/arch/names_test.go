package arch

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// elsewhere lists the names that are exempt: files of other projects, and doc.go, which each package has.
var elsewhere = []string{"doc.go", "internal/common/meta.go", "segment/format.go", "time.go"}

var fileName = regexp.MustCompile(`[A-Za-z0-9_./-]*[a-z0-9_]\.go\b`)

// A file that a comment or a page names must exist: in the same directory, or as the only file with that name
// or path suffix, such as wal/tail.go.
func TestFilesNamedInCommentsAndDocsExist(t *testing.T) {
	root := filepath.Join("..", "..")
	files := sourceFiles(t, ".go", ".md")
	there, ends := map[string]bool{}, map[string]int{}
	for _, f := range files {
		there[f] = true
		for end := f; ; {
			ends[end]++
			_, rest, more := strings.Cut(end, "/")
			if !more {
				break
			}
			end = rest
		}
	}
	found := 0
	for _, f := range files {
		if f == "docs/tutorial.md" {
			continue // it names the reader's files
		}
		text, err := os.ReadFile(filepath.Join(root, f))
		require.NoError(t, err)
		for i, line := range strings.Split(string(text), "\n") {
			if strings.HasSuffix(f, ".go") {
				_, comment, is := strings.Cut(strings.Replace(line, "//\t", "// ", 1), "// ")
				if !is || strings.HasPrefix(comment, "Code generated") {
					continue
				}
				line = comment
			}
			for _, name := range fileName.FindAllString(line, -1) {
				if slices.Contains(elsewhere, name) {
					continue
				}
				found++
				if !there[path.Join(path.Dir(f), name)] && ends[name] != 1 {
					t.Errorf("%s:%d names %s", f, i+1, name)
				}
			}
		}
	}
	require.Greater(t, found, 300)
}
