package main

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLostSecretIsCreatedOnlyWithTheSavedCA(t *testing.T) {
	saved := t.TempDir()
	_, err := newFake(t, saved, 0).plugin("certs")
	require.NoError(t, err)
	require.FileExists(t, filepath.Join(saved, ".gitignore"))

	f := newFake(t, t.TempDir(), 3)
	_, err = f.plugin("certs")
	require.ErrorContains(t, err, "already have a CA")
	_, err = f.plugin("certs --authority " + filepath.Join(saved, "ca"))
	require.NoError(t, err)
}

func TestDirectoryFromBeforeARotationIsRefused(t *testing.T) {
	old, f := t.TempDir(), newFake(t, t.TempDir(), 0)
	_, err := newFake(t, old, 0).plugin("certs")
	require.NoError(t, err)
	_, err = newFake(t, old, 3).plugin("rotate-ca --yes")
	require.NoError(t, err)
	_, err = f.plugin("certs")
	require.NoError(t, err)
	secrets := f.secrets
	f = newFake(t, f.dir, 3)
	f.secrets = secrets
	_, err = f.plugin("rotate-ca --yes")
	require.NoError(t, err)

	f.dir = old
	for _, line := range []string{"token web --yes -- --admin", "rotate-ca --yes", "rotate-ca --clients-ready --yes"} {
		_, err = f.plugin(line)
		require.ErrorContains(t, err, "lacks the cluster's current CA", line)
		require.ErrorContains(t, err, "changed nothing")
	}
}
