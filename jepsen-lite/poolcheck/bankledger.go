package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"sync"
	"time"

	"trivet/client"
	"trivet/internal/testing/procgroup"
)

// entry is a way to reach a service: through HAProxy or through a PoolTransport.
type entry struct {
	name, url string
	path      func(*deposit) string
	http      *http.Client
}

// deposit is a request, and what its caller was told.
type deposit struct {
	id, key, account, via string
	// reused is set if key belongs to another deposit.
	reused bool
	// status and body are those of the last response, or of the lack of one.
	status int
	body   string
}

func newDeposit(account string) *deposit {
	return &deposit{id: rand.Text(), key: rand.Text(), account: account}
}

// send makes one attempt. hold is the value of holdHeader, or empty.
func (d *deposit) send(ctx context.Context, via entry, hold string) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	d.exchange(ctx, via, hold)
}

// exchange is like send, without a time limit.
func (d *deposit) exchange(ctx context.Context, via entry, hold string) {
	r, _ := http.NewRequestWithContext(ctx, http.MethodPost, via.url+via.path(d), nil) // the URL is valid
	r.Header.Set("Idempotency-Key", d.key)
	if hold != "" {
		r.Header.Set(holdHeader, hold)
		r.Header.Set("Demo-Id", d.id) // for a service whose paths have no ID
	}
	d.via = via.name
	d.status, d.body = exchange(via.http, r)
}

// decided reports whether the caller was told if the deposit was applied.
func (d *deposit) decided() bool { return d.status < 500 && d.status != http.StatusTooManyRequests }

func (d *deposit) String() string {
	return fmt.Sprintf("deposit %s through %s got %d %.200s", d.id, d.via, d.status, d.body)
}

// ledger records the deposits of one service.
type ledger struct {
	mu       sync.Mutex
	deposits []*deposit
	// retries counts the attempts that callers had to repeat themselves.
	retries int
	// slowest is the longest deposit since takeSlowest.
	slowest time.Duration
}

func (l *ledger) record(d *deposit, took time.Duration, retries int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.deposits, l.retries, l.slowest = append(l.deposits, d), l.retries+retries, max(l.slowest, took)
}

func (l *ledger) takeSlowest() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	slowest := l.slowest
	l.slowest = 0
	return slowest
}

// maxCallerRetries limits how often a caller repeats a request that got no verdict.
const maxCallerRetries = 3

// call sends a deposit as the guide tells callers to: without a verdict, they retry with the same key.
func (l *ledger) call(ctx context.Context, d *deposit, via entry) {
	began, retries := time.Now(), 0
	for d.send(ctx, via, ""); !d.decided() && retries < maxCallerRetries && procgroup.Pause(ctx, time.Second) == nil; retries++ {
		d.send(ctx, via, "")
	}
	l.record(d, time.Since(began), retries)
}

// confirmed returns 1 for the ID of each deposit that succeeded. It must not be called while deposits are made.
func (l *ledger) confirmed() map[string]int {
	ids := map[string]int{}
	for _, d := range l.deposits {
		if d.status == http.StatusOK {
			ids[d.id] = 1
		}
	}
	return ids
}

// readNumbers reads the balance or count in each key below a prefix, by the rest of the key.
func readNumbers(ctx context.Context, c *client.Client, prefix string) (map[string]int, error) {
	numbers := map[string]int{}
	for item, err := range c.List(ctx, client.Prefix(prefix)) {
		if err != nil {
			return nil, err
		}
		numbers[item.Key[len(prefix):]] = balanceIn(string(item.Value))
	}
	return numbers, nil
}

func sum(numbers map[string]int) (total int) {
	for _, n := range numbers {
		total += n
	}
	return total
}

// balances returns the balance that each account should have, given how often each deposit was applied.
func balances(deposits []*deposit, applied map[string]int) map[string]int {
	totals := map[string]int{}
	for _, d := range deposits {
		totals[d.account] += applied[d.id]
	}
	return totals
}

// violations compares what the callers were told with how often each deposit was applied, and with the stored balances.
func violations(deposits []*deposit, applied, stored map[string]int) (found []string) {
	totals := balances(deposits, applied)
	for account, total := range totals {
		if stored[account] != total {
			found = append(found, fmt.Sprintf("account %s got %d deposits, but its stored balance is %d", account, total, stored[account]))
		}
	}
	type balanceOf struct {
		account string
		balance int
	}
	seen := map[balanceOf]bool{}
	for _, d := range deposits {
		times := applied[d.id]
		balance := balanceIn(d.body)
		report := func(what string) {
			found = append(found, fmt.Sprintf("%v, and was applied %d times: %s", d, times, what))
		}
		switch ok := d.status == http.StatusOK; {
		case !d.decided():
			report("its caller never got a verdict")
		case ok && times != 1:
			report("a success must be applied once")
		case !ok && times != 0:
			report("a refusal must not be applied")
		case d.reused != (d.status == http.StatusUnprocessableEntity):
			report("exactly the requests that reuse a key must get 422")
		case ok && (balance < 1 || balance > totals[d.account] || seen[balanceOf{d.account, balance}]):
			report("the balance is not that of its own commit")
		case ok:
			seen[balanceOf{d.account, balance}] = true
		}
	}
	return found
}
