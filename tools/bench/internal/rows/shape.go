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
	readers int           // further callers, who only get, and are not counted
}

// ShapeUsage says how CheckLoop reads a name, in several lines.
const ShapeUsage = `All but those of watches may have other callers, as in put-16 or mix-64+clients=8+think=1ms:
  -N               N callers
  +clients=N       divided among N clients
  +think=DURATION  each sleeps after each answer, for so long on average
  +readers=N       beside N more who only get, and are not counted
  +spread          writes go to all nodes
  +h2              over HTTP/2, for trivet:nethttp`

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
		return "", s, fmt.Errorf("%q is none of %s.\n%s", name, strings.Join(Loops(), ", "), ShapeUsage)
	}
	for _, word := range words[1:] {
		if err := s.set(word); err != nil {
			return "", s, fmt.Errorf("%q in %q: %w", word, name, err)
		}
	}
	return kind, s, nil
}

// set applies a word of a loop's name.
func (s *shape) set(word string) (err error) {
	switch key, value, _ := strings.Cut(word, "="); {
	case key == "think":
		if s.think, err = time.ParseDuration(value); err != nil || s.think < 0 {
			return errors.New("give a time with its unit, as in think=1ms")
		}
	case key == "clients":
		if s.clients, err = strconv.Atoi(value); err != nil || s.clients < 1 || s.clients > s.callers {
			return fmt.Errorf("give a number from 1 to %d, since each client needs a caller", s.callers)
		}
	case key == "readers":
		if s.readers, err = strconv.Atoi(value); err != nil || s.readers < 1 {
			return errors.New("give a number from 1, as in readers=32")
		}
	case word == "spread":
		s.spread = true
	case word == "h2":
		s.http2 = true
	default:
		return errors.New("the options are clients=N, think=DURATION, readers=N, spread and h2")
	}
	return nil
}

// open opens the clients of a shape.
func (m measurement) open(ctx context.Context, s shape) (clients, error) {
	if s.http2 && m.way != "nethttp" {
		return nil, errors.New("only trivet:nethttp can do a loop with +h2")
	}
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
			return nil, errors.Join(notBegun{err}, all.close())
		}
		all = append(all, c)
	}
	return all, nil
}

// startReaders starts the readers of a shape, with a client of their own, for as long as a loop takes. The function that it returns waits for their end.
func (m measurement) startReaders(ctx context.Context, s shape) (wait func() error, err error) {
	if s.readers == 0 {
		return func() error { return nil }, nil
	}
	readers := shape{callers: s.readers, http2: s.http2}
	all, err := m.open(ctx, readers)
	if err != nil {
		return nil, err
	}
	unobserved := *m.Runner
	unobserved.Observe = nil // the loop beside them calls it
	m.Runner = &unobserved
	ended := make(chan error, 1)
	go func() {
		_, err := m.run(ctx, all, readers, nil, m.get)
		ended <- errors.Join(err, all.close())
	}()
	return func() error { return <-ended }, nil
}

// clients share the callers of a loop.
type clients []systems.Client

// caller returns what caller i calls. The callers of each client are numbered in a row, because ways choose a node by that number.
func (all clients) caller(i int) (systems.Caller, error) {
	client := i % len(all)
	return all[client].Caller(client + i/len(all))
}

func (all clients) close() (err error) {
	for _, c := range all {
		err = errors.Join(err, c.Close())
	}
	return err
}
