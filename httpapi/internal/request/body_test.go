package request

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

func problemOf[T any](_ T, p *trivetpb.Problem) *trivetpb.Problem { return p }

func problemOf2[T, U any](_ T, _ U, p *trivetpb.Problem) *trivetpb.Problem { return p }

func TestBodyDecodersRejectUnknownFieldsMalformedJSONAndOversizedBodies(t *testing.T) {
	for valid, decode := range map[string]func(Body) *trivetpb.Problem{
		`{"ttl":"1s"}`:                    func(b Body) *trivetpb.Problem { return problemOf(LeaseGrant(b)) },
		`{"ttl":"1m"}`:                    func(b Body) *trivetpb.Problem { return problemOf(SessionOpen(b)) },
		`{"owner":"o"}`:                   func(b Body) *trivetpb.Problem { return problemOf(LockAcquire(nil, b)) },
		`{"token":1}`:                     func(b Body) *trivetpb.Problem { return problemOf(LockKeepAlive(nil, b)) },
		`{"value":"v"}`:                   func(b Body) *trivetpb.Problem { return problemOf(QueueOp("enqueue", "q", "", 100, b)) },
		`{"dead":"1h"}`:                   func(b Body) *trivetpb.Problem { return problemOf(QueueSetting(trivetpb.JobOp_RETAIN, "q", b)) },
		`{"wait":"1s"}`:                   func(b Body) *trivetpb.Problem { return problemOf2(Receive("q", b)) },
		`{"prefix":"p","fields":[]}`:      func(b Body) *trivetpb.Problem { return problemOf2(IndexSpec("i", b)) },
		`{"equal":[1]}`:                   func(b Body) *trivetpb.Problem { return problemOf(ParseIndexQuery(b)) },
		`{"partitions":1}`:                func(b Body) *trivetpb.Problem { return problemOf(Pool("p", b)) },
		`{"address":"h:1"}`:               func(b Body) *trivetpb.Problem { return problemOf2(Instance("p", "i", b)) },
		`{"partitions":[]}`:               func(b Body) *trivetpb.Problem { return problemOf(Release("p", b)) },
		`{"revision":0}`:                  func(b Body) *trivetpb.Problem { return problemOf2(Follower(b)) },
		`{"revision":1}`:                  func(b Body) *trivetpb.Problem { return problemOf(Compact(b)) },
		`{"at_least":1}`:                  func(b Body) *trivetpb.Problem { return problemOf(Advance(b)) },
		`{"limit_bytes":1}`:               func(b Body) *trivetpb.Problem { return problemOf(Quota(b)) },
		`{"name":"n","leases":true}`:      func(b Body) *trivetpb.Problem { return problemOf2(Free(b)) },
		`{"name":"n"}`:                    func(b Body) *trivetpb.Problem { return problemOf2(Token(b)) },
		`{"id":"n","peer":"h:1"}`:         func(b Body) *trivetpb.Problem { return problemOf(NewMember(b)) },
		`{"id":"n","member":"","api":""}`: func(b Body) *trivetpb.Problem { return problemOf(Join(b)) },
		`{"to":"n"}`:                      func(b Body) *trivetpb.Problem { return problemOf(Transfer(b)) },
	} {
		try := func(text string) *trivetpb.Problem {
			return decode(func(maxBytes int) ([]byte, *trivetpb.Problem) {
				if len(text) > maxBytes {
					return nil, TooLarge(maxBytes, "too long")
				}
				return []byte(text), nil
			})
		}
		require.Nil(t, try(valid), valid)
		require.Contains(t, try(`{"typo":1,`+valid[1:]).GetDetail(), "typo", valid)
		for _, invalid := range []string{valid + "{}", valid[:len(valid)-1], valid[:len(valid)-1] + "," + valid[1:]} {
			require.Equal(t, trivetpb.Code_BAD_REQUEST, try(invalid).GetCode(), invalid)
		}
		require.Equal(t, trivetpb.Code_TOO_LARGE, try(valid+strings.Repeat(" ", 1<<20)).GetCode(), valid)
	}
}
