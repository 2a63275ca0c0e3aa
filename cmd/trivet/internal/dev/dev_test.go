package dev

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDevMembersDoNotInheritPerMemberVariables(t *testing.T) {
	require.Equal(t, []string{"PATH=/bin", "TRIVET_QUOTA=1GiB", "TRIVET_DATADOG=x"}, devEnv([]string{
		"TRIVET_ID=n9", "PATH=/bin", "TRIVET_API=0.0.0.0:1", "TRIVET_QUOTA=1GiB", "TRIVET_ADVERTISE_PEER=x:1", "TRIVET_DATADOG=x",
		"TRIVET_DATA=d", "TRIVET_PPROF=127.0.0.1:6060",
	}))
}

// After a crash in the middle of --fresh, the new cluster inherits no files from the old one.
func TestDevFreshLeavesNoOldFilesAfterACrash(t *testing.T) {
	path := t.TempDir()
	open := func(w devOptions) *devDir {
		d, err := openDevDir(path, w)
		require.NoError(t, err)
		return d
	}
	d := open(devOptions{})
	require.NoError(t, d.create())
	for _, id := range []string{"n1", "n2", "n3"} {
		require.NoError(t, os.MkdirAll(d.data(id), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(d.data(id), "member.json"), nil, 0o600))
		require.NoError(t, os.WriteFile(d.log(id), nil, 0o600))
	}
	require.NoError(t, d.markBegun())
	token := d.state.Token
	d.close()

	// The state at the crash: dev.json describes the new cluster, and only n1 is deleted.
	d = open(devOptions{fresh: true, nodes: 2})
	require.NotEqual(t, token, d.state.Token)
	require.NoError(t, d.save())
	require.NoError(t, os.RemoveAll(d.data("n1")))
	token = d.state.Token
	d.close()

	d = open(devOptions{})
	require.Equal(t, token, d.state.Token)
	require.Equal(t, 2, d.state.Nodes)
	require.NoError(t, d.create())
	for _, id := range []string{"n1", "n2", "n3"} {
		require.NoFileExists(t, d.log(id))
		require.NoDirExists(t, d.data(id))
	}
	d.close()

	d = open(devOptions{})
	require.Equal(t, token, d.state.Token)
	require.Zero(t, d.state.Clear)
	d.close()
}

func TestLastLineReturnsTheLastLogLineAfterAnOffset(t *testing.T) {
	name := filepath.Join(t.TempDir(), "log")
	require.Empty(t, lastLine(name, 0))
	require.NoError(t, os.WriteFile(name, []byte("one\ntwo\nthree\n"), 0o600))
	require.Equal(t, "three", lastLine(name, 0))
	require.Empty(t, lastLine(name, 14))
	require.Empty(t, lastLine(name, 1000))
	require.NoError(t, os.WriteFile(name, bytes.Repeat([]byte("0123456789abcdef\n"), 4000), 0o600))
	require.Equal(t, "0123456789abcdef", lastLine(name, 0))
}
