package uitest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	harness "trivet/jepsen-lite/cluster"
)

// awaitSamples waits until the members have taken two more samples, so that a fault comes after a known good state.
func (c *cluster) awaitSamples() {
	c.t.Helper()
	path := fmt.Sprint("/v1/activity?since=", time.Now().UnixMilli())
	require.Eventually(c.t, func() bool {
		var activity struct{ T []int64 }
		return json.Unmarshal([]byte(c.do("GET", path, "")), &activity) == nil && len(activity.T) >= 2
	}, patience, 100*time.Millisecond)
}

func lastSeen(member int) string {
	return fmt.Sprintf(`document.querySelectorAll('[data-label="Last seen"]')[%d].textContent`, member-1)
}

func TestTheOverviewReportsAnOutageAfterItIsOver(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.awaitSamples()
	p := c.open("/ui/")
	c.Member("n2").Kill()
	c.Member("n3").Kill()
	p.says("n1 cannot reach a quorum.", "had no leader", "n1 cannot reach it")
	require.NotContains(t, eval[string](p, `document.querySelector('.members .down').innerText`), "refused")
	p.until(`/^\d+ (s|min) ago/.test(` + lastSeen(3) + `)`)
	p.shoot("outage")

	require.NoError(t, c.Start(t.Context(), "n2"))
	p.says("n2 started responding")
	require.Regexp(t, `^\d+ (s|min) ago`, eval[string](p, lastSeen(3)), "n3 is still down")
	serve(t, c.Cluster)

	later := open(t, c.url(3)+"/ui/") // n3 has witnessed nothing
	later.says("n3 started responding", "n2 stopped responding", "n3 stopped responding", "had no leader")
	require.NotContains(t, later.text(), "n1 stopped responding")
	later.shoot("after-outage")
}

func TestTheOverviewBlamesOnlyTheMembersThatWerePaused(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.transferTo("n2")
	c.awaitSamples()
	p := c.open("/ui/")
	require.NoError(t, c.Pause("n3"))
	require.NoError(t, c.Pause("n2"))
	p.says("n2 stopped responding", "n3 stopped responding")
	require.NoError(t, c.Resume("n2"))
	require.NoError(t, c.Resume("n3"))
	for _, p := range []*tab{p, open(t, c.url(2)+"/ui/")} {
		p.until(`/n2 started.*n2 stopped/s.test(document.body.innerText) && /n3 started.*n3 stopped/s.test(document.body.innerText)`)
		require.NotContains(t, p.text(), "n1 stopped responding")
	}
}

func TestTheOverviewReportsAQuickRestartAndATransfer(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.transferTo("n1")
	c.awaitSamples()
	p := c.open("/ui/")
	c.Member("n3").Kill()
	p.says("n3 does not respond.")
	serve(t, c.Cluster)
	p.until(`/n3 started.*n3 stopped/s.test(document.body.innerText)`)

	state := func() (s struct {
		Leader string
		Term   int
	}) {
		require.NoError(t, json.Unmarshal([]byte(c.do("GET", "/v1/status", "")), &s))
		return s
	}
	before := state()
	c.transferTo("n2")
	p.says("n2 took over")
	// A loaded machine may add elections of its own.
	if after := state(); before.Leader == "n1" && after.Term == before.Term+1 {
		p.says(fmt.Sprint("n2 took over by a transfer, term ", after.Term))
	}
}

func TestTheOverviewCountsEachReadOfABatch(t *testing.T) {
	t.Parallel()
	c := startAlone(t)
	p := c.open("/ui/")
	p.run(`import('/ui/live.js').then(module => window.live = module.live)`)
	p.until(`window.live.t.length > 0`)
	c.do("POST", "/v1/batch", `{"ops":[`+strings.Repeat(`,{"op":"get","key":"k"}`, 1000)[1:]+`]}`)
	p.until(`Math.max(...live.all.reads) >= 500`) // a sample covers two seconds
}

func TestTheOverviewSaysThatAFullStoreRefusesWrites(t *testing.T) {
	t.Parallel()
	c := serve(t, harness.ForTest(t, harness.Config{Binary: trivet, Nodes: 3, Args: []string{"--quota", "1MiB"}}))
	for i, status := 0, 0; status != http.StatusInsufficientStorage; i++ {
		require.Less(t, i, 100)
		status, _ = c.request("PUT", fmt.Sprint(c.url(1), "/v1/kv/", i), strings.Repeat("x", 100_000))
	}
	c.Member("n3").Kill()
	p := c.open("/ui/")
	p.says("n3 does not respond.", "The quota is full.", "Writes are refused")
	require.NotContains(t, p.text(), "the cluster is available")
	p.shoot("quota")
}

func TestAMemberThatStartsAloneSaysOnlyWhatItKnows(t *testing.T) {
	t.Parallel()
	c := startSecured(t, 3)
	require.Eventually(t, func() bool {
		cache, _ := os.ReadFile(filepath.Join(c.Member("n1").Data, "token-cache.json"))
		return strings.Contains(string(cache), `"admin"`)
	}, patience, 20*time.Millisecond)
	for _, m := range c.Members() {
		m.Kill()
	}
	require.NoError(t, c.Start(t.Context(), "n1"))
	p := c.open("/ui/")
	p.says("n1 cannot reach a quorum.")
	assert.NotContains(t, p.text(), "Open this page on")
	p.says("n1 has had no leader since it started.")
	assert.Equal(t, "–", eval[string](p, `document.querySelector('.facts dd').textContent`), "the number of keys")
	p.shoot("alone")
	p.run(`document.querySelector('nav [data-page=leases]').click()`)
	require.NotContains(t, p.text(), "requires an admin token")
	p.shoot("alone-leases")
	serve(t, c.Cluster)
	p.says("There are no leases.")
}
