package raftconf

import (
	"encoding/hex"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func unhex(t *testing.T, s string) []byte {
	t.Helper()
	b, err := hex.DecodeString(s)
	require.NoError(t, err)
	return b
}

// Configurations use raft's encoding in the log and in snapshots, with the incarnation in the address. Those
// from before incarnations still decode.
func TestConfigurationIsGolden(t *testing.T) {
	const (
		golden = "81a7536572766572739383a741646472657373ae686f73743a373137312330613162a24944a26e31a853756666726167650083a741646472657373af5b3a3a315d3a373137312330633164a24944a26e32a853756666726167650183a741646472657373a9682373743a37313731a24944a26e33a8537566667261676500"
		older  = "81a7536572766572739183a741646472657373a9686f73743a37313731a24944a26e31a8537566667261676500"
	)
	conf := raft.Configuration{Servers: []raft.Server{
		{ID: "n1", Address: ServerAddress("host:7171", "0a1b", "")},
		{ID: "n2", Address: ServerAddress("[::1]:7171", "0c1d", ""), Suffrage: raft.Nonvoter},
		{ID: "n3", Address: ServerAddress("h#st:7171", "", "")},
	}}
	require.Equal(t, golden, hex.EncodeToString(raft.EncodeConfiguration(conf)))
	got := raft.DecodeConfiguration(unhex(t, golden))
	require.Equal(t, conf, got)
	for i, want := range [][2]string{{"host:7171", "0a1b"}, {"[::1]:7171", "0c1d"}, {"h#st:7171", ""}} {
		require.Equal(t, want[0], PeerOf(got.Servers[i]))
		require.Equal(t, want[1], IncarnationOf(got.Servers[i]))
	}
	require.Equal(t, map[string]string{"n1": "0a1b", "n2": "0c1d"}, IncarnationsOf(got))

	got = raft.DecodeConfiguration(unhex(t, older))
	require.Equal(t, "host:7171", PeerOf(got.Servers[0]))
	require.Nil(t, IncarnationsOf(got))
}

// From LevelKeys on, a member's public key follows its incarnation.
func TestConfigurationWithKeysIsGolden(t *testing.T) {
	const golden = "81a7536572766572739283a741646472657373da004f686f73743a3731373123306131622e65336230633434323938666331633134396166626634633839393666623932343237616534316534363439623933346361343935393931623738353262383535a24944a26e31a853756666726167650083a741646472657373ae686f73743a373137322330633164a24944a26e32a8537566667261676500"
	key := KeyOf([]byte("")) // the SHA-256 of nothing
	require.Equal(t, "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855", key)
	conf := raft.Configuration{Servers: []raft.Server{
		{ID: "n1", Address: ServerAddress("host:7171", "0a1b", key)},
		{ID: "n2", Address: ServerAddress("host:7172", "0c1d", "")},
	}}
	require.Equal(t, golden, hex.EncodeToString(raft.EncodeConfiguration(conf)))
	got := raft.DecodeConfiguration(unhex(t, golden))
	require.Equal(t, conf, got)
	require.Equal(t, "host:7171", PeerOf(got.Servers[0]))
	require.Equal(t, "0a1b", IncarnationOf(got.Servers[0]))
	require.Equal(t, key, PinOf(got.Servers[0]))
	require.Empty(t, PinOf(got.Servers[1]))
}

// For any address, the incarnation and key round-trip, and none is found where there is none.
func FuzzServerAddress(f *testing.F) {
	f.Add("host:7171", "0a1b", false)
	f.Add("host:7171", "0a1b", true)
	f.Add("a#b:1", "", false)
	f.Add("a#b.c:1", "", true)
	f.Add("[fe80::1%eth#0]:7171", "0", true)
	f.Fuzz(func(t *testing.T, peer, incarnation string, keyed bool) {
		if !IsAddress(peer) || incarnation != "" && !ValidIncarnation(incarnation) {
			return
		}
		key := ""
		if keyed && incarnation != "" {
			key = KeyOf([]byte(peer))
		}
		gotPeer, gotIncarnation, gotKey := SplitAddress(ServerAddress(peer, incarnation, key))
		require.Equal(t, peer, gotPeer)
		require.Equal(t, incarnation, gotIncarnation)
		require.Equal(t, key, gotKey)
	})
}

func TestIncarnationAndKeySyntax(t *testing.T) {
	for name, ok := range map[string]bool{"0": true, "09azAZ": true, strings.Repeat("f", 64): true, "": false, strings.Repeat("f", 65): false, "a.b": false, "é": false, "a\n": false} {
		require.Equal(t, ok, ValidIncarnation(name), "%q", name)
	}
	for pin, ok := range map[string]bool{KeyOf(nil): true, strings.Repeat("F", 64): false, strings.Repeat("f", 63): false, strings.Repeat("f", 65): false, strings.Repeat("g", 64): false, "": false} {
		require.Equal(t, ok, isKey(pin), "%q", pin)
	}
}
