package conformance

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// state maps keys to numbers. A key under documents holds {"n": number}, and one under counters holds the number.
type state map[string]int

const (
	documents = "documents/"
	counters  = "counters/"
)

// operation is a call of a transaction. A list has a prefix as its key. A query finds the documents from N to N+querySpan.
type operation struct {
	Method, Key string
	N           int
	// Saw is what a read has returned.
	Saw state
}

const querySpan = 20

// attempt is one run of a transaction's function.
type attempt []operation

// transaction is one call of a client.
type transaction struct {
	// began and ended order it among the others.
	began, ended int64
	attempts     []attempt
	// returned means that the caller has got the result or the error of the last attempt's function.
	returned bool
	// unknown means that the client could not tell whether it has committed.
	unknown bool
	// writes means that the function has not thrown, and has buffered writes. One of them is a marker with the
	// attempt's number.
	writes bool
	// marker is what the cluster has at the end, if the transaction has committed.
	marker *marker
	// refusal is the code with which an insert or a require has failed its commit.
	refusal string
}

type marker struct {
	attempt, version int
	revision         int
	// watched is the state that a watch has shown after the revision.
	watched state
}

// replay executes the last attempt, and returns the state after it. It fails if a read has seen anything else, or if
// the commit should have had another outcome.
func (t *transaction) replay(before state) (state, error) {
	s, refusal := maps.Clone(before), ""
	for _, op := range t.attempts[len(t.attempts)-1] {
		selects := func(key string, _ int) bool { return key == op.Key }
		_, exists := s[op.Key]
		switch op.Method {
		case "require":
			if !exists {
				refusal = cmp.Or(refusal, "key_not_found")
			}
			continue
		case "insert":
			if exists {
				refusal = cmp.Or(refusal, "key_exists")
			}
			fallthrough
		case "put", "patch":
			s[op.Key] = op.N
			continue
		case "add":
			s[op.Key] += op.N
			continue
		case "delete":
			delete(s, op.Key)
			continue
		case "list":
			selects = func(key string, _ int) bool { return strings.HasPrefix(key, op.Key) }
		case "query":
			selects = func(key string, n int) bool {
				return strings.HasPrefix(key, documents) && op.N <= n && n < op.N+querySpan
			}
		}
		want := maps.Clone(s)
		if maps.DeleteFunc(want, func(key string, n int) bool { return !selects(key, n) }); !maps.Equal(want, op.Saw) {
			return nil, fmt.Errorf("%s %s %d saw %v instead of %v", op.Method, op.Key, op.N, op.Saw, want)
		}
	}
	if t.writes && refusal != t.refusal {
		return nil, fmt.Errorf("the commit had the refusal %q instead of %q", t.refusal, refusal)
	}
	return s, nil
}

// checkSerializable verifies that the transactions took effect one at a time, each at an instant between its beginning
// and its end. The markers give the order of those that wrote, so it needs no search.
func checkSerializable(history []*transaction, final state) error {
	var commits, readers []*transaction
	for _, t := range history {
		switch m := t.marker; {
		case m == nil && t.returned && t.writes && t.refusal == "":
			return errors.New("an acknowledged transaction is lost")
		case m == nil && t.returned:
			readers = append(readers, t)
		case m == nil:
		case !t.writes || t.refusal != "" || !t.returned && !t.unknown:
			return errors.New("a failed transaction has committed")
		case m.version != 1 || m.attempt != len(t.attempts):
			return errors.New("a transaction has committed twice, or its function ran after its commit")
		default:
			commits = append(commits, t)
		}
	}
	slices.SortFunc(commits, func(a, b *transaction) int { return cmp.Compare(a.marker.revision, b.marker.revision) })
	states := []state{{}} // states[i] is the one before commits[i]
	for i, t := range commits {
		if t.returned && slices.ContainsFunc(commits[:i], func(earlier *transaction) bool { return t.ended < earlier.began }) {
			return fmt.Errorf("revision %d was acknowledged before an earlier one began", t.marker.revision)
		}
		next, err := t.replay(states[i])
		if err == nil && !maps.Equal(next, t.marker.watched) {
			err = fmt.Errorf("a watch showed %v instead of %v", t.marker.watched, next)
		}
		if err != nil {
			return fmt.Errorf("in the transaction of revision %d, %w", t.marker.revision, err)
		}
		states = append(states, next)
	}
	if last := states[len(commits)]; !maps.Equal(last, final) {
		return fmt.Errorf("the final state is %v instead of %v", final, last)
	}
	for _, t := range readers {
		first, last := 0, len(commits)
		for i, c := range commits {
			if c.returned && c.ended < t.began {
				first = i + 1
			} else if t.ended < c.began {
				last = min(last, i)
			}
		}
		fits := func(s state) bool { _, err := t.replay(s); return err == nil }
		if first > last || !slices.ContainsFunc(states[first:last+1], fits) {
			return fmt.Errorf("a transaction without a commit saw no state of its time: %v", t.attempts[len(t.attempts)-1])
		}
	}
	return nil
}

func TestTheCheckerFindsEachAnomaly(t *testing.T) {
	const a, b = documents + "a", documents + "b"
	// The second transaction begins after the first has ended, and the third only reads.
	valid := func() ([]*transaction, state) {
		return []*transaction{
			{1, 2, []attempt{{{"list", documents, 0, state{}}, {"put", a, 1, nil}}}, true, false, true, &marker{1, 1, 10, state{a: 1}}, ""},
			{3, 4, []attempt{{{"query", "", 0, state{a: 1}}, {"put", b, 2, nil}, {"get", b, 0, state{b: 2}}}}, true, false, true, &marker{1, 1, 11, state{a: 1, b: 2}}, ""},
			{3, 6, []attempt{{{"get", a, 0, state{a: 1}}, {"get", b, 0, state{}}}}, true, false, false, nil, ""},
		}, state{a: 1, b: 2}
	}
	require.NoError(t, checkSerializable(valid()))
	for want, corrupt := range map[string]func([]*transaction, state){
		"is lost":                    func(h []*transaction, _ state) { h[1].marker = nil },
		"failed transaction":         func(h []*transaction, _ state) { h[1].returned = false },
		"committed twice":            func(h []*transaction, _ state) { h[1].marker.version = 2 },
		"ran after its commit":       func(h []*transaction, _ state) { h[1].attempts = append(h[1].attempts, nil) },
		"before an earlier one":      func(h []*transaction, _ state) { h[0].began, h[0].ended = 7, 8 },
		"query  0 saw map[]":         func(h []*transaction, _ state) { h[1].attempts[0][0].Saw = state{} },
		"get documents/b 0 saw":      func(h []*transaction, _ state) { h[1].attempts[0][2].Saw = state{} },
		"a watch showed":             func(h []*transaction, _ state) { h[1].marker.watched[b] = 1 },
		`instead of "key_exists"`:    func(h []*transaction, _ state) { h[1].attempts[0] = attempt{{"insert", a, 1, nil}} },
		`instead of "key_not_found"`: func(h []*transaction, _ state) { h[1].attempts[0] = attempt{{"require", b, 0, nil}} },
		"final state":                func(_ []*transaction, final state) { delete(final, b) },
		"no state of its time":       func(h []*transaction, _ state) { h[2].began = 5 },
		"without a commit": func(h []*transaction, _ state) {
			h[2].attempts[0][0].Saw, h[2].attempts[0][1].Saw = state{}, state{b: 2}
		},
	} {
		history, final := valid()
		corrupt(history, final)
		require.ErrorContains(t, checkSerializable(history, final), want)
	}
}
