package main

import (
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"
)

// A patch file is a sequence of hunks like those of a unified diff, but without line numbers:
//
//	@@ store/apply_guard.go
//	 a line of context
//	-a line to remove
//	+a line to add
//
// The context and the removed lines must match exactly one place in the file. Comments, blank lines
// and indentation are ignored, so only a change to the code itself outdates a hunk.

var packageClause = regexp.MustCompile(`(?m)^package \w+$`)

// patchedSources applies all patches, and returns the new contents by file name.
func patchedSources(root fs.FS) (map[string]string, error) {
	names, err := fs.Glob(root, "tools/mutants/patches/*.patch")
	if err != nil || len(names) == 0 {
		return nil, errors.New("no patches found: run this from the root of the repository")
	}
	sources := map[string]string{}
	var failed []error
	for _, name := range names {
		patch, err := fs.ReadFile(root, name)
		if err != nil {
			return nil, err
		}
		for _, text := range strings.Split("\n"+string(patch), "\n@@ ")[1:] {
			file, hunk, _ := strings.Cut(text, "\n")
			if sources[file] == "" {
				source, err := fs.ReadFile(root, file)
				if err != nil {
					return nil, fmt.Errorf("%s: %w", name, err)
				}
				sources[file] = packageClause.ReplaceAllString(string(source), `$0; import "trivet/tools/mutants/mutant"`)
			}
			if sources[file], err = applyHunk(sources[file], hunk); err != nil {
				failed = append(failed, fmt.Errorf("%s: %s: %w:\n%s", name, file, err, hunk))
			}
		}
	}
	return sources, errors.Join(failed...)
}

// applyHunk returns the patched source, or the original and an error.
func applyHunk(source, hunk string) (string, error) {
	var before, after []string
	for line := range strings.Lines(hunk) {
		if line[0] == ' ' || line[0] == '-' {
			before = append(before, codeOf(line[1:]))
		}
		if line[0] == ' ' || line[0] == '+' {
			after = append(after, strings.TrimSuffix(line[1:], "\n"))
		}
	}
	lines := strings.Split(source, "\n")
	var code []string
	var lineOf, matches []int
	for i, line := range lines {
		if c := codeOf(line); c != "" {
			code, lineOf = append(code, c), append(lineOf, i)
		}
	}
	for i := 0; i+len(before) <= len(code); i++ {
		if slices.Equal(code[i:i+len(before)], before) {
			matches = append(matches, i)
		}
	}
	if len(matches) != 1 {
		return source, fmt.Errorf("the hunk matches %d places instead of one", len(matches))
	}
	first, last := lineOf[matches[0]], lineOf[matches[0]+len(before)-1]
	return strings.Join(slices.Replace(lines, first, last+1, after...), "\n"), nil
}

// codeOf strips a line's comment and normalizes its white space.
func codeOf(line string) string {
	code, _, _ := strings.Cut(" "+strings.Join(strings.Fields(line), " "), " //")
	return strings.TrimSpace(code)
}
