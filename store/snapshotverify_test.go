package store

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWriteVerifiedAcceptsExactlyWhatLoads(t *testing.T) {
	s := fullStore(t)
	for i, key := range []string{"long/a", "long/a", "long/b", "long/c", "long/d"} { // values that are not copied
		do(t, s, putOp(key, strings.Repeat(key, 1000-i)))
	}
	var file bytes.Buffer
	require.NoError(t, s.WriteVerified(&file, view(t, s, 0).WriteSnapshot))
	require.Equal(t, snapshotOf(t, s).Bytes(), file.Bytes())

	for at := 0; at < file.Len(); at += 97 {
		changed := slices.Clone(file.Bytes())
		changed[at]++
		for _, bad := range [][]byte{changed, file.Bytes()[:at]} {
			err := s.WriteVerified(io.Discard, func(w io.Writer) error { _, err := w.Write(bad); return err })
			require.ErrorIs(t, err, ErrSnapshotUnloadable, "byte %d", at)
		}
	}
	require.ErrorIs(t, s.verifyOwn(nil), ErrSnapshotUnloadable, "the reader panics")
}

func TestAFailedWriteIsNotAFailedVerification(t *testing.T) {
	s := fullStore(t)
	r, full := io.Pipe()
	r.CloseWithError(io.ErrShortWrite)
	err := s.WriteVerified(full, view(t, s, 0).WriteSnapshot)
	require.ErrorIs(t, err, io.ErrShortWrite)
	require.NotErrorIs(t, err, ErrSnapshotUnloadable)
}
