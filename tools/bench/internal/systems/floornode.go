package systems

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"

	"golang.org/x/sys/unix"

	"trivet/bench/internal/bareraft"
	"trivet/bench/internal/floor"
)

// floorNodeEnv has a floorNode, in the environment of the process that is to be one.
const floorNodeEnv = "TRIVET_BENCH_FLOOR_NODE"

// floorNode is one of the processes. Once it listens, it creates File.ready.
type floorNode struct {
	File, Address string
	Leads, Raft   bool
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
// 20 µs, as Trivet's members do (docs/design/optimizations.md).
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
	if n.Raft {
		return n.runRaft()
	}
	return n.run()
}

func (n floorNode) run() error {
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
	return n.listen(func(conn net.Conn) error {
		peer, err := detached(conn, nil)
		if err != nil {
			return err
		}
		return errors.Join(serve(peer), peer.Close())
	})
}

func (n floorNode) runRaft() error {
	// Members that share two cores mostly use one processor, and let more garbage gather than the runtime would.
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(200)
	file, err := floor.CreateAsync(n.File)
	if err != nil {
		return err
	}
	serve := func(leader io.ReadWriter) error { return bareraft.Follow(leader, file) }
	if n.Leads {
		followers := make([]io.ReadWriter, len(n.Followers))
		for i, address := range n.Followers {
			if followers[i], err = net.Dial("tcp", address); err != nil {
				return err
			}
		}
		leader, err := bareraft.NewLeader(file, followers...) // it ends with the process, as its file does
		if err != nil {
			return err
		}
		serve = leader.Serve
	}
	return n.listen(func(conn net.Conn) error { return errors.Join(serve(conn), conn.Close()) })
}

// listen gives one connection after the other to serve, which closes it, until that fails.
func (n floorNode) listen(serve func(net.Conn) error) error {
	listener, err := net.Listen("tcp", n.Address)
	if err != nil {
		return err
	}
	defer listener.Close()
	if err := os.WriteFile(n.File+".ready", nil, 0o600); err != nil {
		return err
	}
	for {
		conn, err := listener.Accept()
		if err == nil {
			err = serve(conn)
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
