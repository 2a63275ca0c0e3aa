package nemesis

import (
	"context"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/jepsen-lite/api"
)

// twoVoters is a cluster that has a majority only while the member to be replaced runs, or once that is removed.
type twoVoters struct {
	Processes // those that replace does not call

	mu              sync.Mutex
	killed, removed bool
	steps           []string
}

func (c *twoVoters) note(step string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.killed = c.killed || step == "kill"
	c.steps = append(c.steps, step)
	return nil
}

func (c *twoVoters) Kill(string) error                   { return c.note("kill") }
func (c *twoVoters) Forget(string, time.Time) error      { return c.note("forget") }
func (c *twoVoters) Start(context.Context, string) error { return c.note("start") }

func (c *twoVoters) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.killed && !c.removed {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	c.removed, c.steps = true, append(c.steps, "remove")
	w.WriteHeader(http.StatusNoContent)
}

func TestAMemberIsKilledOnlyOnceItIsRemoved(t *testing.T) {
	cluster := &twoVoters{}
	server := httptest.NewServer(cluster)
	defer server.Close()
	env := &Environment{Nodes: []api.Node{{ID: "n1", URL: server.URL}}, Processes: cluster}

	over, cancel := context.WithCancel(t.Context())
	cancel() // the first removal is not done
	_, end, _ := replace(over, env, rand.New(rand.NewPCG(1, 2)))

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	require.NoError(t, end(ctx))
	require.Equal(t, []string{"remove", "kill", "remove", "forget", "start"}, cluster.steps)
}
