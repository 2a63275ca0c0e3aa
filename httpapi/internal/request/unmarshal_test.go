package request

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNullIsAnOmissionExceptInConditionsAndArrays(t *testing.T) {
	body := func(text string) Body { return BodyOf([]byte(text)) }
	require.Nil(t, problemOf(Pool("p", body(`{"partitions":null,"ttl":null}`))))
	require.Contains(t, problemOf2(Instance("p", "i", body(`{"address":"h:1","token":null}`))).GetDetail(), "token: is null")
	require.Contains(t, problemOf2(Follower(body(`{"revision":1,"busy":[null]}`))).GetDetail(), "busy[0]: expected a string")
	require.Contains(t, problemOf(Pool("p", body(`null`))).GetDetail(), "expected an object")
}
