package watch

import (
	"testing"

	"trivet/store/internal/keyindex"

	"github.com/stretchr/testify/require"
)

func TestWatchEventDistinguishesExpiryFromDeletion(t *testing.T) {
	e := Event{Key: "k", v: keyindex.NewTombstone(nil, 5, 0, keyindex.Expired), prev: keyindex.NewVersion(nil, 2, 0, keyindex.Numbers{Create: 2, Number: 1, Lease: 0}, nil)}
	require.True(t, e.Deleted())
	require.True(t, e.Expired())
	require.Equal(t, keyindex.Item{Key: "k", Value: []byte{}, ModRevision: 5}, e.Item())
	e.v = keyindex.NewTombstone(nil, 5, 0, keyindex.Deleted)
	require.True(t, e.Deleted())
	require.False(t, e.Expired())
}
