package httpapi

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/httpapi/internal/request"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
)

func TestLongPollsEndOnAnIsolatedMember(t *testing.T) {
	for name, c := range map[string]struct {
		method, path, body string
		headers            []string
		status             int // 0 if the request keeps waiting
	}{
		"receive":               {"POST", "/v1/queues/q/receive", `{"wait":"1m"}`, nil, http.StatusServiceUnavailable},
		"receive, long timeout": {"POST", "/v1/queues/q/receive?timeout=1m", `{"wait":"1m"}`, nil, 0},
		"key":                   {"GET", "/v1/kv/k?wait_revision=0&timeout=1m", "", nil, http.StatusServiceUnavailable},
		"stale key":             {"GET", "/v1/kv/k?wait_revision=0&timeout=1m&consistency=stale", "", nil, 0},
		"lock":                  {"POST", "/v1/locks/l", `{"wait":"1m"}`, []string{"Idempotency-Key: a"}, http.StatusGatewayTimeout},
		"lock without identity": {"POST", "/v1/locks/l", `{"wait":"1m"}`, nil, 0},
		"drain":                 {"POST", "/v1/pools/p/instances/i/drain?wait=1m", "", nil, http.StatusGatewayTimeout},
		"log":                   {"GET", "/v1/log?wait=1m", "", nil, http.StatusOK},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newSharedDoor(t, Config{})
				admin := d.node.withToken(t, 3, &trivetpb.APIToken{Name: "admin", Admin: true})
				d.do("POST", "/v1/locks/l", "", admin)
				d.do("PUT", "/v1/pools/p", "", admin)
				d.do("PUT", "/v1/pools/p/instances/i", `{"address":"a:1"}`, admin)
				d.do("PUT", "/v1/pools/p/followers/f", `{"revision":1}`, admin)
				done := make(chan response, 1)
				go func() { done <- d.do(c.method, c.path, c.body, append(c.headers, admin)...) }()
				outage := func(length time.Duration) {
					time.Sleep(2 * request.DefaultTimeout)
					d.node.leaderless.Store(true)
					time.Sleep(length)
					d.node.leaderless.Store(false)
				}
				outage(request.DefaultTimeout - time.Second)
				outage(request.DefaultTimeout - time.Second)
				require.Empty(t, done, "short outages do not end the wait")
				outage(request.DefaultTimeout + time.Second)
				ended := len(done) > 0
				r := <-done
				require.Equal(t, c.status != 0, ended)
				if ended {
					require.Equal(t, c.status, r.status, r.body)
				}
			})
		})
	}
}

func TestLongPollThatArrivesAtAnIsolatedMemberEndsBeforeItsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, elected := newSoloNode(), make(chan struct{})
		node.put(t, "k", "v")
		node.onRead = func(ctx context.Context, _ raftnode.ReadOptions) (raftnode.Proof, error) {
			select {
			case <-elected:
				return raftnode.Proof{Proven: true}, nil
			case <-ctx.Done():
				return raftnode.Proof{}, ctx.Err()
			}
		}
		node.leaderless.Store(true)
		d := openVirtualDoor(t, node, Config{})
		const poll = "/v1/kv/k?wait_revision=0&timeout=1m"
		time.AfterFunc(2*request.DefaultTimeout-time.Second, func() {
			node.leaderless.Store(false)
			close(elected)
		})
		d.do("GET", poll, "").requireProblem(t, trivetpb.Code_NO_LEADER)
		require.Equal(t, "v", d.do("GET", poll, "").body, "a short outage does not end the poll")
	})
}
