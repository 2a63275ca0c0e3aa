package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"sync/atomic"
	"time"

	"trivet/client"
)

// Recipes. docs/go-jobs.md quotes some of them, and a test compares the two.

// Allow reports whether the caller is within its limit for the window that began with its first call.
func Allow(ctx context.Context, c *client.Client, caller string, limit int64, window time.Duration) (bool, error) {
	_, err := c.Increment(ctx, "rate/"+caller, 1, client.Max(limit), client.WithTTL(window))
	if errors.Is(err, client.ErrOutOfBounds) {
		return false, nil
	}
	return err == nil, err
}

// A rate limiter that all instances of a service share.
func Example_rateLimiter() {
	ctx, c, done := recipe()
	defer done()
	for i := range 4 {
		ok, err := Allow(ctx, c, "10.0.0.1", 3, time.Minute)
		fmt.Println(i+1, ok, err)
	}
	fmt.Println(Allow(ctx, c, "10.0.0.2", 0, time.Minute))
	ok, err := Allow(ctx, c, "10.0.0.3", 3, 0) // an invalid TTL
	fmt.Println(ok, err != nil)
	// Output:
	// 1 true <nil>
	// 2 true <nil>
	// 3 true <nil>
	// 4 false <nil>
	// false <nil>
	// false true
}

// Reserve gives one of two rooms to somebody, the first if it is free. It returns "" if both are taken.
func Reserve(ctx context.Context, c *client.Client, first, second, name string) (room string, err error) {
	take := func(room string) *client.Txn {
		return c.Txn().If(client.Absent(room)).Then(client.OpPut(room, []byte(name)))
	}
	res, err := take(first).Else(client.OpTxn(take(second))).Commit(ctx)
	switch {
	case err != nil:
		return "", err
	case res.Succeeded:
		return first, nil
	case res.Results[0].Txn.Succeeded:
		return second, nil
	}
	return "", nil
}

// A decision that depends on another one, in a single transaction.
func ExampleOpTxn() {
	ctx, c, done := recipe()
	defer done()
	for _, name := range []string{"ann", "bob", "eve"} {
		room, err := Reserve(ctx, c, "rooms/large", "rooms/small", name)
		fmt.Printf("%s %q %v\n", name, room, err)
	}
	// Output:
	// ann "rooms/large" <nil>
	// bob "rooms/small" <nil>
	// eve "" <nil>
}

// The three keys that were changed last.
func ExampleOpRange() {
	ctx, c, done := recipe()
	defer done()
	for _, key := range []string{"a", "b", "c", "d", "b"} {
		if _, err := c.Put(ctx, "notes/"+key, nil); err != nil {
			fmt.Println(err)
		}
	}
	res, err := c.Txn().
		Then(client.OpRange(client.Prefix("notes/"), client.SortByModRevision(), client.Reverse(), client.Limit(3))).
		Commit(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	for _, item := range res.Results[0].Range.Items {
		fmt.Println(item.Key)
	}
	// Output:
	// notes/b
	// notes/d
	// notes/c
}

// Work does the jobs of a queue until ctx ends.
func Work(ctx context.Context, q *client.Queue, do func(job []byte) (result []byte, err error)) error {
	return q.Work(ctx, func(ctx context.Context, job *client.Job) error {
		result, err := do(job.Value())
		if err != nil {
			return err // retried with backoff, unless wrapped in client.Permanent
		}
		// Write the result and complete the job atomically. Without writes, return nil.
		return job.Done(ctx, client.OpPut("results/"+job.ID(), result))
	}, client.Concurrency(4), client.MaxAttempts(5))
}

// Reindex requests a run that starts after the call, and that does not overlap another one for the user.
func Reindex(ctx context.Context, q *client.Queue, user string) (id string, err error) {
	return q.Enqueue(ctx, []byte(user), client.Unique(user), client.Group(user))
}

// Jobs that are done by one worker each, and by another if that one dies.
func Example_workQueue() {
	ctx, c, done := recipe()
	defer done()
	q := c.Queue("pictures")
	id, err := q.Enqueue(ctx, []byte("resize cat.png"))
	if err != nil {
		log.Fatal(err)
	}
	working, stop := context.WithCancel(ctx)
	err = Work(working, q, func(job []byte) ([]byte, error) {
		stop() // one is enough here
		return append(job, ": done"...), nil
	})
	fmt.Println(err == nil)
	it, err := c.Get(ctx, "results/"+id)
	fmt.Println(string(it.Value), err)
	// Output:
	// true
	// resize cat.png: done <nil>
}

// Settings are what can be changed while the service runs.
type Settings struct {
	Greeting string `json:"greeting"`
	Workers  int    `json:"workers"`
}

// Follow keeps current up to date until ctx ends. An invalid document changes nothing: the last
// valid one stays.
func Follow(ctx context.Context, c *client.Client, current *atomic.Pointer[Settings], changed func()) error {
	for e, err := range client.JSON[Settings](c, "settings/").Watch(ctx) {
		switch {
		case errors.Is(err, client.ErrDocument):
			log.Println("settings:", err)
		case err != nil:
			return err
		case e.Key == "web" && !e.Deleted:
			current.Store(&e.Value)
			changed()
		}
	}
	return nil
}

// Configuration that can be changed while all instances run.
func Example_liveReload() {
	ctx, c, done := recipe()
	defer done()
	settings := client.JSON[Settings](c, "settings/")
	if _, err := settings.Put(ctx, "web", Settings{Greeting: "hello", Workers: 4}); err != nil {
		log.Fatal(err)
	}
	var current atomic.Pointer[Settings]
	changed := make(chan struct{})
	following, stop := context.WithCancel(ctx)
	stopped := make(chan error)
	go func() { stopped <- Follow(following, c, &current, func() { changed <- struct{}{} }) }()

	<-changed
	fmt.Println(*current.Load())
	_, err := settings.Update(ctx, "web", func(s *Settings, _ bool) error {
		s.Workers *= 2
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	<-changed
	fmt.Println(*current.Load())
	stop()
	fmt.Println(errors.Is(<-stopped, context.Canceled))
	// Output:
	// {hello 4}
	// {hello 8}
	// true
}

// Lead runs task while this process leads, again and again until ctx ends. Its context
// ends before anybody else can lead, and what it writes under the guard is written only
// while it does.
func Lead(ctx context.Context, c *client.Client, self string, task func(ctx context.Context, guard client.GuardOption) error) error {
	for {
		leadership, err := c.Election("leader").Campaign(ctx, []byte(self))
		if err != nil {
			return err // usually the error of ctx
		}
		// Canceling ctx also stops the task.
		working, stop := context.WithCancel(leadership.Context())
		unhook := context.AfterFunc(ctx, stop)
		err = task(working, leadership.Guard())
		lost := leadership.Err()
		unhook()
		stop()
		rerr := leadership.Resign(ctx)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case lost != nil: // leadership was lost; campaign again
		default:
			return errors.Join(err, rerr)
		}
	}
}

// A task that one of many processes does at a time.
func Example_leaderOnlyTask() {
	ctx, c, done := recipe()
	defer done()
	err := Lead(ctx, c, "web-1", func(ctx context.Context, guard client.GuardOption) error {
		leader, err := c.Election("leader").Leader(ctx)
		if err != nil {
			return err
		}
		fmt.Println("leader:", string(leader.Value))
		_, err = c.Put(ctx, "report", []byte("of tonight"), guard)
		return err
	})
	fmt.Println("done:", err)
	_, err = c.Election("leader").Leader(ctx)
	fmt.Println("nobody leads:", errors.Is(err, client.ErrNotFound))
	// Output:
	// leader: web-1
	// done: <nil>
	// nobody leads: true
}

// Consume applies a message once, however often it is delivered, and to whichever consumer. The
// effect of the message and the record that it was applied are written in one step. Consume returns
// false for a repeat.
func Consume(ctx context.Context, c *client.Client, id string, does ...client.Op) (bool, error) {
	seen := "consumed/" + id
	// The TTL must cover the queue's redelivery window.
	mark := client.OpPut(seen, nil, client.WithTTL(24*time.Hour))
	res, err := c.Txn().If(client.Absent(seen)).Then(append(does, mark)...).Commit(ctx)
	return res.Succeeded, err
}

// A consumer of a queue that delivers each message at least once.
func Example_idempotentConsumer() {
	ctx, c, done := recipe()
	defer done()
	for _, id := range []string{"m-1", "m-2", "m-1"} {
		first, err := Consume(ctx, c, id, client.OpAdd("stock/apples", -3))
		fmt.Println(id, first, err)
	}
	stock, err := c.Get(ctx, "stock/apples")
	fmt.Println(string(stock.Value), err)
	// Output:
	// m-1 true <nil>
	// m-2 true <nil>
	// m-1 false <nil>
	// -6 <nil>
}

// A copy of a range in memory.
func ExampleClient_Cache() {
	ctx, c, done := recipe()
	defer done()
	if _, err := c.Put(ctx, "routes/api", []byte("10.0.0.7")); err != nil {
		log.Fatal(err)
	}
	routes, err := c.Cache(ctx, client.Prefix("routes/"), client.WithMaxAge(time.Second))
	if err != nil {
		log.Fatal(err)
	}
	defer routes.Close()
	route, err := routes.Get(ctx, "routes/api") // from memory
	fmt.Println(string(route.Value), err)
	if _, err := c.Put(ctx, "routes/web", []byte("10.0.0.8")); err != nil {
		log.Fatal(err)
	}
	for route, err := range routes.Range(ctx, client.Prefix("routes/")) { // with the write above
		fmt.Println(route.Key, string(route.Value), err)
	}
	// Output:
	// 10.0.0.7 <nil>
	// routes/api 10.0.0.7 <nil>
	// routes/web 10.0.0.8 <nil>
}

// recipe opens a client of an empty cluster.
func recipe() (context.Context, *client.Client, func()) {
	urls := exampleEndpoints()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	c, err := client.Open(ctx, client.Config{Endpoints: urls})
	if err != nil {
		log.Fatal(err)
	}
	return ctx, c, func() {
		cancel()
		_ = c.Close()
	}
}
