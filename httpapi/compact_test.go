package httpapi

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/access"
	"trivet/internal/trivetpb"
)

func TestCompactDiscardsOlderHistoryAndRejectsInvalidRevisions(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	d.node.put(t, "a", "1", "a", "2", "a", "3") // revisions 2 to 4
	compact := func(revision string, headers ...string) response {
		return d.do("POST", "/v1/compact", `{"revision":`+revision+`}`, headers...)
	}
	r := compact("3", "Idempotency-Key: k")
	require.Equal(t, 200, r.status, r.body)
	require.Equal(t, `{"compact_revision":3}`+"\n", r.body)
	require.Equal(t, "2", d.do("GET", "/v1/kv/a?revision=3", "").body)
	p := d.do("GET", "/v1/kv/a?revision=2", "").requireProblem(t, trivetpb.Code_COMPACTED)
	require.EqualValues(t, 3, *p.CompactRevision)

	for _, again := range []string{"3", "2", "1"} { // these revisions are already compacted
		p := compact(again).requireProblem(t, trivetpb.Code_COMPACTED)
		require.Equal(t, []uint64{3, 4}, []uint64{*p.CompactRevision, *p.Revision})
		require.Equal(t, "not_applied", p.Outcome)
	}
	require.EqualValues(t, 4, *compact("5").requireProblem(t, trivetpb.Code_FUTURE_REVISION).Revision)
	r = compact("3", "Idempotency-Key: k")
	require.Equal(t, 200, r.status, "a repeat has the first answer: %s", r.body)
	require.Equal(t, "true", r.header.Get("Trivet-Replayed"))

	for body, says := range map[string]string{
		``: "field revision is missing", `{}`: "field revision is missing", `{"revision":0}`: "revision: must be a positive revision",
		`{"revision":"3"}`: "revision: expected an integer", `{"revison":3}`: `unknown field "revison"`, `{"revision":4,"revision":4}`: "more than once",
	} {
		require.Contains(t, d.do("POST", "/v1/compact", body).requireProblem(t, trivetpb.Code_BAD_REQUEST).Detail, says, body)
	}
	require.EqualValues(t, 3, d.node.data.Stats().CompactRevision)
	require.Equal(t, 200, compact("4").status)
	require.Equal(t, "3", d.do("GET", "/v1/kv/a", "").body, "what is there stays")
}

// Only an admin may compact, and each attempt is logged.
func TestCompactionRequiresAnAdminTokenAndIsAudited(t *testing.T) {
	node := newSoloNode()
	admin := node.withToken(t, 1, &trivetpb.APIToken{Name: "admin", Admin: true})
	plain := node.withToken(t, 2, &trivetpb.APIToken{Name: "svc", Rules: []*trivetpb.AccessRule{rule(access.Keys, "", access.Write)}})
	node.put(t, "a", "1")
	log := &lockedBuffer{}
	d := openDoor(t, node, Config{Audit: slog.New(slog.NewTextHandler(log, nil))})
	d.do("POST", "/v1/compact", `{"revision":2}`, plain).requireProblem(t, trivetpb.Code_PERMISSION_DENIED)
	require.Regexp(t, `path=/v1/compact .*name=svc .*problem=permission_denied`, log.String())
	require.Equal(t, 200, d.do("POST", "/v1/compact", `{"revision":2}`, admin).status)
	require.Regexp(t, `path=/v1/compact .*name=admin status=200`, log.String())
}
