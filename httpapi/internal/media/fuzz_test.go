package media

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func FuzzAccept(f *testing.F) {
	f.Add("application/json;q=0.5, */*;q=0.1, text/html")
	f.Add(",;=/*")
	f.Fuzz(func(t *testing.T, accept string) {
		got := Negotiate(http.Header{"Accept": {accept}}, OctetStream, JSON)
		require.Contains(t, []string{OctetStream, JSON}, got)
		if got == JSON {
			require.Contains(t, strings.ToLower(accept), "json")
		}
	})
}
