package proc

import (
	"bytes"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// processStat is the part of /proc/PID/stat that is used here, see proc_pid_stat(5).
type processStat struct {
	pid, parent, group, session int
	zombie                      bool
}

// runningProcesses lists all processes except zombies, which may never be reaped: PID 1 of many containers does
// not call wait.
func runningProcesses() []processStat {
	return slices.DeleteFunc(allProcesses(), func(p processStat) bool { return p.zombie })
}

func allProcesses() (list []processStat) {
	places, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, place := range places {
		b, err := os.ReadFile(place)
		if err != nil {
			continue // the process is gone
		}
		// The command name is in parentheses and may contain any byte. It is followed by the state, parent,
		// group and session.
		fields := bytes.Fields(b[bytes.LastIndexByte(b, ')')+1:])
		if len(fields) < 4 {
			continue
		}
		number := func(b []byte) int { n, _ := strconv.Atoi(string(b)); return n }
		list = append(list, processStat{
			pid:    number([]byte(filepath.Base(filepath.Dir(place)))),
			parent: number(fields[1]), group: number(fields[2]), session: number(fields[3]),
			zombie: fields[0][0] == 'Z' || fields[0][0] == 'X',
		})
	}
	return list
}

// groupRuns reports whether any process of the group runs.
func groupRuns(id int) bool {
	if syscall.Kill(-id, 0) == syscall.ESRCH {
		return false
	}
	for _, p := range runningProcesses() {
		if p.group == id {
			return true
		}
	}
	return false
}

// groupRoots returns the group's running processes whose parent is not one of them.
func groupRoots(id int) (pids []int) {
	parents := map[int]int{}
	for _, p := range runningProcesses() {
		if p.group == id {
			parents[p.pid] = p.parent
		}
	}
	for pid, parent := range parents {
		if _, inGroup := parents[parent]; !inGroup {
			pids = append(pids, pid)
		}
	}
	return pids
}

// StartReaper reaps orphans until stop is called, if this process is PID 1 and so inherits them. It leaves the started
// command to Cmd.Wait.
func (c *GroupCommand) StartReaper() (stop func()) {
	if os.Getpid() != 1 {
		return func() {}
	}
	exited, done := make(chan os.Signal, 1), make(chan struct{})
	signal.Notify(exited, syscall.SIGCHLD)
	go func() {
		defer close(done)
		for open := true; open; _, open = <-exited {
			for _, p := range allProcesses() {
				if p.zombie && p.parent == 1 && p.pid != c.Cmd.Process.Pid {
					_, _ = syscall.Wait4(p.pid, nil, syscall.WNOHANG, nil)
				}
			}
		}
	}()
	return func() {
		signal.Stop(exited)
		close(exited)
		<-done
	}
}

// AdoptOrphans makes this process the parent of orphans among its descendants, so that EndOrphans
// can find them.
func AdoptOrphans() { _ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) }

// ReapOrphans reaps the children that have exited, including adopted ones. It must not be called while another
// goroutine waits for a child.
func ReapOrphans() {
	for {
		if pid, err := syscall.Wait4(-1, nil, syscall.WNOHANG, nil); err != nil || pid <= 0 {
			return
		}
	}
}

// EndOrphans terminates all descendants of this process that are still in its session.
func EndOrphans(grace time.Duration) {
	own, err := unix.Getsid(0)
	if err != nil {
		return
	}
	descendants := func() (pids []int) {
		children := map[int][]processStat{}
		for _, p := range runningProcesses() {
			children[p.parent] = append(children[p.parent], p)
		}
		for next := children[os.Getpid()]; len(next) > 0; next = next[1:] {
			if next[0].session == own {
				pids = append(pids, next[0].pid)
			}
			next = append(next, children[next[0].pid]...)
		}
		return pids
	}
	endAll(func(s syscall.Signal) {
		for _, pid := range descendants() {
			_ = syscall.Kill(pid, s)
		}
	}, func() bool { return len(descendants()) > 0 }, grace)
}
