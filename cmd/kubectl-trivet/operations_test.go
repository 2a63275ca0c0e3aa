package main

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"trivet/internal/certs"
)

func adminDir(t *testing.T) string {
	dir := t.TempDir()
	require.NoError(t, writeFiles(dir, map[string][]byte{"admin/token": []byte("secret")}))
	return dir
}

func TestSecondRunFinishesAfterAnyCallFails(t *testing.T) {
	dir := adminDir(t)
	for _, c := range []struct {
		before, after int
		lost          []int
		first, second string
	}{
		{3, 5, nil, "scale 5", "scale 5"},
		{3, 3, nil, "scale 5", "scale 3"},
		{5, 3, []int{4}, "scale 3", "scale 3"},
		{5, 5, nil, "scale 3", "scale 5"},
		{3, 3, []int{1}, "replace trivet-1", "replace pod/trivet-1"},
		{5, 5, []int{0}, "replace trivet-0", "replace trivet-0"},
		{3, 3, []int{0, 1}, "recover", "recover"},
		{5, 5, []int{0, 2, 3}, "recover", "recover trivet-4"},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				for n := 2; ; n++ {
					f := newFake(t, dir, c.before)
					f.lose(c.lost...)
					kept := fmt.Sprint("trivet-", min(c.before, c.after)-1) // it has the latest data
					if c.first == "scale 3" {
						kept = "trivet-2"
					}
					volume := f.volumes[kept]
					f.failAt, f.applied = n/2, n%2 == 1
					if _, err := f.plugin(c.first + " --yes"); f.calls < f.failAt {
						require.NoError(t, err)
						return
					} else if err != nil {
						require.Regexp(t, "changed nothing|run the command again", err.Error())
						require.Regexp(t, "changed nothing|Giving up is", err.Error())
					}
					f.failAt = 0
					if out, err := f.plugin(c.second + " --yes"); err != nil { // only if the first run has finished
						require.Regexp(t, "running and ready|needs no recovery", err.Error(), "call %d:\n%s", n/2, out)
					}
					require.Len(t, f.running(), c.after, "call %d", n/2)
					require.Equal(t, f.members, f.volumes)
					require.Same(t, volume, f.volumes[kept])
					require.Zero(t, len(f.secrets)+len(f.tasks)+len(f.operation)+len(f.survivor), "call %d leaves something behind", n/2)
				}
			})
		})
	}
}

func TestRefusalsChangeNothing(t *testing.T) {
	dir := adminDir(t)
	for _, c := range []struct {
		lost          []int
		line, message string
	}{
		{nil, "scale 3", "DELETED: data-trivet-3, data-trivet-4"},
		{nil, "scale 4 --yes", "must be 3 or 5"},
		{nil, "scale 3 --yes --context=", "--context is empty"},
		{nil, "scale 3 --yes --release other", "not installed"},
		{nil, "restore --yes --prefix=", "--prefix is empty"},
		{nil, "replace trivet-1 --yes", "running and ready"},
		{nil, "recover trivet-1 --force --yes", "needs no recovery"},
		{[]int{4}, "recover trivet-4 --force --yes", "needs no recovery"},
		{[]int{2}, "scale 3 --yes", "trivet-2 is not a ready voter"},
		{[]int{2}, "replace trivet-1 --yes", "did you mean trivet-2?"},
		{[]int{2}, "replace trivet-5 --yes", "does not exist"},
		{[]int{2}, "replace trivet-2", "namespace shop of context test"},
		{[]int{0, 1, 2}, "replace trivet-3 --yes", "no healthy quorum"},
		{[]int{0, 1, 2}, "recover", "not confirmed"},
		{[]int{0, 1, 2}, "recover trivet-0 --yes", "trivet-0 has no usable data"},
		{[]int{0, 1, 2}, "recover trivet-3 --yes", "trivet-4 has later data"},
		{[]int{0, 1, 2, 3, 4}, "recover --yes", "restore a backup"},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFake(t, dir, 5)
			f.lose(c.lost...)
			before := []any{maps.Clone(f.volumes), maps.Clone(f.members), f.pods(), ""}
			out, err := f.plugin(c.line)
			require.Error(t, err, c.line)
			require.Contains(t, out+err.Error(), c.message)
			require.Equal(t, before, []any{f.volumes, f.members, f.pods(), f.operation}, c.line)
		})
	}
}

func TestScaleKeepsTheVolumeOfAPodThatTheClusterDoesNotKnow(t *testing.T) {
	f := newFake(t, adminDir(t), 5)
	delete(f.members, "trivet-4")
	_, err := f.plugin("scale 3 --yes")
	require.ErrorContains(t, err, "may have data that the cluster lacks")
}

func TestSurvivorIsChosenOnlyIfNoBetterOneCanExist(t *testing.T) {
	long, recent := inspection{id: "long", cluster: "c", term: 2, index: 90}, inspection{id: "recent", cluster: "c", term: 3, index: 80}
	empty, killed := inspection{}, parseInspection("killed", taskResult{exitCode: 137})
	for _, c := range []struct {
		found       []inspection
		named, want string
		force       bool
	}{
		{found: []inspection{long, recent, empty, empty, empty}, want: "recent"},
		{found: []inspection{long, recent, empty}},
		{found: []inspection{long, recent, empty}, named: "long", force: true, want: "long"},
		{found: []inspection{long, killed, empty}},
		{found: []inspection{long, killed, empty}, named: "long", want: "long"},
		{found: []inspection{long, killed, empty}, named: "killed", force: true},
		{found: []inspection{long, {id: "stranger", cluster: "d"}, empty}},
	} {
		got, err := chooseSurvivor(c.found, c.named, c.force)
		require.Equal(t, c.want, got, "%+v: %v", c, err)
		require.Equal(t, c.want == "", err != nil)
	}
}

func TestRefusalNeverAdvisesRecoveringFromAnotherCluster(t *testing.T) {
	old, recent := inspection{id: "old", cluster: "c", revision: 5, index: 8}, inspection{id: "recent", cluster: "c", revision: 6, index: 9}
	stranger := inspection{id: "stranger", cluster: "d", revision: 100}
	found := []inspection{stranger, {}, {}, old, recent}

	_, err := chooseSurvivor(found, "old", false)
	require.ErrorContains(t, err, "recent has later data than old: recover from it")
	_, err = chooseSurvivor(found, "recent", false)
	require.ErrorContains(t, err, "stranger belongs to another cluster")
	require.NotContains(t, err.Error(), "recover from it")
	got, err := chooseSurvivor(found, "recent", true)
	require.NoError(t, err)
	require.Equal(t, "recent", got)
}

func TestCertsNeverReplacesCertificatesOrAToken(t *testing.T) {
	for _, applied := range []bool{false, true} {
		f := newFake(t, filepath.Join(t.TempDir(), "certs"), 0)
		f.failAt, f.applied = 5, applied
		_, err := f.plugin("certs")
		require.ErrorContains(t, err, "kubectl create")
		_, err = f.plugin("certs")
		require.NoError(t, err)
		ca, err := certs.ReadAuthority(filepath.Join(f.dir, "ca"))
		require.NoError(t, err)
		require.Contains(t, string(f.secrets["trivet-certs"].Data["trivet-4.tar"]), string(encodeCerts(ca.Cert)))

		_, err = f.plugin("certs --release other")
		require.ErrorContains(t, err, "is not empty")
		f.dir = t.TempDir()
		_, err = f.plugin("certs")
		require.ErrorContains(t, err, "the Secret trivet-certs exists")
	}
}

func TestCommandsInTheManualParse(t *testing.T) {
	for _, page := range []string{"kubernetes.md", "reference/kubernetes.md"} {
		text, err := os.ReadFile("../../docs/" + page)
		require.NoError(t, err)
		found := regexp.MustCompile("kubectl trivet ([a-z][^`&>\n]*)").FindAllStringSubmatch(string(text), -1)
		require.NotEmpty(t, found)
		for _, match := range found {
			cmd, args, err := newRoot(&cluster{}).Find(strings.Fields(match[1]))
			require.NoError(t, err, match[0])
			require.NoError(t, cmd.ParseFlags(args), match[0])
			if len(args) > 0 { // otherwise the text only names the command
				require.NoError(t, cmd.ValidateArgs(cmd.Flags().Args()), match[0])
			}
		}
	}
}

func TestReplaceCountsVotersInsteadOfPods(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, adminDir(t), 3)
		f.replicas = 5 // the last two cannot join
		f.lose(1)
		_, err := f.plugin("replace trivet-1 --yes")
		require.NoError(t, err)
		require.Len(t, f.running(), 3)
	})
}
