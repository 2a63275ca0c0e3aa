package blackbox

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/client"
)

// The step on secured clusters of docs/go.md. The code there is copied from here; a test compares
// the two.

// Connect opens a client with the settings in the environment.
func Connect(ctx context.Context) (*client.Client, error) {
	cfg, err := client.ConfigFromEnv()
	if err != nil {
		return nil, err
	}
	return client.Open(ctx, cfg)
}

// CreateOrdersToken makes a token for a service that has its keys and locks under orders/.
func CreateOrdersToken(ctx context.Context, admin *client.Client) (string, error) {
	secret, _, err := admin.TokenCreate(ctx, client.NewToken{Name: "orders", Rules: []client.TokenRule{
		{Of: client.RuleOfKeys, Prefix: "orders/", Right: client.RightWrite},
		{Of: client.RuleOfLocks, Prefix: "orders/", Right: client.RightWrite},
	}})
	return secret, err
}

func TestSecuredConnectionExampleCreatesARestrictedToken(t *testing.T) {
	r := newSecuredRealm(t, 1)
	setEnv(t, "CERTS="+r.dir, "ENDPOINTS="+r.endpoints("https")[0])
	admin, err := Connect(t.Context())
	require.NoError(t, err)
	defer admin.Close()
	secret, err := CreateOrdersToken(within(t), admin)
	require.NoError(t, err)
	cfg := r.config()
	cfg.Token = secret
	c := open(t, cfg)
	_, err = c.Put(within(t), "orders/1", nil)
	require.NoError(t, err)
	_, err = c.Get(within(t), "invoices/1")
	require.ErrorIs(t, err, client.ErrPermissionDenied)
}
