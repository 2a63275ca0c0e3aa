package logentry

import (
	"encoding/hex"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// The encoding of an entry's metadata never changes.
func TestEntryMetaIsGolden(t *testing.T) {
	const golden = "011dd949f900000000000000010203040506070809000000000000000a"
	m := Meta{Term: 1, Proposer: 0x0203040506070809, Seq: 10}
	require.Equal(t, golden, hex.EncodeToString(m.Encode([]byte("data"))))
	stored, err := hex.DecodeString(golden)
	require.NoError(t, err)
	got, err := Decode(&raft.Log{Data: []byte("data"), Extensions: stored})
	require.NoError(t, err)
	require.Equal(t, m, got)
}
