package blackbox

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
)

func errorOfCall[T any](_ T, err error) error { return err }

func TestTokenRulesGrantAccessOnlyToTheNamedResources(t *testing.T) {
	t.Parallel()
	r, ctx := newSecuredRealm(t, 1), within(t)
	admin := open(t, r.config())
	write := func(kind client.RuleKind, prefix string) client.TokenRule {
		return client.TokenRule{Of: kind, Prefix: prefix, Right: client.RightWrite}
	}
	with := func(rules ...client.TokenRule) *client.Client {
		secret, token, err := admin.TokenCreate(ctx, client.NewToken{Name: "team", Rules: rules})
		require.NoError(t, err)
		require.Equal(t, rules, token.Rules)
		cfg := r.config()
		cfg.Token = secret
		return open(t, cfg)
	}
	denied := func(t *testing.T, errs ...error) {
		for i, err := range errs {
			require.ErrorIs(t, err, client.ErrPermissionDenied, "call %d", i)
			require.NotContains(t, err.Error(), "billing/")
		}
	}

	t.Run("indexes", func(t *testing.T) {
		on := func(prefix string) client.IndexSpec {
			return client.IndexSpec{Prefix: prefix, Unique: true, Fields: []client.IndexField{{Field: "/a"}}}
		}
		require.NoError(t, admin.DeclareIndex(ctx, "shop-invoices", on("billing/")))
		require.NoError(t, admin.DeclareIndex(ctx, "audit", on("shop/users/")))
		c := with(write(client.RuleOfKeys, "shop/"), write(client.RuleOfIndexes, "shop-"),
			client.TokenRule{Of: client.RuleOfKeys, Prefix: "shop/prices/", Right: client.RightRead})
		require.NoError(t, errorOfCall(c.CreateIndex(ctx, "shop-email", on("shop/users/"))))
		require.NoError(t, errorOfCall(c.CreateIndex(ctx, "audit", on("shop/users/"))), "an identical index")
		denied(t, c.DeclareIndex(ctx, "other", on("shop/users/")), c.DeclareIndex(ctx, "audit", on("shop/a/")),
			c.DeclareIndex(ctx, "shop-x", on("billing/")), c.DeclareIndex(ctx, "shop-x", on("shop/")),
			c.DeclareIndex(ctx, "shop-invoices", on("billing/")), c.DeclareIndex(ctx, "shop-invoices", on("shop/a/")),
			errorOfCall(c.DropIndex(ctx, "shop-invoices")), errorOfCall(c.DropIndex(ctx, "audit")))
		require.NoError(t, errorOfCall(c.DropIndex(ctx, "shop-email")))
		list, err := c.Indexes(ctx)
		require.NoError(t, err)
		require.Len(t, list, 1)
		require.Equal(t, "audit", list[0].Name)
	})

	t.Run("one pool", func(t *testing.T) {
		create := func(c *client.Client, name string) error {
			return errorOfCall(c.Pool(name).Create(ctx, client.PoolSettings{}))
		}
		c := with(write(client.RuleOfOnePool, "carts"))
		others := with(write(client.RuleOfPools, "carts"), client.TokenRule{Of: client.RuleOfOnePool, Prefix: "carts", Right: client.RightNone})
		require.NoError(t, create(c, "carts"))
		require.NoError(t, create(others, "carts-eu"))
		require.NoError(t, errorOfCall(c.Get(ctx, "pools/carts/settings")))
		denied(t, create(c, "carts-eu"), create(others, "carts"), errorOfCall(c.Get(ctx, "pools/carts-eu/settings")))
		pools, err := c.Pools(ctx)
		require.NoError(t, err)
		require.Len(t, pools, 1)
	})

	t.Run("a pool prefix with a slash matches nothing", func(t *testing.T) {
		denied(t, errorOfCall(with(write(client.RuleOfPools, "web/")).Pool("web").Create(ctx, client.PoolSettings{})))
	})

	t.Run("enqueue", func(t *testing.T) {
		c := with(write(client.RuleOfEnqueue, "mail/"))
		mail := c.Queue("mail")
		id, err := mail.Enqueue(ctx, nil)
		require.NoError(t, err)
		require.NoError(t, errorOfCall(c.Txn().Then(mail.OpEnqueue(nil, client.Delay(time.Hour))).Commit(ctx)))
		require.ErrorContains(t, errorOfCall(c.Queue("mail2").Enqueue(ctx, nil)), `enqueue permission for queue "mail2"`)
		denied(t, errorOfCall(c.Queue("mail2").Enqueue(ctx, nil)), errorOfCall(mail.Receive(ctx)), errorOfCall(c.LeaseGrant(ctx, time.Minute)),
			errorOfCall(c.Get(ctx, "queues/mail/data/"+id)), errorOfCall(c.Delete(ctx, "queues/mail/jobs/"+id)))
		_, err = c.Txn().Then(mail.OpEnqueue(nil), client.OpGet("k")).Commit(ctx)
		var e *client.Error
		require.ErrorAs(t, err, &e)
		require.Equal(t, []string{"permission_denied", "then[1]", "k"}, []string{e.Code, e.Operation, e.Key})
	})
}
