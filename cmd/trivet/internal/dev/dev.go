package dev

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/logqueue"
	"trivet/cmd/trivet/internal/proc"
	"trivet/cmd/trivet/internal/serve"
)

const (
	defaultDevNodes    = 3
	defaultDevAPIPort  = 7071
	defaultDevPeerPort = 7171
	defaultDevEtcdPort = 2379
	// maxDevNodes keeps a typo from starting hundreds of processes.
	maxDevNodes = 9

	// devReadyTime is the time limit for all members to become ready.
	devReadyTime = time.Minute
	// devStopTime is how long the members may take to stop gracefully. It is longer than the time that serve
	// allows itself without --shutdown-delay.
	devStopTime = 2*serve.StopTime + 5*time.Second
)

// devFlags holds the flags of dev.
type devFlags struct {
	nodes, apiPort, peerPort int
	etcdPort                 int
	dir                      string
	fresh, restart           bool
}

// New returns the dev command.
func New() *cobra.Command {
	f := &devFlags{}
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a local cluster",
		Long: `Run a local cluster. Members n1, n2, … are separate processes on 127.0.0.1, with
data in DIR/n1, … and logs in DIR/n1.log, …. They also serve the etcd API if its
ports are free.

The command lists the members once they are ready, then reports leader changes
and failures. To simulate a failure, kill a member's process. It is restarted
only with --restart.

Ctrl-C stops the members gracefully; a second Ctrl-C kills them. The next run
reuses their data and skips removed members. --fresh starts a new cluster.

Environment variables for trivet serve, such as TRIVET_QUOTA and
TRIVET_LOG_LEVEL, apply to all members. With TRIVET_PPROF, they use consecutive
ports.`,
		Example: `  trivet dev
  trivet dev --nodes 5 --dir /tmp/five
  trivet dev --fresh`,
		Args: cli.Takes(0, 0),
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.IntVar(&f.nodes, "nodes", defaultDevNodes, "number of members")
	flags.StringVar(&f.dir, "dir", "./trivet-data", "directory for data and logs; created if missing")
	flags.IntVar(&f.apiPort, "api-port", defaultDevAPIPort, "first HTTP API port; members use consecutive ports")
	flags.IntVar(&f.peerPort, "peer-port", defaultDevPeerPort, "first peer port; members use consecutive ports")
	flags.IntVar(&f.etcdPort, "etcd-port", defaultDevEtcdPort, "first etcd API port; members use consecutive ports; 0 disables the API")
	flags.BoolVar(&f.fresh, "fresh", false, "delete the existing cluster and start a new one")
	flags.BoolVar(&f.restart, "restart", false, "restart members that exit")
	_ = cmd.MarkFlagDirname("dir")
	cmd.RunE = cli.Action(cli.ExitNo, func(cmd *cobra.Command, _ []string) error {
		wants := devOptions{fresh: f.fresh}
		// By default, an existing cluster keeps its settings.
		if flags.Changed("nodes") {
			wants.nodes = f.nodes
		}
		if flags.Changed("peer-port") {
			wants.peerPort = f.peerPort
		}
		out := logqueue.New(cmd.OutOrStdout())
		defer out.Flush("")
		return f.dev(cmd.Context(), out, wants)
	})
	return cmd
}

// devCluster is a running local cluster. It is owned by the goroutine that runs dev, which receives events
// through the channels.
type devCluster struct {
	out     io.Writer
	program string // the path of the executable
	called  string // os.Args[0], for commands that the user is told to run
	dir     *devDir
	nodes   []*devNode
	restart bool
	starter *proc.ChildStarter

	signals  chan os.Signal
	exits    chan devExit
	seen     chan observation
	restarts chan *devNode

	leader     string    // ID of the last reported leader; empty once its loss is reported
	term       uint64    // the term of the last reported leader
	leaderless time.Time // when the cluster lost its leader; zero while it has one
}

// dev runs the cluster until a signal arrives, ctx is done or an error occurs, such as the exit of the last
// member.
func (f *devFlags) dev(ctx context.Context, out io.Writer, wants devOptions) error {
	if err := f.check(); err != nil {
		return err
	}
	program, err := os.Executable()
	if err != nil {
		return err
	}
	dir, err := openDevDir(f.dir, wants)
	if err != nil {
		return err
	}
	defer dir.close()
	c := &devCluster{
		out: out, program: program, called: os.Args[0], dir: dir, restart: f.restart,
		signals:  make(chan os.Signal, 2),
		seen:     make(chan observation),
		exits:    make(chan devExit),
		restarts: make(chan *devNode),
	}
	if err := c.plan(f.apiPort, f.etcdPort); err != nil {
		return err
	}
	if err := dir.create(); err != nil {
		return err
	}

	signal.Notify(c.signals, proc.WithHangup(syscall.SIGINT, syscall.SIGTERM)...)
	defer signal.Stop(c.signals)
	watching, stopWatching := context.WithCancel(ctx)
	defer stopWatching()
	c.starter = proc.NewChildStarter()
	defer c.starter.Close()

	err = c.begin(ctx, watching)
	if err == nil {
		err = c.watch(ctx, watching)
	}
	stopWatching()
	if serr := c.stop(); serr != nil {
		return serr
	}
	if errors.Is(err, errInterrupted) {
		return nil
	}
	return err
}

// errInterrupted means that the user stopped the cluster.
var errInterrupted = errors.New("interrupted")

func (f *devFlags) check() error {
	switch {
	case f.nodes < 1 || f.nodes > maxDevNodes:
		return fmt.Errorf("--nodes: %d is not between 1 and %d", f.nodes, maxDevNodes)
	case f.dir == "":
		return errors.New("--dir is empty")
	}
	for name, port := range map[string]int{"api-port": f.apiPort, "peer-port": f.peerPort, "etcd-port": f.etcdPort} {
		if port < 0 || port == 0 && name != "etcd-port" || port > 1<<16-maxDevNodes {
			return fmt.Errorf("--%s: %d is not between 1 and %d", name, port, 1<<16-maxDevNodes)
		}
	}
	return nil
}

// plan assigns ports and checks that they are free. A member whose etcd port is taken runs without
// that API.
func (c *devCluster) plan(apiPort, etcdPort int) error {
	state := c.dir.state
	if distance := apiPort - state.PeerPort; distance > -state.Nodes && distance < state.Nodes {
		return fmt.Errorf("--api-port: %d ports starting at %d overlap the peer ports starting at %d", state.Nodes, apiPort, state.PeerPort)
	}
	var members []string
	for i := range state.Nodes {
		n := &devNode{
			id:   devID(i),
			api:  net.JoinHostPort("127.0.0.1", strconv.Itoa(apiPort+i)),
			peer: net.JoinHostPort("127.0.0.1", strconv.Itoa(state.PeerPort+i)),
		}
		n.url, n.data, n.log = "http://"+n.api, c.dir.data(n.id), c.dir.log(n.id)
		n.seen.node = n
		members = append(members, n.id+"="+n.peer)
		c.nodes = append(c.nodes, n)
		for _, port := range []struct{ what, address, flag string }{{"API", n.api, "--api-port"}, {"peer port", n.peer, "--peer-port"}} {
			ln, err := net.Listen("tcp", port.address)
			switch {
			case errors.Is(err, syscall.EADDRINUSE):
				return fmt.Errorf("%s, the %s of %s, is in use by another process; change it with %s", port.address, port.what, n.id, port.flag)
			case err != nil:
				return fmt.Errorf("the %s of %s: %w", port.what, n.id, err)
			}
			ln.Close()
		}
		n.pprof = serve.NthPprof(os.Getenv(cli.EnvName("pprof")), i)
		if etcdPort != 0 {
			address := net.JoinHostPort("127.0.0.1", strconv.Itoa(etcdPort+i))
			if ln, err := net.Listen("tcp", address); err != nil {
				fmt.Fprintf(c.out, "%s does not serve etcd's API: %s is in use by another process; change it with --etcd-port\n", n.id, address)
			} else {
				ln.Close()
				n.etcd = address
			}
		}
	}
	for _, n := range c.nodes {
		n.command = append(append([]string{"trivet"}, n.serveArgs()...),
			"--initial-cluster", strings.Join(members, ","), "--cluster-token", state.Token)
	}
	return nil
}

// serveArgs returns the arguments that start the member once its data directory exists.
func (n *devNode) serveArgs() []string {
	args := []string{"serve", "--id", n.id, "--data", n.data, "--api", n.api, "--peer", n.peer}
	if n.etcd != "" {
		args = append(args, "--etcd", n.etcd)
	}
	if n.pprof != "" {
		args = append(args, "--pprof", n.pprof)
	}
	return args
}

// begin starts the members, waits until they are ready, and lists them. It does not start a removed member
// whose data is missing, and tolerates the exit of any other removed member.
func (c *devCluster) begin(ctx, watching context.Context) error {
	for _, n := range c.nodes {
		if c.dir.isRemoved(n.id) && c.dir.checkData(n.id) != nil {
			n.ended()
		} else if err := n.start(c.starter, c.program, c.exits); err != nil {
			return err
		}
		go observe(watching, n, c.seen)
	}
	deadline := time.NewTimer(devReadyTime)
	defer deadline.Stop()
	for {
		if len(c.running()) == 0 {
			return fmt.Errorf("all members in %s were removed from the cluster; use --fresh to delete them, or choose another --dir", c.dir.path)
		}
		var waiting *devNode
		for _, n := range c.running() {
			if !n.seen.ready {
				waiting = n
			}
		}
		if waiting == nil {
			break
		}
		select {
		case o := <-c.seen:
			if o.node.process != nil {
				o.node.seen = o
			}
		case e := <-c.exits:
			n := e.node
			n.ended()
			if n.wasRemoved() {
				continue
			}
			err := fmt.Errorf("%s did not start (%s): %s", n.id, e.how, n.lastOutput())
			if !c.dir.isRemoved(n.id) {
				return err
			}
			fmt.Fprintln(c.out, err) // for example, the removed member was not allowed to rejoin
		case <-deadline.C:
			return fmt.Errorf("%s is not ready after %v: %s (see %s)", waiting.id, devReadyTime, waiting.seen.reason, waiting.log)
		case <-c.signals:
			return errInterrupted
		case <-ctx.Done():
			return errInterrupted
		}
	}
	if err := c.dir.markBegun(); err != nil {
		return err
	}
	c.printNodes()
	for _, n := range c.nodes {
		if err := c.dir.markRemoved(n.id, n.process == nil); err != nil {
			return err
		}
		if n.process == nil {
			c.reportRemoved(n)
		}
	}
	return nil
}

// running returns the members whose processes dev has started, and that have not ended.
func (c *devCluster) running() []*devNode {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *devNode) bool { return n.process == nil })
}

// urlsOf returns the URLs of members, separated by commas.
func urlsOf(nodes []*devNode) string {
	var urls []string
	for _, n := range nodes {
		urls = append(urls, n.url)
	}
	return strings.Join(urls, ",")
}

// printNodes prints the members, and commands to try.
func (c *devCluster) printNodes() {
	c.leader, c.term = c.currentLeader()
	table := tabwriter.NewWriter(c.out, 0, 0, 2, ' ', 0)
	nodes := c.running()
	for _, n := range nodes {
		fmt.Fprintf(table, "%s\t%s\tpid %d\t%s\n", n.id, n.url, n.process.Pid, n.seen.status.Role)
	}
	table.Flush()
	first, last := nodes[0], nodes[len(nodes)-1]
	endpoints := ""
	if first.url != connect.DefaultEndpoints[0] || len(nodes) < max(len(connect.DefaultEndpoints), len(c.nodes)) {
		endpoints = " --endpoints " + urlsOf(nodes)
	}
	status := shellLine([]string{c.called}) + " status" + endpoints
	if os.Getenv(cli.EnvName("certs")) != "" { // TRIVET_CERTS names another cluster, which status would query instead
		status = cli.EnvName("certs") + "= " + status
	}
	fmt.Fprintf(c.out, `
Try:
  curl -X PUT --data-binary hello %s/v1/kv/greeting
  curl %s/v1/kv/greeting
  %s

%sCtrl-C stops the members; their data stays in %s.

`, first.url, last.url, status, c.etcdAddresses(), c.dir.path)
}

// etcdAddresses returns the line that lists the etcd API's addresses, or "" if there are none.
func (c *devCluster) etcdAddresses() string {
	var addresses []string
	for _, n := range c.running() {
		if n.etcd != "" {
			addresses = append(addresses, n.etcd)
		}
	}
	if len(addresses) == 0 {
		return ""
	}
	return "The etcd API is at " + strings.Join(addresses, ",") + ".\n"
}

// stop stops all members gracefully. It kills them after a second signal or after devStopTime.
func (c *devCluster) stop() error {
	running := 0
	for _, n := range c.nodes {
		if n.process != nil {
			running++
			n.signal(syscall.SIGTERM)
		}
	}
	if running == 0 {
		return nil
	}
	fmt.Fprintln(c.out, "stopping …")
	var killed error
	deadline := time.NewTimer(devStopTime)
	defer deadline.Stop()
	kill := func(why string) {
		killed = fmt.Errorf("the members were killed: %s", why)
		for _, n := range c.nodes {
			n.signal(syscall.SIGKILL)
		}
	}
	for running > 0 {
		select {
		case e := <-c.exits:
			e.node.process = nil
			running--
			if killed == nil && e.how != "exit status 0" {
				fmt.Fprintf(c.out, "%s  did not stop gracefully (%s): %s\n", e.node.id, e.how, e.node.lastOutput())
			}
		case <-c.signals:
			kill("received a second signal")
		case <-deadline.C:
			kill(fmt.Sprintf("they did not stop within %v", devStopTime))
		}
	}
	if killed == nil {
		fmt.Fprintln(c.out, "stopped")
	}
	return killed
}
