package uitest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
)

const usageNames = `[...document.querySelectorAll('[aria-label=Usage] tbody th')].map(th => th.textContent).join()`

// follow waits for a link with this text, and activates it.
func (p *tab) follow(text string) {
	p.t.Helper()
	p.until(fmt.Sprintf(`[...document.links].find(a => a.textContent === %q).click() ?? true`, text))
}

func TestTheFullestOfManyTenantsComesFirst(t *testing.T) {
	t.Parallel()
	c := startAlone(t)
	c.do("PUT", "/v1/quotas?prefix=team/tenants/&each=true", `{"limit_bytes":4096}`)
	findATenantNearItsQuota(c)

	for batch := range 20 { // with those below, more than one response holds
		var ops []string
		for i := range 500 {
			ops = append(ops, fmt.Sprintf(`{"op":"put","key":"team/tenants/t%04d/a","value":""}`, batch*500+i))
		}
		c.do("POST", "/v1/batch", `{"ops":[`+strings.Join(ops, ",")+`]}`)
	}
	c.do("PUT", "/v1/kv/team/tenants/zenith/a", strings.Repeat("x", 3900))
	c.do("PUT", "/v1/kv/team/tenants/cache/a?evictable=true", strings.Repeat("x", 3700))
	c.do("PUT", "/v1/quotas?prefix=team/tenants/whale/", `{"limit_bytes":100000}`)
	c.do("PUT", "/v1/kv/team/tenants/whale/a", strings.Repeat("x", 20_000))
	c.do("PUT", "/v1/kv/team/tenants/readme", "in no folder")
	p := c.open("/ui/keys?in=team/")
	p.follow("Usage")
	p.follow("tenants/")
	p.says("10,005 folders", "2 at 80% of their quota or more")
	p.until(usageNames + `.startsWith('zenith/,<b>acme/,whale/')`)
	require.Equal(t, 2, eval[int](p, `document.querySelectorAll('[aria-label=Usage] .warn').length`))
	p.fits()
	p.shoot("fullest")
	p.press("Largest")
	p.until(usageNames + `.startsWith('whale/,zenith/,cache/')`)
}

// findATenantNearItsQuota needs a quota of 4 KiB for each child of team/tenants/.
func findATenantNearItsQuota(c *cluster) {
	c.do("PUT", "/v1/kv/team/tenants/%3Cb%3Eacme/a", strings.Repeat("x", 3500))
	c.do("PUT", "/v1/kv/team/tenants/%3Cb%3Eacme-"+strings.Repeat("long", 10)+"/a", "")
	p := c.open("/ui/keys?in=team/tenants/")
	p.do(chromedp.EmulateViewport(1200, 844))
	p.until(`[...document.querySelectorAll('.row .warn')].map(el => el.textContent.slice(-3)).join() === '89%'`)
	p.until(`[...document.querySelectorAll('.row .name')].every(el => el.scrollWidth <= el.clientWidth)`)
	p.shoot("near-quota")
	p.follow("Usage")
	p.follow("<b>acme/")
	p.until(`/^1 key.*3.6.KiB of 4.0.KiB, 89%/.test(document.querySelector('.side').innerText.replaceAll('\n', ' ').replace(/.*(?=1 key)/, ''))`)
	p.shoot("tenant")
}
