//go:build level7

package main

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"strings"
	"time"

	"trivet/client"
	"trivet/store"
)

func init() {
	comparableBytes = bytesWithoutIndexes
	commands["fill-data"] = func(ctx context.Context, args []string) { fillData(ctx, args[0], args[1]) }
	commands["data"] = func(ctx context.Context, args []string) { printData(ctx, open(args[0])) }
	commands["use-data"] = func(ctx context.Context, args []string) { useData(ctx, open(args[0]), args[1]) }
	commands["snapshot-indexes"] = func(_ context.Context, args []string) { printSnapshotIndexes(args[0]) }
}

// documents is enough for an index build of two steps.
const documents = 1200

// arrayIndexSuffix ends the names of indexes on arrays, which cannot be queried as a whole.
const arrayIndexSuffix = "-tags"

func document(i int) []byte {
	return fmt.Appendf(nil, `{"email":"User%d@example.com","age":%d}`, i, i%90)
}

// fillData creates a dead and a delayed job, a failed index, and finally a unique index. It prints a log index
// that shortly precedes the last build.
func fillData(ctx context.Context, url, name string) {
	c := open(url)
	q := c.Queue(name + "-mail")
	must(q.Enqueue(ctx, []byte("dead")))
	check(must(q.Receive(ctx)).Release(ctx))
	must(q.Enqueue(ctx, []byte("postponed")))
	check(must(q.Receive(ctx, client.MaxAttempts(1))).ReleaseAfter(ctx, long))
	must(q.Enqueue(ctx, []byte("delayed"), client.Delay(long)))
	if s := must(q.Stats(ctx)); s.Dead != 1 || s.Delayed != 2 {
		panic(fmt.Sprintf("want 1 dead and 2 delayed jobs, got %+v", s))
	}

	var puts []client.Op
	for i := range documents {
		if puts = append(puts, client.OpPut(fmt.Sprint(name, "/", i), document(i))); len(puts) == 100 {
			must(c.Txn().Then(puts...).Commit(ctx))
			puts = nil
		}
	}
	spec := client.IndexSpec{Prefix: name + "/", Unique: true, Fields: []client.IndexField{{Field: "/age", Type: client.IndexDecimal}}}
	check(c.DeclareIndex(ctx, name+"-failed", spec))
	fmt.Println(must(c.Status(ctx, url)).AppliedIndex)
	spec.Fields = append(spec.Fields, client.IndexField{Field: "/email", FoldASCII: true})
	must(c.CreateIndex(ctx, name, spec))
	check(c.Close())
}

// bytesWithoutIndexes omits index entries, which are charged less once the level rises to 8. Replayed
// snapshots keep their level, and are compared with them.
func bytesWithoutIndexes(ctx context.Context, c *client.Client, url string) uint64 {
	for {
		all, indexed := must(c.Status(ctx, url)).Bytes, uint64(0)
		for _, index := range must(c.Indexes(ctx)) {
			indexed += index.Bytes
		}
		if must(c.Status(ctx, url)).Bytes == all {
			return all - indexed
		}
	}
}

// printData waits for index builds, and prints what fillData created.
func printData(ctx context.Context, c *client.Client) {
	for _, index := range must(c.Indexes(ctx)) {
		order := crc32.NewIEEE()
		if index.State != client.IndexFailed && !strings.HasSuffix(index.Name, arrayIndexSuffix) {
			index = must(c.AwaitIndex(ctx, index.Name, nil))
			for item, err := range c.Query(ctx, index.Name, client.Query{}) {
				check(err)
				fmt.Fprintln(order, item.Key)
			}
		}
		say("index", index.Name, index.Prefix, index.Unique, index.State, index.Entries, index.Skipped, order.Sum32())
		for _, f := range index.Fields {
			say("index", index.Name, f.Field, f.Type, f.FoldASCII)
		}
	}
	for q, err := range c.Queues(ctx) {
		check(err)
		say("queue", q.Name, q.Ready, q.InFlight, q.Delayed, q.Dead)
		for dead, err := range c.Queue(q.Name).DeadLetters(ctx) {
			check(err)
			say("queue", q.Name, dead.ID, dead.Value, dead.Attempts)
		}
	}
	check(c.Close())
}

// useData checks that the unique index of fillData is enforced, and that its dead job can be retried.
func useData(ctx context.Context, c *client.Client, name string) {
	if _, err := c.Put(ctx, name+"/duplicate", document(999)); !errors.Is(err, client.ErrNotUnique) {
		panic(fmt.Sprintf("writing a duplicate to index %s: %v", name, err))
	}
	q := c.Queue(name + "-mail")
	for dead, err := range q.DeadLetters(ctx) {
		check(err)
		check(q.Retry(ctx, dead.ID))
	}
	jobs := must(q.ReceiveBatch(ctx, 3, client.MaxWait(time.Second)))
	if len(jobs) != 1 || string(jobs[0].Value()) != "dead" {
		panic(fmt.Sprintf("want only the retried job, got %d jobs", len(jobs)))
	}
	check(jobs[0].Done(ctx))
	check(c.Close())
}

// printSnapshotIndexes loads a snapshot as a starting member does, and prints the progress of its indexes.
func printSnapshotIndexes(path string) {
	file := must(os.Open(path))
	defer file.Close()
	s := store.New()
	check(s.Restore(file))
	view := must(s.View(0))
	defer view.Close()
	for _, index := range view.Indexes() {
		say("index", index.Spec.Name, index.State, index.Entries, index.Scanned, index.Total)
	}
}
