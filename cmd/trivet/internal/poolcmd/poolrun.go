package poolcmd

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"strings"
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
		Short: "Run an instance of a service, and keep it in its pool",
		Long: `Run CMD, which serves at --address, and have it in the pool for as long as it
does: it joins once it answers, and is out at once when it ends, however it
ends. The exit status is CMD's. Nothing is started again; that is up to systemd,
a container or the like.

SIGTERM and SIGINT drain it first: its partitions are released, the load
balancers send it nothing more, and only then CMD gets the signal. A second one
is passed on at once.

It is taken to answer when --health does with a status of 2xx or, without that,
when it takes a connection. One that hangs takes those too, so --health is
better.

CMD finds TRIVET_POOL, TRIVET_POOL_INSTANCE (its id) and TRIVET_ENDPOINTS in its
environment. It ends with this process (on Linux), whose end takes the instance
out of the pool after the pool's ttl.

Exit status 1 where the pool does not take it: there is none, or another
instance has the id or has taken its place. CMD is ended then.`,
		Example: `  trivet pool run carts --address 10.0.0.1:8080 --health /healthz -- ./carts
  trivet pool run carts --address 127.0.0.1:9001 -- python3 -m http.server 9001`,
		Args: cli.TakesCommand,
	}
	flags := cmd.Flags()
	flags.StringVar(&r.address, "address", "", "where load balancers reach CMD")
	flags.StringVar(&r.id, "id", "", "what the instance is called in the pool (default: its address)")
	flags.StringVar(&r.health, "health", "", "a path that CMD answers with 2xx once it serves")
	flags.IntVar(&r.weight, "weight", 1, "its share of requests and partitions beside others', 1 to 256")
	flags.StringVar(&r.zone, "zone", "", "where it is, for others to see")
	flags.DurationVar(&r.start, "start", time.Minute, "how long CMD may take until it answers")
	flags.DurationVar(&r.hung, "hung", 10*time.Second, "out of the pool while CMD has not answered for so long, 0s for never")
	flags.DurationVar(&r.linger, "linger", 5*time.Second, "serve on for so long in a drain that no load balancer follows")
	flags.BoolVar(&r.joins, "joins", false, "CMD joins and leaves the pool by itself (the Go client's Join); it is only taken out when it dies")
	flags.DurationVar(&r.drain, "drain", 30*time.Second, "how long the drain may take before CMD gets the signal")
	flags.DurationVar(&r.Grace, "grace", 30*time.Second, "how long CMD may take to end after that")
	f := connect.AddConnectionFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		if err := r.check(args[0]); err != nil {
			return err
		}
		program, err := exec.LookPath(args[1])
		if err != nil {
			return cli.Failf(cli.ExitUsage, "%v", err)
		}
		c, ctx, end, err := f.Open(cmd, true)
		if err != nil {
			return err
		}
		defer end()
		r.client, r.timeout, r.Why = c, f.Timeout, "pool "+r.pool
		r.Cmd = &exec.Cmd{
			Path: program, Args: args[1:], SysProcAttr: proc.ChildAttr(),
			Env: append(os.Environ(), "TRIVET_POOL="+r.pool, "TRIVET_POOL_INSTANCE="+r.id, "TRIVET_ENDPOINTS="+strings.Join(f.Endpoints, ",")),
		}
		r.Cmd.Stdin, r.Cmd.Stdout, r.Cmd.Stderr = cmd.InOrStdin(), cmd.OutOrStdout(), cmd.ErrOrStderr()
		status, err := r.run(ctx)
		if err == nil && status != 0 {
			err = &cli.ExitError{Status: status}
		}
		return err
	})
	return cmd
}

// poolRun is a command that is an instance of a pool while it runs.
type poolRun struct {
	proc.GroupCommand
	client                          *client.Client
	pool, id, address, zone, health string
	weight                          int
	joins                           bool
	start, hung, linger             time.Duration
	drain, timeout                  time.Duration
}

func (r *poolRun) instance() client.Instance {
	// The client would take 0 for its default.
	return client.Instance{Address: r.address, ID: r.id, Weight: r.weight, Zone: r.zone, Linger: max(r.linger, time.Nanosecond)}
}

func (r *poolRun) check(pool string) error {
	r.address, r.health = strings.TrimSpace(r.address), strings.TrimSpace(r.health)
	host, port, err := net.SplitHostPort(r.address)
	if err != nil || host == "" || port == "" {
		return cli.Failf(cli.ExitUsage, "--address: %q is no HOST:PORT, at which load balancers reach the command", r.address)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return cli.Failf(cli.ExitUsage, "--address: %q is no port; a port is a number from 1 to 65535", port)
	}
	if r.weight < 1 || r.weight > store.MaxWeight {
		return cli.Failf(cli.ExitUsage, "--weight: %d is not from 1 to %d", r.weight, store.MaxWeight)
	}
	for name, d := range map[string]time.Duration{"start": r.start, "hung": r.hung, "linger": r.linger, "drain": r.drain, "grace": r.Grace} {
		if d < 0 {
			return cli.Failf(cli.ExitUsage, "--%s must not be negative", name)
		}
	}
	if r.health != "" && !strings.HasPrefix(r.health, "/") {
		return cli.Failf(cli.ExitUsage, "--health: %q is no path such as /healthz", r.health)
	}
	if r.pool = pool; r.id == "" {
		r.id = r.address
	}
	return nil
}

// run runs the command to its end and returns its exit status. If the pool refuses the instance,
// run ends the command and returns the reason. ctx ends with a signal that arrived before the
// command was started.
func (r *poolRun) run(ctx context.Context) (int, error) {
	signals := make(chan os.Signal, len(proc.ForwardedSignals))
	signal.Notify(signals, proc.ForwardedSignals...)
	defer signal.Stop(signals)
	if ctx.Err() != nil {
		return 0, cli.Failf(cli.ExitUnserved, "pool %s: interrupted", r.pool)
	}
	// From here on, signals are for the command.
	running, ended := context.WithCancel(context.WithoutCancel(ctx))
	defer ended()
	if r.answers(running) == nil {
		return 0, cli.Failf(cli.ExitUsage, "something answers at %s already: end it, or give this instance an address of its own", r.address)
	}
	// The thread that starts the command must live as long as the command, see ChildStarter.
	starter := proc.NewChildStarter()
	defer starter.Close()
	if err := starter.Start(r.Cmd); err != nil {
		return 0, cli.Failf(cli.ExitUsage, "%v", err)
	}
	exit := make(chan error, 1)
	go func() { exit <- r.Cmd.Wait() }()

	membership := r.join(running)
	var drained <-chan struct{}
	var kill <-chan time.Time
	last := syscall.SIGTERM // the signal that ends the command
	end := func() {
		drained = nil
		r.Signal(last)
		r.Signal(syscall.SIGCONT) // a stopped process would not handle the signal
		if kill == nil {
			kill = time.After(r.Grace)
		}
	}
	for {
		select {
		case err := <-exit:
			ended()
			refused := <-membership.over
			r.EndRest(kill == nil)
			status, err := r.Status(err)
			switch {
			case err != nil:
				return 0, err
			case refused != nil:
				return 0, refused
			case kill == nil && !membership.answered.Load():
				return 0, cli.Failf(max(status, cli.ExitNo), "pool %s: the command ended before it answered at %s, with exit status %d", r.pool, r.address, status)
			}
			return status, nil
		case s := <-signals:
			switch s := s.(syscall.Signal); {
			case s != syscall.SIGTERM && s != syscall.SIGINT:
				r.Signal(s) // the signal may not be meant to end it
			case drained != nil || kill != nil:
				last = s
				end()
			default:
				last, drained = s, membership.drain()
			}
		case <-drained:
			end()
		case <-membership.refused:
			end()
		case <-kill:
			r.Signal(syscall.SIGKILL)
		}
	}
}

// answers returns nil if the instance's address answers, otherwise what happened instead.
func (r *poolRun) answers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, connect.ResponseTimeout)
	defer cancel()
	if r.health == "" {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", r.address)
		if err == nil {
			conn.Close()
		}
		return err
	}
	status, _, err := connect.NewRawClient(connect.Credentials{}).Do(ctx, http.MethodGet, "http://"+r.address+r.health, nil)
	if err == nil && status/100 != 2 {
		err = fmt.Errorf("GET %s: status %d", r.health, status)
	}
	return err
}
