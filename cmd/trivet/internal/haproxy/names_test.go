package haproxy

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// HAProxy takes IP addresses; who has none is left out, and looked up again later.
func TestNames(t *testing.T) {
	t.Parallel()
	var n names
	instances := map[string]instance{
		"a": {Address: "10.0.0.1:80"}, "b": {Address: "[::1]:80"}, "c": {Address: "localhost:81"},
		"d": {Address: "10.0.0.1:http"}, "e": {Address: "nowhere"}, "f": {Address: "10.0.0.1:0"},
	}
	addresses, err := n.lookUp(t.Context(), instances)
	require.Equal(t, map[string]string{"a": "10.0.0.1:80", "b": "[::1]:80", "c": "127.0.0.1:81"}, addresses)
	require.ErrorContains(t, err, "d at 10.0.0.1:http")
	addresses, err = n.lookUp(t.Context(), instances)
	require.Len(t, addresses, 3)
	require.NoError(t, err, "not so soon")
}
