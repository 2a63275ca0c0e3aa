package systems

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"

	"golang.org/x/sync/errgroup"

	"trivet/bench/internal/zones"
)

// servers holds what all clusters have in common: processes, ports and the links between zones.
type servers struct {
	env       Env
	api, peer []int               // ports, by server
	links     map[int]*zones.Link // by the port that they lead to
	processes []*process
	command   func(server int) *exec.Cmd
	ready     func(ctx context.Context, server int) error
}

// newServers assigns ports to n servers. The caller must close the result.
func newServers(env Env, n int) (*servers, error) {
	ports, err := freePorts(2 * n)
	if err != nil {
		return nil, err
	}
	s := &servers{env: env, api: ports[:n], peer: ports[n:], links: map[int]*zones.Link{}, processes: make([]*process, n)}
	if env.RoundTrip == 0 {
		return s, nil
	}
	for _, port := range ports {
		link, err := zones.Listen(loopback(0), loopback(port), env.RoundTrip)
		if err != nil {
			s.Close()
			return nil, err
		}
		s.links[port] = link
	}
	return s, nil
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

func (s *servers) urls(scheme string) (urls []string) {
	for _, port := range s.api {
		urls = append(urls, scheme+"://"+loopback(port))
	}
	return urls
}

func serverID(i int) string { return fmt.Sprintf("n%d", i+1) }

func (s *servers) dir(i int) string { return filepath.Join(s.env.Dir, serverID(i)) }

// start starts the servers, and then waits until they are ready.
func (s *servers) start(ctx context.Context, which ...int) (err error) {
	for _, i := range which {
		if s.processes[i], err = startProcess(s.command(i), s.dir(i)+".log"); err != nil {
			return err
		}
	}
	for _, i := range which {
		if err := s.processes[i].await(ctx, func(ctx context.Context) error { return s.ready(ctx, i) }); err != nil {
			return err
		}
	}
	return nil
}

// awaitLeader polls the servers until one of them leads.
func (s *servers) awaitLeader(ctx context.Context, leads func(ctx context.Context, server int) (bool, error)) (leader int, err error) {
	err = s.processes[0].await(ctx, func(ctx context.Context) error {
		for leader = range s.processes {
			if ok, err := leads(ctx, leader); ok || err != nil {
				return err
			}
		}
		return errors.New("no leader")
	})
	return leader, err
}

func (s *servers) PeerPorts() []int                         { return s.peer }
func (s *servers) Kill(i int) error                         { return s.processes[i].kill() }
func (s *servers) Restart(ctx context.Context, i int) error { return s.start(ctx, i) }

func (s *servers) PIDs() (pids []int) {
	for _, p := range s.processes {
		pids = append(pids, p.pid())
	}
	return pids
}

func (s *servers) Close() {
	for _, p := range s.processes {
		if p != nil {
			_ = p.kill() // a child can always be signaled
		}
	}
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
