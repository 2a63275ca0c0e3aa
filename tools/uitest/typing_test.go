package uitest

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
)

// openUnidentified opens a page that learns its permissions only in identify, which returns once it has them.
func (c *cluster) openUnidentified(path string) (p *tab, identify func()) {
	member, err := url.Parse(c.url(1))
	require.NoError(c.t, err)
	proxy := httputil.NewSingleHostReverseProxy(member)
	var answers atomic.Bool
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/tokens/self" && !answers.Load() {
			w.WriteHeader(http.StatusGatewayTimeout)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	c.t.Cleanup(front.Close)
	p = open(c.t, front.URL+path)
	p.run(`import('/ui/access.js').then(module => window.access = module)`)
	return p, func() {
		answers.Store(true)
		p.until(`window.access.token !== null`)
		p.awaitRefresh("/v1/status")
	}
}

// typeInto waits for a field, and types at its cursor.
func (p *tab) typeInto(field, text string) {
	p.t.Helper()
	p.until(field + `.focus() ?? true`)
	p.do(chromedp.KeyEvent(text))
}

func TestLatePermissionsDiscardNoTyping(t *testing.T) {
	t.Run("an unsent query", func(t *testing.T) {
		c := shared(t)
		name := c.unique("late-")
		c.do("PUT", "/v1/indexes/"+name, `{"prefix":"`+name+`/","fields":[{"field":"/name","type":"text"}]}`)
		p, identify := c.openUnidentified("/ui/indexes?index=" + name)
		const operand = `document.querySelector('[name=operand]')`
		p.typeInto(operand, "ann")
		p.run(operand + `.blur()`)
		identify()
		require.Equal(t, "ann", eval[string](p, operand+`.value`))
	})
	t.Run("a search under way", func(t *testing.T) {
		p, identify := shared(t).openUnidentified("/ui/keys")
		const box = `document.getElementById('find')`
		p.typeInto(box, "us")
		p.until(`location.search === '?in=us'`)
		identify()
		p.do(chromedp.KeyEvent("ers"))
		require.Equal(t, "users", eval[string](p, box+`.value`))

		p.run(box + `.blur()`)
		p.until(`!!` + button("New key") + ` && ` + box + `.value === 'users'`)
	})
}
