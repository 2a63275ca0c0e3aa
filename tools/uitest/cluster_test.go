package uitest

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
)

// change chooses an action for the member in the row that the selector finds, and keeps its name in window.member.
func (p *tab) change(row, action string) {
	p.t.Helper()
	p.until(`(() => { const r = document.querySelector('.members tbody ` + row + `'), m = r?.querySelector('select:enabled');
		if (![...(m?.options ?? [])].some(o => o.value === '` + action + `')) return false;
		window.member = r.querySelector('b').textContent; m.value = '` + action + `'; m.dispatchEvent(new Event('change')); return true; })()`)
}

// A person sees how the cluster is, moves the leader, takes a vote away and gives it back, and sees what follows when the leader is killed.
func TestTheClusterSaysHowItIs(t *testing.T) {
	t.Parallel()
	c := start(t)
	p := open(t, c.url(1)+"/ui/")
	p.until(`document.querySelector('h1')?.textContent === 'All three members are healthy.' && document.querySelectorAll('.members tbody tr').length === 3`)
	c.awaitSamples()
	p.until(`/^Nothing since|took over|started responding/.test(document.querySelector('.events').textContent)`) // it may have seen the first one take over
	p.yes()
	p.change("tr:not(.leader)", "Transfer leadership")
	p.until(`document.querySelector('.members .leader b')?.textContent === member && asked.at(-1).startsWith('Make ' + member + ' the leader?')`)
	p.until(`document.querySelector('.events').textContent.includes(member + ' took over')`)
	p.change("tr:not(.leader)", "Demote to replica")
	p.until(`asked.at(-1).endsWith('Of 2 voters, none may then be lost.')`)
	p.change("tr:not(.leader)", "Promote to voter")
	p.until(`[...document.querySelectorAll('.members tbody th span')].every(s => s.textContent !== 'replica')`)

	// The leader dies. This page may come from it: the page of another member goes on.
	leader, other := c.leader(), 1
	if leader == 1 {
		other = 2
	}
	name := fmt.Sprintf("n%d", leader)
	q := open(t, c.url(other)+"/ui/")
	q.until(`document.querySelector('h1')?.textContent === 'All three members are healthy.'`)
	c.kill(leader)
	q.until(`document.querySelector('h1').textContent === '` + name + ` does not respond.' && document.querySelector('.verdict .detail').textContent.includes('If one more voter is lost, writes stop.')`)
	q.until(`document.querySelectorAll('.chart .marks')[0].getAttribute('d') && document.querySelector('.members .down b').textContent === '` + name + `'`)
	q.until(`document.querySelector('.members .down small.warn').textContent.length > 0`)
	q.shoot("member-down")
	c.doAt(c.url(other), "PUT", "/v1/kv/after", "1")
}

func TestMembersShowAddressesAndResources(t *testing.T) {
	c := shared(t)
	p := open(t, c.url(1)+"/ui/")
	p.until(`document.querySelector('.members')?.textContent.includes('` + c.url(2) + `')`)
	p.until(`[...document.querySelectorAll('[data-label=Memory], [data-label=Disk]')].filter(e => /iB of .*iB$/.test(e.textContent)).length === 6`)
}

// The responses are altered in the browser, because these faults need root or a one-way partition.
func TestTheCauseOfIllHealthIsShown(t *testing.T) {
	p := open(t, shared(t).url(1)+"/ui/")
	p.until(`(real => window.fetch = async (url, o) => {
		if (url === '/readyz' && window.reasons) return Response.json({ ready: false, reasons }, { status: 503 });
		if (!url.startsWith('/v1/cluster')) return real(url, o);
		const cluster = await (await real(url, o)).json();
		Object.assign(cluster.members.find(m => m.id === 'n2'), window.fault);
		return Response.json(cluster);
	})(window.fetch.bind(window)) && true`)
	for _, c := range []struct{ fault, want string }{
		{`fault = { resources: { disk_size_bytes: 1000, disk_free_bytes: 10 } }`, "n2 is low on disk space."},
		{`fault = { reason: 'cannot reach the leader' }`, "n2 is not ready.n2: cannot reach the leader."},
		{`fault = { resources: { disk_size_bytes: 1000, disk_free_bytes: 200, disk_full: true } }`, "n2 is low on disk space."},
		{`reasons = ['draining']`, "n1 is not ready.Draining."},
	} {
		p.until(`(window.` + c.fault + `) && document.querySelector('.verdict')?.textContent.startsWith('` + c.want + `')`)
	}
}

func TestAPageIsReadable(t *testing.T) {
	c := shared(t)
	c.do("PUT", "/v1/kv/readable/a", `{"n":12345678901234567890}`)
	for _, path := range append(c.dataPages("readable"), "/ui/", "/ui/keys?key=readable/a", "/ui/watch", "/ui/leases", "/ui/pools") {
		t.Run(path, func(t *testing.T) { // closes the tab: all tabs share six connections
			p := open(t, c.url(1)+path)
			p.do(chromedp.EmulateViewport(1280, 900))
			p.until(`document.querySelector('main h1')?.textContent.length > 3`)
			p.awaitData()
			for _, dark := range []string{"light", "dark"} {
				p.until(`(document.documentElement.style.colorScheme = '` + dark + `') && true`)
				script, err := os.ReadFile("readable.js")
				require.NoError(t, err)
				wrong, err := chromedp.Run(p.ctx, chromedp.Evaluate[[]string](string(script)))
				require.NoError(t, err)
				require.Empty(t, wrong, "%s, %s", path, dark)
			}
		})
	}
}

// The node that a page comes from may die too: the page keeps what it knew, and goes on when the node is back.
func TestThePageOutlivesItsNode(t *testing.T) {
	c := shared(t)
	p := open(t, c.url(1)+"/ui/")
	p.until(`document.querySelector('h1')?.textContent === 'All three members are healthy.'`)
	t.Run("while it is gone", func(t *testing.T) {
		c.in(t).kill(1)
		p.until(`document.querySelector('h1').textContent === 'n1 does not respond.' && document.querySelectorAll('.elsewhere a').length === 2`)
	})
	p.until(`document.querySelector('h1').textContent === 'All three members are healthy.' && document.querySelectorAll('.elsewhere a').length === 0`)
}

// On a phone nothing is cut off to the side, and what is touched is large enough for a finger.
func TestOnAPhone(t *testing.T) {
	c := shared(t)
	c.do("POST", "/v1/leases", `{"ttl":"1h"}`)
	c.do("PUT", "/v1/kv/phone/"+strings.Repeat("long", 30), strings.Repeat("word", 200))
	for i, path := range append(c.dataPages("phone"), "/ui/", "/ui/keys", "/ui/keys?key=phone/"+strings.Repeat("long", 30), "/ui/watch", "/ui/leases", "/ui/pools") {
		p := open(t, "about:blank")
		p.do(chromedp.EmulateViewport(390, 844, chromedp.EmulateMobile, chromedp.EmulateTouch), chromedp.Navigate(c.url(1)+path))
		p.until(`document.querySelector('main h1, main .row')?.textContent.length > 3`)
		p.awaitData()
		wrong, err := chromedp.Run(p.ctx, chromedp.Evaluate[[]string](`[
			...(document.documentElement.scrollWidth > 390 ? ['the page is ' + document.documentElement.scrollWidth + ' wide'] : []),
			...[...document.querySelectorAll('tbody th, td')].filter(e => e.getBoundingClientRect().right > 390).map(e => 'cut off: ' + e.textContent),
			...[...document.querySelectorAll('main button, main select, main input, main .row, nav a')].filter(e => e.checkVisibility() && e.getBoundingClientRect().height < 43)
				.map(e => e.getBoundingClientRect().height + ' high: ' + e.outerHTML.slice(0, 60)),
		]`))
		require.NoError(t, err)
		require.Empty(t, wrong, path)
		p.shoot(fmt.Sprint("page", i))
	}
}

// The response is altered in the browser, because this state lasts only until the next election.
func TestASilentLeaderIsNotCalledAvailable(t *testing.T) {
	p := shared(t).open("/ui/")
	p.afterResponse("/v1/cluster", `const cluster = JSON.parse(body);
		cluster.leader = 'n2';
		for (const m of cluster.members) m.healthy = m.id !== 'n2';
		return Response.json(cluster)`)
	p.says("n2 does not respond.", "n2 is the last known leader")
	require.NotContains(t, p.text(), "the cluster is available")
}
