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

func TestAnInspectionReportsDamageAndFailures(t *testing.T) {
	asJSON := `{"outcome":"unconfirmed","member":{"id":"n1","cluster":"c7","revision":5,"keys":3,"last_index":9,"last_term":2,"lost":"a file"}}`
	in := parseInspection("n1", taskResult{output: asJSON})
	require.True(t, in.damaged)
	require.True(t, parseInspection("n1", taskResult{exitCode: 1, output: "a file is not initialized\n" + `{"outcome":"failed"}`}).unknown)
}
