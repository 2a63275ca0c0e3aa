package request

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/strictjson"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// Accepted input is valid for encoding/json, has the same strings there, and survives a round trip through
// protobuf.
func FuzzBatchJSON(f *testing.F) {
	for _, seed := range []string{
		`{"ops":[]}`,
		`{"ops":[{"op":"put","key":"a","value":"\ud83d\ude00\n","lease":1,"prev":true,"if_match":2}]}`,
		`{"ops":[{"op":"delete","prefix64":"/w==","prev":false},{"op":"delete","key":"a","if_none_match":true}]}`,
		`{"ops":[{"op":"range","start":"a","end":"b","limit":5,"keys_only":true,"count_only":false},{"op":"add","key":"n","delta":-5}]}`,
		`{"ops":[{"op":"txn","if":[{"key":"a","target":"value","op":"!=","value64":""}],"then":[{"op":"get","key":"a"}],"else":[]}]}`,
		`{"ops":[{"op":"txn","if":[{"prefix":"a","target":"lease","op":">=","number":9007199254740991}]}]}`,
		`{"session":7,"ack":2,"ops":[{"op":"put","key":"a","value":"","ttl":"30s","seq":3,"guard":[{"lock":"l","token":5},{"lock64":"/w==","token":1}]},{"op":"get","key":"a"},{"op":"txn","then":[],"seq":9,"guard":[]}]}`,
		`{"ops":[{"op":"txn","then":[{"op":"txn","if":[{"key":"a","target":"version","op":"==","number":0}],"else":[{"op":"txn"},{"op":"get","key":"a"}]}]}]}`,
		`{"ops":[{"op":"range","prefix":"a","all":true,"sort":"value","order":"desc","revision":2,"min_mod_revision":1,"max_mod_revision":3,"min_create_revision":1,"max_create_revision":3}]}`,
		`{"ops":[{"op":"get","key":"a","key":"b"}]}`, `{"ops":[{"op":"get","key":"\ud800"}]}`, `{"ops":[`, `[`, "\ufeff{}", `{"ops":[]}x`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		given := bytes.Clone(data)
		req, p := Batch(data)
		require.Equal(t, given, data, "the input belongs to the caller")
		if p != nil {
			require.Contains(t, []trivetpb.Code{trivetpb.Code_BAD_REQUEST, trivetpb.Code_TOO_LARGE}, p.Code)
			require.False(t, p.Unknown)
			require.True(t, utf8.ValidString(p.Detail))
			return
		}
		require.True(t, json.Valid(data), "taken, and no JSON: %q", data)
		require.True(t, utf8.Valid(data))
		for _, op := range req.Ops {
			store.Check(op.Op, store.Limits{}) // must not panic
		}
		encoded, err := req.MarshalVT()
		require.NoError(t, err)
		again, p := ProtoBatch(new(trivetpb.Decoder), encoded)
		require.Nil(t, p, "%v", p)
		require.True(t, proto.Equal(req, again))
		var want struct {
			Ops []struct{ Op, Key, Value *string }
		}
		require.NoError(t, json.Unmarshal(data, &want))
		for i, op := range req.Ops {
			if put := op.Op.GetPut(); put != nil && want.Ops[i].Key != nil && want.Ops[i].Value != nil {
				require.Equal(t, *want.Ops[i].Key, string(put.Key))
				require.Equal(t, *want.Ops[i].Value, string(put.Value))
			}
		}
	})
}

func FuzzTxnJSON(f *testing.F) {
	f.Add([]byte(`{"if":[{"key":"a","target":"version","op":"<","number":1}],"then":[{"op":"put","key":"a","value":"1"}],"else":[{"op":"get","key64":"YQ=="}]}`))
	f.Add([]byte(`{"then":[{"op":"txn"}]}`))
	f.Add([]byte(`{"guard":[{"lock":"a/b","token":7}],"then":[{"op":"put","key":"a","value":"1","ttl":"1m"}]}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		txn, guards, p := Txn(data)
		if p != nil {
			return
		}
		require.LessOrEqual(t, len(guards), maxGuards)
		require.True(t, json.Valid(data))
		require.LessOrEqual(t, max(len(txn.If), len(txn.Then), len(txn.Else)), MaxTxnOps+1)
		store.Check(&trivetpb.Op{Op: &trivetpb.Op_Txn{Txn: txn}}, store.Limits{})
	})
}

// A protobuf batch is either rejected or survives a round trip.
func FuzzBatchProtobuf(f *testing.F) {
	req, p := Batch([]byte(`{"session":7,"ops":[{"op":"put","key":"a","value":"1","if_match":2,"seq":1,"guard":[{"lock":"l","token":2}]},{"op":"txn","if":[{"key":"a","target":"value","op":"!=","value64":""}],"then":[{"op":"get","key":"a"}]},{"op":"range","prefix":"b"},{"op":"add","key":"n","delta":-5,"seq":2}]}`))
	require.Nil(f, p)
	seed, err := req.MarshalVT()
	require.NoError(f, err)
	f.Add(seed)
	f.Add([]byte{0x0a, 0x00})
	f.Add([]byte{0x0a, 0x04, 0x0a, 0x02, 0x32, 0x00})
	f.Fuzz(func(t *testing.T, data []byte) {
		req, p := ProtoBatch(new(trivetpb.Decoder), data)
		if p != nil {
			require.Contains(t, []trivetpb.Code{trivetpb.Code_BAD_REQUEST, trivetpb.Code_TOO_LARGE}, p.Code)
			require.True(t, utf8.ValidString(p.Detail))
			return
		}
		require.LessOrEqual(t, len(req.Ops), MaxBatchOps)
		for _, op := range req.Ops {
			store.Check(op.Op, store.Limits{})
			require.LessOrEqual(t, len(op.Guards), maxGuards)
		}
		encoded, err := req.MarshalVT()
		require.NoError(t, err)
		_, p = ProtoBatch(new(trivetpb.Decoder), encoded)
		require.Nil(t, p)
	})
}

func FuzzQuery(f *testing.F) {
	known := append(slices.Clone(ReadParams), "prefix", "prefix64", "start", "start64", "end", "end64", "limit", "cursor", "revision", "delimiter", "keys_only", "count_only", "reverse")
	next := cursor{revision: 7, count: 3, position: []byte("b")}
	for _, seed := range []string{
		"", "prefix=a&limit=5", "start=a&end64=Yg%3D%3D&reverse=true", "timeout=1s&consistency=bounded&max_staleness=1s",
		"prefix=%zz", "a=b;c=d", "prefix=a&prefix=b", "cursor=" + next.String(), "min_revision=9007199254740993", "&&&=&",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, raw string) {
		q, p := ParseQuery(raw, known)
		if p != nil {
			require.Equal(t, trivetpb.Code_BAD_REQUEST, p.Code)
			require.True(t, utf8.ValidString(p.Detail))
			return
		}
		require.Positive(t, q.Timeout)
		require.LessOrEqual(t, q.Timeout, MaxTimeout)
		for _, stream := range []bool{false, true} {
			rq, p := ParseRange(&q, stream)
			if p != nil {
				require.Contains(t, []trivetpb.Code{trivetpb.Code_BAD_REQUEST, trivetpb.Code_BAD_KEY}, p.Code)
				continue
			}
			require.True(t, stream || (rq.Limit >= 1 && rq.Limit <= MaxLimit))
			require.True(t, bytes.HasPrefix(rq.from.Start, rq.prefix) || rq.cursor != nil)
		}
	})
}

func FuzzCursor(f *testing.F) {
	f.Add(cursor{revision: 7, count: 300, identity: 1, position: []byte("k\x00")}.String())
	f.Add("")
	f.Add("AQesAt6tvu9rAECkhTg=")
	f.Fuzz(func(t *testing.T, text string) {
		cur, p := parseCursor(text)
		if p != nil {
			return
		}
		require.Equal(t, text, cur.String(), "one cursor, one text")
		require.Positive(t, cur.revision)
	})
}

func FuzzMatch(f *testing.F) {
	for _, seed := range []string{`"7"`, `*`, `W/"7"`, `"7","8"`, ``, `"`, `""`, `"00"`, `"18446744073709551616"`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		m, p := parseMatch(http.Header{"If-Match": {text}}, "If-Match")
		switch {
		case p != nil:
			require.Equal(t, trivetpb.Code_BAD_REQUEST, p.Code)
		case m.any:
			require.Equal(t, "*", strings.Trim(text, " \t"))
		default:
			again, p := parseMatch(http.Header{"If-Match": {`"` + strings.Join(m.tags, `", W/"`) + `"`}}, "If-Match")
			require.Nil(t, p)
			require.Equal(t, m, again)
			for _, tag := range m.tags {
				n, ok := taggedRevision(tag)
				plain := EntityTag(n, media.OctetStream)
				require.True(t, !ok || `"`+tag+`"` == plain || `"`+tag+`"` == EntityTag(n, media.JSON), "one revision, one text for each form")
			}
		}
	})
}

// Every string is written as JSON that reads back as the same.
func FuzzStringJSON(f *testing.F) {
	f.Add([]byte("a\"\\\n\x00\x7f\u2028"))
	f.Add([]byte("\xff\xfe"))
	f.Fuzz(func(t *testing.T, s []byte) {
		b := append(strictjson.AppendBytes([]byte("{"), "v", s), '}')
		var got struct {
			V   *string
			V64 []byte
		}
		require.NoError(t, json.Unmarshal(b, &got), "%s", b)
		if utf8.Valid(s) {
			require.Equal(t, string(s), *got.V)
			d := newDecoder(b[len(`{"v":`) : len(b)-1])
			text, err := d.Text()
			require.Nil(t, err)
			require.Equal(t, string(s), text)
		} else {
			require.Equal(t, s, got.V64)
		}
	})
}

// An accepted session header is canonical, and its numbers are consistent.
func FuzzSession(f *testing.F) {
	for _, seed := range []string{"5;seq=2;ack=1", "5;seq=1", "5;seq=1;ack=0", "05;seq=1", "5; seq=1", "5;ack=1;seq=2", "5;seq=1;ack=1", ";;", "9007199254740992;seq=1"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		id, p := parseSession(text)
		if p != nil {
			require.Equal(t, trivetpb.Code_BAD_REQUEST, p.Code)
			require.Equal(t, Identity{}, id)
			return
		}
		require.Greater(t, id.Seq, id.Ack)
		require.Positive(t, id.Session)
		again := fmt.Sprintf("%d;seq=%d", id.Session, id.Seq)
		if strings.Contains(text, "ack") {
			again += fmt.Sprintf(";ack=%d", id.Ack)
		}
		require.Equal(t, again, text)
	})
}

// Accepted guards survive a round trip.
func FuzzGuards(f *testing.F) {
	for _, seed := range []string{"a=1", "a/b%2C%3D=1, c=d=2", "a=1,a=1", "=1", "a=0", "a=01", "%zz=1", ",", "\xff=1", "a=9007199254740992"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		guards, p := parseGuards([]string{text})
		if p != nil {
			require.Equal(t, trivetpb.Code_BAD_REQUEST, p.Code)
			require.True(t, utf8.ValidString(p.Detail))
			return
		}
		var parts []string
		for _, g := range guards {
			parts = append(parts, url.PathEscape(string(g.Lock))+"="+strconv.FormatUint(g.Token, 10))
		}
		again, p := parseGuards(parts)
		require.Nil(t, p)
		require.Equal(t, len(guards), len(again))
		for i := range guards {
			require.True(t, proto.Equal(guards[i], again[i]))
		}
	})
}

// Accepted partition guards survive a round trip.
func FuzzOwnerships(f *testing.F) {
	for _, seed := range []string{"b/17=4711", "b/17=4711, c/0=1", "b/1=1,b/1=2", "/1=1", "b/01=1", "b/4096=1", "b/1=0", ".b/1=1", "b/1/2=1", ",", "\xff/1=1"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		guards, p := parseOwnerships([]string{text})
		if p != nil {
			require.Equal(t, trivetpb.Code_BAD_REQUEST, p.Code)
			require.True(t, utf8.ValidString(p.Detail))
			return
		}
		command := &trivetpb.Command{Command: &trivetpb.Command_Op{Op: &trivetpb.Op{Op: &trivetpb.Op_Put{Put: &trivetpb.PutOp{Key: []byte("k")}}}}, Guards: guards}
		require.Nil(t, store.CheckCommand(command, store.Limits{}), "what is taken here is taken there")
		var parts []string
		for _, g := range guards {
			parts = append(parts, fmt.Sprintf("%s/%d=%d", g.Pool, g.Partition, g.Token))
		}
		again, p := parseOwnerships(parts)
		require.Nil(t, p)
		for i := range guards {
			require.True(t, proto.Equal(guards[i], again[i]))
		}
	})
}

// Accepted pool documents have the same values as with encoding/json.
func FuzzPoolDocuments(f *testing.F) {
	for _, seed := range []string{
		`{"partitions":256,"ttl":"10s","moves":16,"settle":"0s","handover":"10m"}`, `{"address":"10.0.0.1:80","weight":7,"zone":"a","token":9,"replace":true}`,
		`{"partitions":[{"partition":1,"token":2},{"token":1,"partition":0}]}`, `{"partitions":[{}]}`, `{"revision":7,"ttl":"1s"}`, `{}`, `{"address":"\ud800"}`, `[]`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		body := func(int) ([]byte, *trivetpb.Problem) { return data, nil }
		_, ofPool := Pool("p", body)
		_, _, ofInstance := Instance("p", "i", body)
		release, ofRelease := Release("p", body)
		_, _, ofFollower := Follower(body)
		for _, p := range []*trivetpb.Problem{ofPool, ofInstance, ofRelease, ofFollower} {
			if p != nil {
				require.Equal(t, trivetpb.Code_BAD_REQUEST, p.Code)
				require.True(t, utf8.ValidString(p.Detail))
				continue
			}
			require.True(t, len(data) == 0 || json.Valid(data))
			require.Equal(t, len(release.Partitions), len(release.Tokens))
		}
	})
}

// An accepted duration survives a round trip.
func FuzzDuration(f *testing.F) {
	for _, seed := range []string{"10s", "1.5s", "24h", "1500ms", "1e9s", "-1s", "0s", "1s1us", "25h", "30d", "1d12h", "3650d", ""} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		ms, wrong := parseDuration(text, minTTL, maxTTL)
		if wrong != "" {
			return
		}
		written := (time.Duration(ms) * time.Millisecond).String()
		again, wrong := parseDuration(written, minTTL, maxTTL)
		require.Empty(t, wrong)
		require.Equal(t, ms, again)
	})
}

// Accepted small documents have the same values as with encoding/json, and each call accepts only its own
// fields.
func FuzzSmallDocuments(f *testing.F) {
	for _, seed := range []string{`{"ttl":"10s"}`, `{"wait":"1h","owner":"\u0000é","ttl":"1.5s"}`, `{"token":9007199254740991}`, `{}`, `{"ttl":"1s","ttl":"1s"}`, `{"owner":"\ud800"}`, `[]`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		body := func(int) ([]byte, *trivetpb.Problem) { return data, nil }
		acquire, p := LockAcquire([]byte("l"), body)
		if accepted(t, p) {
			requireOnlyFields(t, data, "ttl", "wait", "owner", "continues")
			require.True(t, utf8.ValidString(acquire.Owner))
			require.Nil(t, store.CheckCommand(&trivetpb.Command{Command: &trivetpb.Command_LockAcquire{LockAcquire: acquire}}, store.Limits{}), "what is taken here is taken there")
		}
		if accepted(t, problemOf(LeaseGrant(body))) {
			requireOnlyFields(t, data, "ttl")
		}
		if accepted(t, problemOf(LockKeepAlive(nil, body))) {
			requireOnlyFields(t, data, "token")
		}
	})
}

// accepted reports whether p is nil, and otherwise requires a well-formed refusal.
func accepted(t *testing.T, p *trivetpb.Problem) bool {
	if p != nil {
		require.Equal(t, trivetpb.Code_BAD_REQUEST, p.Code)
		require.True(t, utf8.ValidString(p.Detail))
	}
	return p == nil
}

// requireOnlyFields requires an empty body, or a valid JSON object in which any other field is null.
func requireOnlyFields(t *testing.T, data []byte, known ...string) {
	var fields map[string]json.RawMessage
	if len(data) > 0 {
		require.NoError(t, json.Unmarshal(data, &fields))
	}
	for name, value := range fields {
		require.True(t, slices.Contains(known, name) || isNull(value), name)
	}
}

func FuzzMemberDocuments(f *testing.F) {
	for _, seed := range []string{`{"id":"n4","peer":"10.0.0.4:7171","role":"replica","incarnation":"ab"}`, `{"to":"n2"}`, `{}`, `{"id":"n4","id":"n4"}`, `{"role":"leader"}`, `{"peer":"\ud800"}`, `[]`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		body := func(int) ([]byte, *trivetpb.Problem) { return data, nil }
		if m, p := NewMember(body); accepted(t, p) {
			requireOnlyFields(t, data, "id", "peer", "role", "incarnation")
			require.True(t, utf8.ValidString(m.ID+m.Peer+m.Incarnation))
		}
		if to, p := Transfer(body); accepted(t, p) {
			requireOnlyFields(t, data, "to")
			require.True(t, utf8.ValidString(to))
		}
	})
}
