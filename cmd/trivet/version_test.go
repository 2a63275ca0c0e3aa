package main

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/store"
)

func TestUntaggedBuildsGetAVersionBasedOnTheCurrentRelease(t *testing.T) {
	v := "v" + number + ".0"
	for module, want := range map[string]string{
		"":                                   v,
		"(devel)":                            v,
		"v0.0.0-20270101104500-0123456789ab": v + "-20270101104500-0123456789ab",
		"v0.4.1-0.20270101104500-0123456789ab+dirty": v + "-20270101104500-0123456789ab+dirty",
		"v7.1.2": "v7.1.2",
	} {
		require.Equal(t, want, versionOf(module))
	}
}

// A package manager does not upgrade to a lower version.
func TestLaterBuildsHaveHigherPackageVersions(t *testing.T) {
	if _, err := exec.LookPath("dpkg"); err != nil {
		t.Skip(err)
	}
	v := "v" + number
	builds := []string{
		"v0.0.0-20261201000000-ffffffffffff", // as releases before 0.5 name themselves
		versionOf("v0.0.0-20270101000000-eeeeeeeeeeee"),
		versionOf("v0.4.1-0.20270102000000-dddddddddddd"),
		versionOf(v + ".0"),
		versionOf(v + ".1-0.20270103000000-cccccccccccc"),
		versionOf(v + ".1"),
		versionOf(v + ".2-0.20270104000000-bbbbbbbbbbbb"),
		versionOf("v70.1.2"),
		versionOf("v70.1.3-0.20270105000000-aaaaaaaaaaaa"),
	}
	packaged := func(v string) string { return strings.Replace(v[1:], "-", "~", 1) } // as nfpm does
	for i, later := range builds[1:] {
		if err := exec.Command("dpkg", "--compare-versions", packaged(builds[i]), "lt", packaged(later)).Run(); err != nil {
			t.Errorf("%s is no upgrade from %s: %v", later, builds[i], err)
		}
	}
}

func TestDocsAndPackagesListTheCurrentRelease(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile("../../" + name)
		require.NoError(t, err)
		return string(text)
	}
	table, changelog := read("docs/design/compatibility.md"), read("CHANGELOG.md")
	for commit := range strings.FieldsSeq(read("tools/scripts/compat/released")) {
		require.Regexp(t, `(?m)^\| \d+\.\d+ \| .`+commit+`. \| \d+ \|$`, table)
	}
	require.Regexp(t, fmt.Sprintf(`(?m)^\| %s \| .* \| %d \|$`, number, store.Level), table)
	require.True(t, strings.HasPrefix(changelog, "# Changelog\n\n## "+number), "the changelog begins with another release")
	require.Contains(t, read("package.json"), `"version": "`+number+`.0"`)
	require.Contains(t, read("sdk/typescript/package.json"), `"version": "`+number+`.0"`)
	require.Contains(t, read("sdk/python/pyproject.toml"), `version = "`+number+`.0"`)
}
