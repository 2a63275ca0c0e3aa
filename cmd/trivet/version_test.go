package main

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/store"
)

func TestEveryBuildHasTheReleaseNumber(t *testing.T) {
	v := "v" + number + ".0"
	for module, want := range map[string]string{
		"":                                   v,
		"(devel)":                            v,
		"v0.0.0-20270101104500-0123456789ab": v + "+20270101104500.0123456789ab",
		"v0.4.1-0.20270101104500-0123456789ab+dirty": v + "+20270101104500.0123456789ab.dirty",
		"v7.1.2": "v7.1.2",
	} {
		require.Equal(t, want, versionOf(module))
	}
}

func TestReleasesAreListed(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile("../../" + name)
		require.NoError(t, err)
		return string(text)
	}
	table, changelog := read("docs/upgrade.md"), read("CHANGELOG.md")
	for _, commit := range strings.Fields(read("tools/scripts/compat/released")) {
		require.Regexp(t, `(?m)^\| \d+\.\d+ \| .`+commit+`. \| \d+ \|$`, table)
	}
	require.Regexp(t, fmt.Sprintf(`(?m)^\| %s \| .* \| %d \|$`, number, store.Level), table)
	require.True(t, strings.HasPrefix(changelog, "# Changelog\n\n## "+number), "the changelog begins with another release")
	require.Contains(t, read("sdk/typescript/package.json"), `"version": "`+number+`.0"`)
	require.Contains(t, read("sdk/python/pyproject.toml"), `version = "`+number+`.0"`)
}
