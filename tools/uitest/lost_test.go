package uitest

import (
	"encoding/json"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/stretchr/testify/require"
)

// leader returns the number of the node that leads.
func (c *cluster) leader() int {
	c.t.Helper()
	var told struct{ Leader string }
	require.NoError(c.t, json.Unmarshal([]byte(c.do("GET", "/v1/cluster", "")), &told))
	n, err := strconv.Atoi(strings.TrimPrefix(told.Leader, "n"))
	require.NoError(c.t, err)
	return n
}

// loseLeader kills the leader, which is another node than the one that serves the page.
func (c *cluster) loseLeader() {
	c.t.Helper()
	leader := c.leader()
	if leader == 1 {
		c.transferTo("n2")
		leader = 2
	}
	c.kill(leader)
}

// transferTo makes a node the leader. A transfer is an election, which another node may win: then the answer is 504, and it is tried again.
func (c *cluster) transferTo(id string) {
	c.t.Helper()
	for attempt := 1; ; attempt++ {
		resp, err := http.Post(c.url(1)+"/v1/cluster/transfer", "application/json", strings.NewReader(`{"to":"`+id+`"}`))
		require.NoError(c.t, err)
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		require.NoError(c.t, err)
		if resp.StatusCode != http.StatusGatewayTimeout || attempt == 3 {
			require.Less(c.t, resp.StatusCode, 300, "%s", body)
			return
		}
		c.t.Logf("transfer to %s: %s", id, body)
	}
}

// kill kills a member, and starts it again when the test is over.
func (c *cluster) kill(n int) {
	c.Members()[n-1].Kill()
	c.t.Cleanup(func() { serve(c.t, c.Cluster) })
}
