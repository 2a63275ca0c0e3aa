package httpapi

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/raftnode"
)

// probingNode is a member whose probes have fixed outcomes.
type probingNode struct {
	*soloNode
	probes map[string]raftnode.Probe
}

func (n *probingNode) Probe(context.Context, time.Time) map[string]raftnode.Probe { return n.probes }

func TestActivityCallsAMemberSilentAfterARefusalOrSeveralMissedProbes(t *testing.T) {
	var watch peerWatch
	for i, step := range []struct {
		probe         raftnode.Probe
		heard, silent int
	}{
		{raftnode.Probe{Responded: true}, 1, 0},
		{raftnode.Probe{}, 0, 0},
		{raftnode.Probe{}, 0, 0},
		{raftnode.Probe{}, 0, 1},
		{raftnode.Probe{Responded: true}, 1, 0},
		{raftnode.Probe{}, 0, 0},
		{raftnode.Probe{Responded: true, Refused: true}, 0, 1}, // it restarted between two probes
		{raftnode.Probe{Refused: true}, 0, 1},
		{raftnode.Probe{Refused: true}, 0, 1},
		{raftnode.Probe{Responded: true, Refused: true}, 1, 0},
	} {
		heard, silent := watch.observe(t.Context(), &probingNode{probes: map[string]raftnode.Probe{"n2": step.probe}})
		require.Len(t, heard, step.heard, "step %d", i)
		require.Len(t, silent, step.silent, "step %d", i)
	}
}

// witnessed returns the samples of a history. In each step, a word stands for the members that can reach each other,
// and members in no word are down. Members are letters. The leader is in upper case, and follows a > if the
// leadership was transferred to it.
func witnessed(steps ...string) map[string][]*trivetpb.ActivitySample {
	members := map[string][]*trivetpb.ActivitySample{}
	term, before := uint64(1), ""
	for i, step := range steps {
		leader := strings.ToLower(strings.Trim(step, "abcde >"))
		if leader != "" && leader != before {
			term++
		}
		before = leader
		for group := range strings.FieldsSeq(strings.ToLower(strings.ReplaceAll(step, ">", ""))) {
			for id := range strings.SplitSeq(group, "") {
				s := &trivetpb.ActivitySample{Time: uint64(i + 1), Term: term, Leads: id == leader, Leaderless: true}
				s.HandedOver = s.Leads && strings.Contains(step, ">")
				if leader != "" && strings.Contains(group, leader) {
					s.Leader, s.Leaderless = leader, false
				}
				for other := range strings.SplitSeq(strings.ToLower(steps[0]), "") {
					if !strings.Contains(group, other) {
						s.Silent = append(s.Silent, other)
					} else if other != id {
						s.Heard = append(s.Heard, other)
					}
				}
				members[id] = append(members[id], s)
			}
		}
	}
	return members
}

func TestActivityEventsMatchTheFaults(t *testing.T) {
	for history, want := range map[string]string{
		"Abc,Abc":            "",
		"Abc,a,a,Abc":        "gone b, gone c, leaderless, back b, back c, leads a reelection",
		"aBc,a,aBc":          "gone b, gone c, leaderless, back b, back c, leads b reelection",
		"Abc,Bc,aBc":         "gone a, leads b election, back a",
		"Abc,a>Bc":           "leads b transfer",
		"Abcde,Abc de,Abcde": "gone d, gone e, back d, back e",
		"Abc,Ab c,Abc":       "gone c, back c",
	} {
		var got []string
		for _, e := range sumUp(witnessed(strings.Split(history, ",")...), 0, 100).Events {
			got = append(got, strings.TrimSpace(e.Kind+" "+e.Node+" "+e.Cause))
		}
		require.Equal(t, want, strings.Join(got, ", "), history)
	}
}
