package arch

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var (
	codeBlock   = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	link        = regexp.MustCompile(`\]\(([^\s:()]+)\)`) // without a scheme
	heading     = regexp.MustCompile(`(?m)^#+ (.*)$`)
	punctuation = regexp.MustCompile(`[^\pL\pN _-]`)
)

func TestMarkdownLinksResolve(t *testing.T) {
	checkLinks(t, filepath.Join("..", ".."), sourceFiles(t, ".md"))
}

// If this test fails, add the link's target to the list in tools/scripts/package-manual.
func TestLinksResolveInTheInstalledManual(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the installation needs GNU tools")
	}
	root := t.TempDir()
	out, err := exec.Command("../../tools/scripts/package-manual", root).CombinedOutput()
	require.NoError(t, err, "%s", out)
	var pages []string
	require.NoError(t, fs.WalkDir(os.DirFS(root), ".", func(path string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(path, ".md") {
			pages = append(pages, path)
		}
		return err
	}))
	checkLinks(t, root, pages)
}

// checkLinks fails the test for each link to a missing file or heading. The pages are relative to root.
func checkLinks(t *testing.T, root string, pages []string) {
	checked, headings := 0, map[string]map[string]bool{}
	for _, page := range pages {
		if strings.Contains(page, "/testdata/") {
			continue
		}
		path := filepath.Join(root, page)
		for _, m := range link.FindAllStringSubmatch(prose(path), -1) {
			checked++
			target := path
			file, anchor, _ := strings.Cut(m[1], "#")
			if file != "" {
				target = filepath.Join(filepath.Dir(path), file)
			}
			if anchor != "" && headings[target] == nil {
				headings[target] = anchors(target)
			}
			if _, err := os.Stat(target); err != nil || anchor != "" && !headings[target][anchor] {
				t.Errorf("%s: broken link to %s", page, m[1])
			}
		}
	}
	require.Greater(t, checked, 100)
}

// prose returns a page without its code blocks, or "" if the page does not exist.
func prose(path string) string {
	text, _ := os.ReadFile(path)
	return codeBlock.ReplaceAllString(string(text), "")
}

// anchors returns the anchors that GitHub generates for a page's headings.
func anchors(path string) map[string]bool {
	found := map[string]bool{}
	for _, m := range heading.FindAllStringSubmatch(prose(path), -1) {
		base := strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-")
		name := base
		for n := 1; found[name]; n++ {
			name = fmt.Sprintf("%s-%d", base, n)
		}
		found[name] = true
	}
	return found
}
