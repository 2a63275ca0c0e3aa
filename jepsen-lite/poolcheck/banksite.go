package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"trivet/client"
	"trivet/internal/testing/procgroup"
)

// bankSite is a secured cluster, with an HAProxy in front of the bank's pools. Every program has only the permissions
// that docs/pools.md gives it.
type bankSite struct {
	trivet    string // the program
	port      int
	processes *procgroup.Group
	members   map[string]*procgroup.Process
	admin     *client.Client
	// endpoints are the members' URLs, separated by commas.
	endpoints string
}

var memberIDs = []string{"n1", "n2", "n3"}

func (s *bankSite) path(name string) string { return filepath.Join(s.processes.Dir, name) }

func loopback(port int) string { return "127.0.0.1:" + strconv.Itoa(port) }

// command runs trivet as the administrator, and returns its output.
func (s *bankSite) command(args ...string) (string, error) {
	cmd := exec.Command(s.trivet, args...)
	cmd.Dir, cmd.Stderr = s.processes.Dir, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("trivet %s: %w", strings.Join(args, " "), err)
	}
	return string(out), nil
}

// startCluster starts three members, and connects to them. It sets TRIVET_CERTS for this process and its children.
func (s *bankSite) startCluster(ctx context.Context) error {
	var names, peers []string
	for i, id := range memberIDs {
		names, peers = append(names, id+"="+loopback(s.port+5+i)), append(peers, id+"="+loopback(s.port+11+i))
	}
	if _, err := s.command(append([]string{"cert", "init"}, names...)...); err != nil {
		return err
	}
	s.members = map[string]*procgroup.Process{}
	for i, id := range memberIDs {
		var err error
		s.members[id], err = s.processes.Start(id, s.trivet, "serve", "--id", id, "--data", s.path(id), "--certs", s.path("certs/"+id),
			"--api", loopback(s.port+5+i), "--peer", loopback(s.port+11+i), "--initial-cluster", strings.Join(peers, ","))
		if err != nil {
			return err
		}
	}
	os.Setenv("TRIVET_CERTS", s.path("certs/admin"))
	os.Setenv("TRIVET_TIMEOUT", timeout.String())
	config, err := client.ConfigFromEnv()
	if err != nil {
		return err
	}
	config.Timeout, s.endpoints = timeout, strings.Join(config.Endpoints, ",")
	s.admin, err = client.Open(ctx, config)
	return err
}

// token creates an API token with the given flags of trivet token create.
func (s *bankSite) token(name string, flags ...string) (string, error) {
	secret, err := s.command(append([]string{"token", "create", name}, flags...)...)
	return strings.TrimSpace(secret), err
}

// startBalancer starts HAProxy and its follower. The pools are served at consecutive ports.
func (s *bankSite) startBalancer(ctx context.Context, token string, pools ...string) error {
	program, err := procgroup.HAProxy()
	if err != nil {
		return err
	}
	follow := []string{"pool", "haproxy", "--pool", strings.Join(pools, ","),
		"--socket", s.path("admin.sock"), "--state-file", s.path("state"), "--map-dir", s.processes.Dir}
	config, err := s.command(append(follow, "--print-config", "--bind", loopback(s.port), "--key", "path,field(3,/)", "--retry-broken")...)
	if err != nil {
		return err
	}
	if err := os.WriteFile(s.path("haproxy.cfg"), []byte(config), 0o600); err != nil {
		return err
	}
	balancer, err := s.processes.Start("haproxy", program, "-db", "-f", s.path("haproxy.cfg"))
	if err != nil {
		return err
	}
	err = balancer.Until(ctx, func() bool {
		_, err := os.Stat(s.path("admin.sock"))
		return err == nil
	})
	if err != nil {
		return err
	}
	follower, err := s.processes.Start("pool-haproxy", "env", append([]string{"TRIVET_TOKEN=" + token, s.trivet}, follow...)...)
	if err == nil {
		_, err = follower.Said(ctx, "connected to HAProxy")
	}
	return err
}

// killLeader kills the cluster's leader, and leaves it down.
func (s *bankSite) killLeader(ctx context.Context) error {
	cluster, err := s.admin.Cluster(ctx)
	if err != nil {
		return err
	}
	leader := s.members[cluster.Leader]
	if leader == nil {
		return fmt.Errorf("the cluster has no leader")
	}
	leader.Signal(syscall.SIGKILL)
	return nil
}
