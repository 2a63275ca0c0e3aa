package conformance

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"trivet/client"
	"trivet/jepsen-lite/cluster"
)

var (
	seed  = flag.Uint64("seed", 1, "the seed of the generated transactions")
	kills = flag.Int("kills", 3, "how often the leader is killed during the generated transactions")
)

const (
	// The callers of one client take turns, so conflicts need several clients.
	instances, callersPerInstance = 3, 2
	commitsPerLeader              = 100
	markers                       = "markers/"
	// The documents under lasting are never deleted, so that a patch of them cannot fail.
	lasting = documents + "0/"
)

func TestTransactionsAreSerializableWhileTheLeaderIsKilled(t *testing.T) {
	for _, name := range clients {
		t.Run(name, func(t *testing.T) { require.NoError(t, runTransactions(t, name, *kills, false)) })
	}
}

func TestTransactionsThatReadOutsideTheirTxAreNotSerializable(t *testing.T) {
	require.ErrorContains(t, runTransactions(t, "go", 0, true), " saw ")
}

// workload has several callers run random transactions on the same few keys.
type workload struct {
	driver
	ctx context.Context
	// readsOutside makes the functions read through their client, which is a bug that the checker must find.
	readsOutside   bool
	clock, commits atomic.Int64

	mu      sync.Mutex
	history []*transaction
}

// runTransactions returns the verdict of the checker.
func runTransactions(t *testing.T, name string, kills int, readsOutside bool) error {
	members := startCluster(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), time.Duration(1+kills)*patience)
	defer cancel()
	admin, err := client.Open(ctx, client.Config{Endpoints: members.URLs()})
	require.NoError(t, err)
	defer admin.Close()
	_, err = admin.CreateIndex(ctx, "n", client.IndexSpec{Prefix: documents, Fields: []client.IndexField{{Field: "/n", Type: client.IndexDecimal}}})
	require.NoError(t, err)

	d, handles := startDriver(t, name), make([]any, instances)
	for i := range handles {
		handles[i], err = d.do(ctx, call{Method: "open", Args: []any{strings.Join(members.URLs(), ",")}, Options: object{"timeout": plain(patience.Seconds())}})
		require.NoError(t, err)
		defer d.do(ctx, call{On: handles[i], Method: "close"})
	}
	group, running := errgroup.WithContext(ctx)
	w := &workload{driver: d, ctx: running, readsOutside: readsOutside}
	var creation attempt
	for i := range 3 {
		creation = append(creation, operation{Method: "put", Key: fmt.Sprint(lasting, i)})
	}
	require.NoError(t, w.transact(handles[0], creation, false))
	var stop atomic.Bool
	for i := range instances * callersPerInstance {
		group.Go(func() (err error) {
			for random := rand.New(rand.NewPCG(*seed, uint64(i))); err == nil && !stop.Load(); {
				err = w.transact(handles[i%instances], generateOperations(random), random.IntN(10) == 0)
			}
			return err
		})
	}
	group.Go(func() error {
		defer stop.Store(true)
		return w.killLeaders(members, kills)
	})
	require.NoError(t, group.Wait())

	final, attempts, refusals := w.readResults(t, admin), 0, map[string]int{}
	w.watchResults(t, admin)
	for _, tx := range w.history {
		attempts += len(tx.attempts)
		refusals[tx.refusal]++
	}
	t.Logf("seed %d: %d transactions, %d attempts, %d killed leaders", *seed, len(w.history), attempts, kills)
	if !readsOutside {
		require.Greater(t, attempts, len(w.history), "no transaction had a conflict")
		require.Len(t, refusals, 3, "inserts and requires must both fail sometimes")
	}
	return checkSerializable(w.history, final)
}

// killLeaders kills and restarts each leader once enough transactions have committed under it.
func (w *workload) killLeaders(members *cluster.Cluster, kills int) error {
	ctx := w.ctx
	for killed := 0; ; killed++ {
		for w.commits.Store(0); w.commits.Load() < commitsPerLeader; {
			if time.Sleep(10 * time.Millisecond); ctx.Err() != nil {
				return fmt.Errorf("waiting for commits: %w", ctx.Err())
			}
		}
		if killed == kills {
			return nil
		}
		leader, err := members.AwaitLeader(ctx)
		if err != nil {
			return err
		}
		leader.Kill()
		if err := errors.Join(leader.Start(ctx), leader.AwaitReady(ctx)); err != nil {
			return err
		}
	}
}

// generateOperations returns reads, and then writes and gets of up to three keys, in any order.
func generateOperations(random *rand.Rand) (ops attempt) {
	var keys []string
	for i := range 12 {
		keys = append(keys, fmt.Sprintf("%s%d/%d", documents, i/3, i%3))
	}
	keys = append(keys, counters+"a", counters+"b", counters+"c")
	for range random.IntN(4) {
		ops = append(ops, []operation{
			{Method: "get", Key: keys[random.IntN(len(keys))]},
			{Method: "list", Key: fmt.Sprintf("%s%d/", documents, random.IntN(4))},
			{Method: "query", N: random.IntN(100)},
		}[random.IntN(3)])
	}
	written := random.Perm(len(keys))[:1+random.IntN(3)]
	for range random.IntN(7) {
		key := keys[written[random.IntN(len(written))]]
		methods := []string{"put", "put", "put", "delete", "delete", "get", "get", "insert", "require"}
		if strings.HasPrefix(key, counters) {
			methods = []string{"add", "add", "add", "add", "delete", "get"}
		} else if strings.HasPrefix(key, lasting) {
			methods = []string{"put", "patch", "add", "add", "get", "require"}
		}
		ops = append(ops, operation{Method: methods[random.IntN(len(methods))], Key: key, N: random.IntN(100)})
	}
	return ops
}

// transact runs and records one transaction, whose function may throw at its end.
func (w *workload) transact(instance any, ops attempt, throws bool) error {
	t := &transaction{began: w.clock.Add(1)}
	w.mu.Lock()
	markerKey := fmt.Sprint(markers, len(w.history))
	w.history = append(w.history, t)
	w.mu.Unlock()

	_, err := w.do(w.ctx, call{On: instance, Method: "transaction", function: func(tx any) (_ any, f *failure) {
		a := slices.Clone(ops)
		t.attempts = append(t.attempts, a)
		t.writes = !throws && slices.ContainsFunc(a, func(op operation) bool { return !op.reads() })
		var err error
		for i := 0; i < len(a) && err == nil; i++ {
			on := tx
			if w.readsOutside && !slices.ContainsFunc(a[:i+1], func(op operation) bool { return !op.reads() }) {
				on = instance
			}
			a[i].Saw, err = a[i].execute(w.ctx, w.driver, on)
			// A get fails if it shows that an earlier insert or require will. The reads before it must still be consistent.
			if f, failed := errors.AsType[*failure](err); failed && (f.Code == "key_exists" || f.Code == "key_not_found") {
				t.attempts[len(t.attempts)-1], t.writes = a[:i], false
				return nil, thrown("on purpose")
			}
		}
		if err == nil && t.writes {
			_, err = w.do(w.ctx, call{On: tx, Method: "put", Args: []any{markerKey, len(t.attempts)}})
		}
		if err != nil {
			return nil, thrown(err.Error())
		} else if throws {
			return nil, thrown("on purpose")
		}
		return nil, nil
	}})
	t.ended = w.clock.Add(1)
	f, failed := errors.AsType[*failure](err)
	t.returned, t.unknown = err == nil || failed && f.Message == "on purpose", failed && f.Outcome == "unknown"
	if failed && (f.Code == "key_exists" || f.Code == "key_not_found") && !t.unknown {
		t.returned, t.refusal = true, f.Code
	}
	if err == nil && t.writes {
		w.commits.Add(1)
	}
	if t.returned || t.unknown {
		return nil
	}
	return err // a quorum is always up, so no transaction may fail
}

func (op operation) reads() bool {
	return op.Method == "get" || op.Method == "list" || op.Method == "query"
}

func (op operation) execute(ctx context.Context, d driver, on any) (state, error) {
	c := call{On: on, Method: op.Method, Args: []any{op.Key}}
	switch op.Method {
	case "put", "insert", "patch":
		c.Args = append(c.Args, object{"n": op.N})
	case "add":
		if c.Args = append(c.Args, plain(op.N)); strings.HasPrefix(op.Key, documents) {
			c.Options = object{"field": "/n"}
		}
	case "query":
		c.Args, c.Options = []any{"n"}, object{"where": []any{[]any{"/n", ">=", op.N}, []any{"/n", "<", op.N + querySpan}}}
	}
	result, err := d.do(ctx, c)
	items, isList := result.([]any)
	if !isList && result != nil {
		items = []any{result}
	}
	return stateOf(items), err
}

func stateOf(items []any) state {
	s := state{}
	for _, item := range items {
		value := item.(object)["value"]
		if document, ok := value.(object); ok {
			value = document["n"]
		}
		s[item.(object)["key"].(string)] = integer(value)
	}
	return s
}

// readResults gives the transactions their markers, and returns the state of the other keys.
func (w *workload) readResults(t *testing.T, admin *client.Client) state {
	var others []any
	for item, err := range admin.List(t.Context(), client.All()) {
		require.NoError(t, err)
		var i int
		if _, err := fmt.Sscanf(item.Key, markers+"%d", &i); err != nil {
			others = append(others, plain(itemOf(item)))
			continue
		}
		w.history[i].marker = &marker{integer(plain(valueOfBytes(item.Value))), int(item.Version), int(item.ModRevision), nil}
	}
	return stateOf(others)
}

// watchResults replays the history with a watch, and gives each marker the state at its revision.
func (w *workload) watchResults(t *testing.T, admin *client.Client) {
	at := map[int]*marker{}
	for _, tx := range w.history {
		if tx.marker != nil {
			at[tx.marker.revision] = tx.marker
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	s := state{}
	for frame, err := range admin.Watch(ctx, client.All(), client.FromRevision(2)) {
		require.NoError(t, err)
		changed := map[string]bool{}
		for _, event := range frame.Events {
			key := event.Item.Key
			require.False(t, changed[key], "%s changed twice in revision %d", key, frame.Revision)
			if changed[key] = true; event.Type == client.EventDelete {
				delete(s, key)
			} else if !strings.HasPrefix(key, markers) {
				maps.Copy(s, stateOf([]any{plain(itemOf(event.Item))}))
			}
		}
		if m := at[int(frame.Revision)]; m != nil {
			m.watched = maps.Clone(s)
			if delete(at, m.revision); len(at) == 0 {
				return
			}
		}
	}
}
