package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"trivet/client"
)

const (
	largeKeys = 100_000 // the most that one request deletes
	// Each member gets a third of the clients and watchers.
	largeClients, watchers = 90, 90
)

// largeRequest is a request at a documented limit.
type largeRequest struct {
	method, path string
	body         []byte
}

// list returns a JSON object with one array, whose elements are made from their positions.
func list(field string, n int, element func(i int) string) []byte {
	all := make([]string, n)
	for i := range all {
		all[i] = element(i)
	}
	return fmt.Appendf(nil, `{%q:[%s]}`, field, strings.Join(all, ","))
}

// wideDocument has as many members as fit, which is the slowest kind to parse.
func wideDocument(size int) string {
	var text strings.Builder
	for i := 0; text.Len() < size; i++ {
		fmt.Fprintf(&text, `"%x":0,`, i)
	}
	return "{" + text.String() + `"n":0}`
}

// largeRequests returns the most expensive legal requests for the data of loadDocuments.
func largeRequests() []largeRequest {
	const half = `{"op":"range","start":"large/d/0000000","end":"large/d/0050000"`
	post := func(path string, body []byte) largeRequest { return largeRequest{http.MethodPost, path, body} }
	repeat := func(op string) func(int) string { return func(int) string { return op } }
	blob := strings.Repeat("x", 32_000)
	return []largeRequest{
		{http.MethodGet, "/v1/kv?prefix=large/&limit=10000", nil},
		{http.MethodGet, "/v1/indexes/large/report", nil},
		post("/v1/indexes/large/query", []byte(`{"equal":["all"],"limit":10000,"offset":50000,"count":true}`)),
		post("/v1/txn", list("then", 1, repeat(half+`,"all":true}`))),
		post("/v1/txn", list("then", 1, repeat(half+`,"sort":"value","limit":10000}`))),
		post("/v1/txn", list("if", 8, repeat(`{"key":"large/wide","target":"field","field":"/n","op":">=","json":0}`))),
		post("/v1/batch", list("ops", 20, repeat(half+`,"limit":10000}`))),
		post("/v1/batch", list("ops", 60, repeat(`{"op":"get","key":"large/wide"}`))),
		post("/v1/batch", list("ops", 4096, func(i int) string { return fmt.Sprintf(`{"op":"add","key":"large/counter/%d","delta":1}`, i) })),
		post("/v1/txn", list("then", 512, func(i int) string { return fmt.Sprintf(`{"op":"put","key":"large/blob/%d","value":%q}`, i, blob) })),
		post("/v1/txn", []byte(`{"then":[{"op":"patch","key":"large/wide","json":{"n":1}},`+half+`,"all":true}]}`)),
	}
}

// sendLarge sends requests at the documented limits from many clients, and then removes their data at
// once, beside watchers and a held lock. Rounds differ in how they remove it.
func (c *soak) sendLarge(ctx context.Context, round int, lockTTL time.Duration) error {
	lock, err := c.client.Lock(ctx, "soak", client.WithTTL(lockTTL))
	if err != nil {
		return err
	}
	lease, err := c.client.LeaseGrant(ctx, time.Hour)
	if err != nil {
		return err
	}
	if err := c.loadDocuments(ctx, lease.ID); err != nil {
		return err
	}
	var clients errgroup.Group
	requests := largeRequests()
	for i := range largeClients {
		clients.Go(func() error { return c.send(ctx, i%3, requests[i%len(requests)]) })
	}
	if err := clients.Wait(); err != nil {
		return err
	}
	remove := largeRequest{http.MethodDelete, "/v1/kv?prefix=large/d/", nil}
	if round%2 == 1 {
		remove.path = fmt.Sprint("/v1/leases/", lease.ID)
	}
	if err := c.whileWatched(ctx, func() error { return c.send(ctx, round%3, remove) }); err != nil {
		return err
	}
	deleted, err := c.client.DeleteRange(ctx, client.Prefix("large/"))
	if err != nil {
		return err
	}
	if _, err := c.client.LeaseRevoke(ctx, lease.ID); err != nil && round%2 == 0 {
		return err
	}
	if err := errors.Join(lock.Err(), lock.Unlock(ctx), compact(ctx, c.client, deleted.Revision)); err != nil {
		return err
	}
	log.Printf("ok: %d large requests, and %s %s with %d watchers", largeClients, remove.method, remove.path, watchers)
	return nil
}

// loadDocuments stores indexed documents on one lease.
func (c *soak) loadDocuments(ctx context.Context, lease uint64) error {
	spec := client.IndexSpec{Prefix: "large/d/", Fields: []client.IndexField{{Field: "/tags", Each: true}}}
	if _, err := c.client.CreateIndex(ctx, "large", spec); err != nil {
		return err
	}
	// The quota may still be that of the cluttered disks.
	if err := c.send(ctx, 0, largeRequest{http.MethodPut, "/v1/kv/large/wide", []byte(wideDocument(840_000))}); err != nil {
		return err
	}
	for first := 0; first < largeKeys; first += 500 {
		body := list("then", 500, func(i int) string {
			i += first
			return fmt.Sprintf(`{"op":"put","key":"large/d/%07d","lease":%d,"json":{"tags":["all","a%d","b%d","c%d"]}}`, i, lease, i%7, i%499, i)
		})
		if err := c.send(ctx, first%3, largeRequest{http.MethodPost, "/v1/txn", body}); err != nil {
			return err
		}
	}
	return nil
}

// send repeats a request while the member asks for that.
func (c *soak) send(ctx context.Context, member int, r largeRequest) error {
	var refused error
	err := eventually(ctx, r.method+" "+r.path, func() error {
		target := c.members[member].URL() + r.path + "?timeout=60s"
		if strings.Contains(r.path, "?") {
			target = c.members[member].URL() + r.path + "&timeout=60s"
		}
		req, err := http.NewRequestWithContext(ctx, r.method, target, bytes.NewReader(r.body))
		if err != nil {
			return err
		}
		req.Header.Set("Authorization", "Bearer "+c.config.Token)
		res, err := c.http.Do(req)
		if err != nil {
			return err
		}
		defer res.Body.Close()
		if res.StatusCode < http.StatusMultipleChoices {
			_, err := io.Copy(io.Discard, res.Body)
			return err
		}
		problem, _ := io.ReadAll(res.Body) // the status says enough without it
		err = fmt.Errorf("%s: %s", res.Status, problem)
		if res.StatusCode == http.StatusTooManyRequests || res.StatusCode >= http.StatusServiceUnavailable {
			return err
		}
		refused = fmt.Errorf("%s %s %.80s: %w", r.method, r.path, r.body, err)
		return nil
	})
	return errors.Join(err, refused)
}

// whileWatched runs remove, which must delete all documents at one revision. A third of the watchers ask
// for previous values, and a third never read.
func (c *soak) whileWatched(ctx context.Context, remove func() error) error {
	var readers sync.WaitGroup
	defer readers.Wait()
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for i := range watchers {
		kind := i / 3 % 3
		res, err := c.get(ctx, fmt.Sprint(c.members[i%3].URL(), "/v1/watch?prefix=large/d/&prev=", kind == 1))
		if err != nil {
			return err
		}
		readers.Go(func() {
			defer res.Body.Close()
			if kind != 2 {
				_, _ = io.Copy(io.Discard, res.Body) // until it is canceled
			}
			<-ctx.Done()
		})
	}
	for frame, err := range c.client.Watch(ctx, client.Prefix("large/d/")) {
		switch {
		case err != nil:
			return err
		case frame.Kind == client.FrameSynced && remove != nil:
			if err := remove(); err != nil {
				return err
			}
			remove = nil
		case frame.Kind == client.FrameChange && len(frame.Events) == largeKeys:
			return nil
		case frame.Kind == client.FrameChange, frame.Kind == client.FrameReset:
			return fmt.Errorf("a watch got %d of %d deletes in one frame", len(frame.Events), largeKeys)
		}
	}
	return ctx.Err()
}
