package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"trivet/client"
	"trivet/internal/testing/procgroup"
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
	serviceKind
	site *bankSite
	// memberToken keeps the instances in the pool, and is also in tokenFile. A service that does not join the pool
	// itself writes with token.
	memberToken, token string
	// nextPort is the port of the next instance.
	nextPort  int
	instances []*procgroup.Instance
	// balanced and direct are the entries through HAProxy and through a PoolTransport.
	balanced, direct entry
	ledger           ledger
	// staleReads describes the cached balances that differed from the confirmed deposits.
	staleReads []string
}

// during runs f under load. It returns once all deposits have ended.
func (p *bankPool) during(ctx context.Context, f func() error) error {
	var callers sync.WaitGroup
	defer callers.Wait()
	loading, stop := context.WithCancel(ctx)
	defer stop()
	callers.Go(func() {
		for n := 0; procgroup.Pause(loading, depositInterval) == nil; n++ {
			for _, via := range []entry{p.balanced, p.direct} {
				callers.Go(func() {
					d := newDeposit(accountName(rand.N(bankAccounts)))
					if p.ledger.call(ctx, d, via); d.status == http.StatusOK && n%reuseEvery == 0 {
						other := newDeposit(d.account)
						other.key, other.reused = d.key, true
						p.ledger.call(ctx, other, via)
					}
				})
			}
		}
	})
	if err := procgroup.Pause(ctx, time.Second/2); err != nil {
		return err
	}
	return f()
}

// readBalances reads every account from its owner, which also fills the caches. No deposit may be in flight.
func (p *bankPool) readBalances(ctx context.Context, step string) error {
	if p.balancePath == "" {
		return nil
	}
	want := balances(p.ledger.deposits, p.ledger.confirmed())
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for n := range bankAccounts {
		account := accountName(n)
		r, _ := http.NewRequestWithContext(ctx, http.MethodGet, p.balanced.url+p.balancePath+account, nil) // the URL is valid
		switch status, body := exchange(p.balanced.http, r); {
		case status != http.StatusOK:
			return fmt.Errorf("reading account %s: %d %s", account, status, body)
		case balanceIn(body) != want[account]:
			p.staleReads = append(p.staleReads, fmt.Sprintf("%s: account %s got %d deposits, but reads as %s", step, account, want[account], body))
		}
	}
	return nil
}

// scale starts instances, or stops the oldest with SIGTERM, and waits until the pool is balanced.
func (p *bankPool) scale(ctx context.Context, to int) error {
	for ; len(p.instances) > to; p.instances = p.instances[1:] {
		p.instances[0].Signal(syscall.SIGTERM)
	}
	for len(p.instances) < to {
		in, err := p.start(ctx)
		if err != nil {
			return err
		}
		p.instances = append(p.instances, in)
	}
	return p.await(ctx, "balanced", p.isBalanced)
}

// await waits until the pool's status meets a condition.
func (p *bankPool) await(ctx context.Context, what string, ok func(client.PoolStatus) bool) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		status, err := p.site.admin.Pool(p.name).Describe(ctx)
		if err == nil && ok(status) {
			return nil
		}
		if procgroup.Pause(ctx, 100*time.Millisecond) != nil {
			return errors.Join(fmt.Errorf("the pool was not %s in time: %+v", what, status.Instances), err)
		}
	}
}

func (p *bankPool) isBalanced(status client.PoolStatus) bool {
	pending := func(in client.PoolInstance) bool {
		return in.Owned < bankPartitions/len(p.instances) || !slices.ContainsFunc(p.instances, func(own *procgroup.Instance) bool { return own.Address == in.Address })
	}
	return len(status.Instances) == len(p.instances) && status.Releasing == 0 && status.BalanceIn == 0 && !slices.ContainsFunc(status.Instances, pending)
}

// start starts an instance under trivet pool run.
func (p *bankPool) start(ctx context.Context) (*procgroup.Instance, error) {
	in := &procgroup.Instance{Address: loopback(p.nextPort)}
	name := p.name + "-" + strconv.Itoa(p.nextPort)
	p.nextPort++
	env, mode := []string{"TRIVET_TOKEN=" + p.token}, []string{}
	if p.joins {
		env, mode = []string{"TRIVET_TOKEN_FILE=" + p.tokenFile(), "SERVICEB_TRIVET_TOKEN=" + p.memberToken}, []string{"--joins"}
	}
	if p.name == cachingService {
		mode = append(mode, "--kill-hung")
	}
	poolRun := []string{p.site.trivet, "pool", "run", p.name, "--token-file", p.tokenFile(), "--address", in.Address}
	return in, in.Start(ctx, p.site.processes, name, slices.Concat([]string{"env"}, env, poolRun, mode), p.command(in.Address)...)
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
func (p *bankPool) hold(ctx, calling context.Context, owner *procgroup.Instance, account, point string, via entry) (*heldDeposit, error) {
	h := &heldDeposit{deposit: newDeposit(account), done: make(chan struct{})}
	go func() {
		defer close(h.done)
		h.send(calling, via, point+" "+owner.Address)
	}()
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("%s did not hold deposit %s", owner.Address, h.id))
	defer cancel()
	line, err := owner.Said(ctx, "^holding "+h.id+": (.*)\n")
	if err != nil {
		return nil, context.Cause(ctx)
	}
	h.original = line[1]
	return h, nil
}

// neighbors returns accounts that are in one partition. A service may handle only one request at a time for each.
func neighbors(count int) (accounts []string) {
	for n := 0; len(accounts) < count; n++ {
		if client.PartitionOf(accountName(n), bankPartitions) == 0 {
			accounts = append(accounts, accountName(n))
		}
	}
	return accounts
}

// interrupt applies a fault to an owner while it holds a deposit from each entry, before or after the commit. Each
// caller must get the true result without a retry of its own. If the service cannot hold deposits, they follow the fault.
func (p *bankPool) interrupt(ctx context.Context, f fault, point string) error {
	accounts := neighbors(3)
	before, err := p.site.admin.Pool(p.name).Owner(ctx, accounts[0])
	i := slices.IndexFunc(p.instances, func(in *procgroup.Instance) bool { return in.Address == before.Address })
	if err != nil || i < 0 {
		return fmt.Errorf("no running instance owns %s: %+v, %w", accounts[0], before, err)
	}
	owner, size := p.instances[i], len(p.instances)
	var held []*heldDeposit
	for n, via := range []entry{p.direct, p.balanced} { // HAProxy comes last, because being held uses up its deadline
		if !p.holds {
			break
		}
		h, err := p.hold(ctx, ctx, owner, accounts[n], point, via)
		if err != nil {
			return err
		}
		held = append(held, h)
	}
	var abandoned *heldDeposit
	if p.holds && f == servicePaused && point == "before" {
		calling, giveUp := context.WithCancel(ctx)
		abandoned, err = p.hold(ctx, calling, owner, accounts[2], point, p.direct)
		if giveUp(); err != nil {
			return err
		}
		<-abandoned.done
	}

	began := time.Now()
	await := func() error {
		if !p.holds {
			p.ledger.call(ctx, newDeposit(accounts[0]), p.balanced)
		}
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
		err = owner.Suspended(await)
	} else {
		if p.instances = slices.Delete(p.instances, i, i+1); f == machineLost {
			owner.Signal(syscall.SIGKILL)
		}
		syscall.Kill(owner.Service, syscall.SIGKILL) // fails if the service has already died with its parent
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
func (p *bankPool) retryFenced(ctx context.Context, former *procgroup.Instance, d *deposit) error {
	waiting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	line, err := former.Said(waiting, "^finished "+d.id+` (\S+)\n`)
	if err != nil {
		return fmt.Errorf("a former owner did not finish deposit %s: %w", d.id, err)
	}
	if line[1] != strconv.Itoa(http.StatusPreconditionFailed) {
		return fmt.Errorf("a former owner's write of deposit %s got %s instead of 412", d.id, line[1])
	}
	if p.ledger.call(ctx, d, p.balanced); d.status != http.StatusOK {
		return fmt.Errorf("after its first attempt was fenced off, %v", d)
	}
	return nil
}
