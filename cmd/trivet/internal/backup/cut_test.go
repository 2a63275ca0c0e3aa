package backup

import (
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/logstream"
	"trivet/internal/trivetpb"
	"trivet/store"
)

func datedPut(key, value string, unixMS uint64) *trivetpb.Command {
	c := put(key, value)
	c.GetOp().GetPut().ExpiresAtMs = unixMS
	return c
}

// Overdue keys expire before an entry's commands and between them, each at its own revision.
func TestRestoreStopsAtTheExactRevisionIfKeysExpireWithinALogEntry(t *testing.T) {
	for _, more := range [][]*trivetpb.Command{nil, {put("late", "")}} {
		state := store.New()
		_, err := state.Apply(1, &trivetpb.Entry{Commands: []*trivetpb.Command{
			{Command: &trivetpb.Command_Marker{Marker: &trivetpb.Marker{Settings: &trivetpb.Settings{Level: store.Level}}}},
			{Command: &trivetpb.Command_IndexCreate{IndexCreate: &trivetpb.IndexSpec{
				Name: "email", Prefix: []byte("users/"), Unique: true, Fields: []*trivetpb.IndexField{{Field: "/email"}},
			}}},
			datedPut("early", "", 5),
		}})
		require.NoError(t, err)
		data, err := (&trivetpb.Entry{UnixMs: 5, Commands: append([]*trivetpb.Command{
			datedPut("users/1", `{"email":"a"}`, 5), put("wanted", ""), put("users/2", `{"email":"a"}`),
		}, more...)}).MarshalVT()
		require.NoError(t, err)

		c := cutter{replayer: &replayer{state: state}, to: Moment{Revision: state.Revision() + 3}}
		done, err := c.apply(logstream.Entry{Index: 2, Kind: logstream.Command, Data: data})
		require.NoError(t, err)
		require.True(t, done)
		restored, err := c.visit(discardState)
		require.NoError(t, err)
		require.Equal(t, c.to.Revision, restored.Revision)
		require.EqualValues(t, 2, restored.Keys)
	}
}

func TestRestoreDoesNotApplyKeyExpiriesAfterTheRequestedRevision(t *testing.T) {
	retried := put("retried", "")
	retried.IdempotencyKey, retried.Fingerprint = []byte("once"), make([]byte, store.FingerprintBytes)
	for name, test := range map[string]struct {
		commands  []*trivetpb.Command
		revisions uint64
	}{
		"after the last command": {[]*trivetpb.Command{datedPut("past", "", 5), put("wanted", "")}, 3},
		"between commands":       {[]*trivetpb.Command{datedPut("past", "", 5), put("late", "")}, 2},
		"before a retry":         {[]*trivetpb.Command{retried, put("late", "")}, 0},
		"before a lone retry":    {[]*trivetpb.Command{retried}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			state := store.New()
			results, err := state.Apply(1, &trivetpb.Entry{Commands: []*trivetpb.Command{
				{Command: &trivetpb.Command_Marker{Marker: &trivetpb.Marker{Settings: &trivetpb.Settings{Level: store.Level}}}},
				retried, datedPut("early", "", 5),
			}})
			require.NoError(t, err)
			require.Nil(t, results[1].Problem)
			data, err := (&trivetpb.Entry{UnixMs: 5, Commands: test.commands}).MarshalVT()
			require.NoError(t, err)

			c := cutter{replayer: &replayer{state: state}, to: Moment{Revision: state.Revision() + test.revisions}}
			_, err = c.apply(logstream.Entry{Index: 2, Kind: logstream.Command, Data: data})
			require.NoError(t, err)
			restored, err := c.visit(discardState)
			require.NoError(t, err)
			require.Equal(t, c.to.Revision, restored.Revision)
		})
	}
}

func discardState(*store.View) error { return nil }
