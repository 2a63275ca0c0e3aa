package samples

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestASampleBelongsToTheInnermostPart: the copy belongs to who asked for it, the
// interrupt to the network although nobody was at work, what a thread does for the disk
// to the disk, and a processor that has nothing to do is idle.
func TestASampleBelongsToTheInnermostPart(t *testing.T) {
	script := `trivet 
	          412f4c runtime.memmove
	          6a0310 trivet/store/internal/keyindex.NewVersion
	          6b1144 trivet/raftnode.(*fsm).Apply
	          5f0e2a github.com/hashicorp/raft.(*Raft).runFSM

trivet 
	ffffffff81a2 tcp_sendmsg_locked
	ffffffff81a1 ksys_write
	          4a0b11 internal/poll.(*FD).Write
	          6b1144 trivet/raftnode.(*transport).send

swapper 
	ffffffff8211 pv_native_safe_halt
	ffffffff8212 do_idle

swapper 
	ffffffff8133 net_rx_action
	ffffffff8212 do_idle

systemd 
	ffffffff8133 do_sys_openat2

iou-wrk-1817 
	ffffffff8134 finish_task_switch.isra.0
	ffffffff8135 ret_from_fork
`
	w, err := read(strings.NewReader(script))
	require.NoError(t, err)
	require.Equal(t, 1, w.Idle)
	require.Equal(t, 5, w.Busy)
	require.Equal(t, map[string]int{
		"`store`: applies, reads, snapshots":            1,
		"network: system calls, and who waits for them": 2,
		"disk: writes and syncs":                        1,
		rest:                                            1,
	}, w.parts)

	table := Table([]Column{{Title: "put-64", Ways: []Where{w, {}}}})
	require.Contains(t, table, "| | put-64 |\n| --- | ---: |\n")
	require.Contains(t, table, "| the rest | 20, 0 |\n")
	require.Contains(t, table, "| the cores were busy | 83, 0 |\n")
}
