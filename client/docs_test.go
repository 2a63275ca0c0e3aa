package client_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// All Go code in the pages is cut from tests and examples in these files, so it runs. A line of
// three dots in a page stands for code that is left out.
func TestGoCodeInTheDocsIsQuotedFromTests(t *testing.T) {
	var sources []string
	for _, file := range []string{
		"example_start_test.go", "example_recipes_test.go", "example_data_test.go", "example_pools_test.go",
		"internal/blackbox/example_secured_test.go", "internal/blackbox/example_bookings_test.go",
		"../trivettest/example_docs_test.go", "../httpapi/example_inside_test.go", "../examples/shop/guide_test.go",
		"../examples/webservice/sessions.go", "../examples/webservice/data.go", "../examples/webservice/main.go",
	} {
		source, err := os.ReadFile(file)
		require.NoError(t, err)
		sources = append(sources, oneSpace(string(source)))
	}
	blocks := regexp.MustCompile("(?ms)^```go\n(.*?)^```$")
	found := 0
	for _, glob := range []string{"../*.md", "../docs/*.md", "../docs/design/*.md", "../docs/reference/*.md", "../examples/*/*.md"} {
		pages, err := filepath.Glob(glob)
		require.NoError(t, err)
		for _, page := range pages {
			text, err := os.ReadFile(page)
			require.NoError(t, err)
			for _, block := range blocks.FindAllStringSubmatch(string(text), -1) {
				found++
				if strings.Contains(block[1], "\npackage main\n") {
					continue // TestPages builds and runs whole programs
				}
				if !standsIn(sources, block[1]) {
					t.Errorf("%s: no test or example has this:\n%s", page, block[1])
				}
			}
		}
	}
	require.NotZero(t, found)
}

// Package blackbox tests copies of some recipes, which proves nothing about the pages if a copy differs.
func TestCopiesOfRecipesMatchTheExamples(t *testing.T) {
	var sources []string
	for _, file := range []string{"example_pools_test.go", "example_recipes_test.go"} {
		source, err := os.ReadFile(file)
		require.NoError(t, err)
		sources = append(sources, oneSpace(string(source)))
	}
	copies, err := os.ReadFile("internal/blackbox/recipes_test.go")
	require.NoError(t, err)
	functions := regexp.MustCompile(`(?ms)^func .*?^}$`).FindAllString(string(copies), -1)
	require.NotEmpty(t, functions)
	for _, function := range functions {
		require.True(t, standsIn(sources, function), "no example has this:\n%s", function)
	}
}

// The services are those that make sdk-check runs.
func TestWebServicesDocMatchesTheSDKExamples(t *testing.T) {
	for _, page := range []string{"web-services.md", "web-sessions.md", "web-caches.md", "web-jobs.md"} {
		requireQuoted(t, "../docs/"+page, "js", "../sdk/typescript/examples/*.cjs")
		requireQuoted(t, "../docs/"+page, "python", "../sdk/python/examples/web_service/*.py")
	}
}

// make sdk-check runs the examples of the READMEs.
func TestSDKGuideMatchesTheSDKReadmes(t *testing.T) {
	requireQuoted(t, "../docs/typescript-and-python.md", "js", "../sdk/typescript/README.md")
	requireQuoted(t, "../docs/typescript-and-python.md", "python", "../sdk/python/README.md")
}

// runFromTheGuide matches the section whose code the SDKs' tests of bookings read from the page and run.
var runFromTheGuide = regexp.MustCompile(`(?ms)^## Depend on a query$.*?^## `)

// requireQuoted requires that the page has code in the language, and that all of it is from the files that
// match glob.
func requireQuoted(t *testing.T, page, language, glob string) {
	t.Helper()
	text, err := os.ReadFile(page)
	require.NoError(t, err)
	files, err := filepath.Glob(glob)
	require.NoError(t, err)
	var sources []string
	for _, file := range files {
		source, err := os.ReadFile(file)
		require.NoError(t, err)
		sources = append(sources, oneSpace(string(source)))
	}
	text = runFromTheGuide.ReplaceAll(text, nil)
	blocks := regexp.MustCompile("(?ms)^```"+language+"\n(.*?)^```$").FindAllStringSubmatch(string(text), -1)
	require.NotEmpty(t, blocks, "%s has no %s code", page, language)
	for _, block := range blocks {
		require.True(t, standsIn(sources, block[1]), "%s: no %s has this:\n%s", page, glob, block[1])
	}
}

var leftOut = regexp.MustCompile(`(?m)^\s*\.\.\.$`)

// standsIn reports whether one of the sources has all parts of the code, in order.
func standsIn(sources []string, code string) bool {
	for _, rest := range sources {
		all := true
		for _, part := range leftOut.Split(code, -1) {
			var found bool
			if _, rest, found = strings.Cut(rest, oneSpace(part)); !found {
				all = false
				break
			}
		}
		if all {
			return true
		}
	}
	return false
}

// oneSpace returns code without indentation and alignment, which depend on the code around it.
func oneSpace(code string) string { return strings.Join(strings.Fields(code), " ") }
