package etcdapi

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/raftnode"
)

// troubledNode is a member without a leader, which may have failed as well.
type troubledNode struct {
	Node
	failed  string
	noState bool
}

func (n troubledNode) AwaitRead(context.Context, raftnode.ReadOptions) (raftnode.Proof, error) {
	if n.noState {
		return raftnode.Proof{}, errors.New("nothing has been applied")
	}
	return raftnode.Proof{}, nil
}

func (troubledNode) Ready(uint64) []string     { return []string{"no leader is known"} }
func (n troubledNode) Status() raftnode.Status { return raftnode.Status{Failed: n.failed} }

func TestHealthEndpointsReflectTheMembersState(t *testing.T) {
	const ok, down = http.StatusOK, http.StatusServiceUnavailable
	ask := func(n Node, path string) *httptest.ResponseRecorder {
		mux, w := http.NewServeMux(), httptest.NewRecorder()
		(&Server{node: n}).addProbes(mux)
		mux.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		return w
	}
	for path, withoutLeader := range map[string]int{
		"/health":                   down,
		"/health?serializable=true": ok,
		"/health?exclude=NOSPACE&serializable=true": ok,
		"/livez":                            ok,
		"/livez/serializable_read":          ok,
		"/readyz":                           down,
		"/readyz?exclude=linearizable_read": ok,
		"/readyz/linearizable_read":         down,
		"/readyz/data_corruption":           ok,
	} {
		require.Equal(t, withoutLeader, ask(troubledNode{}, path).Code, path)
		require.Equal(t, down, ask(troubledNode{failed: "its disk is full"}, path).Code, path)
	}
	require.Equal(t, ok, ask(troubledNode{noState: true}, "/livez").Code)
	require.Equal(t, down, ask(troubledNode{noState: true}, "/readyz?exclude=linearizable_read").Code)
	stopping := &Server{node: troubledNode{}, stopping: make(chan struct{})}
	close(stopping.stopping)
	require.Equal(t, []string{"the member is stopping"}, stopping.checkSerializableRead(t.Context()))
	require.Equal(t, "[+]serializable_read ok\nok\n", ask(troubledNode{}, "/livez?verbose").Body.String())
	require.Contains(t, ask(troubledNode{}, "/readyz").Body.String(), "[-]linearizable_read failed: no leader is known\n")
}
