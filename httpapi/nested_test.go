package httpapi

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"trivet/httpapi/internal/request"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// nested returns a txn at the given depth, with the operations in its then branch.
func nested(others int, ops string) string {
	return strings.Repeat(`{"op":"txn","then":[`, others) + `{"op":"txn","then":[` + ops + `]}` + strings.Repeat("]}", others)
}

// Txns may be nested, but the decoders' depth is bounded.
func TestTxnDepthIsLimited(t *testing.T) {
	deepest := `{"ops":[` + nested(store.MaxTxnDepth-1, `{"op":"get","key":"a"}`) + `]}`
	req, p := request.Batch([]byte(deepest))
	require.Nil(t, p)
	require.Nil(t, store.Check(req.Ops[0].Op, store.Limits{}))
	encoded, err := req.MarshalVT()
	require.NoError(t, err)
	again, p := request.ProtoBatch(new(trivetpb.Decoder), encoded)
	require.Nil(t, p)
	require.True(t, proto.Equal(req, again))

	const depth = 1_000_000
	for _, open := range []string{`{"then":[`, `{"then":[{"op":"txn","then":[`, `[`, `{"if":`} {
		_, _, p := request.Txn([]byte(strings.Repeat(open, depth)))
		require.Equal(t, trivetpb.Code_BAD_REQUEST, p.GetCode())
		require.Less(t, len(p.Detail), 300)
	}
	_, _, p = request.Txn([]byte(`{"then":[` + nested(store.MaxTxnDepth-1, "") + `]}`))
	require.Contains(t, p.GetDetail(), "then[0].then: transactions may be nested at most 16 deep")
	// An empty txn counts toward the depth too.
	txn, _, p := request.Txn([]byte(`{"then":[` + nested(store.MaxTxnDepth-2, `{"op":"txn"}`) + `]}`))
	require.Nil(t, p)
	require.NotNil(t, store.Check(&trivetpb.Op{Op: &trivetpb.Op_Txn{Txn: txn}}, store.Limits{}))
}

func TestATxnThatCannotBeDecodedNamesTheFailedOperation(t *testing.T) {
	const get = `{"op":"get","key":"a"}`
	for document, want := range map[string]string{
		`{"then":[` + get + `,{"op":"put","key":"a","value":"","ttl":"0s"}]}`: "then[1]",
		`{"then":[{"op":"patch","key":"a","add":[{"field":7}]}]}`:             "then[0]",
		`{"else":[{"op":"txn","then":[` + get + `,{"op":"get"}]}]}`:           "else[0].then[1]",
		`{"if":[{"key":"a"}]}`:     "if[0]",
		`{"guard":[{"lock":"a"}]}`: "",
		`{"then":{}}`:              "",
	} {
		_, _, p := request.Txn([]byte(document))
		require.Equal(t, trivetpb.Code_BAD_REQUEST, p.GetCode(), document)
		require.Equal(t, want, p.Operation, document)
	}
}

func TestNestedTxnsCompareAgainstTheStateBeforeTheOuterTxn(t *testing.T) {
	node := newSoloNode()
	d := openDoor(t, node, Config{})
	node.put(t, "a", "1", "b", "1") // revisions 2 and 3
	absent := func(key string) string {
		return fmt.Sprintf(`"if":[{"key":%q,"target":"version","op":"==","number":0}]`, key)
	}
	put := func(key string) string { return fmt.Sprintf(`{"op":"put","key":%q,"value":"2"}`, key) }
	// The inner comparison sees the state before the txn, and so not the put before it.
	txn := `"then":[` + put("c") + `,{"op":"txn",` + absent("c") + `,"then":[` + put("d") + `,{"op":"get","key":"c"}],"else":[{"op":"get","key":"a"}]}],"else":[]`
	const done = `"succeeded":true,"results":[{"status":201,"version":1,"created":true},{"status":200,"succeeded":true,"results":[` +
		`{"status":201,"version":1,"created":true},{"status":200,"key":"c","value":"2","create_revision":4,"mod_revision":4,"version":1,"lease":0}]}]`
	require.Equal(t, `{"revision":4,`+done+"}\n", d.do("POST", "/v1/txn", `{`+txn+`}`).body)
	r := d.do("POST", "/v1/batch", `{"ops":[{"op":"txn",`+txn+`}]}`)
	require.Contains(t, r.body, `{"status":200,"succeeded":false,"results":[{"status":200,"key":"a"`)

	// A failure in a nested txn fails the outer one.
	p := d.do("POST", "/v1/txn", `{"then":[`+put("e")+`,{"op":"txn","then":[{"op":"put","key":"f","value":"","lease":7}]}]}`).requireProblem(t, trivetpb.Code_LEASE_NOT_FOUND)
	require.Contains(t, p.Detail, "then[1]: then[0]: ")
	require.Equal(t, 404, d.do("GET", "/v1/kv/e", "").status)
	d.do("POST", "/v1/txn", `{"then":[`+put("e")+`,{"op":"txn","else":[{"op":"delete","prefix":"e"}]}]}`).requireProblem(t, trivetpb.Code_DUPLICATE_KEY)

	// A read-only txn is not proposed, however deeply it is nested.
	before := node.data.Stats().Index
	r = d.do("POST", "/v1/txn?consistency=stale", `{"then":[{"op":"txn",`+absent("a")+`,"else":[{"op":"get","key":"a"}]}]}`)
	require.Contains(t, r.body, `"results":[{"status":200,"succeeded":false,"results":[{"status":200,"key":"a","value":"1"`)
	require.Equal(t, before, node.data.Stats().Index)
}
