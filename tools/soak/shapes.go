package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"trivet/client"
)

// A shape is a kind of item that takes memory in its own way.
type shape struct {
	name string
	// itemBytes is roughly an item's memory. It only determines the size of the trial.
	itemBytes int
	add       func(c *client.Client, i int) client.Op
	indexes   []client.IndexField
}

// allShapes begins with the one that short runs test.
func allShapes() []shape {
	zeros := func(size int) func(int) []byte { return func(int) []byte { return make([]byte, size) } }
	puts := func(value func(int) []byte, options ...client.OpPutOption) func(*client.Client, int) client.Op {
		return func(_ *client.Client, i int) client.Op {
			return client.OpPut(fmt.Sprintf("%s%09d", loadPrefix, i), value(i), options...)
		}
	}
	enqueues := func(option func(label string) client.DelayOption) func(*client.Client, int) client.Op {
		return func(c *client.Client, i int) client.Op {
			return c.Queue("load").OpEnqueue(make([]byte, 100), option(fmt.Sprint(i)))
		}
	}
	delay := func(d time.Duration) func(string) client.DelayOption {
		return func(string) client.DelayOption { return client.Delay(d) }
	}
	const day = 24 * time.Hour
	return []shape{
		{"ttls", 610, puts(zeros(100), client.WithTTL(day)), nil},
		{"dates", 670, puts(zeros(100), client.WithExpiresAt(time.Now().Add(day))), nil},
		{"tiny", 150, puts(zeros(8)), nil},
		{"padded", 5000, puts(zeros(4097)), nil},
		{"random", 1290, puts(func(i int) []byte { return randomValue(i, 0) }), nil},
		{"documents", 560, puts(func(i int) []byte { return orderValue(i, 0) }), []client.IndexField{{Field: "/id"}, {Field: "/at", Type: client.IndexTime}}},
		{"tags", 1200, puts(taggedValue), []client.IndexField{{Field: "/tags", Each: true}}},
		{"jobs", 450, enqueues(delay(0)), nil},
		{"delayed", 820, enqueues(delay(day)), nil},
		{"groups", 890, enqueues(client.Group), nil},
		{"unique", 730, enqueues(client.Unique), nil},
		{"queues", 1390, func(c *client.Client, i int) client.Op { return c.Queue(fmt.Sprint("q", i)).OpEnqueue([]byte("job")) }, nil},
	}
}

func taggedValue(i int) []byte {
	tags := make([]string, 16)
	for j := range tags {
		tags[j] = fmt.Sprintf(`"t%d"`, (i+j*61)%1000)
	}
	return []byte(`{"tags":[` + strings.Join(tags, ",") + `]}`)
}

// parseShapes returns the shapes of a comma-separated list of names, or of "all".
func parseShapes(list string) (chosen []shape, _ error) {
	all := allShapes()
	if list == "all" {
		return all, nil
	}
	var names []string
	for _, s := range all {
		names = append(names, s.name)
	}
	for name := range strings.SplitSeq(list, ",") {
		i := slices.Index(names, name)
		if i < 0 {
			return nil, fmt.Errorf("%q is none of %s", name, strings.Join(names, ", "))
		}
		chosen = append(chosen, all[i])
	}
	return chosen, nil
}
