package main

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"testing"
)

func TestWhatFailsARun(t *testing.T) {
	for _, c := range []struct {
		name         string
		etcd, trivet results
		broken       error
		good         bool
		row          string
		differs      string
	}{
		{name: "all passes", etcd: results{"a": true}, trivet: results{"a": true}, good: true, row: "| s | 1 of 1 | 1 of 1 | 0 |"},
		{name: "one fails on trivet", etcd: results{"a": true, "b": true}, trivet: results{"a": true, "b": false}, row: "| s | 2 of 2 | 1 of 2 | 0 |"},
		{name: "one does not run on trivet", etcd: results{"a": true, "b": true}, trivet: results{"a": true}, row: "| s | 2 of 2 | 1 of 1 | 0 |"},
		{name: "one fails on both", etcd: results{"a": true, "b": false}, trivet: results{"a": true, "b": false}, good: true, row: "| s | 1 of 2 | 1 of 2 | 0 |"},
		{name: "one differs on purpose", etcd: results{"a": true, "b": true}, trivet: results{"a": true, "b": false}, differs: "^b$", good: true, row: "| s | 2 of 2 | 1 of 2 | 1 |"},
		{name: "one of those that may differ does not", etcd: results{"a": true, "b": true}, trivet: results{"a": true, "b": false}, differs: "^[ab]$", good: true, row: "| s | 2 of 2 | 1 of 2 | 1 |"},
		{name: "an excuse is not needed any more", etcd: results{"a": true}, trivet: results{"a": true}, differs: "^a$", row: "| s | 1 of 1 | 1 of 1 | 0 |"},
		{name: "nothing passes on etcd", etcd: results{"a": false}, trivet: results{"a": false}, row: "could not run"},
		{name: "it cannot run", broken: errors.New("broken"), row: "could not run: broken"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := runner{log: t.Logf}
			s := suite{name: "s", run: func(_ context.Context, _ *runner, system string) (results, error) {
				if system == "etcd" {
					return c.etcd, c.broken
				}
				return c.trivet, c.broken
			}}
			if c.differs != "" {
				s.differs = []exception{{regexp.MustCompile(c.differs), "a reason"}}
			}
			row, good := r.compare(t.Context(), s, []string{"etcd", "trivet"})
			if good != c.good || !strings.Contains(row, c.row) {
				t.Errorf("%v, %s", good, row)
			}
		})
	}
}

func TestTestsWithOthersInThem(t *testing.T) {
	all := results{"A": true, "A/x": true, "B": false, "B/x": false, "B/y/z": true, "B/y": true, "C": false, "C/x": true, "D": true}
	all.dropParents()
	// C has failed by itself, after all in it have passed.
	if got := strings.Join(all.passed(), " ") + "; " + strings.Join(all.failures(), " "); got != "A/x B/y/z C/x D; B/x C" {
		t.Error(got)
	}
}
