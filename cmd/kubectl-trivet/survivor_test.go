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
}
