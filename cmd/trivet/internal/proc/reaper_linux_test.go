package proc

import (
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestPID1ReapsOrphansButNotItsCommand(t *testing.T) {
	if os.Getpid() != 1 {
		unshare := []string{"--pid", "--fork", "--kill-child", "--mount-proc"}
		if exec.Command("unshare", append(unshare, "true")...).Run() != nil {
			t.Skip("cannot create a PID namespace")
		}
		output, err := exec.Command("unshare", append(unshare, os.Args[0], "-test.run=^"+t.Name()+"$")...).CombinedOutput()
		require.NoError(t, err, "%s", output)
		return
	}
	c := GroupCommand{Cmd: exec.Command("sh", "-c", "for i in 1 2 3 4 5 6 7 8; do (true &); done; exit 7")}
	c.Cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	require.NoError(t, c.Cmd.Start())
	defer c.StartReaper()()
	require.Eventually(t, func() bool {
		return !groupRuns(c.Cmd.Process.Pid) && len(allProcesses()) <= 2
	}, 30*time.Second, time.Millisecond)
	status, err := c.Status(c.Cmd.Wait())
	require.NoError(t, err)
	require.Equal(t, 7, status)
}
