package uitest

import (
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"
)

func TestChangesOfTheMembershipAreEvents(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.transferTo("n1")
	p := c.open("/ui/")
	p.says("All three members are healthy.")
	c.do("POST", "/v1/cluster/members/n3/demote", "")
	p.says("n3 became a replica", "If either voter fails, writes stop.")
	c.Member("n3").Kill()
	c.do("DELETE", "/v1/cluster/members/n3", "")
	p.says("n3 was removed", "Both members are healthy.", "If either voter fails, writes stop.")
	p.shoot("two-voters")
}

func TestTheMenuOfAMemberActsOnlyOnEnter(t *testing.T) {
	p := shared(t).open("/ui/")
	p.says("All three members are healthy.")
	p.no()
	p.run(`document.querySelector('.members select').focus()`)
	p.do(chromedp.KeyEvent("r"), chromedp.KeyEvent(kb.ArrowDown))
	require.Empty(t, eval[[]string](p, `asked`))
	p.until(`!!document.querySelector('.members select:open')`)
	p.do(chromedp.KeyEvent(kb.End), chromedp.KeyEvent(kb.Enter))
	p.until(`asked.length === 1 && asked[0].startsWith('Remove n')`)
}
