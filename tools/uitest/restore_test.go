package uitest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const listedVersions = `document.querySelectorAll('.history [data-key] > button:has(b)')`

// openVersion shows an entry of the history, counted from 0 for the newest.
func (p *tab) openVersion(n int) {
	p.t.Helper()
	p.until(fmt.Sprintf(`%s[%d].click() ?? true`, listedVersions, n))
}

func TestARestoredValueGetsNoExpiryUnasked(t *testing.T) { restoreAcrossExpiries(shared(t)) }

func restoreAcrossExpiries(c *cluster) {
	t, key := c.t, c.unique("team/cfg")
	c.do("PUT", "/v1/kv/"+key, "permanent")
	c.do("PUT", "/v1/kv/"+key+"?ttl=1h&evictable=true", "oops")
	p := c.open("/ui/keys?key=" + key)
	p.no()
	p.openVersion(1)
	p.press("Restore")
	p.says("was restored")
	require.Contains(t, c.item(key), `"lease":0`)
	require.NotContains(t, c.item(key), "evictable")

	p.until(listedVersions + `.length === 3`)
	p.openVersion(1)
	p.shows("oops")
	p.press("Restore")
	p.until(`asked.length > 0`)
	require.Contains(t, eval[string](p, `asked[0]`), "without an expiry? It can still be evicted.")
	require.Equal(t, "permanent", c.do("GET", "/v1/kv/"+key, ""))

	p.press("Show current")
	c.do("PUT", "/v1/kv/"+key+"?ttl=3h", "later")
	p.shows("later")
	p.yes()
	p.openVersion(2)
	p.press("Restore")
	p.says("written 5 times", "expires in 3 h")
	require.Contains(t, eval[string](p, `asked[0]`), "expires in 3 h")
}

func TestARestoreEndsWhenTheUserLeavesBeforeItsQuestion(t *testing.T) {
	c := shared(t)
	key := c.unique("left/")
	c.do("PUT", "/v1/kv/"+key+"?ttl=1h", "old")
	c.do("PUT", "/v1/kv/"+key+"?ttl=1h", "new")
	p := c.open("/ui/keys?key=" + key)
	p.yes()
	p.openVersion(1)
	p.run(`window.slow = Promise.withResolvers()`)
	p.afterResponse("/v1/leases/", `await slow.promise`)
	p.press("Restore")
	p.press("Show current")
	p.run(`slow.resolve()`)
	p.awaitRefresh("/v1/status")
	require.Empty(t, eval[[]string](p, `asked`))
	require.Equal(t, "new", c.do("GET", "/v1/kv/"+key, ""))
}

func TestARestoreWhoseResponseWasLostCanBeRepeated(t *testing.T) {
	c := shared(t)
	key := c.unique("repeated/")
	c.do("PUT", "/v1/kv/"+key, "good")
	c.do("PUT", "/v1/kv/"+key, "bad")
	p := c.open("/ui/keys?key=" + key)
	p.openVersion(1)
	end := p.lose(`"put"`)
	p.press("Restore")
	p.says("may have been restored")
	end()
	p.press("Restore")
	p.says("was restored. It already had this value.")
}

func TestAJobIsNotDeletedOrRestoredLikeAKey(t *testing.T) { deleteTheKeyOfAJob(shared(t)) }

func deleteTheKeyOfAJob(c *cluster) {
	queue := c.unique("team")
	c.failJobs(queue, 1, "payload", "failed")
	p := c.open("/ui/keys?in=queues/" + queue + "/data/")
	p.no()
	p.press("Delete all")
	p.until(`asked[0].includes('whole job')`)
	p.until(`document.querySelector('.row[aria-selected]').click() ?? true`)
	p.shows("payload")
	p.yes()
	p.until(`document.querySelector('[data-key=delete]').click() ?? true`)
	p.says("This key does not exist.")
	require.Regexp(c.t, "whole job.*cannot be undone", eval[string](p, `asked[0]`))
	p.openVersion(1)
	p.says("payload", "does not bring the job back")
	p.shoot("job-key")
	require.False(c.t, eval[bool](p, `!!`+button("Restore")))
}

func TestEveryRetainedVersionCanBeReached(t *testing.T) { reachTheFirstOfManyVersions(shared(t)) }

func TestALongHistoryBeginsWithItsNewestVersions(t *testing.T) {
	t.Parallel()
	c := startAlone(t)
	key := c.unique("large/")
	for i := range 19 {
		c.do("PUT", "/v1/kv/"+key+"?timeout=60s", fmt.Sprint("write ", i, " ", strings.Repeat("x", 1_000_000)))
	}
	c.do("DELETE", "/v1/kv/"+key, "")
	for range 40 { // the newest revisions have no version of the key
		c.do("PUT", "/v1/kv/tick", "")
	}
	p := c.open("/ui/keys?key=" + key)
	p.until(listedVersions + `[0].textContent.includes('deleted') && ` + listedVersions + `.length > 1`)
	p.until(button("Show older") + `?.click() ?? ` + listedVersions + `.length === 20`)
	p.openVersion(1)
	p.until(`document.querySelector('pre.content').textContent.startsWith('write 18 ')`)
}

func reachTheFirstOfManyVersions(c *cluster) {
	key := c.unique("team/busy")
	for i := range 120 {
		c.do("PUT", "/v1/kv/"+key, fmt.Sprint("write ", i))
	}
	p := c.open("/ui/keys?key=" + key)
	p.until(listedVersions + `.length === 100`)
	c.do("PUT", "/v1/kv/"+key, "newest")
	p.shows("newest")
	p.until(button("Show older") + `.scrollIntoView() ?? true`)
	p.shoot("older")
	p.press("Show older")
	p.until(listedVersions + `.length === 121 && !` + button("Show older"))
	p.openVersion(120)
	p.shows("write 0")
}

func TestASearchLeadsToADeletedKey(t *testing.T) { searchForADeletedKey(shared(t)) }

func searchForADeletedKey(c *cluster) {
	key := c.unique("team/gone")
	c.do("PUT", "/v1/kv/"+key, "precious")
	c.do("DELETE", "/v1/kv/"+key, "")
	p := c.open("/ui/keys?in=" + key)
	p.says("No key has this prefix.", "History of this name")
	p.shoot("deleted-search")
	c.do("PUT", "/v1/kv/"+key+"0", "a longer name")
	p.says("1 key")
	p.follow("History of this name")
	p.openVersion(1)
	p.shows("precious")
}

func TestKeysWithALimitedTokenBehindHAProxy(t *testing.T) {
	t.Parallel()
	c := startSecured(t, 3).behindHAProxy()
	c.do("PUT", "/v1/quotas?prefix=team/tenants/&each=true", `{"limit_bytes":4096}`)
	c.token = c.cli("token", "create", "team", "--write", "team/", "--write", "queues/")
	for name, scenario := range map[string]func(*cluster){
		"expiry": restoreAcrossExpiries, "job": deleteTheKeyOfAJob, "versions": reachTheFirstOfManyVersions,
		"deleted": searchForADeletedKey, "link": followALinkIntoALargeFolder, "tenant": findATenantNearItsQuota,
	} {
		t.Run(name, func(t *testing.T) { scenario(c.in(t)) })
	}
}
