//go:build level6

package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"time"

	"trivet/client"
	"trivet/store"
)

func init() {
	commands["fill-services"] = func(ctx context.Context, args []string) { fillServices(ctx, open(args[0]), args[1]) }
	commands["services"] = func(ctx context.Context, args []string) { printServices(ctx, open(args[0])) }
	commands["use-services"] = func(ctx context.Context, args []string) { useServices(ctx, args[0], args[1]) }
	commands["snapshot"] = func(_ context.Context, args []string) { printSnapshot(args[0]) }

	if dir := os.Getenv("TRIVET_CERTS"); dir != "" {
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(must(os.ReadFile(dir + "/ca.crt")))
		config.TLS, config.TokenFile = &tls.Config{RootCAs: roots}, dir+"/token"
	}
}

const partitions = 4

// fillServices creates a pool, a queue and two API tokens, all with the given name. It saves the secrets in
// NAME.token and NAME.revoked. The client stays open, so that the instance remains in the pool.
func fillServices(ctx context.Context, c *client.Client, name string) {
	pool := c.Pool(name)
	must(pool.Create(ctx, client.PoolSettings{Partitions: partitions, TTL: long, Settle: time.Millisecond}))
	member := must(pool.Join(ctx, client.Instance{ID: "a", Address: "127.0.0.1:1", Weight: 2, Zone: "west"}))
	owned := 0
	for range member.Assigned(ctx) {
		if owned++; owned == partitions {
			break
		}
	}
	check(pool.Follow(ctx, "balancer", 1, long))

	for i := range 3 {
		must(c.Queue(name).Push(ctx, fmt.Append(nil, "job ", i)))
	}

	rules := []client.TokenRule{{Of: client.RuleOfKeys, Prefix: "item/", Right: client.RightRead}}
	for _, suffix := range []string{".token", ".revoked"} {
		secret, token, err := c.TokenCreate(ctx, client.NewToken{Name: name, Rules: rules, Metrics: true, TTL: long})
		check(err)
		check(os.WriteFile(name+suffix, []byte(secret), 0o600))
		if suffix == ".revoked" {
			check(c.TokenRevoke(ctx, token.ID))
		}
	}
}

// printServices prints what fillServices created, except for values that change with time.
func printServices(ctx context.Context, c *client.Client) {
	for _, info := range must(c.Pools(ctx)) {
		pool := must(c.Pool(info.Name).Describe(ctx))
		say("pool", pool.Name, pool.PoolSettings, pool.Followers)
		for _, i := range pool.Instances {
			say("instance", i.ID, i.Address, i.Zone, i.Weight, i.State, i.Token, i.Lease, i.Owned)
		}
		for _, o := range pool.Owners {
			say("owner", o.Partition, o.Instance, o.Token, o.Releasing)
		}
		jobs, taken, err := c.Queue(info.Name).Len(ctx)
		check(err)
		say("queue", info.Name, jobs, taken)
	}
	for _, t := range must(c.Tokens(ctx)) {
		say("token", t.ID, t.Name, t.Rules, t.Admin, t.Metrics, t.Remaining > 0)
	}
	check(c.Close())
}

// useServices checks that the queue and the tokens of fillServices still work.
func useServices(ctx context.Context, url, name string) {
	c := open(url)
	for i := range 3 {
		job := must(c.Queue(name).TryTake(ctx))
		if string(job.Value()) != fmt.Sprint("job ", i) {
			panic(fmt.Sprintf("job %d of queue %s is %q", i, name, job.Value()))
		}
		check(job.Done(ctx))
	}
	check(c.Close())

	get := func(tokenFile, key string, want error) {
		cfg := config
		cfg.Endpoints, cfg.TokenFile = []string{url}, tokenFile
		c, err := client.Open(ctx, cfg)
		if err == nil {
			defer c.Close()
			_, err = c.Get(ctx, key)
		}
		if !errors.Is(err, want) {
			panic(fmt.Sprintf("reading %s with %s: got %v, want %v", key, tokenFile, err, want))
		}
	}
	get(name+".token", "item/00", nil)
	get(name+".token", "count", client.ErrPermissionDenied)
	get(name+".revoked", "item/00", client.ErrUnauthenticated)
}

// printSnapshot prints the state hash of a snapshot file. The hash also covers what a restore discards, such as
// API tokens.
func printSnapshot(path string) {
	file := must(os.Open(path))
	defer file.Close()
	info := must(store.VerifySnapshot(file))
	say("snapshot", info.Keys, info.Versions, info.Header.GetStateHash())
}
