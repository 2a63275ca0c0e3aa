package uitest

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
)

// deadLetters enqueues the payloads and exhausts their attempts.
func (c *cluster) deadLetters(queue string, payloads ...string) {
	path := "/v1/queues/" + queue
	for _, payload := range payloads {
		c.do("POST", path+"/jobs", fmt.Sprintf(`{"value":%q}`, payload))
	}
	deadline := time.Now().Add(time.Minute)
	for !strings.Contains(c.do("GET", path, ""), fmt.Sprintf(`"dead":%d}`, len(payloads))) {
		require.True(c.t, time.Now().Before(deadline), "the jobs did not become dead letters")
		c.do("POST", path+"/receive", `{"limit":100,"max_attempts":1,"visibility":"1s","wait":"200ms"}`)
	}
}

// shoot saves a phone and a desktop screenshot for inspection if TRIVET_INSPECT names a directory.
func (p *tab) shoot(name string) {
	dir := os.Getenv("TRIVET_INSPECT")
	if dir == "" {
		return
	}
	for _, width := range []int64{390, 1200} {
		p.do(chromedp.EmulateViewport(width, 844))
		picture, err := chromedp.Run(p.ctx, chromedp.CaptureScreenshot())
		require.NoError(p.t, err)
		require.NoError(p.t, os.WriteFile(fmt.Sprintf("%s/%s-%d.png", dir, name, width), picture, 0o644))
	}
}

func TestDeadLetters(t *testing.T) {
	c := shared(t)
	c.deadLetters("%3Cb%3Email", `<img src=x>`, `{"order":2}`, `{"order":3}`)
	const rows = `document.querySelectorAll('[aria-label="Dead letters"] tbody tr')`
	p := open(t, c.url(2)+"/ui/queues?queue=%3Cb%3Email")
	p.until(rows + `.length === 3 && ` + rows + `[0].cells[1].textContent === '1' && ` + rows + `[0].cells[2].textContent === '<img src=x>'`)
	p.until(`document.querySelector('h2').textContent === 'Dead letters of <b>mail' && !document.querySelector('main img, main b')`)
	p.until(rows + `[0].cells[3].textContent === 'the visibility timeout expired'`)
	p.shoot("queues")

	p.until(rows + `[0].querySelector('button:enabled').click() ?? true`)
	p.until(rows + `.length === 2`)
	require.Contains(t, c.do("GET", "/v1/queues/%3Cb%3Email", ""), `"ready":1,"in_flight":0,"delayed":0,"dead":2`)

	p.yes()
	p.until(rows + `[0].querySelectorAll('button:enabled')[1].click() ?? asked[0].startsWith('Delete job ')`)
	p.until(rows + `.length === 1 && ` + rows + `[0].textContent.includes('{"order":3}')`)

	// A button that was drawn before somebody else retried the job must not delete it.
	p.until(`(window.stale = ` + rows + `[0].querySelectorAll('button')[1]) && true`)
	p.until(rows + `[0].querySelector('button:enabled').click() ?? true`)
	p.until(`document.body.textContent.includes('This queue has no dead letters.')`)
	p.says("was retried")
	p.until(`stale.onclick() ?? true`)
	p.says("no longer a dead letter")
	require.Contains(t, c.do("GET", "/v1/queues/%3Cb%3Email", ""), `"ready":2,"in_flight":0,"delayed":0,"dead":0`)
}

func TestQueryingAnIndex(t *testing.T) {
	c := shared(t)
	var ops []string
	for i := range 70 {
		ops = append(ops, fmt.Sprintf(`{"op":"put","key":"items/%02d","json":{"kind":"book","price":%d.50,"sku":12345678901234567890}}`, i, i))
	}
	c.do("POST", "/v1/batch", `{"ops":[`+strings.Join(ops, ",")+`]}`)
	c.do("PUT", "/v1/indexes/price", `{"prefix":"items/","fields":[{"field":"/kind","type":"text"},{"field":"/price","type":"decimal"}]}`)
	c.do("PUT", "/v1/indexes/kind", `{"prefix":"items/","unique":true,"fields":[{"field":"/kind","type":"text"}]}`)

	const rows = `document.querySelectorAll('[aria-label=Results] tbody tr')`
	p := open(t, c.url(2)+"/ui/indexes?index=kind")
	p.until(`document.querySelector('.said')?.textContent.includes('items/01') && !document.querySelector('form')`)
	p.until(`document.querySelector('[name=report]').click() ?? true`)
	p.until(`/items.09.*70 documents have equal values/.test(document.querySelector('[aria-label=Report]').textContent)`)
	p.until(`document.body.textContent.includes('70 of 70 documents')`)
	p.until(`document.querySelector('a[href$="index=price"]').click() ?? true`)
	p.until(`document.querySelector('form') !== null`)
	book := condition{"/kind", "==", "book", ""}
	p.query(book)
	p.says("The first 50 of 70 documents.")
	p.until(rows + `.length === 50`)
	p.until(`document.querySelector('form ~ button').click() ?? true`)
	p.until(rows + `.length === 70 && document.querySelector('form ~ button').hidden`)
	p.query(book, condition{"/price", ">=", "9.5", ""}, condition{"/price", "<", "12.5", ""})
	p.until(`[...` + rows + `].map(r => r.cells[0].textContent).join() === 'items/09,items/10,items/11' && ` + rows + `[0].textContent.includes('12345678901234567890')`)
	p.query(condition{"/price", "==", "1.5", ""})
	p.finds("01")
	p.query(book, condition{"/price", "==", "cheap", ""})
	p.until(`document.body.textContent.includes('must be a number') && ` + rows + `.length === 0`)
	p.query(book, condition{"/price", ">=", "60", ""})
	p.until(rows + `.length === 10`)

	// A real build ends too soon to be observed reliably.
	p.until(`(real => window.fetch = async (url, o) => url !== '/v1/indexes' ? real(url, o) : Response.json({
		indexes: [...(await (await real(url, o)).json()).indexes, { name: 'slow', prefix: 'orders/', fields: [{ field: '/placed', type: 'time' }],
			state: 'building', scanned: 3000, total: 12000, entries: 3000, skipped: 0, bytes: 480000 }] }))(window.fetch.bind(window)) && true`)
	p.until(`document.querySelector('progress')?.position === 0.25 && document.body.textContent.includes('building: 3,000 of 12,000 keys')`)
	p.until(`document.querySelector('form').operand[1].value === '60'`)
	p.shoot("indexes")
}

func TestTheQueryFormHasEveryBoundAndSurvivesBack(t *testing.T) {
	c := shared(t)
	ops := []string{`{"op":"put","key":"teams/gone","json":{"deleted":"yes","name":"t00"}}`,
		fmt.Sprintf(`{"op":"put","key":"teams/%s","json":{"name":"a","pad":"%[1]s"}}`, strings.Repeat("k", 1000))}
	for i := range 70 {
		ops = append(ops, fmt.Sprintf(`{"op":"put","key":"teams/%02d","json":{"name":"t%02[1]d"}}`, i))
	}
	c.do("POST", "/v1/batch", `{"ops":[`+strings.Join(ops, ",")+`]}`)
	c.do("PUT", "/v1/indexes/team", `{"prefix":"teams/","strict":true,"fields":[{"field":"/deleted","type":"text","default":""},{"field":"/name","type":"text"}]}`)

	const keys = `[...document.querySelectorAll('[aria-label=Results] tbody th')].map(th => th.textContent.slice(6))`
	p := open(t, c.url(2)+"/ui/indexes?index=team")
	p.until(`document.querySelector('form') !== null && document.body.textContent.includes('· strict')`)
	kept := condition{"/deleted", "==", `""`, ""}
	p.query(kept, condition{"/name", "==", "t00", ""})
	p.until(keys + `.join() === '00'`)
	p.query(kept, condition{"/name", ">", "t10", ""}, condition{"/name", "<=", "t12", ""})
	p.until(keys + `.join() === '11,12'`)
	p.query(condition{"/deleted", "==", `"a"b"`, ""})
	p.until(`document.body.textContent.includes('is not a JSON string')`)
	p.query(kept)
	p.until(keys + `.length === 50`)
	p.fits()
	p.shoot("indexes-long")
	p.run(`document.querySelector('form').order.value = 'Descending'`)
	p.query(kept, condition{"/name", "prefix", "t", ""})
	p.until(keys + `[0] === '69'`)
	p.until(`document.querySelector('form ~ button').click() ?? true`)
	p.until(keys + `.length === 70`)

	p.until(`document.querySelector('[aria-label=Results] a').click() ?? true`)
	p.until(`document.querySelector('pre.content') !== null`)
	p.until(`history.back() ?? true`)
	p.until(keys + `.length === 70 && ` + keys + `[0] === '69' && document.querySelector('form').operand[1].value === 't'`)
}

// fits requires that nothing on the page needs horizontal scrolling, on a desktop and on a phone.
func (p *tab) fits() {
	p.t.Helper()
	for _, width := range []int64{390, 1200} {
		p.do(chromedp.EmulateViewport(width, 844))
		p.until(`[document.documentElement, ...document.querySelectorAll('main section')].every(el => el.scrollWidth <= el.clientWidth)`)
	}
}

// dataPages creates a queue with a dead letter and an index, and returns their pages.
func (c *cluster) dataPages(name string) []string {
	c.deadLetters(name, strings.Repeat("word", 200))
	c.do("PUT", "/v1/indexes/"+name, `{"prefix":"`+name+`/indexed/","fields":[{"field":"/n","type":"decimal"}]}`)
	return []string{"/ui/queues?queue=" + name, "/ui/indexes?index=" + name}
}

// awaitData waits until the lease page or one of dataPages is complete. It returns at once on other pages.
func (p *tab) awaitData() {
	p.until(`document.body.dataset.page !== 'leases' || /no leases|Lease.*keys/s.test(document.querySelector('main').textContent)`)
	p.until(`!['queues', 'indexes'].includes(document.body.dataset.page) || document.querySelector('main .acts, [name=operand]') !== null`)
}

func TestIndexThatSkipsEveryDocumentIsPointedOut(t *testing.T) {
	c := shared(t)
	c.do("PUT", "/v1/kv/seats/1", `{"row":7}`)
	c.do("PUT", "/v1/indexes/row", `{"prefix":"seats/","strict":false,"fields":[{"field":"/row","type":"text"}]}`)
	p := open(t, c.url(1)+"/ui/indexes?index=row")
	p.until(`document.querySelector('.said')?.textContent.includes('row has no entries')`)
	p.until(`document.querySelector('[name=report]').click() ?? true`)
	p.until(`/is a number.*type decimal/.test(document.querySelector('[aria-label=Report]').textContent)`)
	c.do("DELETE", "/v1/indexes/row", "")
}
