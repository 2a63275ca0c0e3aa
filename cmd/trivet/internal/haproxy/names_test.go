package haproxy

import (
	"context"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/poolkeys"
)

func TestInstanceHostNamesAreResolvedInTheBackground(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var hosts sync.Map // a name that is missing times out
		n := names{lookUpIP: func(ctx context.Context, _, host string) ([]netip.Addr, error) {
			if ip, ok := hosts.Load(host); ok {
				return []netip.Addr{netip.MustParseAddr(ip.(string))}, nil
			}
			<-ctx.Done()
			return nil, ctx.Err()
		}}
		defer n.running.Wait()
		instances := map[string]poolkeys.Instance{"a": {Address: "[0::1]:80"}, "b": {Address: "b.test:80"}, "c": {Address: "slow.test:80"}}
		expect := func(b string) error {
			t.Helper()
			addresses, err := n.lookUp(t.Context(), instances)
			require.Equal(t, map[string]string{"a": "[::1]:80", "b": b}, addresses)
			return err
		}
		hosts.Store("b.test", "10.0.0.1")
		require.NoError(t, expect("10.0.0.1:80"), "the slow name is still being resolved")

		hosts.Store("b.test", "10.0.0.2")
		instances["b"] = poolkeys.Instance{Address: "b.test:80", Token: 2}
		require.NoError(t, expect("10.0.0.2:80"), "a new instance is resolved at once")

		hosts.Store("b.test", "10.0.0.3")
		time.Sleep(lookUpInterval)
		_, err := n.lookUp(t.Context(), instances)
		require.ErrorContains(t, err, "c at slow.test:80")
		synctest.Wait()
		require.NoError(t, expect("10.0.0.3:80"))

		hosts.Delete("b.test")
		time.Sleep(lookUpInterval)
		require.NoError(t, expect("10.0.0.3:80"))
		n.running.Wait()
		require.ErrorContains(t, expect("10.0.0.3:80"), "b at b.test:80", "the last address is kept")
	})
}
