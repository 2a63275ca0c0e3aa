package client

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"trivet/internal/trivetpb"
)

// The hand-written encoders for gets and puts match the generated code. The sizes straddle the points at which
// a length varint grows.
func TestGetAndPutEncodingMatchesGeneratedCode(t *testing.T) {
	var a call
	requireWire := func(op *trivetpb.Op) {
		t.Helper()
		want, err := (&trivetpb.BatchOp{Op: op}).MarshalVT()
		require.NoError(t, err)
		require.Equal(t, want, a.wire)
	}
	for n := range 140 {
		key := strings.Repeat("k", n+1)
		a.encodeGet(key)
		requireWire(&trivetpb.Op{Op: &trivetpb.Op_Get{Get: &trivetpb.GetOp{Key: []byte(key)}}})
		for _, size := range []int{0, n, 1<<14 - n} {
			value := []byte(strings.Repeat("v", size))
			a.encodePut("k", value, &noParams)
			requireWire(&trivetpb.Op{Op: &trivetpb.Op_Put{Put: &trivetpb.PutOp{Key: []byte("k"), Value: value}}})
		}
	}
}

func TestPutOptionEncodingMatchesGeneratedCode(t *testing.T) {
	const most = 1<<64 - 1
	for _, c := range []struct {
		params params
		want   *trivetpb.PutOp
	}{
		{params{}, &trivetpb.PutOp{}},
		{params{expiresAtMS: most}, &trivetpb.PutOp{ExpiresAtMs: most}},
		{params{ttl: time.Millisecond, ttlEndsAtMS: most}, &trivetpb.PutOp{TtlMs: 1, TtlEndsAtMs: most}},
		{params{evictable: true}, &trivetpb.PutOp{Evictable: true}},
		{params{ttl: time.Second, ttlPauses: true}, &trivetpb.PutOp{TtlMs: 1000, TtlPauses: true}},
		{params{keepLease: true}, &trivetpb.PutOp{KeepLease: true}},
		{params{condition: condition{kind: ifExists}}, &trivetpb.PutOp{Precondition: &trivetpb.Precondition{Kind: trivetpb.Precondition_EXISTS}}},
		{params{condition: condition{kind: ifAbsent}}, &trivetpb.PutOp{Precondition: &trivetpb.Precondition{Kind: trivetpb.Precondition_ABSENT}}},
		{params{lease: most, prev: true, ttl: time.Hour, condition: condition{ifRevision, most}}, &trivetpb.PutOp{
			Lease: most, Prev: true, TtlMs: 3_600_000, Precondition: &trivetpb.Precondition{Kind: trivetpb.Precondition_MOD_REVISION, ModRevision: most},
		}},
	} {
		c.params.guards = []guard{{lock: "l", token: 7}, {pool: "p", partition: 3, token: 8}}
		c.want.Key, c.want.Value = []byte("k"), []byte("v")
		want, err := (&trivetpb.BatchOp{
			Op:     &trivetpb.Op{Op: &trivetpb.Op_Put{Put: c.want}},
			Guards: []*trivetpb.Guard{{Lock: []byte("l"), Token: 7}, {Pool: []byte("p"), Partition: 3, Token: 8}},
		}).MarshalVT()
		require.NoError(t, err)
		var a call
		a.encodePut("k", []byte("v"), &c.params)
		require.Equal(t, want, a.wire)
	}
}

// These messages are encoded by hand. A field that is added to one must be encoded too, unless this client has no use for it.
func TestHandWrittenEncoderCoversAllProtoFields(t *testing.T) {
	for _, known := range []struct {
		message       proto.Message
		sent, notSent []string
	}{
		{new(trivetpb.BatchOp), []string{"op", "seq", "guards", "query"}, nil},
		{new(trivetpb.GetOp), []string{"key"}, nil},
		{new(trivetpb.PutOp), []string{"key", "value", "lease", "prev", "precondition", "ttl_ms", "keep_lease", "expires_at_ms", "evictable", "ttl_pauses", "ttl_ends_at_ms"}, []string{"keep_value"}},
		{new(trivetpb.Precondition), []string{"kind", "mod_revision"}, nil},
		{new(trivetpb.TxnOp), []string{"if", "then", "else"}, nil},
		{new(trivetpb.Compare), []string{"key", "range", "target", "relation", "number", "value", "field", "unchanged"}, []string{"or_missing", "where"}},
	} {
		message := known.message.ProtoReflect().Descriptor()
		var fields []string
		for i := range message.Fields().Len() {
			fields = append(fields, string(message.Fields().Get(i).Name()))
		}
		require.ElementsMatch(t, slices.Concat(known.sent, known.notSent), fields, message.Name())
	}
}
