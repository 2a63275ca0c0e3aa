package uitest

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/stretchr/testify/require"
)

// members are the processes of a cluster's nodes, by number.
type members struct {
	pids map[int]int
	// again are those that were killed and started again.
	again []*exec.Cmd
}

var started = regexp.MustCompile(`(?m)^n(\d) +http\S+ +pid (\d+) .*\n`)

// learnMembers waits for the table that trivet dev prints of its nodes, a moment after the last of them is ready.
func (c *cluster) learnMembers() {
	var table [][]string
	require.Eventually(c.t, func() bool {
		table = started.FindAllStringSubmatch(c.out.String(), -1)
		return len(table) == 3
	}, time.Minute, 5*time.Millisecond, "%s", c.out)
	for _, m := range table {
		n, _ := strconv.Atoi(m[1])
		c.pids[n], _ = strconv.Atoi(m[2])
	}
}

// leader returns the number of the node that leads.
func (c *cluster) leader() int {
	c.t.Helper()
	var told struct{ Leader string }
	require.NoError(c.t, json.Unmarshal([]byte(c.do("GET", "/v1/cluster", "")), &told))
	n, err := strconv.Atoi(strings.TrimPrefix(told.Leader, "n"))
	require.NoError(c.t, err)
	return n
}

// loseLeader kills the leader, which is another node than the one that serves the page, and starts it again when the test is over.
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

// kill ends a node without warning, and starts it again when the test is over.
func (c *cluster) kill(n int) {
	c.t.Helper()
	pid := c.pids[n]
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	require.NoError(c.t, err)
	require.NoError(c.t, syscall.Kill(pid, syscall.SIGKILL))
	delete(c.pids, n)
	args := strings.Split(strings.TrimRight(string(line), "\x00"), "\x00")
	c.t.Cleanup(func() { c.restart(n, args) })
}

func (c *cluster) restart(n int, args []string) {
	cmd := exec.Command(trivet, args[1:]...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = c.dir, c.out, c.out
	require.NoError(c.t, cmd.Start())
	c.pids[n], c.again = cmd.Process.Pid, append(c.again, cmd)
	b, err := exec.Command(trivet, "ready", "--wait", "60s", "--endpoints", c.url(n)).CombinedOutput()
	require.NoError(c.t, err, "%s\n%s", b, c.out)
}
