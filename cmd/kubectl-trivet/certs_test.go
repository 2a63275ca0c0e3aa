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
