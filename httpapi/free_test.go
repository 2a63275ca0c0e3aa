package httpapi

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"trivet/httpapi/internal/request"
	"trivet/internal/trivetpb"
)

func TestFreeEndpointReleasesSessionsAndLeasesByTokenNameInBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSharedDoor(t, Config{})
		admin := d.node.withToken(t, 3, &trivetpb.APIToken{Name: "admin", Admin: true})
		open := &trivetpb.Command{Token: tokenIDOf(t, d.shop), Command: &trivetpb.Command_SessionOpen{SessionOpen: &trivetpb.SessionOpen{TtlMs: 9000}}}
		_, err := d.node.apply(slices.Repeat([]*trivetpb.Command{open}, request.MaxBatchOps+1), nil)
		require.NoError(t, err)
		d.do("POST", "/v1/sessions", "", d.bank)
		d.do("POST", "/v1/locks/l", "", d.shop)
		d.stall("POST", "/v1/locks/l", `{"wait":"1m"}`, d.shop)
		d.node.revoke(t, d.shop)

		free := func(body string) (done freed) {
			d.do("POST", "/v1/free", body, admin).decode(t, &done)
			return done
		}
		require.Equal(t, freed{Sessions: request.MaxBatchOps, More: true}, free(`{"name":"shop"}`))
		require.Equal(t, freed{Sessions: 1}, free(`{"name":"shop"}`))
		require.Equal(t, freed{LockWaits: 1, Leases: 1}, free(`{"name":"shop","leases":true}`))
		require.Zero(t, free(`{"name":"shop","leases":true}`))
		require.EqualValues(t, 1, d.node.data.Stats().Sessions)
		synctest.Wait()
		require.Zero(t, d.srv.lockWaits.Used())
	})
}
