package uitest

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	harness "trivet/jepsen-lite/cluster"
	"trivet/jepsen-lite/nemesis"
)

// silencedBody is a response body that never delivers anything again, not even its end, once silent was set.
type silencedBody struct {
	io.ReadCloser
	ctx    context.Context
	silent *atomic.Bool
}

func (b silencedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if b.silent.Load() {
		<-b.ctx.Done()
		return 0, b.ctx.Err()
	}
	return n, err
}

func TestASilentWatchSaysSoAndCatchesUp(t *testing.T) {
	t.Parallel()
	c := startAlone(t)
	member, err := url.Parse(c.url(1))
	require.NoError(t, err)
	var silent atomic.Bool
	proxy := httputil.NewSingleHostReverseProxy(member)
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	proxy.ModifyResponse = func(r *http.Response) error {
		if r.Request.URL.Path == "/v1/watch" {
			r.Body = silencedBody{r.Body, r.Request.Context(), &silent}
		}
		return nil
	}
	front := httptest.NewServer(proxy)
	t.Cleanup(front.Close)
	c.front = front.URL

	watch := c.open("/ui/watch")
	watch.says("Waiting for the first change")
	c.do("PUT", "/v1/kv/quiet", "before")
	key := c.open("/ui/keys?key=quiet")
	key.until(`document.querySelectorAll('.history button').length === 1`)
	silent.Store(true)
	c.do("PUT", "/v1/kv/quiet", "meanwhile")
	watch.says("Not updated since", "Disconnected")
	key.says("Not updated since")
	key.shoot("silent")
	silent.Store(false)
	for _, p := range []*tab{watch, key} {
		p.until(`document.body.innerText.includes('meanwhile') && !document.body.innerText.includes('Not updated')`)
	}
}

func TestEveryPageSaysHowOldItIs(t *testing.T) {
	c := shared(t)
	c.putKeys(c.unique("age/"), 1)
	for page, path := range map[string]string{"keys": "/v1/kv", "queues": "/v1/queues", "indexes": "/v1/indexes", "leases": "/v1/locks", "pools": "/v1/pools"} {
		t.Run(page, func(t *testing.T) {
			p := c.in(t).open("/ui/" + page)
			p.awaitRefresh(path)
			end := p.lose(path)
			p.says("Not updated since")
			end()
			p.until(`document.getElementById('outdated').hidden`)
		})
	}
}

// Seven of the tabs have a watch, which is one more than a browser has HTTP/1 connections.
func TestTenTabsDoNotBlockEachOther(t *testing.T) {
	c := shared(t)
	name := c.unique("tabs")
	prefix := name + "/"
	key := prefix + "tenant/a"
	c.do("PUT", "/v1/kv/"+key, `{"text":"first"}`)
	c.do("PUT", "/v1/indexes/"+name, `{"prefix":"`+prefix+`","fields":[{"field":"/text","type":"text"}]}`)
	var watching []*tab
	for range 4 {
		p := c.open("/ui/watch?in=" + prefix)
		p.says("Waiting for the first change")
		watching = append(watching, p)
	}
	for range 3 {
		p := c.open("/ui/keys?in=" + prefix + "&key=" + key)
		p.until(listedVersions + `.length === 1`)
		watching = append(watching, p)
	}
	overview, usage, index := c.open("/ui/"), c.open("/ui/keys?usage&in="+prefix), c.open("/ui/indexes?index="+name)
	usage.until(usageNames + ` === 'tenant/'`)

	c.do("PUT", "/v1/kv/"+key, `{"text":"for all"}`)
	for _, p := range watching {
		p.says("for all")
	}
	index.query(condition{"/text", "==", "for all", ""})
	index.finds("a")
	c.do("PUT", "/v1/kv/"+prefix+"z/a", `{}`)
	usage.press("Refresh")
	usage.until(usageNames + ` === 'tenant/,z/'`)
	overview.says("via n1", "Recent events")
}

func manyTabs(c *cluster) {
	key := c.unique("tabs/")
	var tabs []*tab
	for range 7 { // one more than a browser has HTTP/1 connections
		p := c.open("/ui/watch?in=" + key)
		p.says("Waiting for the first change")
		tabs = append(tabs, p)
	}
	c.do("PUT", "/v1/kv/"+key, "for all")
	for _, p := range tabs {
		p.says("for all")
	}
}

const rowNames = `[...document.querySelectorAll('.row .name')].map(name => name.textContent).join()`

func TestTheTreeFollowsOtherWriters(t *testing.T) { treeWithOtherWriters(shared(t)) }

func treeWithOtherWriters(c *cluster) {
	prefix := c.unique("others/") + "/"
	c.do("PUT", "/v1/kv/"+prefix+"a/1", "")
	c.do("PUT", "/v1/kv/"+prefix+"z", "")
	p := c.open("/ui/keys?in=" + prefix)
	p.until(`document.querySelector('.row.folder').click() ?? true`)
	p.until(rowNames + ` === 'a/,1,z'`)
	c.do("PUT", "/v1/kv/"+prefix+"a/2", strings.Repeat("x", 5000))
	c.do("PUT", "/v1/kv/"+prefix+"b/1", "")
	c.do("DELETE", "/v1/kv/"+prefix+"z", "")
	p.until(rowNames + ` === 'a/,1,2,b/'`)
	p.until(`/^2.*KiB/.test(document.querySelector('.row .count').textContent + document.querySelector('.row .bytes').textContent)`)
	p.says("3 keys")
}

func TestTheTreeRereadsOnlyWhatIsInSight(t *testing.T) {
	t.Parallel()
	c := startAlone(t)
	c.putKeys("few/", 1000)
	p := c.open("/ui/keys?in=few/")
	p.do(chromedp.EmulateViewport(1200, 844))
	p.until(`(document.querySelector('.tree').scrollTop = 1e6) && ` + rowNames + `.endsWith('999')`)
	p.run(`window.lists = []`)
	p.afterResponse("/v1/kv?", `lists.push(JSON.parse(body).items.length)`)
	c.do("DELETE", "/v1/kv/few/998", "")
	p.until(rowNames + `.endsWith('997,999')`)
	for _, rows := range eval[[]int](p, `lists`) {
		require.Less(t, rows, 100)
	}
	c.do("DELETE", "/v1/kv?start=few/002&end=few0", "")
	p.until(rowNames + ` === '000,001'`)

	// The member scans a folder's keys for its size, so a large one is read rarely, and says when.
	c.putKeys("many/", 1)
	p.afterResponse(`"count_only":true`, `return new Response(body.replaceAll('"count":1', '"count":10000000'))`)
	p.run(`window.scans = 0`)
	p.afterResponse("usage=true", `scans++`)
	p.run(`import('/ui/nav.js').then(nav => nav.go('/ui/keys?in=many'))`)
	p.says("Sizes as of")
	require.Equal(t, 1, eval[int](p, `scans`))
	p.shoot("sizes")
}

func TestEventsThatWereShownOutliveAllMembers(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.transferTo("n1")
	c.awaitSamples()
	p := c.open("/ui/")
	c.transferTo("n2")
	p.says("n2 took over")
	for _, m := range c.Members() {
		m.Kill()
	}
	p.says("n1 does not respond.")
	// The other pages need no file from the member.
	p.run(`document.querySelector('nav [data-page=pools]').click()`)
	p.until(`document.querySelector('h1').textContent === 'Pools'`)
	p.run(`history.back()`)
	p.says("n2 took over")
	shown := eval[string](p, `[...document.querySelectorAll('.events li')].find(li => li.textContent.includes('n2 took over')).textContent`)

	serve(t, c.Cluster)
	p.says("n1 restarted")
	p.until(`!!document.querySelector('.members .leader')`) // on a loaded machine, the verdict may warn of elections
	p.awaitRefresh("/v1/activity?since")
	require.Contains(t, eval[string](p, `document.querySelector('.events').textContent`), shown)
	p.shoot("events")
}

func TestAMemberThatIsCutOffReportsNoOutageOfTheCluster(t *testing.T) {
	t.Parallel()
	c := serve(t, harness.ForTest(t, harness.Config{Binary: trivet, Nodes: 3, Links: true}))
	c.transferTo("n2")
	c.do("PUT", "/v1/kv/split/a", "before")
	overview, keys, watch := c.open("/ui/"), c.open("/ui/keys?key=split/a"), c.open("/ui/watch")
	keys.shows("before")
	watch.says("Waiting for the first change")
	c.awaitSamples()
	links := c.Environment().Links

	require.NoError(t, links.Refuse("n1", true))
	overview.says("n1 is cut off from the leader.", "the cluster is available through them")
	overview.says("The others could not reach n1")
	require.NotContains(t, overview.text(), "n1 stopped responding")
	overview.shoot("cut-off")
	c.doAt(c.url(2), "PUT", "/v1/kv/split/a", "meanwhile")

	links.Set(func(from, to string) nemesis.Rule { return nemesis.Rule{Cut: from == "n1" || to == "n1"} })
	overview.says("n1 cannot reach a quorum.", "may be serving without it", "n2 stopped responding to n1")
	require.NotContains(t, overview.text(), "The cluster had no leader")
	overview.shoot("partition")
	keys.says("last confirmed at", "Not updated since")
	keys.shoot("partition-keys")
	watch.says("Disconnected")
	c.doAt(c.url(2), "PUT", "/v1/kv/split/b", "")

	links.Set(func(_, _ string) nemesis.Rule { return nemesis.Rule{} })
	require.NoError(t, links.Refuse("n1", false))
	keys.shows("meanwhile")
	keys.until(rowNames + ` === 'split/,a,b'`)
	watch.says("meanwhile", "2 changes")
	overview.until(`(text => text.includes('n1 started responding') && !text.includes('responding to n1'))(document.body.innerText)`)
}

func TestOnASecuredClusterOverHTTP2(t *testing.T) {
	t.Parallel()
	c := startSecured(t, 1)
	require.Equal(t, "h2", eval[string](c.open("/ui/"), `performance.getEntriesByType('navigation')[0].nextHopProtocol`))
	for name, scenario := range mainPaths {
		t.Run(name, func(t *testing.T) { scenario(c.in(t)) })
	}
}

// mainPaths are the scenarios that also run on secured clusters, and behind a load balancer.
var mainPaths = map[string]func(*cluster){
	"restore": restoreAnOldValue, "tree": treeWithOtherWriters, "tabs": manyTabs, "undo": undoTheDrainOfAStoppingInstance, "back": backToAWatch,
}

func TestAWatchDoesNotRepeatARefusedRequest(t *testing.T) {
	p := shared(t).open("/ui/watch")
	p.says("Waiting for the first change")
	p.run(`window.refusals = 0; const real = fetch; window.fetch = async (url, o) => {
		const response = await real(url, o);
		refusals += response.status === 400;
		return response;
	}`)
	p.run(fmt.Sprintf(`import('/ui/nav.js').then(nav => nav.go('/ui/watch?in=%s'))`, strings.Repeat("x", 5000)))
	p.until(`refusals > 0`)
	p.awaitRefresh("/v1/status")
	require.Equal(t, 1, eval[int](p, `refusals`))
	require.NotContains(t, p.text(), "reconnecting")
}

func TestAHiddenTabStopsWatchingItsKey(t *testing.T) {
	c := shared(t)
	key := c.unique("hidden/")
	c.do("PUT", "/v1/kv/"+key, "before")
	p := c.open("/ui/keys?key=" + key)
	p.awaitRefresh("from_revision")
	const setHidden = `Object.defineProperty(document, 'hidden', { value: %t, configurable: true }); document.dispatchEvent(new Event('visibilitychange'))`
	p.run(fmt.Sprintf(setHidden, true))
	p.run(`window.ticks = window.requests = 0`)
	p.afterResponse("/v1/watch", `requests++`)
	p.run(`import('/ui/poll.js').then(({ poll }) => void poll(async () => ticks++, 500, { whileHidden: true }))`)
	p.until(`ticks > 5`)
	require.Zero(t, eval[int](p, `requests`))
	c.do("PUT", "/v1/kv/"+key, "meanwhile")
	p.run(fmt.Sprintf(setHidden, false))
	p.shows("meanwhile")
}

func TestAKeyFollowsANewClusterAtTheSameAddress(t *testing.T) {
	t.Parallel()
	first, second := startAlone(t), startAlone(t)
	for range 20 {
		first.do("PUT", "/v1/kv/k", "of the first")
	}
	second.do("PUT", "/v1/kv/k", "of the second")
	var member atomic.Pointer[cluster]
	member.Store(first)
	front := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		target, _ := url.Parse(member.Load().url(1))
		r.SetURL(target)
		r.Out.Host = r.In.Host
	}})
	t.Cleanup(front.Close)
	first.front = front.URL

	const versions = `document.querySelectorAll('.history button').length`
	p := first.open("/ui/keys?key=k")
	p.until(versions + ` === 20`)
	member.Store(second)
	p.shows("of the second")
	p.until(versions + ` === 1`)
}
