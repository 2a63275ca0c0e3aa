package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"time"
)

const callers = 16

// observations are what the customers were told.
type observations struct {
	signUps map[string]string // acknowledged user ID → address
	orders  map[string]bool   // acknowledged order IDs
	// taken and soldOut count refused sign-ups and purchases.
	taken, soldOut, retries int
}

type load struct {
	instances []string
	http      *http.Client

	mu   sync.Mutex
	seen observations
}

func runLoad(instances []string, duration time.Duration) (observations, error) {
	l := &load{
		instances: instances,
		http:      &http.Client{Timeout: 15 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: callers}},
		seen:      observations{signUps: map[string]string{}, orders: map[string]bool{}},
	}
	end := time.Now().Add(duration)
	errs := make([]error, callers)
	var wg sync.WaitGroup
	for caller := range callers {
		wg.Go(func() {
			// The last visit begins after the end, which proves that the shop has survived.
			for n, last := 0, false; !last && errs[caller] == nil; n++ {
				last = time.Now().After(end)
				errs[caller] = l.visit(caller, n)
			}
		})
	}
	wg.Wait()
	return l.seen, errors.Join(errs...)
}

// visit signs up, logs in and buys each item. All callers race for the same addresses, in two spellings.
func (l *load) visit(caller, n int) error {
	email := fmt.Sprintf(`{"email":"%s%d@example.com"}`, [...]string{"user", "USER"}[caller%2], n)
	status, user, err := l.post("/users", "", email)
	if err != nil {
		return err
	}
	l.mu.Lock()
	if status == http.StatusConflict {
		l.seen.taken++
	} else {
		l.seen.signUps[user.ID] = fmt.Sprintf("user%d@example.com", n)
	}
	l.mu.Unlock()
	_, login, err := l.post("/logins", "", email)
	if err != nil {
		return err
	}
	for _, item := range []string{"atlas", "mug", "pen"} {
		id := fmt.Sprintf("%d-%d-%s", caller, n, item)
		status, _, err := l.post("/orders", login.Token, fmt.Sprintf(`{"id":%q,"item":%q,"quantity":%d}`, id, item, 2+rand.IntN(3)))
		if err != nil {
			return err
		}
		l.mu.Lock()
		if status == http.StatusConflict {
			l.seen.soldOut++
		} else {
			l.seen.orders[id] = true
		}
		l.mu.Unlock()
	}
	return nil
}

type response struct{ ID, Token, Error string }

// post tries random instances until one responds with success or 409.
func (l *load) post(path, token, body string) (status int, got response, err error) {
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		status, got, err = l.postTo(l.instances[rand.IntN(len(l.instances))]+path, token, body)
		switch {
		case err == nil && (status < 300 || status == http.StatusConflict):
			return status, got, nil
		case err == nil && status != http.StatusServiceUnavailable, time.Now().After(deadline):
			return status, got, errors.Join(fmt.Errorf("POST %s %s: status %d %s", path, body, status, got.Error), err)
		}
		l.mu.Lock()
		l.seen.retries++
		l.mu.Unlock()
	}
}

func (l *load) postTo(url, token, body string) (status int, got response, err error) {
	req, err := http.NewRequest(http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		return 0, got, err
	}
	req.Header.Set("Authorization", "Bearer "+token)
	res, err := l.http.Do(req)
	if err != nil {
		return 0, got, err
	}
	defer res.Body.Close()
	err = json.NewDecoder(res.Body).Decode(&got)
	return res.StatusCode, got, err
}
