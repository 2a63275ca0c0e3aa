package main

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"trivet/cmd/trivet/internal/hosttune"
	"trivet/cmd/trivet/internal/proc"
	"trivet/internal/testing/testports"
	"trivet/jepsen-lite/cluster"
)

// slackHelper is the variable that makes the test binary start like a member. It then prints its parent-death
// signal and the timer slack of each thread that it may inspect.
const slackHelper = "TRIVET_TEST_SLACK"

func init() {
	if os.Getenv(slackHelper) == "" {
		return
	}
	if os.Getenv(slackHelper) == "set before" {
		os.Setenv(slackHelper, "as set")
		hosttune.SetSlack(70_000)
		path, _ := os.Executable()
		cmd := exec.Command(path)
		cmd.Stdout = os.Stdout
		if err := cmd.Run(); err != nil {
			fmt.Println(err)
		}
		os.Exit(0)
	}
	if os.Getenv(slackHelper) == "by another thread" {
		done := make(chan struct{})
		go func() { // not the main thread, which is running init
			hosttune.CalmMonitor()
			close(done)
		}()
		<-done
	} else {
		hosttune.CalmMonitor()
	}
	var s int32 // a C int
	// Not unix.Prctl: the stack could move while that holds the address as a number.
	if _, _, err := syscall.RawSyscall(unix.SYS_PRCTL, unix.PR_GET_PDEATHSIG, uintptr(unsafe.Pointer(&s)), 0); err != 0 {
		fmt.Println(err)
	}
	fmt.Println("pid", os.Getpid(), "own", hosttune.Slack(), "marker", os.Getenv(hosttune.SlackIsSet)+".", "parent", s)
	threads, _ := os.ReadDir("/proc/self/task")
	for _, t := range threads {
		if b, err := os.ReadFile("/proc/" + t.Name() + "/timerslack_ns"); err == nil {
			fmt.Println("thread", t.Name(), strings.TrimSpace(string(b)))
		}
	}
	os.Exit(0)
}

func slackOf(t *testing.T, how string) (pid int, lines []string) {
	t.Helper()
	path, err := os.Executable()
	require.NoError(t, err)
	out := new(strings.Builder)
	cmd := &exec.Cmd{
		Path: path, Args: []string{path, "an", "argument"}, Stdout: out, SysProcAttr: proc.ChildAttr(),
		Env: append(os.Environ(), slackHelper+"="+how),
	}
	require.NoError(t, cluster.Launch(cmd))
	require.NoError(t, cmd.Wait())
	return cmd.Process.Pid, strings.Split(strings.TrimSpace(out.String()), "\n")
}

// The monitor thread gets the high slack and the main thread keeps the default. The re-exec preserves the PID
// and the parent-death signal, and leaves no marker in the environment.
func TestCalmMonitorRaisesTheTimerSlackOfSysmon(t *testing.T) {
	if hosttune.Slack() != hosttune.UsualSlack {
		t.Skip("somebody has set the slack")
	}
	pid, lines := slackOf(t, "now")
	require.Equal(t, fmt.Sprintf("pid %d own %d marker . parent %d", pid, hosttune.UsualSlack, syscall.SIGKILL), lines[0])
	if len(lines) < 3 {
		t.Skip("the slack of other threads is a secret here")
	}
	// The monitor is the first thread that the runtime creates.
	require.Equal(t, strconv.Itoa(hosttune.MonitorSlack), strings.Fields(lines[2])[2], lines)
}

// Called on another thread, CalmMonitor must not lose the parent-death signal, which belongs to the main
// thread.
func TestCalmMonitorOffTheMainThreadKeepsPdeathsig(t *testing.T) {
	if hosttune.Slack() != hosttune.UsualSlack {
		t.Skip("somebody has set the slack")
	}
	_, lines := slackOf(t, "by another thread")
	require.Contains(t, lines[0], fmt.Sprintf("parent %d", syscall.SIGKILL))
}

// Children die with their starter on any thread. With this many starters, one usually begins on the main
// thread, which never terminates.
func TestClosingAChildStarterKillsItsChildProcesses(t *testing.T) {
	starters := make([]*proc.ChildStarter, 32)
	children := make([]*exec.Cmd, len(starters))
	for i := range starters {
		starters[i] = proc.NewChildStarter()
		children[i] = exec.Command("sleep", "1000")
		children[i].SysProcAttr = proc.ChildAttr()
	}
	for i, s := range starters {
		require.NoError(t, s.Start(children[i]))
	}
	for _, s := range starters {
		s.Close()
	}
	for _, c := range children {
		late := time.AfterFunc(deadline, func() { _ = c.Process.Signal(syscall.SIGTERM) })
		require.EqualError(t, c.Wait(), "signal: killed")
		late.Stop()
	}
}

// A real member has the monitor's slack, and still dies with the thread that started it.
func TestMemberRaisesTheSysmonTimerSlackAndDiesWithItsParent(t *testing.T) {
	if hosttune.Slack() != hosttune.UsualSlack {
		t.Skip("somebody has set the slack")
	}
	program, err := exec.LookPath("trivet")
	require.NoError(t, err)
	port := testports.Block(t)
	api, peer := fmt.Sprint("127.0.0.1:", port), fmt.Sprint("127.0.0.1:", port+1)
	cmd := &exec.Cmd{
		Path: program, SysProcAttr: proc.ChildAttr(), Env: os.Environ(),
		Args: []string{"trivet", "serve", "--id", "n1", "--data", t.TempDir(), "--api", api, "--peer", peer, "--initial-cluster", "n1=" + peer},
	}
	s := proc.NewChildStarter()
	require.NoError(t, s.Start(cmd))
	defer cmd.Process.Kill()
	require.NoError(t, poll(func() bool {
		c, err := net.Dial("tcp", api)
		if err != nil {
			return false
		}
		return c.Close() == nil
	}))
	var slacks []string
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/timerslack_ns", cmd.Process.Pid))
	require.NoError(t, err)
	for _, name := range threads {
		if b, err := os.ReadFile(name); err == nil { // reading may not be permitted
			slacks = append(slacks, strings.TrimSpace(string(b)))
		}
	}
	if len(slacks) > 0 {
		require.Contains(t, slacks, strconv.Itoa(hosttune.MonitorSlack))
	}
	s.Close()
	require.EqualError(t, cmd.Wait(), "signal: killed")
}

// A slack that was set explicitly is kept.
func TestCalmMonitorKeepsAnExplicitlySetTimerSlack(t *testing.T) {
	_, lines := slackOf(t, "set before")
	require.True(t, slices.ContainsFunc(lines, func(l string) bool { return strings.Contains(l, "own 70000") }), lines)
}

func TestIsNodeIsTrueOnlyForTheServeCommand(t *testing.T) {
	require.True(t, isNode([]string{"trivet", "serve", "--dir", "d"}))
	for _, args := range [][]string{nil, {"trivet"}, {"trivet", "dev"}, {"trivet", "put", "serve", "1"}} {
		require.False(t, isNode(args), args)
	}
}

func TestCalmMonitorCanBeDisabled(t *testing.T) {
	t.Setenv(hosttune.SlackSwitch, "off")
	_, lines := slackOf(t, "now")
	if len(lines) < 3 {
		t.Skip("reading the slack of other threads requires CAP_SYS_NICE")
	}
	for _, thread := range lines[1:] {
		require.Equal(t, strconv.Itoa(hosttune.Slack()), strings.Fields(thread)[2], lines)
	}
}
