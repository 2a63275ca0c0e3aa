package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"

	"trivet/client"
	"trivet/jepsen-lite/cluster"
)

// soak is three members, one to restore to, and the backup process.
type soak struct {
	binary, dir string
	memoryBytes int // of each member
	fail        context.CancelCauseFunc
	cluster     *cluster.Cluster
	members     [4]*cluster.Member
	disks       [4]disk
	peakMiB     int // of any member in any step

	config client.Config
	client *client.Client
	http   *http.Client
}

func name(i int) string { return fmt.Sprintf("n%d", i+1) }

func (c *soak) path(parts ...string) string { return filepath.Join(c.dir, filepath.Join(parts...)) }

func (c *soak) open(ctx context.Context) (err error) {
	copy(c.members[:], c.cluster.Members())
	if c.members[3], err = c.addSingle("n4"); err != nil {
		return err
	}
	for i, m := range c.members {
		m.Args, c.disks[i] = []string{"--pprof", m.Spare(0)}, disk(c.path(m.ID))
		if err := confine(m, c.memoryBytes, c.disks[i], diskFor(c.memoryBytes)); err != nil {
			return err
		}
	}
	c.config = client.Config{Endpoints: c.cluster.URLs(c.members[3]), Timeout: patience}
	if c.config.TLS, c.config.Token, err = c.cluster.Credentials(); err != nil {
		return err
	}
	c.http = &http.Client{Transport: &http.Transport{TLSClientConfig: c.config.TLS.Clone(), DisableKeepAlives: true}}
	for i := range 3 {
		c.start(i)
	}
	if err := c.awaitReady(ctx); err != nil {
		return err
	}
	backup, err := c.cluster.Add("backup") // so that its exit also fails the run
	if err != nil {
		return err
	}
	backup.Command = func() *exec.Cmd {
		return exec.Command(c.binary, "backup", "run", "--certs", c.cluster.AdminDir, "--to", c.path("backups"), "--every", "2s")
	}
	c.client, err = client.Open(ctx, c.config)
	return errors.Join(err, backup.Spawn())
}

// addSingle adds a member without TLS that is a cluster of its own.
func (c *soak) addSingle(id string) (*cluster.Member, error) {
	m, err := c.cluster.Add(id)
	if err == nil {
		m.Certs, m.Bootstrap = "", cluster.InitialCluster(m)
	}
	return m, err
}

func (c *soak) start(i int) {
	if err := c.members[i].Spawn(); err != nil {
		c.fail(err)
	}
}

// get returns the response to a successful request.
func (c *soak) get(ctx context.Context, url string) (*http.Response, error) {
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
func (c *soak) awaitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for _, m := range c.members[:3] {
		if err := m.AwaitOK(ctx, "/v1/kv?prefix=none"); err != nil {
			return err
		}
	}
	return nil
}

func (c *soak) close(failed bool) {
	c.cluster.Close()
	for _, d := range c.disks {
		d.unmount()
	}
	if failed {
		log.Print(c.cluster.LogTails())
		log.Print("the logs and the backup are in ", c.dir)
	} else if err := os.RemoveAll(c.dir); err != nil {
		log.Print(err)
	}
}
