package systems

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os/exec"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"trivet/bench/internal/zones"
	"trivet/jepsen-lite/cluster"
)

const (
	startTime = 5 * time.Minute
	stopTime  = time.Minute
)

// servers holds what all clusters have in common: members of the process harness, and the links between zones.
type servers struct {
	env       Env
	harness   *cluster.Cluster
	members   []*cluster.Member
	api, peer []int               // ports, by server
	links     map[int]*zones.Link // by the port that they lead to
	command   func(server int) *exec.Cmd
	ready     func(ctx context.Context, server int) error
}

// newServers prepares the servers without starting them. The caller must close the result.
func newServers(env Env, cfg cluster.Config) (*servers, error) {
	cfg.Dir = env.Dir
	harness, err := cluster.New(cfg)
	if err != nil {
		return nil, err
	}
	s := &servers{env: env, harness: harness, members: harness.Members(), links: map[int]*zones.Link{}}
	for i, m := range s.members {
		s.api, s.peer = append(s.api, portOf(m.API)), append(s.peer, portOf(m.Peer))
		m.Command = func() *exec.Cmd { return inNewSession(s.command(i)) }
	}
	if env.RoundTrip == 0 {
		return s, nil
	}
	for _, port := range slices.Concat(s.api, s.peer) {
		link, err := zones.Listen(loopback(0), loopback(port), env.RoundTrip)
		if err != nil {
			s.Close()
			return nil, err
		}
		s.links[port] = link
	}
	return s, nil
}

func portOf(address string) int { return int(netip.MustParseAddrPort(address).Port()) }

// inNewSession keeps the comparison fair. Linux divides CPU time by session (autogroup), and each PostgreSQL
// backend starts one, so servers that shared this program's session would be at a disadvantage.
func inNewSession(cmd *exec.Cmd) *exec.Cmd {
	cmd.SysProcAttr = cmp.Or(cmd.SysProcAttr, &syscall.SysProcAttr{})
	cmd.SysProcAttr.Setsid = true
	return cmd
}

// remote returns the address of a port as seen from another zone.
func (s *servers) remote(port int) string {
	if link := s.links[port]; link != nil {
		return link.Addr()
	}
	return loopback(port)
}

// address returns the address at which a client reaches a server.
func (s *servers) address(o Options, server int) string {
	if o.Instance%Members == server {
		return loopback(s.api[server])
	}
	return s.remote(s.api[server])
}

func (s *servers) AddressesFrom(zone int) (addresses []string) {
	for server := range s.api {
		addresses = append(addresses, s.address(Options{Instance: zone}, server))
	}
	return addresses
}

func (s *servers) urls(scheme string) (urls []string) {
	for _, port := range s.api {
		urls = append(urls, scheme+"://"+loopback(port))
	}
	return urls
}

func (s *servers) dir(i int) string { return s.members[i].Data }

// start starts the servers, and then waits until they are ready.
func (s *servers) start(ctx context.Context, which ...int) error {
	for _, i := range which {
		if err := s.members[i].Spawn(); err != nil {
			return err
		}
	}
	for _, i := range which {
		if err := s.await(ctx, i, func(ctx context.Context) error { return s.ready(ctx, i) }); err != nil {
			return err
		}
	}
	return nil
}

// await polls ready while a server runs.
func (s *servers) await(ctx context.Context, i int, ready func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, startTime)
	defer cancel()
	return s.members[i].Process().Await(ctx, func() error { return ready(ctx) })
}

// stop signals a server and waits for it to exit, with any status.
func (s *servers) stop(i int, signal syscall.Signal) error {
	ctx, cancel := context.WithTimeout(context.Background(), stopTime)
	defer cancel()
	p := s.members[i].Process()
	err := p.Signal(signal)
	if err == nil {
		_, err = p.Wait(ctx)
	}
	return err
}

// awaitLeader polls the servers until one of them leads.
func (s *servers) awaitLeader(ctx context.Context, leads func(ctx context.Context, server int) (bool, error)) (leader int, err error) {
	err = s.await(ctx, 0, func(ctx context.Context) error {
		for leader = range s.members {
			if ok, err := leads(ctx, leader); ok || err != nil {
				return err
			}
		}
		return errors.New("no leader")
	})
	return leader, err
}

func (s *servers) PeerPorts() []int                         { return s.peer }
func (s *servers) Kill(i int) error                         { return s.harness.Kill(s.members[i].ID) }
func (s *servers) Restart(ctx context.Context, i int) error { return s.start(ctx, i) }

func (s *servers) PIDs() (pids []int) {
	for _, m := range s.members {
		pids = append(pids, m.Process().PID())
	}
	return pids
}

func (s *servers) PIDsByServer() [][]int { return slices.Collect(slices.Chunk(s.PIDs(), 1)) }

func (s *servers) Close() {
	s.harness.Close()
	for _, link := range s.links {
		link.Close()
	}
}

// started returns the cluster, or closes it if it failed to start.
func started(c Cluster, err error) (Cluster, error) {
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// loadBatches calls write concurrently for consecutive ranges of at most step keys.
func loadBatches(keys, step int, write func(from, to int) error) error {
	var group errgroup.Group
	group.SetLimit(8)
	for from := 0; from < keys; from += step {
		group.Go(func() error { return write(from, min(from+step, keys)) })
	}
	return group.Wait()
}

// httpCaller sends requests through net/http, with a bearer token if it has one.
type httpCaller struct {
	client http.Client
	token  string
}

func (h *httpCaller) call(ctx context.Context, method, url string, body io.Reader) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, body)
	if err != nil {
		return nil, err
	}
	if h.token != "" {
		req.Header.Set("Authorization", "Bearer "+h.token)
	}
	resp, err := h.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode/100 != 2 {
		err = fmt.Errorf("%s %s: %s: %s", method, url, resp.Status, data)
	}
	return data, err
}

func (h *httpCaller) Close() { h.client.CloseIdleConnections() }
