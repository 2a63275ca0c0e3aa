package httpapi

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/internal/ui"
	"trivet/raftnode"
)

func buckets(at int, n uint64) []uint64 {
	b := make([]uint64, len(durationBounds)+1)
	b[at] = n
	return b
}

func TestActivityAggregatesTheSamplesOfAllMembers(t *testing.T) {
	members := map[string][]*trivetpb.ActivitySample{
		"n1": {
			{Time: 2000, Reads: 2, Writes: 4, ReadTimes: buckets(2, 100), WriteTimes: buckets(0, 0), Leads: true, Term: 3, Revision: 7, Heard: []string{"n3"}},
			{Time: 4000, Reads: 4, Evictions: 8, ReadTimes: buckets(2, 99), WriteTimes: buckets(0, 0), Leads: true, Term: 3, Revision: 8, Silent: []string{"n3"}},
		},
		"n2": {
			{Time: 4000, Reads: 6, Errors: 2, Evictions: 100, ReadTimes: buckets(9, 1), WriteTimes: buckets(0, 0), Revision: 7, Heard: []string{"n1"}},
			{Time: 6000, Leads: true, Term: 4, Silent: []string{"n1"}, Heard: []string{"n3"}},
			{Time: 8000, Reads: 999, Leads: true, Term: 4, Heard: []string{"n1", "n3"}},
		},
	}
	doc := sumUp(members, 0, 7000)
	require.Equal(t, []uint64{2000, 4000, 6000}, doc.T, "that of 8000 is not complete yet")
	rates := func(list []*float64) (values []any) {
		for _, v := range list {
			if v == nil {
				values = append(values, nil)
			} else {
				values = append(values, *v)
			}
		}
		return values
	}
	require.Equal(t, []any{1.0, 5.0, 0.0}, rates(doc.All.Reads), "a second")
	require.Equal(t, []any{2.0, 0.0, 0.0}, rates(doc.All.Writes))
	require.Equal(t, []any{0.0, 1.0, 0.0}, rates(doc.All.Errors))
	require.Equal(t, []any{0.0, 4.0, 0.0}, rates(doc.All.Evictions), "n2 is catching up")
	require.Equal(t, []any{nil, 3.0, 0.0}, rates(doc.Nodes["n2"].Reads))
	require.Equal(t, []any{0.75, 0.75, nil}, rates(doc.All.ReadP50), "in the middle of its bucket, in milliseconds")
	require.Equal(t, []any{1.0, 1.0, nil}, rates(doc.All.ReadP99))
	require.Equal(t, []activityEvent{{4000, "gone", "n3", 0, ""}, {6000, "gone", "n1", 0, ""}, {6000, "back", "n3", 0, ""}, {6000, "leads", "n2", 4, "election"}}, doc.Events)

	later := sumUp(members, 4000, 9000)
	require.Equal(t, []uint64{6000, 8000}, later.T)
	require.Equal(t, append(doc.Events[1:], activityEvent{8000, "back", "n1", 0, ""}), later.Events, "what came before says what is new")
}

func TestActivityReportsTheLeaderChangeAfterALeaderDies(t *testing.T) {
	members := map[string][]*trivetpb.ActivitySample{ // n1 led in term 2 and is down, so its samples are unavailable
		"n2": {{Time: 2000, Term: 2, Heard: []string{"n1"}}, {Time: 4000, Term: 3, Leads: true}, {Time: 6000, Term: 3, Leads: true, Silent: []string{"n1"}}},
		"n3": {{Time: 2000, Term: 2}, {Time: 4000, Term: 3}, {Time: 6000, Term: 3}},
	}
	require.Equal(t, []activityEvent{{4000, "leads", "n2", 3, ""}, {6000, "gone", "n1", 0, ""}}, sumUp(members, 0, 7000).Events)
	delete(members, "n2")
	require.Empty(t, sumUp(members, 0, 7000).Events, "nobody is known to lead")
}

// The first leader may have transferred leadership between two samples, so the first one seen counts as an
// event.
func TestActivityReportsTheFirstLeader(t *testing.T) {
	members := map[string][]*trivetpb.ActivitySample{
		"n1": {{Time: 2000}, {Time: 4000, Term: 3}},
		"n2": {{Time: 2000}, {Time: 4000, Term: 3, Leads: true}},
	}
	require.Equal(t, []activityEvent{{4000, "leads", "n2", 3, ""}}, sumUp(members, 0, 5000).Events)
	members["n2"] = members["n2"][1:]
	require.Empty(t, sumUp(members, 0, 5000).Events, "n1 has only joined")
}

func TestActivityKeepsTenMinutesOfSamples(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := &probingNode{newSoloNode(), map[string]raftnode.Probe{"n2": {}}}
		s, err := New(node, Config{})
		require.NoError(t, err)
		go s.recordActivity()
		node.counted = raftnode.Stats{Leading: true, Term: 2, ProposalsCommitted: 10}
		time.Sleep(15*time.Minute + time.Second) // between two samples
		samples := s.activity.after(0)
		require.Len(t, samples, activityKept)
		last := samples[len(samples)-1]
		require.Zero(t, last.Time%2000, "all nodes have the same moments")
		require.Equal(t, []string{"n2"}, last.Silent)
		require.Len(t, s.activity.after(last.Time-2000), 1)
		require.Empty(t, s.activity.after(last.Time))
		require.NoError(t, s.Close())
		synctest.Wait()
	})
}

// The web UI dates a write by the first sample that has its revision.
func TestActivityHasNoRevisionUntilARestartedMemberHasAppliedItsLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := &probingNode{newSoloNode(), nil}
		node.counted = raftnode.Stats{LastIndex: 10}
		s, err := New(node, Config{})
		require.NoError(t, err)
		go s.recordActivity()
		time.Sleep(time.Second) // between two samples
		var known []bool
		for _, stats := range []raftnode.Stats{{}, {HasLeader: true, AppliedIndex: 5}, {AppliedIndex: 10}, {HasLeader: true, AppliedIndex: 10}} {
			node.counted = stats
			time.Sleep(activityStep)
			doc := sumUp(map[string][]*trivetpb.ActivitySample{"n1": s.activity.after(0)}, 0, uint64(time.Now().UnixMilli()))
			known = append(known, doc.All.Revision[len(doc.T)-1] != nil)
		}
		require.Equal(t, []bool{false, false, false, true}, known)
		require.NoError(t, s.Close())
		synctest.Wait()
	})
}

func TestWebUIIsServed(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{RequireToken: true})
	r := d.do("GET", "/ui", "")
	require.Equal(t, 200, r.status, "it leads to /ui/")
	require.Contains(t, r.body, "<title>Trivet</title>")
	require.Equal(t, ui.ContentSecurityPolicy, r.header.Get("Content-Security-Policy"))
	require.Equal(t, r.body, d.do("GET", "/", "").body, "so does the root")
	require.Equal(t, r.body, d.do("GET", "/ui/keys", "").body, "an address within the page")
	for _, address := range []string{"queues?queue=mail&state=dead", "queues?queue=mail&job=1", "indexes?index=a&equal=1&equal=2", "?timeout=x;%"} {
		require.Equal(t, r.body, d.do("GET", "/ui/"+address, "").body, "the query of %s is for the page", address)
	}
	require.Equal(t, http.StatusNotModified, d.do("GET", "/ui/", "", "If-None-Match: "+r.header.Get("Etag")).status)
	packed := d.do("GET", "/ui/style.css", "", "Accept-Encoding: br, gzip")
	require.Equal(t, "gzip", packed.header.Get("Content-Encoding"))
	require.Less(t, len(packed.body), len(d.do("GET", "/ui/style.css", "").body))
	require.Equal(t, 404, d.do("GET", "/ui/../server.go", "").status)
	require.Equal(t, 404, d.do("GET", "/ui/ui.go", "").status)
	for _, word := range []string{"http://", "https://"} {
		require.False(t, strings.Contains(r.body, word), "it asks nobody else")
	}
}
