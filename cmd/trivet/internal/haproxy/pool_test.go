package haproxy

import (
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/poolkeys"
)

func TestAnInvalidPoolKeyDoesNotHideTheKeysAfterIt(t *testing.T) {
	var p pool
	_, err := p.apply(Change{Pool: "web", Reset: true, Keys: []Key{
		{Name: "instances/a", Value: []byte("x")},
		{Name: "instances/b", Value: []byte(`{"address":"127.0.0.1:80"}`)},
		{Name: "settings", Value: []byte(`{"partitions":4}`)},
	}})
	require.ErrorContains(t, err, "pools/web/instances/a")
	require.Equal(t, map[string]poolkeys.Instance{"b": {Address: "127.0.0.1:80"}}, p.Instances)
	require.True(t, p.Exists)
}
