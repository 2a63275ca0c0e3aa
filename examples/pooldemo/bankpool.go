package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"trivet/client"
)

const (
	bankPartitions = 16
	bankAccounts   = 200
	// depositInterval is the time between deposits through each entry. Callers do not wait for each other, so requests
	// keep arriving for an owner that hangs.
	depositInterval = 50 * time.Millisecond
	// reuseEvery is how often a caller follows a deposit with a different one that has the same key.
	reuseEvery = 10
)

// bankPool is the pool of one service, with its callers.
type bankPool struct {
	site    *bankSite
	service string // also the name of the pool
	token   string // of the instances
	// nextPort is the port of the next instance.
	nextPort  int
	instances []*instance
	// balanced and direct are the entries through HAProxy and through a PoolTransport.
	balanced, direct entry
	ledger           ledger
}

// during runs f under load. It returns once all deposits have ended.
func (p *bankPool) during(ctx context.Context, f func() error) error {
	var callers sync.WaitGroup
	defer callers.Wait()
	loading, stop := context.WithCancel(ctx)
	defer stop()
	callers.Go(func() {
		for n := 0; pause(loading, depositInterval) == nil; n++ {
			for _, via := range []entry{p.balanced, p.direct} {
				callers.Go(func() {
					d := newDeposit(fmt.Sprint("a", rand.N(bankAccounts)))
					if p.ledger.call(ctx, d, via); d.status == http.StatusOK && n%reuseEvery == 0 {
						other := newDeposit(d.account)
						other.key, other.reused = d.key, true
						p.ledger.call(ctx, other, via)
					}
				})
			}
		}
	})
	if err := pause(ctx, time.Second/2); err != nil {
		return err
	}
	return f()
}

// scale starts instances, or stops the oldest with SIGTERM, and waits until the pool is balanced.
func (p *bankPool) scale(ctx context.Context, to int) error {
	for ; len(p.instances) > to; p.instances = p.instances[1:] {
		p.instances[0].signal(syscall.SIGTERM)
	}
	for len(p.instances) < to {
		in, err := p.start(ctx)
		if err != nil {
			return err
		}
		p.instances = append(p.instances, in)
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		status, err := p.site.admin.Pool(p.service).Describe(ctx)
		if err == nil && p.isBalanced(status) {
			return nil
		}
		if pause(ctx, 100*time.Millisecond) != nil {
			return fmt.Errorf("the pool was not balanced in time: %+v, %w", status.Instances, err)
		}
	}
}

func (p *bankPool) isBalanced(status client.PoolStatus) bool {
	pending := func(in client.PoolInstance) bool {
		return in.Owned < bankPartitions/len(p.instances) || !slices.ContainsFunc(p.instances, func(own *instance) bool { return own.address == in.Address })
	}
	return len(status.Instances) == len(p.instances) && status.Releasing == 0 && status.BalanceIn == 0 && !slices.ContainsFunc(status.Instances, pending)
}

// start starts an instance under trivet pool run.
func (p *bankPool) start(ctx context.Context) (*instance, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	in := &instance{address: loopback(p.nextPort)}
	name, mode := p.service+"-"+strconv.Itoa(p.nextPort), "--joins"
	if p.nextPort++; p.service == forwardingService {
		mode = "--health=/healthz"
	}
	err = in.start(ctx, p.site.processes, name,
		[]string{"env", "TRIVET_TOKEN=" + p.token, p.site.trivet, "pool", "run", p.service, mode, "--address", in.address},
		self, "-serve", p.service, "-listen", in.address)
	return in, err
}

// fault is what happens to an owner.
type fault int

const (
	// serviceKilled kills the service, but not trivet pool run, which removes it from the pool at once.
	serviceKilled fault = iota
	// machineLost kills both, so that the instance expires.
	machineLost
	servicePaused
)

// heldDeposit is a deposit that its owner holds.
type heldDeposit struct {
	*deposit
	// original is the response that the owner was about to send, if it has committed.
	original string
	// done is closed when the caller has its response.
	done chan struct{}
}

// hold sends a deposit, and returns once the owner holds it before or after the commit.
func (p *bankPool) hold(ctx, calling context.Context, owner *instance, account, point string, via entry) (*heldDeposit, error) {
	h := &heldDeposit{deposit: newDeposit(account), done: make(chan struct{})}
	go func() {
		defer close(h.done)
		h.send(calling, via, point+" "+owner.address)
	}()
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("%s did not hold deposit %s", owner.address, h.id))
	defer cancel()
	line, err := owner.said(ctx, "^holding "+h.id+": (.*)\n")
	if err != nil {
		return nil, context.Cause(ctx)
	}
	h.original = line[1]
	return h, nil
}

// interrupt applies a fault to an owner while it holds a deposit from each entry, before or after the commit. Each
// caller must get the true result without a retry of its own.
func (p *bankPool) interrupt(ctx context.Context, f fault, point string) error {
	const account = "a0"
	before, err := p.site.admin.Pool(p.service).Owner(ctx, account)
	i := slices.IndexFunc(p.instances, func(in *instance) bool { return in.address == before.Address })
	if err != nil || i < 0 {
		return fmt.Errorf("no running instance owns %s: %+v, %w", account, before, err)
	}
	owner, size := p.instances[i], len(p.instances)
	var held []*heldDeposit
	for _, via := range []entry{p.balanced, p.direct} {
		h, err := p.hold(ctx, ctx, owner, account, point, via)
		if err != nil {
			return err
		}
		held = append(held, h)
	}
	var abandoned *heldDeposit
	if f == servicePaused && point == "before" {
		calling, giveUp := context.WithCancel(ctx)
		abandoned, err = p.hold(ctx, calling, owner, account, point, p.direct)
		if giveUp(); err != nil {
			return err
		}
		<-abandoned.done
	}

	began := time.Now()
	await := func() error {
		for _, h := range held {
			<-h.done
			p.ledger.record(h.deposit, time.Since(began), 0)
		}
		for _, h := range held {
			if h.status != http.StatusOK || h.original != "" && h.body != h.original {
				return fmt.Errorf("%v; the response of its first owner would have been %q", h.deposit, h.original)
			}
		}
		return nil
	}
	if f == servicePaused {
		err = owner.suspended(await)
	} else {
		if p.instances = slices.Delete(p.instances, i, i+1); f == machineLost {
			owner.signal(syscall.SIGKILL)
		}
		syscall.Kill(owner.service, syscall.SIGKILL) // fails if the service has already died with its parent
		err = await()
	}
	if err == nil && abandoned != nil {
		err = p.retryFenced(ctx, owner, abandoned.deposit)
	}
	if err != nil {
		return err
	}
	return p.scale(ctx, size)
}

// retryFenced waits until a former owner's write has been fenced off. A retry with the same key must then apply it.
func (p *bankPool) retryFenced(ctx context.Context, former *instance, d *deposit) error {
	line, err := former.said(ctx, "^finished "+d.id+` (\d+)\n`)
	if err != nil {
		return err
	}
	if line[1] != strconv.Itoa(http.StatusPreconditionFailed) {
		return fmt.Errorf("a former owner's write of deposit %s got %s instead of 412", d.id, line[1])
	}
	if p.ledger.call(ctx, d, p.balanced); d.status != http.StatusOK {
		return fmt.Errorf("after its first attempt was fenced off, %v", d)
	}
	return nil
}
