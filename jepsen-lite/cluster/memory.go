package cluster

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// cgroup is a memory cgroup, and its file that counts OOM kills.
type cgroup struct{ dir, events string }

// LimitMemory puts later runs in a cgroup with this limit and no swap. It needs root on Linux, and may be
// called once. Cluster.Close removes the cgroup.
func (m *Member) LimitMemory(bytes int) error {
	parent, limit, swap, events := "/sys/fs/cgroup", "memory.max", "memory.swap.max", "memory.events"
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return err
	}
	if v1 := regexp.MustCompile(`:memory:(.*)`).FindSubmatch(own); v1 != nil {
		parent, limit, swap, events = "/sys/fs/cgroup/memory"+string(v1[1]), "memory.limit_in_bytes", "memory.swappiness", "memory.oom_control"
	}
	dir, err := os.MkdirTemp(parent, "trivet-"+m.ID+"-")
	if err != nil {
		return err
	}
	m.cgroup = cgroup{dir, filepath.Join(dir, events)}
	_ = os.WriteFile(filepath.Join(dir, swap), []byte("0"), 0) // missing without swap accounting
	return os.WriteFile(filepath.Join(dir, limit), []byte(strconv.Itoa(bytes)), 0)
}

// OOMKills returns how often the kernel has killed the member for exceeding LimitMemory.
func (m *Member) OOMKills() (kills int, err error) {
	events, err := os.ReadFile(m.cgroup.events)
	if err == nil {
		_, count, _ := strings.Cut(string(events), "\noom_kill ")
		_, err = fmt.Sscan(count, &kills)
	}
	return kills, err
}

// confine makes cmd enter the cgroup before its program starts and reads the limit.
func (g cgroup) confine(cmd *exec.Cmd) {
	if g.dir != "" {
		cmd.Args = append([]string{"sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, g.dir, cmd.Path}, cmd.Args[1:]...)
		cmd.Path = "/bin/sh"
	}
}

func (g cgroup) remove() { _ = os.Remove(g.dir) } // there may be none
