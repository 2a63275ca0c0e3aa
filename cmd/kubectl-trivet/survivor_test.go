package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/raftnode"
)

func TestVolumeWithoutItsIdentityIsNotEmpty(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(dir, "raft"), 0o700))
	_, err := raftnode.Recover(dir, []raftnode.Peer{{ID: "n1", Addr: "localhost:7171"}}, nil, nil)
	require.Error(t, err)
	require.True(t, parseInspection("n1", taskResult{exitCode: 1, output: err.Error()}).unknown, "%v", err)
	require.NotErrorIs(t, err, raftnode.ErrNothingToRecover)
}

func TestRecoveryWorksWithMembersThatPrintNoJSON(t *testing.T) {
	withFake(t, 5, func(t *testing.T, f *fake) {
		f.legacy = true
		f.lose(0, 1, 2)
		out, err := f.plugin("recover --yes")
		require.NoError(t, err)
		require.Contains(t, out, "recovered from trivet-4")
	})
}

func TestJSONAndLegacyTextDescribeADamagedVolumeAlike(t *testing.T) {
	text := "member n1 of cluster c7: revision 5, 3 keys; its log ends at entry 9 of term 2\nWRITES MAY BE LOST: a file"
	asJSON := `{"outcome":"unconfirmed","member":{"id":"n1","cluster":"c7","revision":5,"keys":3,"last_index":9,"last_term":2,"lost":"a file"}}`
	in := parseInspection("n1", taskResult{output: asJSON})
	require.True(t, in.damaged)
	require.Equal(t, in, parseInspection("n1", taskResult{output: text}))
	require.True(t, parseInspection("n1", taskResult{exitCode: 1, output: "a file is not initialized\n" + `{"outcome":"failed"}`}).unknown)
}
