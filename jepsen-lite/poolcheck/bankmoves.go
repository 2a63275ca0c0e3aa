package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"trivet/client"
	"trivet/internal/testing/procgroup"
)

// These steps move partitions without making any write fail, so a service cannot learn from a 412 that its cache is old.

// roundAccounts is how many accounts get a deposit in each round.
const roundAccounts = 32

func accountName(n int) string { return fmt.Sprint("a", n) }

// round makes a deposit into each of the first accounts.
func (p *bankPool) round(ctx context.Context) {
	var callers sync.WaitGroup
	for n := range roundAccounts {
		callers.Go(func() { p.ledger.call(ctx, newDeposit(accountName(n)), p.balanced) })
	}
	callers.Wait()
}

// redeploy replaces the newest instance twice. Each time, the other instance takes over its partitions for a while.
func (p *bankPool) redeploy(ctx context.Context) error {
	size := len(p.instances)
	for range 2 {
		p.instances[size-1].Signal(syscall.SIGTERM)
		p.instances = p.instances[:size-1]
		for _, to := range []int{size - 1, size} {
			if err := p.scale(ctx, to); err != nil {
				return err
			}
			p.round(ctx)
		}
	}
	return nil
}

// drainAndReturn takes all partitions from an instance, and lets it have some back.
func (p *bankPool) drainAndReturn(ctx context.Context) error {
	address := p.instances[0].Address
	if _, err := p.site.command("pool", "drain", p.name, address); err != nil {
		return err
	}
	p.round(ctx)
	if _, err := p.site.command("pool", "undrain", p.name, address); err != nil {
		return err
	}
	err := p.scale(ctx, len(p.instances))
	p.round(ctx)
	return err
}

// expireToken lets the token of the pool's memberships expire. The instances leave the pool, and HAProxy refuses
// the deposits. Their callers retry once the token has been replaced.
func (p *bankPool) expireToken(ctx context.Context) error {
	p.round(ctx)
	old := p.memberToken
	if err := p.replaceToken("--ttl", "2s"); err != nil {
		return err
	}
	if _, err := p.site.command("token", "revoke", strings.Split(old, ".")[1]); err != nil {
		return err
	}
	err := p.await(ctx, "empty", func(status client.PoolStatus) bool { return len(status.Instances) == 0 })
	if err != nil {
		return err
	}
	deposits := make([]*deposit, 4*roundAccounts)
	var callers sync.WaitGroup
	for n := range roundAccounts {
		callers.Go(func() {
			impatient, cancel := context.WithTimeout(ctx, 3*time.Second) // Route waits for an owner
			defer cancel()
			for i := n; i < len(deposits); i += roundAccounts {
				deposits[i] = newDeposit(accountName(n))
				deposits[i].send(impatient, p.balanced, "")
			}
		})
	}
	callers.Wait()
	if err := p.replaceToken(); err != nil {
		return err
	}
	size := len(p.instances)
	if p.name == cartService { // it reads its token only at startup
		for _, in := range p.instances {
			in.Signal(syscall.SIGKILL)
		}
		p.instances = nil
	}
	if err := p.scale(ctx, size); err != nil {
		return err
	}
	for _, d := range deposits {
		if d.decided() {
			p.ledger.record(d, 0, 0)
		} else {
			p.ledger.call(ctx, d, p.balanced)
		}
	}
	return nil
}

// replaceToken gives the pool's memberships a new token, with the given flags of trivet token create.
func (p *bankPool) replaceToken(flags ...string) error {
	flags = append(flags, "--one-pool", p.name)
	if p.joins {
		flags = append(flags, p.permissions...)
	}
	token, err := p.site.token(p.name+"-member", flags...)
	if err != nil {
		return err
	}
	if err := os.WriteFile(p.tokenFile()+".new", []byte(token), 0o600); err != nil {
		return err
	}
	if err := os.Rename(p.tokenFile()+".new", p.tokenFile()); err != nil {
		return err
	}
	p.memberToken = token
	return nil
}

func (p *bankPool) tokenFile() string { return p.site.path(p.name + ".token") }

// block sends one request that blocks each process that receives it. It restarts the instances that trivet pool run
// gives up, as a supervisor would, and prints how long the pool took to be whole again.
func (p *bankPool) block(ctx context.Context) error {
	if p.name != cachingService {
		return nil
	}
	began, size := time.Now(), len(p.instances)
	d := newDeposit("blocking")
	responded := make(chan struct{})
	go func() {
		defer close(responded)
		waiting, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		d.exchange(waiting, p.balanced, "block")
	}()
	originals, restarted := slices.Clone(p.instances), 0
	for {
		blocked := 0
		for i, in := range originals {
			if in.HasSaid("^blocked$") {
				blocked++
			}
			if p.instances[i] != in || !isClosed(in.Ended) {
				continue
			}
			if status := in.Cmd.ProcessState.ExitCode(); status != 1 {
				return fmt.Errorf("%s exited with status %d instead of 1", in.Name, status)
			}
			var err error
			if p.instances[i], err = p.start(ctx); err != nil {
				return err
			}
			restarted++
		}
		switch {
		case blocked == size:
			return errors.New("one request blocked every instance")
		case !isClosed(responded):
		case blocked == 0 || d.status != http.StatusBadGateway:
			return fmt.Errorf("a request blocked %d instances: %v", blocked, d)
		case restarted == blocked:
			err := p.scale(ctx, size)
			fmt.Printf("One request blocked %d of %d instances. The pool was whole again after %v.\n",
				blocked, size, time.Since(began).Round(100*time.Millisecond))
			return err
		}
		if time.Since(began) > 2*time.Minute || procgroup.Pause(ctx, 100*time.Millisecond) != nil {
			return fmt.Errorf("only %d of %d blocked instances were ended", restarted, blocked)
		}
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
