package httpapi

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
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

// witnessed returns the samples of a history, whose steps are separated by commas. In each step, a word stands for the
// members that can reach each other, and members in no word are down. Members are letters. The leader is in upper case,
// and follows a > if the leadership was transferred to it.
func witnessed(history string) map[string][]*trivetpb.ActivitySample {
	steps := strings.Split(history, ",")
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
		// The replicas c, d and e outnumber the voters, and are cut off from them.
		"Abcde,Ab cde,Abcde": "gone c, gone d, gone e, back c, back d, back e",
	} {
		assert.Equal(t, want, eventsOf(witnessed(history)), history)
	}
}

func eventsOf(members map[string][]*trivetpb.ActivitySample) string {
	var events []string
	for _, e := range sumUp(members, 0, 100).Events {
		events = append(events, strings.TrimSpace(e.Kind+" "+e.Node+" "+e.Cause))
	}
	return strings.Join(events, ", ")
}

func TestActivityKnowsTheCauseOfALeaderChangeBetweenTwoSamplesOfAStep(t *testing.T) {
	members := witnessed("Abc,a>Bc,a>Bc")
	members["b"][1] = &trivetpb.ActivitySample{Time: 2, Term: members["b"][0].Term, Leader: "a"}
	require.Equal(t, "leads b transfer", eventsOf(members))
}

// slowNode is a member that takes its samples late, and whose peer takes them on time.
type slowNode struct{ *soloNode }

func (slowNode) Probe(context.Context, time.Time) map[string]raftnode.Probe {
	time.Sleep(activityStep - time.Millisecond)
	return nil
}

func (slowNode) Activity(context.Context, uint64) map[string][]*trivetpb.ActivitySample {
	now := time.Now().Truncate(activityStep)
	return map[string][]*trivetpb.ActivitySample{"n2": {
		{Time: uint64(now.Add(-2 * activityStep).UnixMilli())}, {Time: uint64(now.Add(-activityStep).UnixMilli())}, {Time: uint64(now.UnixMilli())},
	}}
}

// A client never asks for a step twice, so it would miss the events that only a late sample shows.
func TestActivityServesNoStepThatMayStillGetASample(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := New(slowNode{newSoloNode()}, Config{})
		require.NoError(t, err)
		go s.recordActivity()
		time.Sleep(10 * activityStep)
		for range 10 {
			time.Sleep(activityStep / 10)
			doc := s.activitySince(t.Context(), 0)
			assert.NotNil(t, doc.Nodes["n1"].Reads[len(doc.T)-1])
		}
		require.NoError(t, s.Close())
		time.Sleep(activityStep)
	})
}
