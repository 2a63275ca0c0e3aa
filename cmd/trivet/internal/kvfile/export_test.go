package kvfile

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store"
)

func TestAnExportKeepsTheMarkOfEvictableKeys(t *testing.T) {
	put := func(key string, evictable bool) *trivetpb.Command {
		op := &trivetpb.Op{Op: &trivetpb.Op_Put{Put: &trivetpb.PutOp{Key: []byte(key), Evictable: evictable}}}
		return &trivetpb.Command{Command: &trivetpb.Command_Op{Op: op}}
	}
	s := store.New()
	_, err := s.Apply(1, &trivetpb.Entry{Commands: []*trivetpb.Command{
		{Command: &trivetpb.Command_Marker{Marker: &trivetpb.Marker{Settings: &trivetpb.Settings{Level: store.Level}}}},
		put("cached", true), put("kept", false),
	}})
	require.NoError(t, err)
	view, err := s.View(0)
	require.NoError(t, err)
	defer view.Close()
	var file bytes.Buffer
	_, err = Export(&file, view, "")
	require.NoError(t, err)

	marks := map[string]bool{}
	require.NoError(t, Read(&file, nil, func(p Pair) error { marks[string(p.Key)] = p.Evictable; return nil }))
	require.Equal(t, map[string]bool{"cached": true, "kept": false}, marks)
}
