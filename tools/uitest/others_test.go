package uitest

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	harness "trivet/jepsen-lite/cluster"
)

func TestWatchingWithAPause(t *testing.T) {
	c := shared(t)
	p := open(t, c.url(1)+"/ui/watch?in=watched/")
	put := func(from, to int) {
		for i := from; i < to; i++ {
			c.do("PUT", fmt.Sprintf("/v1/kv/watched/%d", i), "v")
		}
	}
	// The page says so once it waits; what is written before is not new.
	p.until(`document.querySelector('.tools span')?.textContent === 'Waiting for the first change'`)
	c.do("PUT", "/v1/kv/watched/first", "v")
	p.until(`document.querySelectorAll('.lines li').length > 0`)
	p.until(`document.querySelector('.tools button').click() ?? document.querySelector('.tools button').textContent === 'Continue'`)
	put(0, 20)
	c.loseLeader()
	put(20, 30)
	p.until(`document.querySelector('.tools span').textContent === 'Paused, 30 waiting' && document.querySelectorAll('.lines li').length === 1`)
	p.until(`document.querySelector('.tools button').click() ?? true`)
	p.until(`document.querySelectorAll('.lines li').length === 31 && document.querySelector('.lines li a').textContent === 'watched/29'`)
}

func TestASearchForALockIgnoresSurroundingSpaces(t *testing.T) {
	c := shared(t)
	lock := c.unique("pasted-")
	c.do("POST", "/v1/locks/"+lock, `{"ttl":"1m"}`)
	p := c.open("/ui/leases?find=+" + lock + "+")
	p.until(`document.querySelector('[aria-label="Held locks"] tbody th').textContent === '` + lock + `'`)
}

func TestWhoHoldsWhat(t *testing.T) {
	c := shared(t)
	c.do("POST", "/v1/locks/nightly", `{"ttl":"1h","owner":"host-a"}`)
	c.do("POST", "/v1/leases", `{"ttl":"1h"}`)
	c.do("PUT", "/v1/pools/carts", `{"partitions":16,"ttl":"1h"}`)
	c.do("PUT", "/v1/pools/carts/instances/a", `{"address":"127.0.0.1:9001"}`)
	p := open(t, c.url(1)+"/ui/leases")
	p.until(`[...document.querySelectorAll('tr')].some(r => r.textContent.includes('nightly') && r.textContent.includes('host-a'))`)
	c.loseLeader()
	p = open(t, c.url(1)+"/ui/pools?pool=carts")
	p.until(`document.querySelectorAll('.partitions li').length === 16`)
}

// etcd's API lets callers choose ids that JavaScript's numbers would round.
func TestALeaseWithALargeID(t *testing.T) {
	const id = "7587869753155676421"
	members := harness.ForTest(t, harness.Config{Binary: trivet, Nodes: 1})
	m := members.Member("n1")
	m.Args = []string{"--etcd", m.Spare(0)}
	c, etcd := serve(t, members), "http://"+m.Spare(0)
	c.doAt(etcd, "POST", "/v3/lease/grant", `{"TTL":300,"ID":"`+id+`"}`)
	c.doAt(etcd, "POST", "/v3/kv/put", `{"key":"aw==","value":"dg==","lease":"`+id+`"}`)

	p := open(t, c.url(1)+"/ui/leases")
	p.until(`[...document.querySelectorAll('tr')].some(r => r.textContent.startsWith('` + id + `'))`)
	p = open(t, c.url(1)+"/ui/keys?key=k")
	p.until(`document.body.textContent.includes('attached to lease ` + id + `') && /expires in [345] min/.test(document.body.textContent)`)
	p.do(chromedp.KeyEvent("e"))
	p.until(`document.activeElement.tagName === 'TEXTAREA'`)
	p.do(chromedp.KeyEvent("2"), chromedp.KeyEvent("s", chromedp.KeyModifiers(chromedp.ModifierCtrl)))
	p.until(`document.body.textContent.includes('written 2 times')`)
	require.Contains(t, c.do("GET", "/v1/kv?prefix=k", ""), `"lease":`+id)
}
