package rows

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"trivet/bench/internal/systems"
)

// shape is how the callers of a closed loop behave. The rows of the comparison have one client, whose callers write to the leader and never pause.
type shape struct {
	callers int
	clients int           // among which the callers are divided; 0 is 1
	spread  bool          // writes go to all nodes
	http2   bool          // systems.Options.HTTP2
	think   time.Duration // load.Config.Think
}

// ShapeUsage says how CheckLoop reads a name.
const ShapeUsage = "as put-16 or put-64+think=1ms+clients=8+spread+h2: any number of callers, who sleep for so long on average " +
	"after each answer, are divided among so many clients, write to all nodes, and (the way nethttp) speak HTTP/2"

// CheckLoop returns an error unless name is one of Loops, or such a loop with other callers (ShapeUsage).
func CheckLoop(name string) error {
	if slices.Contains(Loops(), name) {
		return nil
	}
	_, _, err := parseLoop(name)
	return err
}

// parseLoop returns which of requests a loop sends, and its callers.
func parseLoop(name string) (kind string, s shape, err error) {
	words := strings.Split(name, "+")
	kind, callers, _ := strings.Cut(words[0], "-")
	if s.callers, err = strconv.Atoi(callers); requests[kind] == nil || err != nil || s.callers < 1 {
		return "", s, fmt.Errorf("%q is none of %s, nor a loop with other callers, %s", name, strings.Join(Loops(), ", "), ShapeUsage)
	}
	for _, word := range words[1:] {
		if !s.set(word) {
			return "", s, fmt.Errorf("%q in %q is none of think=DURATION, clients=1 to %d, spread and h2", word, name, s.callers)
		}
	}
	return kind, s, nil
}

// set applies a word of a loop's name, and reports whether it is valid.
func (s *shape) set(word string) bool {
	var err error
	switch word {
	case "spread":
		s.spread = true
		return true
	case "h2":
		s.http2 = true
		return true
	}
	switch key, value, _ := strings.Cut(word, "="); key {
	case "think":
		s.think, err = time.ParseDuration(value)
		return err == nil && s.think >= 0
	case "clients":
		s.clients, err = strconv.Atoi(value)
		return err == nil && s.clients >= 1 && s.clients <= s.callers
	}
	return false
}

// open opens the clients of a shape.
func (m measurement) open(ctx context.Context, s shape) (clients, error) {
	o := systems.Options{ValueBytes: m.valueBytes, HTTP2: s.http2}
	if s.spread {
		for i := range m.cluster.Nodes() {
			o.Nodes = append(o.Nodes, i)
		}
	}
	var all clients
	for range max(s.clients, 1) {
		c, err := m.cluster.Open(ctx, m.way, o)
		if err != nil {
			return nil, errors.Join(err, all.close())
		}
		all = append(all, c)
	}
	return all, nil
}

// clients share the callers of a loop.
type clients []systems.Client

// caller returns what caller i calls.
func (all clients) caller(i int) (systems.Caller, error) { return all[i%len(all)].Caller(i) }

func (all clients) close() (err error) {
	for _, c := range all {
		err = errors.Join(err, c.Close())
	}
	return err
}
