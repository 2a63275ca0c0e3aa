package poolcmd

import (
	"context"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/proc"
	"trivet/store"
)

func newPoolRun() *cobra.Command {
	var r poolRun
	cmd := &cobra.Command{
		Use:   "run NAME --address HOST:PORT -- CMD…",
		Short: "Run a service instance and register it in a pool",
		Long: `Run CMD, which must serve at --address. It joins the pool once it is healthy and
is removed as soon as it exits. The exit status is CMD's. Use a supervisor such
as systemd to restart it.

SIGTERM and SIGINT drain the instance first: CMD receives the signal after its
partitions are released and load balancers have stopped routing to it. A second
signal is forwarded immediately. SIGINT reaches CMD's whole process group, as
Ctrl-C does. Other signals reach only CMD, and the processes that it leaves
behind receive SIGTERM.

CMD is healthy when --health returns 2xx. Without that flag, any response to
GET /healthz will do, except a 5xx after an earlier 2xx. A service that does not
speak HTTP only has to close the connections that its callers have closed. With
--hung 0s and no --health, CMD gets no request.

With --kill-hung, a CMD that has not responded for twice --hung is killed, and
the exit status is 1. That does not happen before CMD has first been healthy,
while it is drained, or while the cluster is unavailable.

CMD receives TRIVET_POOL and TRIVET_POOL_INSTANCE (its ID) in its environment,
and TRIVET_ENDPOINTS unless the endpoints are the default ones. If this process
is killed, so are CMD and the processes that it started, and the instance
expires after the pool's TTL.

If the pool does not exist, or another instance has the same ID or has replaced
this one, CMD is terminated and the exit status is 1.`,
		Example: `  trivet pool run carts --address 10.0.0.1:8080 --health /healthz -- ./carts
  trivet pool run carts --address 127.0.0.1:9001 -- npm start`,
		Args: cli.TakesCommand,
	}
	flags := cmd.Flags()
	flags.StringVar(&r.address, "address", "", "address at which load balancers reach CMD")
	flags.StringVar(&r.id, "id", "", "instance ID (default: its address)")
	flags.StringVar(&r.health, "health", "", "health check path, which must return 2xx")
	flags.DurationVar(&r.healthTimeout, "health-timeout", defaultHealthTimeout, "time limit for one health check")
	flags.IntVar(&r.weight, "weight", 1, "relative share of requests and partitions, 1 to 256")
	flags.StringVar(&r.zone, "zone", "", "zone label; Go transports prefer instances in their own zone")
	flags.DurationVar(&r.start, "start", time.Minute, "time limit for CMD to become healthy")
	flags.DurationVar(&r.hung, "hung", 10*time.Second, "remove CMD from the pool after it is unhealthy for this long; 0s disables this")
	flags.BoolVar(&r.killHung, "kill-hung", false, "kill CMD and exit with status 1 if it stays hung, so that a supervisor restarts it")
	flags.DurationVar(&r.linger, "linger", 5*time.Second, "time to keep serving during a drain if no load balancer follows the pool")
	flags.BoolVar(&r.joins, "joins", false, "CMD joins and leaves the pool itself (Pool.Join); only remove it when it dies")
	flags.DurationVar(&r.drain, "drain", defaultDrain, "time limit for draining before CMD receives the signal, by default at least the pool's handover time plus 20s")
	flags.DurationVar(&r.Grace, "grace", 30*time.Second, "time limit for CMD to exit after the signal")
	f := connect.AddConnectionFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		if err := r.check(args[0]); err != nil {
			return err
		}
		r.drainGiven = flags.Changed("drain")
		program, err := exec.LookPath(args[1])
		if err != nil {
			return cli.Failf(cli.ExitUsage, "%v", err)
		}
		f.Logger = slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil))
		c, ctx, end, err := f.Open(cmd, true)
		if err != nil {
			return err
		}
		defer end()
		r.client, r.timeout, r.Why = c, f.Timeout, "pool "+r.pool
		r.Cmd = &exec.Cmd{Path: program, Args: args[1:], SysProcAttr: proc.ChildAttr(), Env: append(os.Environ(), r.variables(f)...)}
		r.SetStreams(cmd.InOrStdin(), cmd.OutOrStdout(), cmd.ErrOrStderr())
		status, err := r.run(ctx)
		if err == nil && status != 0 {
			err = &cli.ExitError{Status: status}
		}
		return err
	})
	return cmd
}

// poolRun runs a command as an instance of a pool.
type poolRun struct {
	proc.GroupCommand
	client                          *client.Client
	pool, id, address, zone, health string
	weight                          int
	joins, killHung, drainGiven     bool
	start, hung, linger             time.Duration
	drain, timeout, healthTimeout   time.Duration
	// passedCheck is set once the command has passed a check by responding to it.
	passedCheck atomic.Bool
	// respondedAt is when a check last got a response, and aliveAt when one last got a response or found the command
	// busy. Both are set before passedCheck.
	respondedAt, aliveAt atomic.Pointer[time.Time]
	// speaksHTTP, hasDefaultPath and saidSilent belong to checkResponds.
	speaksHTTP, hasDefaultPath atomic.Bool
	saidSilent                 sync.Once
}

// variables returns what is added to the command's environment.
func (r *poolRun) variables(f *connect.Flags) []string {
	variables := []string{"TRIVET_POOL=" + r.pool, "TRIVET_POOL_INSTANCE=" + r.id}
	if connect.UsesDefaultEndpoints(f.Cmd) { // clients treat configured endpoints differently from their defaults
		return variables
	}
	return append(variables, "TRIVET_ENDPOINTS="+strings.Join(f.ClientEndpoints(), ","))
}

func (r *poolRun) instance() client.Instance {
	// The client would replace a zero Linger with its default.
	return client.Instance{Address: r.address, ID: r.id, Weight: r.weight, Zone: r.zone, Linger: max(r.linger, time.Nanosecond), AwaitFollowers: true}
}

func (r *poolRun) check(pool string) error {
	r.address, r.health = strings.TrimSpace(r.address), strings.TrimSpace(r.health)
	host, port, err := net.SplitHostPort(r.address)
	if err != nil || host == "" || port == "" {
		return cli.Failf(cli.ExitUsage, "--address: %q is not HOST:PORT", r.address)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return cli.Failf(cli.ExitUsage, "--address: %q is not a port from 1 to 65535", port)
	}
	if r.weight < 1 || r.weight > store.MaxWeight {
		return cli.Failf(cli.ExitUsage, "--weight: %d is not between 1 and %d", r.weight, store.MaxWeight)
	}
	for name, d := range map[string]time.Duration{"start": r.start, "hung": r.hung, "linger": r.linger, "drain": r.drain, "grace": r.Grace} {
		if d < 0 {
			return cli.Failf(cli.ExitUsage, "--%s must not be negative", name)
		}
	}
	if r.healthTimeout <= 0 {
		return cli.Failf(cli.ExitUsage, "--health-timeout must be positive")
	}
	if r.health != "" && !strings.HasPrefix(r.health, "/") {
		return cli.Failf(cli.ExitUsage, "--health: %q is not a path such as /healthz", r.health)
	}
	if r.killHung && r.hung == 0 {
		return cli.Failf(cli.ExitUsage, "--kill-hung needs a --hung other than 0s to detect a hang")
	}
	if r.pool = pool; r.id == "" {
		r.id = r.address
	}
	return nil
}

// run runs the command and returns its exit status. If the membership fails, for example because the pool
// rejects the instance, run terminates the command and returns the reason. A canceled ctx means that a signal
// arrived before the command started.
func (r *poolRun) run(ctx context.Context) (int, error) {
	forwarded := slices.Concat(proc.ForwardedSignals, []os.Signal{syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGWINCH})
	signals := make(chan os.Signal, len(forwarded))
	signal.Notify(signals, forwarded...)
	defer signal.Stop(signals)
	if ctx.Err() != nil {
		return 0, cli.Failf(cli.ExitUnserved, "pool %s: interrupted", r.pool)
	}
	// From here on, signals are handled by the loop below, and must not cancel the membership.
	running, ended := context.WithCancel(context.WithoutCancel(ctx))
	defer ended()
	if r.addressServes(running) {
		return 0, cli.Failf(cli.ExitUsage, "another process is already serving at %s: stop it or choose another address", r.address)
	}
	// The thread that starts the command must live as long as the command (see proc.ChildStarter).
	starter := proc.NewChildStarter()
	defer starter.Close()
	if err := starter.Start(r.Cmd); err != nil {
		return 0, cli.Failf(cli.ExitUsage, "%v", err)
	}
	defer r.StartWatchdog()()
	defer r.StartReaper()()
	exit := make(chan error, 1)
	go func() { exit <- r.Cmd.Wait() }()

	membership := r.join(running)
	hangs := r.awaitLastingHang(running)
	var killedHung bool
	var drained <-chan struct{}
	var kill <-chan time.Time
	var killAt time.Time
	refused := membership.refused
	last := syscall.SIGTERM // the signal that ends the command
	end := func() {
		drained, refused, hangs = nil, nil, nil
		r.forward(last)
		r.Signal(syscall.SIGCONT) // a stopped process would not handle the signal
		if kill == nil {
			kill, killAt = time.After(r.Grace), time.Now().Add(r.Grace)
		}
	}
	for {
		select {
		case err := <-exit:
			ended()
			refusal := <-membership.over
			if kill != nil && last == syscall.SIGTERM {
				r.StopRest(killAt)
			} else {
				r.EndRest(kill == nil)
			}
			status, err := r.Status(err)
			switch {
			case err != nil:
				return 0, err
			case refusal != nil:
				return 0, refusal
			case killedHung:
				return 0, cli.Failf(cli.ExitNo, "pool %s: the command was killed, because it did not respond to %s for %v", r.pool, r.checkName(), r.killAfter())
			case kill == nil && !membership.wasHealthy.Load():
				return 0, cli.Failf(max(status, cli.ExitNo), "pool %s: the command exited before responding at %s, with exit status %d", r.pool, r.address, status)
			}
			return status, nil
		case s := <-signals:
			switch s := s.(syscall.Signal); {
			case s != syscall.SIGTERM && s != syscall.SIGINT:
				r.forward(s) // the command may handle it without exiting
			case drained != nil || kill != nil:
				last = s
				end()
			default:
				last, drained, hangs = s, membership.drain(), nil
			}
		case <-hangs:
			hangs, killedHung = nil, true
			r.Signal(syscall.SIGKILL) // a hung process would not handle SIGTERM
		case <-drained:
			end()
		case <-refused:
			end()
		case <-kill:
			r.Signal(syscall.SIGKILL)
		}
	}
}

// forward delivers a signal as the command would receive it without this process. A service stops or reloads its own
// workers, so they must not get the signal. SIGINT is the exception: a terminal sends it to the whole group, and
// a shell that receives it keeps waiting for its child.
func (r *poolRun) forward(s syscall.Signal) {
	if s == syscall.SIGINT {
		r.Signal(s)
		return
	}
	_ = r.Cmd.Process.Signal(s) // Wait reports that the command has exited
}
