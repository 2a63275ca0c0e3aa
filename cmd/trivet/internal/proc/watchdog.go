package proc

import (
	"os/exec"
	"strconv"
	"syscall"
)

// StartWatchdog arranges that the started command's whole group is killed if this process dies. The
// kernel's parent-death signal reaches only the command, not a service that it has started as a wrapper.
// Call stop once the group has ended.
//
// The watchdog is a shell that waits for the end of a pipe. Without /bin/sh there is none.
func (c *GroupCommand) StartWatchdog() (stop func()) {
	const script = `trap '' HUP INT QUIT TERM; read -r line; kill -s KILL -- "-$1"`
	watchdog := exec.Command("/bin/sh", "-c", script, "trivet-watchdog", strconv.Itoa(c.Cmd.Process.Pid))
	watchdog.Env = []string{}
	watchdog.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // it survives a signal to this process's group
	// The pipe stays open until Wait, or until this process dies.
	if _, err := watchdog.StdinPipe(); err != nil || watchdog.Start() != nil {
		return func() {}
	}
	return func() {
		_ = watchdog.Process.Kill()
		_ = watchdog.Wait()
	}
}
