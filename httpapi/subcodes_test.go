package httpapi_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"trivet/internal/trivetpb"
	"trivet/store"
	"trivet/trivettest"
)

// subcodes are the errors that have a subcode.
var subcodes = []struct {
	code, subcode string
	provoke       func(provoker) provoked
}{
	{"not_found", "unknown_path", func(p provoker) provoked {
		return p.send("GET", "/v1/queues/q/unknown", "", nil)
	}},
	{"too_large", "value_size", func(p provoker) provoked {
		return p.batch(&trivetpb.Op{Op: &trivetpb.Op_Put{Put: &trivetpb.PutOp{Key: []byte("k"), Value: make([]byte, store.DefaultMaxValueBytes+1)}}})
	}},
	{"too_large", "value_size", func(p provoker) provoked {
		return p.send("PUT", "/v1/kv/k", strings.Repeat("v", store.DefaultMaxValueBytes+1), nil)
	}},
	{"too_large", "value_size", func(p provoker) provoked {
		return p.send("POST", "/v1/txn", `{"then":[{"op":"put","key":"k","value":"`+strings.Repeat("v", store.DefaultMaxValueBytes+1)+`"}]}`, nil)
	}},
	{"overloaded", "session_full", func(p provoker) (r provoked) {
		p.send("PUT", "/v1/kv/large", strings.Repeat("v", store.DefaultMaxValueBytes), nil)
		session := p.openSession()
		for seq := range store.MaxSessionAnswerBytes / store.DefaultMaxValueBytes {
			r = p.send("POST", "/v1/txn", `{"then":[{"op":"add","key":"n","delta":1},{"op":"get","key":"large"}]}`, session(seq+1, 0))
		}
		return r
	}},
	{"bad_request", "seq_acknowledged", func(p provoker) provoked {
		session := p.openSession()
		p.send("PUT", "/v1/kv/k", "", session(2, 1))
		r := p.send("PUT", "/v1/kv/k", "", session(1, 0))
		assert.Equal(p.t, "unknown", r.Outcome)
		return r
	}},
}

func TestErrorsThatClientsRecognizeHaveTheirSubcodesOnEveryMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := trivettest.Start(t, trivettest.Nodes(3), trivettest.InMemory())
		for _, endpoint := range cluster.Endpoints() {
			for _, want := range subcodes {
				got := want.provoke(provoker{t, cluster, endpoint})
				assert.Equal(t, want.code, got.Code, want.subcode)
				assert.Equal(t, want.subcode, got.Subcode)
			}
		}
		synctest.Sleep(time.Second) // net/http lingers on a connection whose body it has refused
	})
}

func TestSubcodesAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../docs/reference/http-conventions.md")
	require.NoError(t, err)
	for _, m := range subcodes {
		assert.Contains(t, string(page), fmt.Sprintf("| `%s` | `%s` |", m.code, m.subcode))
	}
}

// provoker sends raw requests, because the client hides most of these errors.
type provoker struct {
	t        *testing.T
	cluster  *trivettest.Cluster
	endpoint string
}

// provoked is a JSON response: a problem, a new session, or the results of a batch.
type provoked struct {
	Code, Subcode, Outcome string
	Session                uint64
	Results                []struct{ Problem provoked }
}

func (p provoker) send(method, path, body string, header http.Header) (r provoked) {
	request, err := http.NewRequest(method, p.endpoint+path, strings.NewReader(body))
	require.NoError(p.t, err)
	if header != nil {
		request.Header = header
	}
	response, err := p.cluster.Transport().RoundTrip(request)
	require.NoError(p.t, err)
	defer response.Body.Close()
	require.NoError(p.t, json.NewDecoder(response.Body).Decode(&r))
	return r
}

// batch sends op in protobuf, as the Go client does, and returns its problem or that of the whole request.
func (p provoker) batch(op *trivetpb.Op) provoked {
	body, err := proto.Marshal(&trivetpb.BatchRequest{Ops: []*trivetpb.BatchOp{{Op: op}}})
	require.NoError(p.t, err)
	r := p.send("POST", "/v1/batch", string(body), http.Header{"Content-Type": {"application/x-protobuf"}, "Accept": {"application/json"}})
	if len(r.Results) > 0 {
		return r.Results[0].Problem
	}
	return r
}

// openSession returns a function that builds the header for a write in a new session.
func (p provoker) openSession() func(seq, ack int) http.Header {
	id := p.send("POST", "/v1/sessions", `{"ttl":"1m"}`, nil).Session
	return func(seq, ack int) http.Header {
		return http.Header{"Trivet-Session": {fmt.Sprintf("%d;seq=%d;ack=%d", id, seq, ack)}}
	}
}
