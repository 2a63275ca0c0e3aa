//go:build level8

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"trivet/client"
)

func init() {
	lifetime = func(info client.LeaseInfo) any {
		if info.ExpiresAt.IsZero() {
			return info.TTL
		}
		return info.ExpiresAt.UTC() // its TTL is the remaining time
	}
	commands["fill-level8"] = func(ctx context.Context, args []string) { fillLevel8(ctx, open(args[0]), args[1]) }
	commands["level8"] = func(ctx context.Context, args []string) { printLevel8(ctx, open(args[0]), args[1:]) }
	commands["use-level8"] = func(ctx context.Context, args []string) { useLevel8(ctx, open(args[0]), args[1]) }
	commands["set-deadlines"] = func(ctx context.Context, args []string) { setDeadlines(ctx, open(args[0])) }
	commands["await-deadlines"] = func(ctx context.Context, args []string) { awaitDeadlines(ctx, open(args[0])) }
}

// fillLevel8 creates a key and a job with deadlines, two job groups, a dead letter with an error, and a
// unique index on an array and a field with a default.
func fillLevel8(ctx context.Context, c *client.Client, name string) {
	deadline := time.Now().Add(long)
	must(c.Put(ctx, name+"-deadline", nil, client.WithExpiresAt(deadline)))

	q := c.Queue(name + "-grouped")
	must(q.Enqueue(ctx, []byte("dead"), client.Group("a")))
	for _, job := range []string{"a1", "a2", "b1", "a3", "b2"} {
		must(q.Enqueue(ctx, []byte(job), client.Group(job[:1])))
	}
	must(q.Enqueue(ctx, []byte("scheduled"), client.Group("b"), client.RunAt(deadline)))
	check(must(q.Receive(ctx)).ReleaseWith(ctx, client.Nack{Dead: true, Error: "no such user"}))
	if info := must(q.Info(ctx)); info.Ready != 2 || info.Blocked != 3 || info.Delayed != 1 || info.Dead != 1 {
		panic(fmt.Sprintf("want 2 ready, 3 blocked, 1 delayed and 1 dead job, got %+v", info))
	}

	for i, doc := range []string{`{"tags":["x","y","x"],"rank":2}`, `{"tags":["x"]}`, `{"tags":[]}`} {
		must(c.Put(ctx, fmt.Sprint(name, "-tagged/", i), []byte(doc)))
	}
	must(c.CreateIndex(ctx, name+arrayIndexSuffix, client.IndexSpec{Prefix: name + "-tagged/", Unique: true, Fields: []client.IndexField{
		{Field: "/tags", Each: true},
		{Field: "/rank", Type: client.IndexDecimal, Default: 1},
	}}))
	check(c.Close())
}

// printLevel8 prints what fillLevel8 created under each name, as far as printData does not.
func printLevel8(ctx context.Context, c *client.Client, names []string) {
	expiry := func(key string) time.Time {
		at := must(c.LeaseInfo(ctx, must(c.Get(ctx, key)).Lease)).ExpiresAt
		if at.IsZero() {
			panic(key + " has no deadline")
		}
		return at.UTC()
	}
	for _, name := range names {
		say("deadline", name, expiry(name+"-deadline"))
		for job, err := range c.List(ctx, client.Prefix("queues/"+name+"-grouped/delayed/")) {
			check(err)
			say("deadline", job.Key, expiry(job.Key))
		}

		q := c.Queue(name + "-grouped")
		say("queue", name, "blocked", must(q.Info(ctx)).Blocked)
		for dead, err := range q.DeadLetters(ctx) {
			check(err)
			say("queue", name, dead.ID, dead.Error)
		}

		index := must(c.AwaitIndex(ctx, name+arrayIndexSuffix, nil))
		say("index", index.Name, index.Documents, index.Fields)
		for _, tag := range []string{"x", "y"} {
			for item, err := range c.Query(ctx, index.Name, client.Query{Equal: []any{tag}}) {
				check(err)
				say("index", index.Name, tag, item.Key)
			}
		}
	}
	check(c.Close())
}

// useLevel8 checks that the rules of fillLevel8 are enforced, and the quota on the prefix NAME-tagged/,
// which must be below 2 kB.
func useLevel8(ctx context.Context, c *client.Client, name string) {
	refused := func(what string, err, want error) {
		if !errors.Is(err, want) {
			panic(fmt.Sprintf("%s of %s: got %v, want %v", what, name, err, want))
		}
	}
	_, err := c.Touch(ctx, name+"-deadline")
	refused("renewing the deadline", err, client.ErrNoTTL)
	_, err = c.Put(ctx, name+"-tagged/duplicate", []byte(`{"tags":["z","x"],"rank":1}`))
	refused("duplicating an element and a default in the index", err, client.ErrNotUnique)
	_, err = c.Put(ctx, name+"-tagged/large", fmt.Appendf(nil, `{"text":"%2000s"}`, ""))
	refused("exceeding the prefix quota", err, client.ErrQuota)

	q := c.Queue(name + "-grouped")
	for _, want := range [][]string{{"a1", "b1"}, {"a2", "b2"}, {"a3"}} {
		var got []string
		for _, job := range must(q.ReceiveBatch(ctx, 10, client.MaxWait(time.Second))) {
			got = append(got, string(job.Value()))
			check(job.Done(ctx))
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			panic(fmt.Sprintf("the groups of %s delivered %q, want %q", name, got, want))
		}
	}
	check(c.Close())
}

// setDeadlines creates a key and a job whose deadline is close enough to wait for.
func setDeadlines(ctx context.Context, c *client.Client) {
	deadline := time.Now().Add(2 * time.Second)
	must(c.Put(ctx, "deadline", nil, client.WithExpiresAt(deadline)))
	must(c.Queue("scheduled").Enqueue(ctx, []byte("due"), client.RunAt(deadline)))
	check(c.Close())
}

// awaitDeadlines completes the job of setDeadlines, and checks that the key has expired by then.
func awaitDeadlines(ctx context.Context, c *client.Client) {
	check(must(c.Queue("scheduled").Receive(ctx)).Done(ctx))
	if _, err := c.Get(ctx, "deadline"); !errors.Is(err, client.ErrNotFound) {
		panic(fmt.Sprintf("reading a key after its deadline: got %v, want %v", err, client.ErrNotFound))
	}
	check(c.Close())
}
