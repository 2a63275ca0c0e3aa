package main

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"trivet/etcdsuites/internal/cluster"
)

// The system under test, for the processes that a suite starts.
const (
	systemEnv = "TRIVET_ETCDSUITES_SYSTEM"
	binaryEnv = "TRIVET_ETCDSUITES_BINARY"
)

// serveCluster runs a cluster for the package given, until its standard input ends.
func serveCluster(args []string) error {
	flags := flag.NewFlagSet("cluster", flag.ExitOnError)
	cfg := cluster.Config{System: os.Getenv(systemEnv), Trivet: os.Getenv(binaryEnv)}
	flags.IntVar(&cfg.Members, "members", 1, "how many there are")
	flags.DurationVar(&cfg.ProgressInterval, "progress", 0, "how often a quiet watch gets a progress notification")
	flags.Int64Var(&cfg.QuotaBytes, "quota", 0, "the most data that the members take")
	flags.StringVar(&cfg.AuthToken, "auth-token", "", "etcd's setting of that name")
	if err := flags.Parse(args); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "etcdsuites")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	cfg.Dir = dir
	// What ends this process by a signal also ends the input, which ends the cluster in order.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	c, err := cluster.Start(ctx, cfg)
	if err != nil {
		return err
	}
	defer c.Close()
	var urls []string
	for _, e := range c.Endpoints() {
		urls = append(urls, "http://"+e)
	}
	if err := json.NewEncoder(os.Stdout).Encode(urls); err != nil {
		return err
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		fmt.Println(obey(ctx, c, lines.Text()))
	}
	return nil
}

// obey carries out a line such as "kill 0", and returns the answer, which is one line too.
func obey(ctx context.Context, c *cluster.Cluster, line string) string {
	var what string
	var member int
	if _, err := fmt.Sscan(line, &what, &member); err != nil {
		return err.Error()
	}
	if member < 0 || member >= len(c.Endpoints()) {
		return "there is no such member"
	}
	switch what {
	case "kill":
		c.Kill(member)
	case "restart":
		if err := c.Restart(ctx, member); err != nil {
			return strings.ReplaceAll(err.Error(), "\n", " ")
		}
	default:
		return "unknown: " + what
	}
	return "done"
}
