package blackbox

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

func TestEmptyValueNeverWidensAWrite(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		ctx, q := t.Context(), c.Queue("q")
		enqueue(t, q, "")
		job, before := receive(t, q), mustPut(t, c, "k", "{}").Revision
		refused := func(what string, err error) {
			t.Helper()
			assert.Error(t, err, what)
			assert.NotErrorIs(t, err, client.ErrUnknown, what)
		}
		inTxn := func(op client.Op) {
			t.Helper()
			refused("Txn", errorOfCall(c.Txn().Then(client.OpTxn(c.Txn().Then(op))).Commit(ctx)))
			refused("keyed Txn", errorOfCall(c.Txn().Then(op).Commit(ctx, client.WithIdempotencyKey("txn"))))
			refused("Update", errorOfCall(c.Update(ctx, func(tx *client.Tx) error { return tx.Do(op) })))
		}
		for _, keys := range []client.KeyRange{
			{}, client.Key(""), client.Prefix(""), client.From(""), client.Between("", ""), client.Between("", "z"), client.Between("a", ""),
		} {
			refused(keys.String(), errorOfCall(c.DeleteRange(ctx, keys)))
			refused(keys.String(), errorOfCall(c.DeleteRange(ctx, keys, client.WithIdempotencyKey("range"))))
			inTxn(client.OpDeleteRange(keys))
		}
		refused("Unique", errorOfCall(q.Enqueue(ctx, nil, client.Unique(""))))
		_, _, err := c.TokenCreate(ctx, client.NewToken{Name: "n", Rules: []client.TokenRule{{Of: client.RuleOfKeys, Right: client.RightWrite}}})
		assert.ErrorContains(t, err, "either a Prefix or All")
		inTxn(client.Op{})
		inTxn(client.OpDelete(""))
		inTxn(client.OpPut("k", nil, client.WithLease(0)))
		inTxn(client.OpPut("k", nil, client.WithTTL(0)))
		inTxn(client.OpPut("k", nil, client.WithExpiresAt(time.Time{})))
		for _, cmp := range []client.Compare{{}, client.Unchanged(client.Item{}), client.Absent("")} {
			inTxn(client.OpTxn(c.Txn().If(cmp).Then(client.OpDelete("k"))))
		}
		for _, guard := range []client.GuardOption{
			{}, client.WithGuard("", 1), client.WithGuard("l", 0), client.WithOwnership("", 0, 1), client.WithOwnership("p", 0, 0),
		} {
			refused("Put", errorOfCall(c.Put(ctx, "k", nil, guard)))
			refused("Delete", errorOfCall(c.Delete(ctx, "k", guard)))
			refused("DeleteRange", errorOfCall(c.DeleteRange(ctx, client.All(), guard)))
			refused("Add", errorOfCall(c.Add(ctx, "n", 1, guard)))
			refused("Patch", errorOfCall(c.Patch(ctx, "k", []byte(`{"a":1}`), guard)))
			refused("Txn", errorOfCall(c.Txn().Then(client.OpDelete("k")).Commit(ctx, guard)))
			refused("Update", errorOfCall(c.Update(ctx, func(tx *client.Tx) error { return tx.Delete("k") }, guard)))
			refused("Enqueue", errorOfCall(q.Enqueue(ctx, nil, guard)))
			refused("Nack", q.Nack(ctx, job.ID(), job.Receipt(), 0, guard))
		}
		for _, conditions := range [][2]client.ConditionOption{
			{client.IfRevision(0), client.IfRevision(0)}, {client.IfRevision(0), client.IfExists()}, {client.IfRevision(0), client.IfRevision(before)},
			{client.IfRevision(before - 1), client.IfRevision(before)},
		} {
			first, second := conditions[0], conditions[1]
			refused("Put", errorOfCall(c.Put(ctx, "k", nil, first, second)))
			refused("keyed Put", errorOfCall(c.Put(ctx, "k", nil, first, second, client.WithIdempotencyKey("put"))))
			refused("Delete", errorOfCall(c.Delete(ctx, "k", first, second)))
			refused("Patch", errorOfCall(c.Patch(ctx, "k", []byte(`{"a":1}`), first, second)))
		}
		refused("Put", errorOfCall(c.Put(ctx, "k", nil, client.IfAbsent(), client.IfExists())))
		refused("Put", errorOfCall(c.Put(ctx, "new", nil, client.IfExists(), client.IfAbsent())))
		refused("Ack", q.Ack(ctx, job.ID(), ""))
		refused("Nack", q.Nack(ctx, job.ID(), "", 0))
		refused("Delete", q.Delete(ctx, ""))
		refused("Purge", errorOfCall(c.Queue("").Purge(ctx, nil)))
		require.Equal(t, before+1, mustPut(t, c, "k", "", client.IfExists(), client.IfRevision(before), client.IfExists()).Revision)
		mustPut(t, c, "new", "", client.IfAbsent(), client.IfRevision(0))

		for i, keys := range []client.KeyRange{client.Between("\x00", "l"), client.From("m"), client.All()} {
			mustPut(t, c, "a", "")
			deleted, err := c.DeleteRange(ctx, keys, client.WithIdempotencyKey(strconv.Itoa(i)))
			require.NoError(t, err)
			require.NotZero(t, deleted.Deleted)
		}
	})
}
