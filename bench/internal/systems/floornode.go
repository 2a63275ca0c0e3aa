package systems

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"os"
	"os/exec"
	"runtime"

	"golang.org/x/sys/unix"

	"trivet/bench/internal/floor"
)

// floorNodeEnv has a floorNode, in the environment of the process that is to be one.
const floorNodeEnv = "TRIVET_BENCH_FLOOR_NODE"

// floorNode is one of the processes. Once it listens, it creates File.ready.
type floorNode struct {
	File, Address string
	Leads         bool
	Followers     []string // a leader's, by their addresses
}

// start starts the node by this program, and returns when it listens.
func (n floorNode) start(ctx context.Context, program string) (*process, error) {
	text, err := json.Marshal(n)
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(program)
	cmd.Env = append(os.Environ(), floorNodeEnv+"="+string(text))
	p, err := startCalm(cmd, n.File+".log")
	if err != nil {
		return nil, err
	}
	if err := p.await(ctx, func(context.Context) error { _, err := os.Stat(n.File + ".ready"); return err }); err != nil {
		return nil, errors.Join(err, p.kill())
	}
	return p, nil
}

// calmSlack is the timer slack of the floor's processes, in nanoseconds. It keeps the monitor thread of Go's runtime from waking every
// 20 µs, as Trivet's members do (docs/design/performance-decisions.md, "A slower monitor thread").
const calmSlack = 4_000_000

// startCalm is startProcess with calmSlack, which a process gets from the thread that starts it.
func startCalm(cmd *exec.Cmd, log string) (*process, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_TIMERSLACK, calmSlack, 0, 0, 0); err != nil {
		return nil, os.NewSyscallError("prctl", err)
	}
	defer unix.Prctl(unix.PR_SET_TIMERSLACK, 0, 0, 0, 0) // 0 is the thread's default
	return startProcess(cmd, log)
}

func runFloorNode(text string) error {
	var n floorNode
	if err := json.Unmarshal([]byte(text), &n); err != nil {
		return err
	}
	file, err := floor.Create(n.File)
	if err != nil {
		return err
	}
	defer file.Close()
	serve := func(leader floor.Socket) error { return floor.Follow(leader, file) }
	if n.Leads {
		followers := make([]floor.Socket, len(n.Followers))
		for i, address := range n.Followers {
			if followers[i], err = detached(net.Dial("tcp", address)); err != nil {
				return err
			}
		}
		serve = floor.NewLeader(file, followers...).Serve
	}
	listener, err := net.Listen("tcp", n.Address)
	if err != nil {
		return err
	}
	defer listener.Close()
	if err := os.WriteFile(n.File+".ready", nil, 0o600); err != nil {
		return err
	}
	for {
		peer, err := detached(listener.Accept())
		if err == nil {
			err = errors.Join(serve(peer), peer.Close())
		}
		if err != nil {
			return err
		}
	}
}

// detached is floor.Detach for what Dial and Accept return.
func detached(conn net.Conn, err error) (floor.Socket, error) {
	if err != nil {
		return 0, err
	}
	return floor.Detach(conn.(*net.TCPConn))
}
