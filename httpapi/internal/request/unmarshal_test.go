package request

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

func TestNullIsAnOmissionExceptInConditionsAndArrays(t *testing.T) {
	body := func(text string) Body { return BodyOf([]byte(text)) }
	require.Nil(t, problemOf(Pool("p", body(`{"partitions":null,"ttl":null}`))))
	require.Contains(t, problemOf2(Instance("p", "i", body(`{"address":"h:1","token":null}`))).GetDetail(), "token: is null")
	require.Contains(t, problemOf2(Follower(body(`{"revision":1,"busy":[null]}`))).GetDetail(), "busy[0]: expected a string")
	require.Contains(t, problemOf(Pool("p", body(`null`))).GetDetail(), "expected an object")
}

// An element of three bytes takes up to a hundred in memory, and only the body's bytes are reserved.
func TestLongArraysAreRefusedBeforeTheyAreDecoded(t *testing.T) {
	for field, decode := range map[string]func(Body) *trivetpb.Problem{
		"fields":     func(b Body) *trivetpb.Problem { return problemOf2(IndexSpec("i", b)) },
		"rules":      func(b Body) *trivetpb.Problem { return problemOf2(Token(b)) },
		"partitions": func(b Body) *trivetpb.Problem { return problemOf(Release("p", b)) },
	} {
		malformedAtItsEnd := `{"` + field + `":[` + strings.Repeat("{},", 20_000)
		require.Contains(t, decode(BodyOf([]byte(malformedAtItsEnd))).GetDetail(), field+": has more than")
	}
	all := `{"partitions":[` + strings.Repeat(`{"partition":1,"token":1},`, MaxPartitions-1) + `{"partition":1,"token":1}]}`
	require.Nil(t, problemOf(Release("p", BodyOf([]byte(all)))))
}

func TestBase64MustBeCanonical(t *testing.T) {
	declare := func(prefix string) (*trivetpb.IndexSpec, bool, *trivetpb.Problem) {
		return IndexSpec("i", BodyOf([]byte(`{"prefix64":`+prefix+`,"fields":[]}`)))
	}
	for _, prefix := range []string{`"YR=="`, `"YQ"`, `"YQ==\n"`, `[97]`} {
		require.Contains(t, problemOf2(declare(prefix)).GetDetail(), "prefix64: is not standard base64", prefix)
	}
	spec, _, p := declare(`"\/w=="`)
	require.Nil(t, p)
	require.Equal(t, []byte{0xff}, spec.Prefix)
}
