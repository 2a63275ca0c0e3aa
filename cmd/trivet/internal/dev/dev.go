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
	"trivet/cmd/trivet/internal/proc"
	"trivet/cmd/trivet/internal/serve"
)

const (
	defaultDevNodes    = 3
	defaultDevAPIPort  = 7071
	defaultDevPeerPort = 7171
	defaultDevEtcdPort = 2379
	// maxDevNodes prevents a typing error from starting hundreds of processes. No cluster needs
	// more voters.
	maxDevNodes = 9

	// devReadyTime is how long the nodes may take until all of them can serve.
	devReadyTime = time.Minute
	// devStopTime is how long the nodes may take to stop gracefully. It is longer than the time
	// that serve allows itself.
	devStopTime = 2*serve.StopTime + 5*time.Second
)

// devFlags holds the flags of dev.
type devFlags struct {
	nodes, apiPort, peerPort int
	etcdPort                 int
	dir                      string
	fresh, restart           bool
}

func New() *cobra.Command {
	f := &devFlags{}
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a local cluster",
		Long: `Run a cluster on this machine: nodes n1, n2, … as processes of their own on
127.0.0.1, with their data in DIR/n1, … and their logs in DIR/n1.log, ….

Programs made for etcd, such as etcdctl, are served on ports of their own, unless
another process has these.

It prints a line a node once all can serve, and from then on a line whenever the
leader changes or a node goes or comes back. To see what a failure does, kill a
node by its process id: it is not started again unless --restart is given.

Ctrl-C stops all of them gracefully, a second one kills them. Started again, dev
goes on with the data it finds, without nodes that were removed from the cluster;
--fresh begins anew.

What serve can be told by environment variables (TRIVET_QUOTA, TRIVET_LOG_LEVEL
and so on) reaches all nodes. Of TRIVET_PPROF n1 has the port, n2 the next, and
so on.`,
		Example: `  trivet dev
  trivet dev --nodes 5 --dir /tmp/five
  trivet dev --fresh`,
		Args: cli.Takes(0, 0),
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.IntVar(&f.nodes, "nodes", defaultDevNodes, "number of nodes")
	flags.StringVar(&f.dir, "dir", "./trivet-data", "folder of data and logs; made where it is missing")
	flags.IntVar(&f.apiPort, "api-port", defaultDevAPIPort, "port of n1's HTTP API; n2 has the next, and so on")
	flags.IntVar(&f.peerPort, "peer-port", defaultDevPeerPort, "port of n1 for other nodes; n2 has the next, and so on")
	flags.IntVar(&f.etcdPort, "etcd-port", defaultDevEtcdPort, "port of n1 for programs made for etcd; n2 has the next, and so on; 0 for none")
	flags.BoolVar(&f.fresh, "fresh", false, "delete the cluster that is in the folder and begin anew")
	flags.BoolVar(&f.restart, "restart", false, "start a node again that has died")
	_ = cmd.MarkFlagDirname("dir")
	cmd.RunE = cli.Action(cli.ExitNo, func(cmd *cobra.Command, _ []string) error {
		wants := devOptions{fresh: f.fresh}
		// Without the flag, the folder decides.
		if flags.Changed("nodes") {
			wants.nodes = f.nodes
		}
		if flags.Changed("peer-port") {
			wants.peerPort = f.peerPort
		}
		return f.dev(cmd.Context(), cmd.OutOrStdout(), wants)
	})
	return cmd
}

// devCluster is a running local cluster. Only the goroutine of dev uses it; events reach that
// goroutine through channels.
type devCluster struct {
	out     io.Writer
	program string // the path of the executable
	called  string // the name by which the user called it
	dir     *devDir
	nodes   []*devNode
	restart bool
	starter *proc.ChildStarter

	signals  chan os.Signal
	exits    chan devExit
	seen     chan observation
	restarts chan *devNode

	leader     string    // as last reported
	leaderless time.Time // when the cluster lost its leader; zero while it has one
}

// dev runs the cluster until a signal arrives or the context ends.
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
		return fmt.Errorf("--nodes: %d is not from 1 to %d", f.nodes, maxDevNodes)
	case f.dir == "":
		return errors.New("--dir is empty")
	}
	for name, port := range map[string]int{"api-port": f.apiPort, "peer-port": f.peerPort, "etcd-port": f.etcdPort} {
		if port < 0 || port == 0 && name != "etcd-port" || port > 1<<16-maxDevNodes {
			return fmt.Errorf("--%s: %d is not from 1 to %d", name, port, 1<<16-maxDevNodes)
		}
	}
	return nil
}

// plan assigns ports to the nodes, and checks that they are free. That of etcd's API may be in use, by a real etcd for example: then
// the node serves none.
func (c *devCluster) plan(apiPort, etcdPort int) error {
	state := c.dir.state
	if distance := apiPort - state.PeerPort; distance > -state.Nodes && distance < state.Nodes {
		return fmt.Errorf("--api-port: %d nodes from %d on would meet the peer ports from %d on", state.Nodes, apiPort, state.PeerPort)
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
				return fmt.Errorf("%s, the %s of %s, is in use by another process; %s chooses others", port.address, port.what, n.id, port.flag)
			case err != nil:
				return fmt.Errorf("the %s of %s: %w", port.what, n.id, err)
			}
			ln.Close()
		}
		n.pprof = serve.NthPprof(os.Getenv(cli.EnvName("pprof")), i)
		if etcdPort != 0 {
			address := net.JoinHostPort("127.0.0.1", strconv.Itoa(etcdPort+i))
			if ln, err := net.Listen("tcp", address); err != nil {
				fmt.Fprintf(c.out, "%s does not serve etcd's API: %s is in use by another process; --etcd-port chooses others\n", n.id, address)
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

// serveArgs returns the arguments that start the node once its data folder exists.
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

// begin starts the nodes, waits until all of them can serve, and prints that. It goes on without one that was removed from the cluster.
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
			return fmt.Errorf("all nodes of folder %s were removed from the cluster; --fresh deletes them and begins anew, --dir begins in another folder", c.dir.path)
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
			fmt.Fprintln(c.out, err) // as when it has begun to join again, and was not let in
		case <-deadline.C:
			return fmt.Errorf("%s cannot serve after %v: %s (its log is %s)", waiting.id, devReadyTime, waiting.seen.reason, waiting.log)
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

// running returns the nodes whose processes dev has started, and that have not ended.
func (c *devCluster) running() []*devNode {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *devNode) bool { return n.process == nil })
}

// urlsOf returns the URLs of nodes, separated by commas.
func urlsOf(nodes []*devNode) string {
	var urls []string
	for _, n := range nodes {
		urls = append(urls, n.url)
	}
	return strings.Join(urls, ",")
}

// printNodes prints the nodes, and commands to try.
func (c *devCluster) printNodes() {
	c.leader = c.leaderID()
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
	if os.Getenv(cli.EnvName("certs")) != "" { // it is of another cluster, which the command would ask
		status = cli.EnvName("certs") + "= " + status
	}
	fmt.Fprintf(c.out, `
Try:
  curl -X PUT --data-binary hello %s/v1/kv/greeting
  curl %s/v1/kv/greeting
  %s

%sCtrl-C stops the nodes; their data stay in %s.

`, first.url, last.url, status, c.etcdAddresses(), c.dir.path)
}

// etcdAddresses says where programs made for etcd are served.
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
	return "Programs made for etcd find it at " + strings.Join(addresses, ",") + ".\n"
}

// stop stops all nodes gracefully. It kills them after a second signal or after devStopTime.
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
		killed = fmt.Errorf("the nodes were killed: %s", why)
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
			kill("a second signal came")
		case <-deadline.C:
			kill(fmt.Sprintf("they did not stop within %v", devStopTime))
		}
	}
	if killed == nil {
		fmt.Fprintln(c.out, "stopped")
	}
	return killed
}
