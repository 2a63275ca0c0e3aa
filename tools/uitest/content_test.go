package uitest

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	harness "trivet/jepsen-lite/cluster"
)

func TestLeasesShowTheirKeys(t *testing.T) { leasesWithTheirKeys(startAlone(t)) }

func leasesWithTheirKeys(c *cluster) {
	var granted struct{ Lease uint64 }
	require.NoError(c.t, json.Unmarshal([]byte(c.do("POST", "/v1/leases", `{"ttl":"365d"}`)), &granted))
	for i := range 7 {
		c.do("PUT", fmt.Sprintf("/v1/kv/leased/%d?lease=%d", i, granted.Lease), "")
	}
	c.do("PUT", "/v1/kv/visit/ann?ttl=90m", "")
	c.do("POST", "/v1/advance", "{}") // makes fencing tokens long
	var lock struct{ Token uint64 }
	require.NoError(c.t, json.Unmarshal([]byte(c.do("POST", "/v1/locks/nightly", `{"ttl":"1h"}`)), &lock))

	p := c.open("/ui/leases")
	p.says("leased/0", "and 2 more", "visit/ann", "365 d", "1 h 30 min", fmt.Sprint(lock.Token), "in total", "a member")
	p.fits()
	p.shoot("leases")
	p.run(`[...document.querySelectorAll('a')].find(a => a.textContent === 'and 2 more').click()`)
	p.until(`document.body.innerText.includes('leased/6') && !document.body.innerText.includes('visit/ann')`)
	p.run(`const box = document.querySelector('input'); box.value = 'visit/'; box.form.requestSubmit()`)
	p.until(`!document.body.innerText.includes('leased/') && (document.querySelector('a[href$="visit%2Fann"]').click() ?? true)`)
	p.until(`document.querySelector('h1').textContent === 'visit/ann'`)
}

func TestAWatchSaysThatItDroppedLines(t *testing.T) { watchThatDropsLines(shared(t)) }

func watchThatDropsLines(c *cluster) {
	prefix := c.unique("flood/") + "/"
	p := c.open("/ui/watch?in=" + prefix)
	p.says("Waiting for the first change")
	c.putKeys(prefix, 600)
	p.says("600 changes", "100 older ones were dropped")
	p.shoot("watch")
}

func TestAWatchResumesWithTheChangesThatACompactionLeft(t *testing.T) {
	t.Parallel()
	c := startAlone(t)
	p := c.open("/ui/watch")
	p.says("Waiting for the first change")
	p.run(`const real = fetch; window.offline = true; window.fetch = (url, o) => offline ? Promise.reject(new TypeError('offline')) : real(url, o)`)
	c.Member("n1").Kill()
	p.says("Disconnected")
	serve(t, c.Cluster)
	var written struct{ Revision uint64 }
	require.NoError(t, json.Unmarshal([]byte(c.do("PUT", "/v1/kv/discarded", "")), &written))
	c.do("PUT", "/v1/kv/retained", "")
	c.do("POST", "/v1/compact", fmt.Sprintf(`{"revision":%d}`, written.Revision))
	p.run(`offline = false`)
	p.says("retained", "Some changes may be missing")
}

func TestABinaryValueCanBeDownloaded(t *testing.T) {
	c := shared(t)
	c.do("PUT", "/v1/kv/binary", strings.Repeat("\xff", 10_000))
	p := c.open("/ui/keys?key=binary")
	p.says("Only the first 4,096 of 10,000 bytes")
	p.shoot("binary")
	p.run(`URL.createObjectURL = blob => { window.saved = blob; return '#'; }; HTMLAnchorElement.prototype.click = () => {}`)
	p.press("Download")
	p.until(`saved.size === 10000`)
}

func TestAMalformedAddressIsExplained(t *testing.T) {
	shared(t).open("/ui/keys?key64=%25%25").says("not valid base64")
}

func TestEvictionsAreShown(t *testing.T) {
	t.Parallel()
	c := serve(t, harness.ForTest(t, harness.Config{Binary: trivet, Nodes: 1, Args: []string{"--quota", "1MiB"}}))
	c.awaitSamples()
	watch := c.open("/ui/watch")
	watch.says("Waiting for the first change")
	for i := range 5 { // two fit in the share of evictable keys
		c.do("PUT", fmt.Sprint("/v1/kv/cache/", i, "?evictable=true"), strings.Repeat("x", 100_000))
	}
	watch.says("evicted", "(evictable)")
	watch.shoot("evicted-watch")
	key := c.open("/ui/keys?key=cache/0")
	key.until(`document.querySelector('.history').textContent.includes('evicted')`)
	key.shoot("evicted-key")
	overview := c.open("/ui/")
	overview.until(`/Evictable data[12]\d\d.KiB.*Evictions in 10 min3$/.test(document.querySelector('.facts').textContent)`)
	overview.shoot("evictions")

	// A restart applies the log again, but evicts nothing.
	c.Member("n1").Kill()
	serve(t, c.Cluster).awaitSamples()
	c.open("/ui/").until(`document.querySelector('.facts').textContent.endsWith('Evictions in 10 min0')`)
}

func TestFindingALease(t *testing.T) {
	t.Parallel()
	c := startAlone(t)
	var granted, lock struct{ Lease uint64 }
	require.NoError(t, json.Unmarshal([]byte(c.do("POST", "/v1/leases", `{"ttl":"1h"}`)), &granted))
	for batch := range 3 {
		var ops []string
		for i := range 400 {
			ops = append(ops, fmt.Sprintf(`{"op":"put","key":"many/%04d","value":"","lease":%d}`, batch*400+i, granted.Lease))
		}
		c.do("POST", "/v1/batch", `{"ops":[`+strings.Join(ops, ",")+`]}`)
	}
	require.NoError(t, json.Unmarshal([]byte(c.do("POST", "/v1/locks/nightly"+strings.Repeat("-long", 100), `{"ttl":"1h"}`)), &lock))
	p := c.open("/ui/leases")
	p.says("many/0000")
	p.fits()
	p.shoot("long-lock")
	require.Greater(t, eval[float64](p, `document.querySelector('[data-label=Keys]').offsetWidth`), 200.0)

	const ids = `[...document.querySelectorAll('[aria-label=Leases] tbody th')].map(th => th.textContent).join()`
	search := func(text string) {
		p.run(fmt.Sprintf(`const box = document.querySelector('input'); box.value = %q; box.form.requestSubmit()`, text))
	}
	for _, form := range []string{"%d ", "0x%x", "%016x"} {
		search("nightly")
		p.until(fmt.Sprintf(`%s === '%d'`, ids, lock.Lease))
		search(fmt.Sprintf(form, granted.Lease))
		p.until(fmt.Sprintf(`%s === '%d'`, ids, granted.Lease))
	}
	p.says("and 200 more")
	p.press("Show more")
	p.says("many/1199")

	p.lose("/v1/kv")
	search("other")
	p.says("no response")
	require.Empty(t, eval[string](p, ids))
}

func TestAKeySaysWhetherItsTTLPauses(t *testing.T) {
	c := shared(t)
	for query, want := range map[string]string{"ttl=1h": "keeps running during an outage", "ttl=1h&ttl_pauses=true": "pauses during an outage"} {
		key := c.unique("ttl/")
		c.do("PUT", "/v1/kv/"+key+"?"+query, "")
		p := c.open("/ui/keys?key=" + key)
		p.says(want)
		p.shoot("ttl")
	}
}

func TestHexadecimalRowsFitAPhone(t *testing.T) {
	c := shared(t)
	key := c.unique("hex/")
	c.do("PUT", "/v1/kv/"+key, strings.Repeat("\xffbinary ", 40))
	p := c.open("/ui/keys?key=" + key)
	for width, rows := range map[int64]int{390: 40, 1200: 20} {
		p.do(chromedp.EmulateViewport(width, 844))
		p.until(fmt.Sprintf(`(pre => {
			const text = new Range();
			text.selectNodeContents(pre);
			const lines = new Set([...text.getClientRects()].map(box => box.y)).size;
			return lines === %d && pre.textContent.split('\n').length === lines && pre.scrollWidth <= pre.clientWidth;
		})(document.querySelector('pre.content'))`, rows))
	}
	p.shoot("hex")
}
