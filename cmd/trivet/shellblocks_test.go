package main

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/codeblock"
	"trivet/tools/kubecheck"
)

// coverage says how a check runs a shell block of the manual.
type coverage string

const (
	forReal     coverage = "forReal"
	withStandIn coverage = "withStandIn"
	notRun      coverage = "notRun"
)

// exception is a shell block that no check runs against the real programs.
type exception struct {
	page     string
	contains string // occurs in no other such block of the page
	coverage coverage
	reason   string
}

const (
	needsSystemd = "it needs a machine with systemd"
	needsPackage = "it installs or removes a package, as root"
	needsRoot    = "it runs only if the test is root, and then on private copies of /etc and /usr/local"
	needsDocker  = "it needs Docker"
)

// exceptions is the whole list. Prefer making a block run to adding it here.
var exceptions = []exception{
	{"README.md", "make test", notRun, "its line make test would run itself; the other line runs"},
	{"docs/add-a-member.md", "/etc/trivet/join-token", withStandIn, needsSystemd},
	{"docs/add-a-member.md", "apt purge", withStandIn, needsPackage},
	{"docs/backups.md", "AWS_ACCESS_KEY_ID", withStandIn, "it needs a bucket at AWS"},
	{"docs/containers.md", "make image", withStandIn, needsDocker},
	{"docs/containers.md", "--no-deps", withStandIn, needsDocker},
	{"docs/containers.md", "docker run", withStandIn, needsDocker},
	{"docs/etcd.md", "--from-etcd", notRun, "it needs an etcd server, and runs until Ctrl-C"},
	{"docs/install.md", "make build package", withStandIn, "it compiles a release for two architectures"},
	{"docs/install.md", "systemctl enable", withStandIn, needsPackage},
	{"docs/install.md", "systemctl restart", withStandIn, needsPackage},
	{"docs/install.md", "tar -xzf", withStandIn, needsRoot},
	{"docs/install.md", "useradd", withStandIn, needsRoot},
	{"docs/performance.md", "make bench-shop", withStandIn, "it runs benchmarks, which take a long time"},
	{"docs/recovery.md", "trivet recover", withStandIn, needsSystemd},
	{"docs/replace-a-member.md", "systemctl stop", withStandIn, needsSystemd},
	{"docs/replace-a-member.md", "600 join-token", withStandIn, needsSystemd},
	{"docs/rotate-the-ca.md", "trivet cert renew", withStandIn, needsSystemd},
}

// TestEveryShellBlockIsAccountedFor requires that each shell block of the user manual runs against the real programs
// in some check, or is one of the exceptions. It reads the tables, fixtures and scripts that drive those checks.
func TestEveryShellBlockIsAccountedFor(t *testing.T) {
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip("bash is not installed")
	}
	inPages, inFromGit := coverageInTestPages(t), stepsOfFromGit(t)
	counts, matches := map[coverage]int{}, map[exception]int{}
	for _, page := range userManual(t) {
		blocks, err := codeblock.Read("../../" + page)
		require.NoError(t, err)
		for _, b := range blocks {
			if !b.IsShell() && b.Language != "" {
				continue
			}
			at := fmt.Sprint(page, ":", b.Line)
			found, known := inPages[at]
			switch {
			case b.IsShell() && slices.Contains(slices.Collect(maps.Values(kubecheck.Pages)), page),
				page == fromGitPage && strings.Contains(inFromGit, b.Text):
				found = finding{coverage: forReal}
			case !known:
				found = finding{notRun, "TestPages runs only unindented blocks that are marked sh or console, on the pages of its table"}
			}
			if counts[found.coverage]++; found.coverage == forReal {
				continue
			}
			listed := false
			for _, e := range exceptions {
				if e.page == page && e.coverage == found.coverage && strings.Contains(b.Text, e.contains) {
					matches[e], listed = matches[e]+1, true
				}
			}
			if first, _, _ := strings.Cut(b.Text, "\n"); !listed {
				t.Errorf(`%s does not run against the real programs, because %s. Do one of these:
  - If it has no commands, mark its fence as text.
  - Make it run: see the table pages in cmd/trivet/pages_test.go.
  - Add this to exceptions in cmd/trivet/shellblocks_test.go:
	{%q, %q, %s, "the reason"},`, at, found.why, page, withoutComment(first), found.coverage)
			}
		}
	}
	for _, e := range exceptions {
		switch n := matches[e]; {
		case n == 0:
			t.Errorf("%s has no block that contains %q and is %s: delete that entry of exceptions in cmd/trivet/shellblocks_test.go", e.page, e.contains, e.coverage)
		case n > 1:
			t.Errorf("%d blocks of %s contain %q: give each its own entry of exceptions in cmd/trivet/shellblocks_test.go, with a text that the others lack", n, e.page, e.contains)
		}
		require.NotEmpty(t, e.reason, e.contains)
	}
	t.Logf("shell blocks: %d real, %d with a stand-in, %d not run", counts[forReal], counts[withStandIn], counts[notRun])
}

// userManual returns the paths of its pages in the repository.
func userManual(t *testing.T) []string {
	found := []string{"README.md"}
	require.NoError(t, fs.WalkDir(os.DirFS("../.."), "docs", func(path string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(path, ".md") && !strings.HasPrefix(path, "docs/design/") {
			found = append(found, path)
		}
		return err
	}))
	return found
}

const fromGitPage = "docs/go.md"

// stepsOfFromGit returns the lines that make from-git takes from its page, by running that line of its script.
func stepsOfFromGit(t *testing.T) string {
	cmd := exec.Command("bash", "-ec", `eval "$(grep ^steps= tools/scripts/from-git)"; echo "$steps"`)
	cmd.Dir = "../.."
	out, err := cmd.Output()
	require.NoError(t, err)
	return string(out)
}
