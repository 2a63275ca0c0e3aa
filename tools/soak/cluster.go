package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"

	"trivet/client"
)

// cluster is three members, a machine to restore to, and the backup process.
type cluster struct {
	binary, dir string
	memoryBytes int // of each machine
	fail        context.CancelCauseFunc
	machines    [4]machine
	kills       map[string]func() // by process name
	processes   map[string]*os.Process
	peakMiB     int // of any member in any step

	config client.Config
	client *client.Client
	http   *http.Client
}

func name(i int) string { return fmt.Sprintf("n%d", i+1) }
func host(i int) string { return fmt.Sprintf("127.0.0.%d", i+1) }
func url(i int) string  { return "https://" + host(i) + ":7071" }

func (c *cluster) path(parts ...string) string { return filepath.Join(c.dir, filepath.Join(parts...)) }

func (c *cluster) open(ctx context.Context) (err error) {
	for i := range c.machines {
		if err := c.machines[i].create(c.dir, name(i), c.memoryBytes, diskFor(c.memoryBytes)); err != nil {
			return err
		}
	}
	if err := execute(c.binary, "cert", "init", "--dir", c.path("certs"), "n1="+host(0), "n2="+host(1), "n3="+host(2)); err != nil {
		return err
	}
	ca, err := os.ReadFile(c.path("certs/admin/ca.crt"))
	if err != nil {
		return err
	}
	token, err := os.ReadFile(c.path("certs/admin/token"))
	if err != nil {
		return err
	}
	c.config = client.Config{
		Endpoints: []string{url(0), url(1), url(2)}, Token: strings.TrimSpace(string(token)), TLS: &tls.Config{RootCAs: x509.NewCertPool()}, Timeout: patience,
	}
	c.config.TLS.RootCAs.AppendCertsFromPEM(ca)
	c.http = &http.Client{Transport: &http.Transport{TLSClientConfig: c.config.TLS.Clone(), DisableKeepAlives: true}}
	for i := range 3 {
		c.start(i)
	}
	if err := c.awaitReady(ctx); err != nil {
		return err
	}
	c.spawn("backup", c.binary, "backup", "run", "--certs", c.path("certs/admin"), "--to", c.path("backups"), "--every", "2s")
	c.client, err = client.Open(ctx, c.config)
	return err
}

// start starts a member with the default limits.
func (c *cluster) start(i int) {
	c.serve(i, "--certs", c.path("certs", name(i)), "--pprof", host(i)+":6060",
		"--initial-cluster", fmt.Sprintf("n1=%s:7171,n2=%s:7171,n3=%s:7171", host(0), host(1), host(2)))
}

func (c *cluster) serve(i int, flags ...string) {
	m := &c.machines[i]
	c.spawn(name(i), append(m.confine(c.binary, "serve", "--id", name(i), "--data", filepath.Join(m.disk, "data"),
		"--api", host(i)+":7071", "--peer", host(i)+":7171"), flags...)...)
}

// spawn starts a process. The run fails if it exits without being killed.
func (c *cluster) spawn(name string, args ...string) {
	out, err := os.OpenFile(c.path(name+".log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		c.fail(err)
		return
	}
	defer out.Close()
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr = out, out
	if err := cmd.Start(); err != nil {
		c.fail(err)
		return
	}
	var killed atomic.Bool
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		if err := cmd.Wait(); !killed.Load() {
			c.fail(fmt.Errorf("%s exited: %v", name, err))
		}
	}()
	c.processes[name] = cmd.Process
	c.kills[name] = func() {
		killed.Store(true)
		_ = cmd.Process.Kill() // it may have exited
		<-exited
	}
}

// get returns the response to a successful request.
func (c *cluster) get(ctx context.Context, url string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+c.config.Token)
	res, err := c.http.Do(req)
	if err == nil && res.StatusCode != http.StatusOK {
		res.Body.Close()
		return nil, fmt.Errorf("%s: %s", url, res.Status)
	}
	return res, err
}

// awaitReady waits until every member serves linearizable reads.
func (c *cluster) awaitReady(ctx context.Context) error {
	return eventually(ctx, "waiting for the members", func() error {
		for i := range 3 {
			res, err := c.get(ctx, url(i)+"/v1/kv?prefix=none")
			if err != nil {
				return err
			}
			res.Body.Close()
		}
		return nil
	})
}

func (c *cluster) killAll() {
	for _, kill := range c.kills {
		kill()
	}
}

func (c *cluster) close(keepLogs bool) {
	c.killAll()
	for i := range c.machines {
		c.machines[i].destroy()
	}
	if keepLogs {
		log.Print("the logs and the backup are in ", c.dir)
	} else if err := os.RemoveAll(c.dir); err != nil {
		log.Print(err)
	}
}
