package datadir

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// Golden bytes of members' files (docs/design/compatibility.md). The state's formats are in package store.

const goldenMember = `{
  "format": 1,
  "cluster": "5e1f",
  "id": "n1",
  "state": "joined",
  "log_store": "wal",
  "incarnation": "0a1b",
  "joined_at": 7,
  "peers": {
    "n1": "127.0.0.1:7171",
    "n2": "127.0.0.1:7172"
  },
  "folders": {
    "n1": "0a1b",
    "n2": "0c1d"
  },
  "becomes_voter": true
}
`

func TestMemberJSONMatchesTheGoldenFormatAndRejectsNewerFormats(t *testing.T) {
	d := &Dir{path: t.TempDir()}
	read := func(name string) string {
		b, err := os.ReadFile(filepath.Join(d.path, name))
		require.NoError(t, err)
		return string(b)
	}
	write := func(name, text string) {
		require.NoError(t, os.WriteFile(filepath.Join(d.path, name), []byte(text), 0o600))
	}
	id := &Identity{
		Format: 1, Cluster: "5e1f", ID: "n1", State: StateJoined, LogStore: LogStoreWAL, Incarnation: "0a1b", JoinedAt: 7,
		Peers: map[string]string{"n1": "127.0.0.1:7171", "n2": "127.0.0.1:7172"}, BecomesVoter: true,
		Incarnations: map[string]string{"n1": "0a1b", "n2": "0c1d"},
	}
	require.NoError(t, d.SetIdentity(id))
	require.Equal(t, goldenMember, read("member.json"))
	got, err := d.Identity()
	require.NoError(t, err)
	require.Equal(t, id, got)

	// From a later version, an unknown format is refused, and unknown fields are ignored.
	write("member.json", `{"format": 3, "id": "n1"}`)
	_, err = d.Identity()
	require.EqualError(t, err, filepath.Join(d.path, "member.json")+": the data directory has format 3; this version supports up to 2")
	write("member.json", `{"format": 1, "later": [1], `+goldenMember[len("{\n  \"format\": 1,\n"):])
	got, err = d.Identity()
	require.NoError(t, err)
	require.Equal(t, id, got)
}
