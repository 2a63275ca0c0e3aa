package uitest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
)

// patience limits each wait. Only a failing test uses it up, so it can be long enough for a loaded machine.
const patience = time.Minute

// tab is a tab of the browser, in a window of its own so that it stays visible.
type tab struct {
	t   *testing.T
	ctx context.Context
}

func open(t *testing.T, url string) *tab {
	t.Helper()
	ctx, end := chromedp.NewContext(browser, chromedp.WithNewWindow(true))
	t.Cleanup(end)
	ctx, cancel := context.WithTimeout(ctx, 5*patience)
	t.Cleanup(cancel)
	p := &tab{t, ctx}
	p.do(chromedp.Navigate(url))
	return p
}

func (p *tab) do(actions ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	require.NoError(p.t, chromedp.Do(p.ctx, actions...))
}

// run executes JavaScript statements once.
func (p *tab) run(js string) {
	p.t.Helper()
	p.do(chromedp.Evaluate[chromedp.Void]("{" + js + "}; void 0"))
}

// eval returns the value of an expression.
func eval[T any](p *tab, js string) T {
	p.t.Helper()
	value, err := chromedp.Run(p.ctx, chromedp.Evaluate[T](js))
	require.NoError(p.t, err, js)
	return value
}

// until waits until the expression is true. A TypeError counts as false, because an element may not be there yet.
func (p *tab) until(js string) {
	p.t.Helper()
	tolerant := "(() => { try { return " + js + " } catch (e) { if (!(e instanceof TypeError)) throw e; } })()"
	if _, err := chromedp.Run(p.ctx, chromedp.Poll[any](tolerant, chromedp.WithPollingInterval(25*time.Millisecond), chromedp.WithPollingTimeout(patience))); err != nil {
		text, _ := chromedp.Run(p.ctx, chromedp.Evaluate[string](`document.body.innerText`))
		p.t.Fatalf("%s: %v; the page says:\n%s", js, err, text)
	}
}

// says waits until the page shows all the texts.
func (p *tab) says(texts ...string) {
	p.t.Helper()
	for _, text := range texts {
		p.until(fmt.Sprintf("document.body.innerText.includes(%q)", text))
	}
}

// text returns what the page shows now.
func (p *tab) text() string { return eval[string](p, `document.body.innerText`) }

// button is an expression for the first visible, enabled button whose text begins with label.
func button(label string) string {
	return fmt.Sprintf(`[...document.querySelectorAll('button')].find(b => b.textContent.startsWith(%q) && b.checkVisibility() && !b.disabled)`, label)
}

// press waits for a button, and activates it as the keyboard does.
func (p *tab) press(label string) {
	p.t.Helper()
	p.until(button(label) + `.click() ?? true`)
}

// centerOf waits for an element, and returns its position in the window.
func (p *tab) centerOf(element string) (x, y float64) {
	p.t.Helper()
	p.until(`!!` + element)
	p.run(`for (const bar of document.querySelectorAll('#alarm, #outdated')) bar.style.display = 'none'`) // they come and go on a loaded machine, and move the page
	at := eval[[]float64](p, `(r => [r.x + r.width / 2, r.y + r.height / 2])(`+element+`.getBoundingClientRect())`)
	return at[0], at[1]
}

// yes and no answer the page's next questions, which are collected in window.asked.
func (p *tab) yes() {
	p.run(`window.asked = []; window.confirm = q => { asked.push(q); return true; }`)
}
func (p *tab) no() {
	p.run(`window.asked = []; window.confirm = q => { asked.push(q); return false; }`)
}

// afterResponse runs JavaScript statements between the response to each matching request and its delivery to the page.
// A request matches if its method, URL or body contains the text. The returned function ends that.
func (p *tab) afterResponse(text, js string) (end func()) {
	p.t.Helper()
	p.run(fmt.Sprintf(`const real = window.realFetch = fetch; window.fetch = async (url, o) => {
		const response = await real(url, o);
		if (![o?.method, url, o?.body].join(' ').includes(%q)) return response;
		const body = await response.text();
		%s;
		return new Response(body, response);
	}`, text, js))
	return func() { p.run(`window.fetch = realFetch`) }
}

// lose makes the page miss the responses to matching requests.
func (p *tab) lose(text string) (end func()) {
	return p.afterResponse(text, `throw new TypeError('cut off')`)
}

// awaitRefresh waits until the page has requested a path twice more, and so has drawn a response that is newer than
// this call.
func (p *tab) awaitRefresh(path string) {
	p.t.Helper()
	p.run(`window.requests = 0`)
	end := p.afterResponse(path, `requests++`)
	p.until(`requests >= 2`)
	end()
}
