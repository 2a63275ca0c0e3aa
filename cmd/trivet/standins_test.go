package main

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// finding is a block's coverage, and the cause unless that is forReal.
type finding struct {
	coverage coverage
	why      string
}

// coverageInTestPages follows the table pages as TestPages does, and returns the findings by FILE:LINE.
func coverageInTestPages(t *testing.T) map[string]finding {
	found := map[string]finding{}
	var shared fixtures // of the README's shell
	for _, p := range slices.Concat(slices.DeleteFunc(slices.Clone(pages), func(p page) bool { return p.afterREADME }), pagesAfterREADME(t)) {
		defined := shared
		if !p.afterREADME {
			defined = fixtures{}
			defined.add(t, `. "$TESTDATA/shell.sh"`)
		}
		if p.file == "README.md" {
			shared = defined
		}
		defined.add(t, p.begins)
		for _, file := range p.files() {
			blocks := blocksOf(t, "../../"+file)
			for i, b := range blocks {
				around := scene{}
				for first, scene := range p.scenes {
					if strings.HasPrefix(b.text, first) {
						around = scene
					}
				}
				if defined.add(t, around.before); b.language == "sh" || b.language == "console" {
					found[fmt.Sprint(file, ":", b.line)] = defined.judge(b, blocks[i+1:])
				}
				defined.add(t, around.after)
			}
		}
	}
	return found
}

// fixtures has the bodies of the shell functions that the test has defined in a page's shell, by name.
type fixtures map[string]string

var definition = regexp.MustCompile(`([\w-]+) ?\(\) *\{|(?:\.|source) "?\$TESTDATA/([\w.-]+)|unset -f ([\w -]+)`)

// add records the functions that commands define, also in the files that they read.
func (f fixtures) add(t *testing.T, commands string) {
	for _, at := range definition.FindAllStringSubmatchIndex(commands, -1) {
		switch {
		case at[2] >= 0:
			end := at[1]
			for depth := 1; depth > 0 && end < len(commands); end++ {
				depth += strings.Count(commands[end:end+1], "{") - strings.Count(commands[end:end+1], "}")
			}
			f[commands[at[2]:at[3]]] = commands[at[1]:end]
		case at[4] >= 0:
			text, err := os.ReadFile("testdata/docs/" + commands[at[4]:at[5]])
			require.NoError(t, err)
			f.add(t, string(text))
		default:
			for name := range strings.FieldsSeq(commands[at[6]:at[7]]) {
				delete(f, name)
			}
		}
	}
}

// judge returns the coverage of a block that is pasted into the shell, before the later ones.
func (f fixtures) judge(b pageBlock, later []pageBlock) finding {
	if strings.HasPrefix(b.text, "#!") && !slices.ContainsFunc(later, func(next pageBlock) bool { return strings.Contains(next.text, strings.Fields(b.text)[3]) }) {
		return finding{notRun, "no later block calls the script"}
	}
	if b.language == "console" && !strings.HasPrefix(b.text, "$ ") {
		return finding{notRun, "TestPages skips the lines of a console block before its first prompt"}
	}
	text := strings.ReplaceAll(b.text, "\\\n", "")
	for line := range strings.Lines(text) {
		if leftOut[withoutComment(line)] != "" {
			return finding{notRun, "leftOut has one of its lines"}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(f)) {
		calls := regexp.MustCompile(`(?m)(?:^|^\$ |[;|&({!]|\b(?:do|then|else|if|until|while) ) *(?:\w+=\S* +)*` + regexp.QuoteMeta(name) + `(?: (.*)|[;)]|$)`)
		for _, call := range calls.FindAllStringSubmatch(text, -1) {
			if !runsProgram(name, f[name], call[1]) {
				return finding{withStandIn, "a function of the test replaces " + name}
			}
		}
	}
	return finding{coverage: forReal}
}

var (
	dryRun  = regexp.MustCompile(`--help\b|--dry-run\b|\bmake -n\b|\bhelm template\b`)
	comment = regexp.MustCompile(`(?m)(^|\s)# .*$`)
	caseArm = regexp.MustCompile(`^\s*([^()#=]+)\)(?:\s|$)`)
)

// runsProgram reports whether a function passes a call on to the program of the same name, and not as a dry run. If
// the function selects by its arguments, only the first arm of its case statement that matches them counts.
func runsProgram(name, body, arguments string) bool {
	passesOn := regexp.MustCompile(`\b(?:command|builtin|exec|on_machine) ` + regexp.QuoteMeta(name) + `\b`)
	body = comment.ReplaceAllString(body, "")
	if head, rest, selects := strings.Cut(body, "case "); selects {
		selector, rest, _ := strings.Cut(rest, " in\n")
		arms, tail, _ := strings.Cut(rest, "esac")
		if strings.Trim(selector, `"`) == "$1" {
			arguments, _, _ = strings.Cut(arguments, " ")
		}
		body = head + tail
		for arm := range strings.SplitSeq(arms, ";;") {
			if patterns := caseArm.FindStringSubmatch(arm); patterns != nil && matchesArm(patterns[1], arguments) {
				body += arm
				break
			}
		}
	}
	return passesOn.MatchString(body) && !dryRun.MatchString(body)
}

func matchesArm(patterns, arguments string) bool {
	for pattern := range strings.SplitSeq(patterns, "|") {
		plain := strings.NewReplacer(`"`, "", "'", "").Replace(strings.TrimSpace(pattern))
		if regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(plain), `\*`, ".*") + "$").MatchString(arguments) {
			return true
		}
	}
	return false
}

func TestStandInsAreToldFromWrappers(t *testing.T) {
	f := fixtures{}
	f.add(t, `docker() { :; }; make() { command make -n "$@"; }; curl() { command curl -sS "${@}"; }
trivet() {
  case "$*" in
    "backup run "*s3://*) command trivet "$@" --help ;;
    recover*) : ;; # not command trivet
    *) command trivet "$@" ;;
  esac
}`)
	for text, want := range map[string]coverage{
		"curl localhost | grep docker":       forReal,
		"trivet backup run --to /mnt":        forReal,
		"trivet backup run \\\n --to s3://b": withStandIn,
		"cd a && X=1 trivet recover":         withStandIn,
		"$ id=$(docker ps)":                  withStandIn,
		"make package":                       withStandIn,
		"make test # all tests":              notRun,
		"#!/bin/sh\n# unused is a script":    notRun,
	} {
		require.Equal(t, want, f.judge(pageBlock{text: text + "\n"}, nil).coverage, text)
	}
	require.Equal(t, notRun, f.judge(pageBlock{language: "console", text: "trivet status\n"}, nil).coverage, "it has no prompt")
}
