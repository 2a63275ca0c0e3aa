package backup

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/logstream"
	"trivet/store"
	"trivet/trivetpb"
)

// Overdue keys expire before an entry's commands and between them, each at its own revision.
func TestARestoreToARevisionIsExactAmongOverdueKeys(t *testing.T) {
	dated := func(key, value string, unixMS uint64) *trivetpb.Command {
		c := put(key, value)
		c.GetOp().GetPut().ExpiresAtMs = unixMS
		return c
	}
	for _, more := range [][]*trivetpb.Command{nil, {put("late", "")}} {
		state := store.New()
		_, err := state.Apply(1, &trivetpb.Entry{Commands: []*trivetpb.Command{
			{Command: &trivetpb.Command_Marker{Marker: &trivetpb.Marker{Settings: &trivetpb.Settings{Level: store.LevelDated}}}},
			{Command: &trivetpb.Command_IndexCreate{IndexCreate: &trivetpb.IndexSpec{
				Name: "email", Prefix: []byte("users/"), Unique: true, Fields: []*trivetpb.IndexField{{Field: "/email"}},
			}}},
			dated("early", "", 5),
		}})
		require.NoError(t, err)
		data, err := (&trivetpb.Entry{UnixMs: 5, Commands: append([]*trivetpb.Command{
			dated("users/1", `{"email":"a"}`, 5), put("wanted", ""), put("users/2", `{"email":"a"}`),
		}, more...)}).MarshalVT()
		require.NoError(t, err)

		c := cutter{replayer: &replayer{state: state}, to: Moment{Revision: state.Revision() + 3}}
		done, err := c.apply(logstream.Entry{Index: 2, Kind: logstream.Command, Data: data})
		require.NoError(t, err)
		require.True(t, done)
		restored, err := c.write(io.Discard)
		require.NoError(t, err)
		require.Equal(t, c.to.Revision, restored.Revision)
		require.EqualValues(t, 2, restored.Keys)
	}
}
