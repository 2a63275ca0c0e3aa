package httpapi_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"trivet/internal/trivetpb"
	"trivet/store"
	"trivet/trivettest"
)

// matchedTexts are the error details that released clients recognize by their wording. If a test of one fails,
// restore the member's wording: those clients cannot change. In a text, … stands for anything.
var matchedTexts = []struct {
	code, text string
	provoke    func(provoker) provoked
}{
	{"not_found", "no such path…", func(p provoker) provoked {
		return p.send("GET", "/v1/queues/q/unknown", "", nil)
	}},
	{"too_large", "…the value has…", func(p provoker) provoked {
		return p.batch(&trivetpb.Op{Op: &trivetpb.Op_Put{Put: &trivetpb.PutOp{Key: []byte("k"), Value: make([]byte, store.DefaultMaxValueBytes+1)}}})
	}},
	{"overloaded", "the answers of session …", func(p provoker) (r provoked) {
		p.send("PUT", "/v1/kv/large", strings.Repeat("v", store.DefaultMaxValueBytes), nil)
		session := p.openSession()
		for seq := range store.MaxSessionAnswerBytes / store.DefaultMaxValueBytes {
			r = p.send("POST", "/v1/txn", `{"then":[{"op":"add","key":"n","delta":1},{"op":"get","key":"large"}]}`, session(seq+1, 0))
		}
		return r
	}},
	{"bad_request", "…was acknowledged…", func(p provoker) provoked {
		session := p.openSession()
		p.send("PUT", "/v1/kv/k", "", session(2, 1))
		r := p.send("PUT", "/v1/kv/k", "", session(1, 0))
		assert.Equal(p.t, "unknown", r.Outcome)
		return r
	}},
}

func TestErrorTextsThatClientsMatchAreUnchanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := provoker{t, trivettest.Start(t, trivettest.Nodes(1), trivettest.InMemory())}
		for _, want := range matchedTexts {
			got := want.provoke(p)
			assert.Equal(t, want.code, got.Code, want.text)
			assert.Regexp(t, "^"+strings.ReplaceAll(regexp.QuoteMeta(want.text), "…", ".*")+"$", got.Detail)
		}
	})
}

func TestErrorTextsThatClientsMatchAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../docs/design/compatibility.md")
	require.NoError(t, err)
	var rows []string
	for _, m := range matchedTexts {
		rows = append(rows, fmt.Sprintf("| `%s` | `%s` |", m.code, m.text))
	}
	assert.Equal(t, rows, regexp.MustCompile("(?m)^\\| `\\w+` \\| `[^`]*…` \\|").FindAllString(string(page), -1))
}

// provoker sends raw requests, because the client hides most of these errors.
type provoker struct {
	t       *testing.T
	cluster *trivettest.Cluster
}

// provoked is a JSON response: a problem, a new session, or the results of a batch.
type provoked struct {
	Code, Detail, Outcome string
	Session               uint64
	Results               []struct{ Problem provoked }
}

func (p provoker) send(method, path, body string, header http.Header) (r provoked) {
	request, err := http.NewRequest(method, p.cluster.Endpoints()[0]+path, strings.NewReader(body))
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
