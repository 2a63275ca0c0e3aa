// Package given gives the test suites of others a cluster, instead of the etcd that they
// would start themselves. Which system it is of, the program decides that runs the suites:
// it is started again for each cluster, and told what to do by lines on its standard input.
//
// It is a module of its own without dependencies, so that a suite is built with the versions
// of everything that its authors have chosen.
package given

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
)

// Program is the environment variable with the path of the program.
const Program = "TRIVET_ETCDSUITES_PROGRAM"

// Cluster is a running one. Its methods may be called by several goroutines.
type Cluster struct {
	// Endpoints are URLs, one a member.
	Endpoints []string

	cmd *exec.Cmd

	mu      sync.Mutex // one command at a time
	in      io.WriteCloser
	answers *bufio.Reader
}

// Start starts a cluster. The flags are those of the program's command cluster, such as
// -members=3.
func Start(flags ...string) (*Cluster, error) {
	path := os.Getenv(Program)
	if path == "" {
		return nil, errors.New("run this with make etcd-suites: there is no " + Program)
	}
	c := &Cluster{cmd: exec.Command(path, append([]string{"cluster"}, flags...)...)}
	c.cmd.Stderr = os.Stderr
	in, err := c.cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := c.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := c.cmd.Start(); err != nil {
		return nil, err
	}
	c.in, c.answers = in, bufio.NewReader(out)
	line, err := c.answers.ReadBytes('\n')
	if err == nil {
		err = json.Unmarshal(line, &c.Endpoints)
	}
	if err != nil {
		c.Close()
		return nil, fmt.Errorf("start a cluster: %w", err)
	}
	return c, nil
}

// Kill kills a member.
func (c *Cluster) Kill(i int) error { return c.do("kill", i) }

// Restart starts a member that was killed, and returns when it answers.
func (c *Cluster) Restart(i int) error { return c.do("restart", i) }

func (c *Cluster) do(what string, i int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, err := fmt.Fprintln(c.in, what, i); err != nil {
		return err
	}
	line, err := c.answers.ReadString('\n')
	if err != nil {
		return err
	}
	if line = strings.TrimSpace(line); line != "done" {
		return errors.New(line)
	}
	return nil
}

// Close kills all members.
func (c *Cluster) Close() {
	c.in.Close()
	_ = c.cmd.Wait() // it has nothing more to say
}
