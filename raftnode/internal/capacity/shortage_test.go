package capacity

import (
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store"
)

func TestUndersizedMemberTurnsUnreadyOnlyIfAQuorumCanSpareIt(t *testing.T) {
	type report = trivetpb.Resources
	large, small, full := &report{MemoryLimitBytes: 1 << 30}, &report{MemoryLimitBytes: 512 << 20}, &report{DiskFull: true, DiskRoomBytes: 1}
	for name, c := range map[string]struct {
		member, other *report // the third voter is large
		dataMiB       uint64
		automatic     bool
		want          string
	}{
		"the data fits":          {small, large, 90, true, ""},
		"slightly smaller":       {small, large, 100, true, ""},
		"too small":              {small, large, 110, true, "its memory is enough for 96 MiB of data, and the cluster holds 110 MiB"},
		"a fixed quota":          {small, large, 110, false, ""},
		"a quorum is as small":   {small, small, 110, true, ""},
		"the quorum needs it":    {small, nil, 110, true, ""},
		"others lack other room": {full, small, 110, true, "its free disk space is enough for 0 MiB of data, and the cluster holds 110 MiB"},
	} {
		now := store.Stats{Bytes: c.dataMiB << 20, Settings: store.Settings{Capacity: store.Capacity{Automatic: c.automatic}}}
		voters := []voterResources{{"n1", c.member, true}, {"n2", c.other, c.other != nil}, {"n3", large, true}}
		require.Equal(t, c.want, shortage(&now, c.member, dropOutMargin, func() []voterResources { return voters }), name)
	}
}

func TestMemoryAndDiskShortagesTogetherLeaveAQuorumReady(t *testing.T) {
	now := store.Stats{Bytes: 500 << 20}
	voters := []voterResources{
		{"large", &trivetpb.Resources{}, true},
		{"small", &trivetpb.Resources{MemoryLimitBytes: 512 << 20}, true},
		{"crowded", &trivetpb.Resources{DiskRoomBytes: 100 << 20}, true},
	}
	var out []string
	for _, v := range voters { // all decide on the same reports
		if shortage(&now, v.Resources, dropOutMargin, func() []voterResources { return voters }) != "" {
			out = append(out, v.id)
		}
	}
	require.Equal(t, []string{"crowded"}, out)
}
