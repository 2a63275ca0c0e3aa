package cluster

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func withScript(m *Member, script string) *Member {
	m.Command = func() *exec.Cmd { return exec.Command("sh", "-c", script) }
	return m
}

func TestOnlyUnexpectedExitsAreDeaths(t *testing.T) {
	var reported []error
	c := ForTest(t, Config{Nodes: 1, OnDeath: func(err error) { reported = append(reported, err) }})
	m := withScript(c.Member("n1"), "echo gone >&2; exit 3")
	require.ErrorContains(t, m.Start(t.Context()), "gone")
	require.Len(t, c.Deaths(), 1)
	require.Contains(t, c.Deaths()[0], "gone")
	m.ExpectExit(time.Now())
	require.Len(t, c.Deaths(), 1, "it was removed later, which excuses nothing")
	m.ExpectExit(time.Time{})
	require.Empty(t, c.Deaths(), "it was removed before")

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, withScript(m, "exec sleep 100").Start(ctx), context.Canceled)
	require.Empty(t, m.Process().Output(), "the output of the earlier run")
	require.NoError(t, c.Pause("n1"))
	require.NoError(t, c.Resume("n1"))
	m.Kill()
	m.Kill()
	require.Empty(t, c.Deaths())
	require.Len(t, reported, 1)
	require.Error(t, c.Pause("n1"))
}

func TestAddReplacesAMemberAtNewAddresses(t *testing.T) {
	c := ForTest(t, Config{Nodes: 1})
	old := withScript(c.Member("n1"), "exec sleep 100")
	require.NoError(t, old.Spawn())
	m, err := c.Add("n1")
	require.NoError(t, err)
	require.False(t, old.Running())
	require.NotEqual(t, old.Peer, m.Peer)
	require.Equal(t, []string{m.URL()}, c.URLs())
}

// outcome is a test with a given result, which records its log.
type outcome struct {
	testing.TB
	failed bool
	log    string
}

func (o *outcome) Failed() bool    { return o.failed }
func (o *outcome) Log(args ...any) { o.log += fmt.Sprint(args...) }

func TestAFailedTestPrintsThePanicOfAMember(t *testing.T) {
	for _, o := range []*outcome{{failed: true}, {failed: false}} {
		t.Run(fmt.Sprint(o.failed), func(t *testing.T) {
			o.TB = t
			m := withScript(ForTest(o, Config{Nodes: 1}).Member("n1"), "echo 'panic: cause'; yes stack | head -n 9999")
			require.Error(t, m.Start(t.Context()))
		})
		require.Equal(t, o.failed, strings.Contains(o.log, "panic: cause"))
	}
}
