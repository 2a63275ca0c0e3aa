package blackbox

import (
	"crypto/rand"
	"fmt"
	"net/url"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

// txnEncodings returns the options that send a transaction in a shared batch, and in a batch of its own.
func txnEncodings() [][]client.TxnOption {
	return [][]client.TxnOption{nil, {client.WithIdempotencyKey(rand.Text())}}
}

func TestIdempotencyKeyDeduplicatesAWriteInEveryRequestFormat(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		type write func(key string) error
		ctx, with := t.Context(), client.WithIdempotencyKey
		overHTTP := func(method, target, body string) write {
			u, _ := url.Parse(target)
			return func(key string) error {
				return errorOfCall(c.DoJSON(ctx, client.JSONRequest{Method: method, Path: u.Path, Query: u.Query(), Body: []byte(body), IdempotencyKey: key}))
			}
		}
		batch := func(op string) write { return overHTTP("POST", "/v1/batch", `{"ops":[`+op+`]}`) }
		differs := func(operand any) write {
			return func(k string) error {
				return errorOfCall(c.Txn().If(client.FieldOf("d", "/at").NotEqual(operand)).Then(client.OpAdd("n", 1)).Commit(ctx, with(k)))
			}
		}
		lock, err := c.Lock(ctx, "l")
		require.NoError(t, err)
		defer lock.Unlock(ctx)
		guard := client.WithGuard("l", lock.Token())
		mustPut(t, c, "d", "{}")
		for name, forms := range map[string][]write{
			"put": {func(k string) error { return errorOfCall(c.Put(ctx, "k", []byte("1"), with(k))) }, batch(`{"op":"put","key":"k","value":"1"}`)},
			"add": {
				func(k string) error { return errorOfCall(c.Add(ctx, "n", 1, with(k))) },
				func(k string) error { return errorOfCall(c.Increment(ctx, "n", 1, with(k))) },
				overHTTP("POST", "/v1/kv/n?add=1", ""), batch(`{"op":"add","key":"n","delta":1}`),
			},
			"guarded": {
				func(k string) error { return errorOfCall(c.Add(ctx, "n", 1, with(k), guard)) },
				func(k string) error { return errorOfCall(c.Increment(ctx, "n", 1, with(k), guard)) },
				batch(fmt.Sprintf(`{"op":"add","key":"n","delta":1,"guard":[{"lock":"l","token":%d}]}`, lock.Token())),
			},
			"patch":   {func(k string) error { return errorOfCall(c.Patch(ctx, "d", []byte(`{"a":1}`), with(k))) }, overHTTP("PATCH", "/v1/kv/d", `{"a":1}`)},
			"enqueue": {func(k string) error { return errorOfCall(c.Queue("q").Enqueue(ctx, []byte("j"), with(k))) }, overHTTP("POST", "/v1/queues/q/jobs", `{"value":"j"}`)},
			"range": {
				func(k string) error { return errorOfCall(c.DeleteRange(ctx, client.Prefix("mar"), with(k))) }, overHTTP("DELETE", "/v1/kv?prefix=mar", ""),
			},
			"txn": {
				func(k string) error {
					patch := client.OpTxn(c.Txn().Then(client.OpPatch("d", []byte(`{ "a": 2 }`), client.AddField("/n", 1))))
					return errorOfCall(c.Txn().If(client.Exists("d")).Then(patch, client.OpCount(client.Prefix("d"))).Commit(ctx, with(k)))
				},
				overHTTP("POST", "/v1/txn", `{"if":[{"key":"d","target":"version","op":">","number":0}],"then":[
					{"op":"txn","then":[{"op":"patch","key":"d","json":{"a":2},"add":[{"field":"/n","delta":1}]}]},{"op":"range","prefix":"d","count_only":true}]}`),
			},
			"time": {differs(time.Time{}), differs("0001-01-01T00:00:00Z")},
		} {
			for i, first := range forms {
				key, before := fmt.Sprint(name, i), mustPut(t, c, "mark", "").Revision
				require.NoError(t, first(key))
				for j, retry := range forms {
					require.NoError(t, retry(key), "%s, then form %d", key, j)
				}
				require.ErrorIs(t, errorOfCall(c.Increment(ctx, "n", 2, with(key))), client.ErrIdempotencyKeyReused)
				require.Equal(t, before+2, mustPut(t, c, "mark", "").Revision, key)
			}
		}
	})
}

func TestFailedTxnNamesItsOperationAndKey(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		require.NoError(t, c.DeclareIndex(t.Context(), "u", client.IndexSpec{Prefix: "u/", Unique: true, Fields: []client.IndexField{{Field: "/a"}}}))
		mustPut(t, c, "u/1", `{"a":""}`)
		get, taken := client.OpGet("u/2"), client.OpPut("u/2", []byte(`{"a":""}`))
		for want, txn := range map[string]*client.Txn{
			"out_of_bounds then[1] \xff":      c.Txn().Then(get, client.OpIncrement("\xff", -1, client.Min(0))),
			"key_not_found else[0].then[1] k": c.Txn().If(client.Exists("k")).Else(client.OpTxn(c.Txn().Then(get, client.OpTouch("k")))),
			"duplicate_key then[1] u/2":       c.Txn().Then(client.OpDeleteRange(client.Prefix("u/")), taken),
			"not_unique then[1].then[0] u/2":  c.Txn().Then(get, client.OpTxn(c.Txn().Then(taken))),
			"bad_request if[0] k":             c.Txn().If(client.FieldOf("k", "/a").Equal([]int{})),
		} {
			for _, opts := range txnEncodings() {
				var e *client.Error
				require.ErrorAs(t, errorOfCall(txn.Commit(t.Context(), opts...)), &e)
				require.Equal(t, want, e.Code+" "+e.Operation+" "+e.Key)
			}
		}
	})
}

func TestTxnComparesJSONFieldsWithTimesAndNull(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		mustPut(t, c, "d", `{"at":"2026-03-01T13:00:00+01:00","none":null}`)
		at, noon := client.FieldOf("d", "/at"), time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
		for i, holds := range []client.Compare{
			at.Equal(noon), at.Equal(&noon), at.Equal(struct{ time.Time }{noon}), at.Less(noon.Add(1)), at.Greater(noon.Format(time.RFC3339)),
			at.IsNotNull(), client.FieldOf("d", "/missing").IsNull(), client.FieldOf("d", "/none").Equal((*time.Time)(nil)),
		} {
			for _, opts := range txnEncodings() {
				res, err := c.Txn().If(holds).Then(client.OpAdd("n", 1)).Commit(t.Context(), opts...)
				require.NoError(t, err)
				require.True(t, res.Succeeded, "comparison %d", i)
			}
		}
	})
}

func TestFractionalTTLsAndJobDelaysAreRoundedUp(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		ctx := t.Context()
		post := func(path, format string, d time.Duration) string {
			response, err := c.DoJSON(ctx, client.JSONRequest{Method: "POST", Path: path, Body: fmt.Appendf(nil, format, d)})
			require.NoError(t, err)
			return string(response)
		}
		for given, want := range map[time.Duration]time.Duration{time.Second/2 + 1: 501 * time.Millisecond, time.Hour + 1: time.Hour + time.Millisecond} {
			mustPut(t, c, "k", "", client.WithTTL(given))
			touched, err := c.Touch(ctx, "k")
			require.NoError(t, err)
			require.Equal(t, want, touched.TTL)
			want = max(want, time.Second) // the minimum of a lease
			lease, err := c.LeaseGrant(ctx, given)
			require.NoError(t, err)
			require.Equal(t, want, lease.TTL)
			require.Contains(t, post("/v1/leases", `{"ttl":%q}`, given), want.String())
		}
		for _, delay := range []time.Duration{-time.Hour, -1, 0, time.Second/2 + 1, time.Minute + 1} {
			post("/v1/txn", `{"then":[{"op":"enqueue","queue":"q","value":"","delay":%q}]}`, delay)
		}
		stats, err := c.Queue("q").Stats(ctx)
		require.NoError(t, err)
		require.EqualValues(t, 3, stats.Ready)
		require.EqualValues(t, 2, stats.Delayed)
	})
}
