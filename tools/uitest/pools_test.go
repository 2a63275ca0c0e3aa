package uitest

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAPoolShowsPartitionNumbersHoldsAndMissingOwners(t *testing.T) {
	t.Parallel()
	c := startSecured(t, 1)
	const pool = "/v1/pools/carts"
	c.do("PUT", pool, `{"partitions":16,"ttl":"1h"}`)
	limited := *c
	limited.token = c.cli("token", "create", "deploy", "--one-pool", "carts")
	p := limited.open("/ui/pools")
	const color = `getComputedStyle(document.querySelector('main [role=status]')).color`
	p.says("16 without an owner")
	withoutOwners := eval[string](p, color)
	p.shoot("pool-unowned")

	c.do("PUT", pool+"/instances/a", `{"address":"127.0.0.1:9001"}`)
	p.says("Partitions 0–15")
	require.NotEqual(t, withoutOwners, eval[string](p, color))

	const held = `[...document.querySelectorAll('.instance')].filter(i => i.textContent.includes('stays drained')).map(i => i.dataset.key).join()`
	c.do("PUT", pool+"/instances/b", `{"address":"127.0.0.1:9002"}`)
	c.do("POST", pool+"/instances/b/drain", "")
	c.do("POST", pool+"/instances/a/drain?hold=true", "")
	p.until(held + ` === 'carts/a'`)
	p.says("Asked back: ")
	p.shoot("pool-held")
}
