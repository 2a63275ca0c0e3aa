package arch

import (
	"bytes"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// guarantees returns the cells of the table in a page's section "Guarantees", without its header.
func guarantees(t *testing.T, page string) (rows [][]string) {
	text, err := os.ReadFile("../../" + page)
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(text), "\n## Guarantees\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for line := range strings.Lines(section) {
		if strings.HasPrefix(line, "|") {
			rows = append(rows, strings.Split(line, "|")[1:])
		}
	}
	require.Greater(t, len(rows), 2, page)
	return rows[2:]
}

// testStart matches the first two lines of a test.
var testStart = regexp.MustCompile(`\nfunc Test.*\n.*`)

func TestEveryGuaranteeNamesItsTests(t *testing.T) {
	var tests []byte
	for _, f := range sourceFiles(t, "_test.go") {
		text, err := os.ReadFile("../../" + f)
		require.NoError(t, err)
		tests = append(tests, bytes.Join(testStart.FindAll(text, -1), nil)...)
	}
	mutants, err := os.ReadFile("../../tools/scripts/mutants")
	require.NoError(t, err)
	promised, tested := guarantees(t, "docs/guarantees.md"), guarantees(t, "docs/design/testing.md")
	require.Len(t, tested, len(promised))
	for i, row := range tested {
		require.Equal(t, promised[i][0], row[0])
		names := regexp.MustCompile(`Test\w+`).FindAllString(row[1], -1)
		require.NotEmpty(t, names, row[0])
		for _, name := range names {
			require.True(t, strings.Contains(string(tests), "func "+name+"("), "there is no %s", name)
		}
		require.True(t, slices.ContainsFunc(names, func(name string) bool {
			return !strings.Contains(string(tests), "func "+name+"(t *testing.T) {\n\tlongtest.Skip(t)")
		}), "make test skips every test of%s", row[0])
		for name := range strings.FieldsFuncSeq(row[2], func(r rune) bool { return strings.ContainsRune(" `,", r) }) {
			require.True(t, strings.Contains(string(mutants), `"`+name+" "), "there is no mutant %s", name)
		}
	}
}
