package blackbox

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/client/scsstore"
	"trivet/internal/trivetpb"
)

func TestNoErrorOrHookOfTheSessionStoreHasAToken(t *testing.T) {
	const token = "the-secret-token"
	r := newSecuredRealm(t, 1)
	connect := func(apiToken string) *client.Client {
		cfg := r.config()
		cfg.Token = apiToken
		cfg.OnCall = func(_ context.Context, call client.CallInfo) {
			require.NotContains(t, call.Description+errorTree(call.Err), token)
		}
		return open(t, cfg)
	}
	check := func(err, want error) {
		t.Helper()
		require.ErrorIs(t, err, want)
		require.NotContains(t, errorTree(err), token)
	}
	expiry := time.Now().Add(time.Hour)
	checkAll := func(ctx context.Context, c *client.Client, want error) {
		t.Helper()
		s := scsstore.New(c, "")
		_, _, err := s.FindCtx(ctx, token)
		check(err, want)
		check(s.CommitCtx(ctx, token, []byte("ann"), expiry), want)
		check(s.DeleteCtx(ctx, token), want)
		_, err = s.AllCtx(ctx)
		check(err, want)
	}

	admin := connect(r.admin)
	sessions := scsstore.New(admin, "")
	check(sessions.Commit(token, make([]byte, 2<<20), expiry), client.ErrTooLarge)
	quota := &trivetpb.QuotaSet{Prefix: []byte("sessions/"), LimitBytes: 1}
	_, err := r.members[0].node.Propose(within(t), []*trivetpb.Command{{Command: &trivetpb.Command_QuotaSet{QuotaSet: quota}}})
	require.NoError(t, err)
	check(sessions.Commit(token, []byte("ann"), expiry), client.ErrQuota)

	limited, _, err := admin.TokenCreate(within(t), client.NewToken{Name: "locks", Rules: []client.TokenRule{
		{Of: client.RuleOfLocks, All: true, Right: client.RightWrite},
	}})
	require.NoError(t, err)
	denied := connect(limited)
	checkAll(within(t), denied, client.ErrPermissionDenied)
	r.revoke(limited)
	checkAll(within(t), denied, client.ErrUnauthenticated)
	require.NoError(t, denied.Close())
	checkAll(within(t), denied, client.ErrClosed)

	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	checkAll(canceled, admin, context.Canceled)

	require.NoError(t, r.members[0].api.Close())
	outage, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	checkAll(outage, admin, client.ErrUnavailable)
}

// errorTree returns the text and the fields of an error and of all its causes.
func errorTree(err error) string {
	text := fmt.Sprintf("%v %#v", err, err)
	switch err := err.(type) {
	case interface{ Unwrap() error }:
		text += errorTree(err.Unwrap())
	case interface{ Unwrap() []error }:
		for _, cause := range err.Unwrap() {
			text += errorTree(cause)
		}
	}
	return text
}
