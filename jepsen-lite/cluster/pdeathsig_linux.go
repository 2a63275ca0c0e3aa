package cluster

import (
	"cmp"
	"os/exec"
	"syscall"
)

// endWithParent has the kernel kill the process when this one is gone. A separate process group
// leaves Ctrl-C for this process to handle.
func endWithParent(cmd *exec.Cmd) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	}
	cmd.SysProcAttr.Pdeathsig = cmp.Or(cmd.SysProcAttr.Pdeathsig, syscall.SIGKILL)
}
