package proc

import (
	"os/exec"
	"strconv"
	"syscall"
)

// StartWatchdog makes sure that the started command's whole process group is killed if this process dies. The
// kernel's parent-death signal reaches only the command, and not the service that a wrapper script has started.
// Call stop once the group has exited.
//
// The watchdog is a shell that kills the group when a pipe from this process closes. Without /bin/sh, there is
// no watchdog.
func (c *GroupCommand) StartWatchdog() (stop func()) {
	const script = `trap '' HUP INT QUIT TERM; read -r line; kill -s KILL -- "-$1"`
	watchdog := exec.Command("/bin/sh", "-c", script, "trivet-watchdog", strconv.Itoa(c.Cmd.Process.Pid))
	watchdog.Env = []string{}
	watchdog.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // its own process group lets the watchdog survive a signal to ours
	// The pipe stays open until Wait, or until this process dies.
	if _, err := watchdog.StdinPipe(); err != nil || watchdog.Start() != nil {
		return func() {}
	}
	return func() {
		_ = watchdog.Process.Kill()
		_ = watchdog.Wait()
	}
}
