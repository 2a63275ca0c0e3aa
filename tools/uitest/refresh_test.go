package uitest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
)

// putKeys writes n keys whose names are the prefix and three or more digits.
func (c *cluster) putKeys(prefix string, n int) {
	for from := 0; from < n; from += 500 {
		var ops []string
		for i := from; i < min(n, from+500); i++ {
			ops = append(ops, fmt.Sprintf(`{"op":"put","key":"%s%03d","value":"v"}`, prefix, i))
		}
		c.do("POST", "/v1/batch", `{"ops":[`+strings.Join(ops, ",")+`]}`)
	}
}

func TestTheKeyListKeepsItsScrollPosition(t *testing.T) {
	c := shared(t)
	prefix := c.unique("scroll/") + "/"
	c.putKeys(prefix, 150)
	p := c.open("/ui/keys?in=" + prefix)
	p.do(chromedp.EmulateViewport(1200, 844))
	p.says("150 keys")
	const tree = `document.querySelector('.tree')`
	p.run(tree + `.scrollTop = 2600`)
	p.do(chromedp.MouseClickXY(p.centerOf(`document.querySelector('.row[aria-posinset="111"]')`)))
	require.Equal(t, 2600.0, eval[float64](p, tree+`.scrollTop`))
	p.until(`document.querySelector('h1').textContent.endsWith('/110')`)

	c.do("PUT", "/v1/kv/"+prefix+"new", "v")
	p.edit("saved")
	p.press("Save")
	p.says("151 keys")
	require.Equal(t, 2600.0, eval[float64](p, tree+`.scrollTop`))
}

func TestSearchingAgainFindsNewKeysAndNamesThemFromTheLastSlash(t *testing.T) {
	c := shared(t)
	prefix := c.unique("users/") + "/42"
	p := c.open("/ui/keys?in=" + prefix)
	p.says("No key has this prefix.")
	for i, want := range []string{"420", "420,421"} {
		c.do("PUT", fmt.Sprint("/v1/kv/", prefix, i), "v")
		p.do(chromedp.Focus(chromedp.CSS("#find")), chromedp.KeyEvent("\r"))
		p.until(`[...document.querySelectorAll('.row .name')].map(name => name.textContent).join() === '` + want + `'`)
	}
}

func TestWritesToTheOpenKeyTakeNoClickOrScrollPosition(t *testing.T) {
	c := shared(t)
	key, lines := c.unique("hot/"), strings.Repeat("line\n", 500)
	c.do("PUT", "/v1/kv/"+key, lines)
	p := c.open("/ui/keys?key=" + key)
	p.do(chromedp.EmulateViewport(1600, 844)) // the line above the buttons must not wrap
	const value = `document.querySelector('pre.content')`
	p.until(value + `.scrollTop = 1000`)
	x, y := p.centerOf(button("Edit"))
	p.do(chromedp.MouseEvent(chromedp.MousePressed, x, y, chromedp.ButtonLeft, chromedp.ClickCount(1)))
	c.do("PUT", "/v1/kv/"+key, lines+"more")
	p.until(value + `.textContent.endsWith('more')`)
	require.Equal(t, 1000.0, eval[float64](p, value+`.scrollTop`))
	p.do(chromedp.MouseEvent(chromedp.MouseReleased, x, y, chromedp.ButtonLeft, chromedp.ClickCount(1)))
	p.until(draft + `.endsWith('more')`)
}

func TestADoubleClickActsOnce(t *testing.T) { doubleClickOnRetry(shared(t)) }

func doubleClickOnRetry(c *cluster) {
	queue := c.unique("double-")
	c.failJobs(queue, 3, "payload", "error")
	p := c.open("/ui/queues?queue=" + queue)
	p.do(chromedp.EmulateViewport(1200, 4000))
	// The second click comes after the page has shown the result of the first.
	doubleClick := func(element, result string) {
		x, y := p.centerOf(element)
		p.do(chromedp.MouseClickXY(x, y))
		p.until(result)
		p.run(`window.writes = 0; const real = fetch; window.fetch = (url, o) => { if (o?.method === 'POST') writes++; return real(url, o); }`)
		p.do(chromedp.MouseClickXY(x, y, chromedp.ClickCount(2)))
		require.Zero(c.t, eval[int](p, `writes`))
	}
	doubleClick(`document.querySelector('[aria-label^="Retry job"]')`, `document.querySelectorAll('[aria-label^="Retry job"]:enabled').length === 2`)
	doubleClick(button("Pause queue"), `!!`+button("Resume queue"))
	status := c.do("GET", "/v1/queues/"+queue, "")
	require.Contains(c.t, status, `"dead":2`)
	require.Contains(c.t, status, `"paused":true`)
	p.shoot("queue-paused")
}

func TestARefreshKeepsTheFocusAndTheSelection(t *testing.T) {
	t.Parallel()
	c := startAlone(t)
	c.do("PUT", "/v1/pools/m", `{"partitions":4,"ttl":"1h"}`)
	c.do("PUT", "/v1/pools/m/instances/a", `{"address":"127.0.0.1:9001"}`)
	c.do("POST", "/v1/locks/selected", `{"ttl":"10m"}`)
	pools := c.open("/ui/pools")
	pools.until(button("Drain") + `.focus() ?? true`)
	c.do("PUT", "/v1/pools/earlier", "")
	pools.says("earlier")
	pools.awaitRefresh("/v1/pools/")
	require.Equal(t, "Drain", eval[string](pools, `document.activeElement.textContent`))
	c.do("DELETE", "/v1/pools/m?force=true", "")
	pools.until(`document.body.innerText.includes('The pool m does not exist.') && !document.querySelector('.instance')`)
	pools.run(`document.querySelector('nav [data-page=pools]').click()`)
	pools.says("256 partitions")

	leases := c.open("/ui/leases")
	const row = `document.querySelector('[aria-label="Held locks"] tbody tr')`
	leases.until(`(window.before = ` + row + `.textContent) && (getSelection().selectAllChildren(` + row + `.cells[0]) ?? true)`)
	c.do("PUT", "/v1/kv/tick", "") // the cluster's clock stands still without writes
	leases.until(row + `.textContent !== before`)
	require.Equal(t, "selected", eval[string](leases, `String(getSelection())`))
}

func TestTheIndexPageStaysWithItsIndex(t *testing.T) {
	t.Parallel()
	c := startAlone(t)
	create := func(name, prefix string) {
		c.do("PUT", "/v1/indexes/"+name, `{"prefix":"`+prefix+`","fields":[{"field":"/n","type":"decimal"}]}`)
	}
	c.do("PUT", "/v1/kv/old/found", `{"n":1}`)
	create("m", "old/")
	p := c.open("/ui/indexes")
	p.until(`document.querySelector('form').operand.value = '1'`)
	create("earlier", "other/")
	p.says("earlier")
	require.Equal(t, "1", eval[string](p, `document.querySelector('form')?.operand.value ?? 'gone'`))
	p.press("Run query")
	p.says("old/found")

	// The page misses the moment without the index.
	end := p.lose("/v1/indexes")
	p.says("no response")
	c.do("DELETE", "/v1/indexes/m", "")
	create("m", "new/")
	end()
	p.says("new/")
	require.NotContains(t, p.text(), "old/found")
}

func TestTheKeysPageRecoversFromAFailedRead(t *testing.T) {
	c := shared(t)
	prefix := c.unique("recover/") + "/"
	c.do("PUT", "/v1/kv/"+prefix+"a", "recovered")
	p := c.open("/ui/watch")
	p.says("Live changes")
	end := p.lose("recover")
	p.run(`import('/ui/nav.js').then(nav => nav.go('/ui/keys?in=` + prefix + `&key=` + prefix + `a'))`)
	p.says("does not respond")
	end()
	p.shows("recovered")
	p.says("1 key")
}
