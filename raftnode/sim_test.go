package raftnode

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand"
	"net"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/groupcommit"
	"trivet/raftnode/internal/memnet"
	"trivet/raftnode/internal/raftconf"
	"trivet/store"
)

// sim is a cluster in virtual time (testing/synctest): real Nodes and hashicorp/raft, on an in-memory network
// and disks. Thirty simulated seconds take hundredths of a second.

type sim struct {
	t       *testing.T
	net     *memnet.Net
	ids     []string // of all machines
	first   []string // of the initial members
	members map[string]*simMember
	change  func(*Config)
	// keyOf, if set, returns the public key that a member presents when it joins.
	keyOf func(id string) string
	// watchdog ends the process when the simulation exceeds its virtual time.
	watchdog *time.Timer
	// pause is the longest time between two requests of a client of load.
	pause time.Duration

	mu      sync.Mutex
	leaders map[uint64]string // by term
	hashes  map[uint64]uint64 // by applied index
	history []porcupine.Operation
	// Additions of one to the key "counter", by outcome.
	added, maybeAdded int64
}

type simMember struct {
	id   string
	disk *simDisk
	at   string // its peer port's address
	node *Node  // nil while it is down
	in   bool   // it may be a member: it was admitted, and not removed since
}

// runSim runs f with a cluster of n members, in a bubble of virtual time.
func runSim(t *testing.T, n int, change func(*Config), f func(s *sim)) {
	t.Helper()
	runSimWith(t, n, 0, change, f)
}

// runSimWith is runSim with more machines, on which members can join.
func runSimWith(t *testing.T, n, more int, change func(*Config), f func(s *sim)) {
	t.Helper()
	if os.Getenv("TRIVET_SIM_TLS") != "" {
		change = newTestCerts(t).forAll(change)
	}
	synctest.Test(t, func(t *testing.T) {
		s := &sim{
			t: t, net: memnet.New(), members: map[string]*simMember{}, change: change,
			leaders: map[uint64]string{}, hashes: map[uint64]uint64{}, pause: 20 * time.Millisecond,
		}
		s.allow(15 * time.Minute)
		defer func() { s.watchdog.Stop() }()
		for i := range n + more {
			id := fmt.Sprintf("n%d", i+1)
			s.ids = append(s.ids, id)
			s.members[id] = &simMember{id: id, disk: newSimDisk(), at: memnet.Addr(id), in: i < n}
		}
		s.first = s.ids[:n]
		for _, id := range s.first {
			s.start(id)
		}
		defer func() { // also if f ends the test
			s.heal()
			for _, id := range s.ids {
				s.crash(id)
			}
		}()
		f(s)
	})
}

// allow gives the simulation this much more virtual time. A cluster's timers never run out, so a test that waits for
// something that cannot happen would otherwise run until go test's timeout.
func (s *sim) allow(d time.Duration) {
	if s.watchdog != nil {
		s.watchdog.Stop()
	}
	s.watchdog = time.AfterFunc(d, func() {
		fmt.Fprintf(os.Stderr, "%s\n\n", bubbleStacks())
		panic(fmt.Sprintf("%s exceeded %v of virtual time; its goroutines are listed above", s.t.Name(), d))
	})
}

// bubbleStacks returns the stacks of the goroutines in the caller's bubble.
func bubbleStacks() string {
	buf := make([]byte, 64<<20)
	stacks := strings.Split(string(buf[:runtime.Stack(buf, true)]), "\n\n")
	bubble := regexp.MustCompile(`synctest bubble \d+\]`).FindString(stacks[0]) // the caller comes first
	return strings.Join(slices.DeleteFunc(stacks, func(stack string) bool { return !strings.Contains(stack, bubble) }), "\n\n")
}

func (s *sim) peers() []Peer {
	var peers []Peer
	for _, id := range s.first {
		peers = append(peers, Peer{ID: id, Addr: memnet.Addr(id)})
	}
	return peers
}

// start starts a stopped member on its existing disk.
func (s *sim) start(id string) *Node {
	s.t.Helper()
	c := s.config(id)
	n, err := Open(c)
	require.NoError(s.t, err)
	if c.DataDir != "" { // onFiles
		s.onDisk(id, func(d *simDisk) { d.incarnation = n.storage.Incarnation })
	}
	s.mu.Lock()
	s.members[id].node = n
	s.mu.Unlock()
	return n
}

// config returns a member's configuration.
func (s *sim) config(id string) Config {
	m := s.members[id]
	c := Config{
		ID: id, InitialCluster: s.peers(), PeerListener: s.net.ListenAt(id, m.at), AdvertisePeer: m.at,
		Dial:   func(ctx context.Context, address string) (net.Conn, error) { return s.net.Dial(ctx, id, address) },
		Logger: testLog(s.t),
		// Simulations rely on an idle cluster writing nothing.
		firstLevel: store.Level,
		storage:    m.disk.storage(raftconf.OriginOf(addresses(s.peers()), ""), s.peers()),
		// The harder case: a deposed leader leaves more entries behind.
		inFlight: groupcommit.MaxInFlightFar,
		onApplied: func(index, hash uint64) {
			s.mu.Lock()
			defer s.mu.Unlock()
			if before, ok := s.hashes[index]; ok && before != hash {
				s.t.Errorf("at index %d, member %s has hash %x, another had %x", index, id, hash, before)
			}
			s.hashes[index] = hash
		},
		onLeading: func(term uint64) {
			s.mu.Lock()
			defer s.mu.Unlock()
			if before, ok := s.leaders[term]; ok && before != id {
				s.t.Errorf("term %d is led by %s and by %s", term, before, id)
			}
			s.leaders[term] = id
		},
	}
	if s.change != nil {
		s.change(&c)
	}
	return c
}

// crash ends a member at once; disk writes in flight still complete.
func (s *sim) crash(id string) {
	m := s.members[id]
	s.mu.Lock()
	n := m.node
	m.node = nil
	s.mu.Unlock()
	if n == nil {
		return
	}
	s.net.Crash(id)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	n.Close(ctx)
}

// isolate cuts members off from all others.
func (s *sim) isolate(ids ...string) {
	in := map[string]bool{}
	for _, id := range ids {
		in[id] = true
	}
	s.net.Set(s.ids, func(from, to string) bool { return in[from] != in[to] })
}

func (s *sim) heal() { s.net.Set(s.ids, func(string, string) bool { return false }) }

func (s *sim) up() []*Node {
	var nodes []*Node
	for _, id := range s.ids {
		if n := s.node(id); n != nil {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// node returns a member's Node, or nil while it is down.
func (s *sim) node(id string) *Node {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.members[id].node
}

// leader waits until some member serves as the leader of the newest term.
func (s *sim) leader() *Node {
	s.t.Helper()
	for range 10_000 {
		var best *Node
		var term uint64
		for _, n := range s.up() {
			if l := n.proposer.Leading(); l != nil && l.Term > term {
				best, term = n, l.Term
			}
		}
		if best != nil {
			return best
		}
		time.Sleep(5 * time.Millisecond) // virtual
	}
	s.t.Fatal("no leader in 50 seconds")
	return nil
}

// leaderAfter waits until some member serves as the leader of a later term.
func (s *sim) leaderAfter(term uint64) *Node {
	s.t.Helper()
	for {
		n := s.leader()
		if l := n.proposer.Leading(); l != nil && l.Term > term {
			return n
		}
		time.Sleep(time.Millisecond) // virtual
	}
}

// in lists the machines whose members are in the cluster, as far as is known.
func (s *sim) in() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var ids []string
	for _, id := range s.ids {
		if s.members[id].in {
			ids = append(ids, id)
		}
	}
	return ids
}

func (s *sim) followers() []*Node {
	leader := s.leader()
	var out []*Node
	for _, n := range s.up() {
		if n != leader {
			out = append(out, n)
		}
	}
	return out
}

func within(d time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), d)
}

// random is a seeded source for any number of goroutines.
type random struct {
	mu sync.Mutex
	r  *rand.Rand
}

func newRandom(seed int64) *random { return &random{r: rand.New(rand.NewSource(seed))} }

func (r *random) Intn(n int) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.r.Intn(n)
}

// simPut writes through a member and returns the problem, or nil.
func simPut(n *Node, key, value string, d time.Duration) *trivetpb.Problem {
	ctx, cancel := within(d)
	defer cancel()
	rs, err := n.Propose(ctx, []*trivetpb.Command{put(key, value)})
	if err != nil {
		var p *trivetpb.Problem
		errors.As(err, &p)
		return p
	}
	return rs[0].Problem
}

// simGet makes a linearizable read through a member.
func simGet(n *Node, key string, d time.Duration) (string, error) {
	ctx, cancel := within(d)
	defer cancel()
	if _, err := n.AwaitRead(ctx, ReadOptions{}); err != nil {
		return "", err
	}
	view, err := n.Store().View(0) // Get would block forever if the member has just failed to load a snapshot
	if err != nil {
		return "", err
	}
	defer view.Close()
	item, _ := view.Get([]byte(key))
	return string(item.Value), nil
}

// registerInput is an operation in porcupine's model of one key.
type registerInput struct {
	write bool
	key   string
	value string
}

var registerModel = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		by := map[string][]porcupine.Operation{}
		for _, o := range history {
			key := o.Input.(registerInput).key
			by[key] = append(by[key], o)
		}
		var out [][]porcupine.Operation
		for _, h := range by {
			out = append(out, h)
		}
		return out
	},
	Init: func() any { return "" },
	Step: func(state, input, output any) (bool, any) {
		in := input.(registerInput)
		if in.write {
			return true, in.value
		}
		return output.(string) == state.(string), state
	},
}

// load runs closed-loop clients against all members until ctx is done. They read and write a few keys, and
// record the history.
func (s *sim) load(ctx context.Context, seed int64, clients, keys int) *sync.WaitGroup {
	var wg sync.WaitGroup
	pause := s.pause
	for c := range clients {
		rnd := newRandom(seed*1000 + int64(c))
		wg.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				time.Sleep(time.Duration(rnd.Intn(20)) * pause / 20) // virtual
				id := s.ids[rnd.Intn(len(s.ids))]
				n := s.node(id)
				if n == nil {
					continue
				}
				if rnd.Intn(4) == 0 {
					s.add(n)
					continue
				}
				key := "k" + strconv.Itoa(rnd.Intn(keys))
				in := registerInput{write: rnd.Intn(2) == 0, key: key, value: fmt.Sprintf("%d/%d/%d", seed, c, i)}
				call := time.Now().UnixNano()
				op := porcupine.Operation{ClientId: c, Input: in, Call: call}
				if in.write {
					p := simPut(n, key, in.value, 3*time.Second)
					if p != nil && !p.Unknown {
						continue // certainly not applied, so it is left out of the history
					}
					op.Return = time.Now().UnixNano()
					if p != nil {
						// It may take effect at any time from here on.
						op.Return = math.MaxInt64
					}
				} else {
					v, err := simGet(n, key, 3*time.Second)
					if err != nil {
						continue
					}
					op.Output, op.Return = v, time.Now().UnixNano()
				}
				s.mu.Lock()
				s.history = append(s.history, op)
				s.mu.Unlock()
			}
		})
	}
	return &wg
}

// add increments the counter through a member. It returns nil unless that was acknowledged.
func (s *sim) add(n *Node) *trivetpb.Result {
	ctx, cancel := within(3 * time.Second)
	defer cancel()
	rs, err := n.Propose(ctx, addCounter())
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err != nil:
	case rs[0].Problem == nil:
		s.added++
		return rs[0]
	case rs[0].Problem.Unknown:
		s.maybeAdded++
	}
	return nil
}

func addCounter() []*trivetpb.Command {
	return []*trivetpb.Command{{Command: &trivetpb.Command_Op{Op: &trivetpb.Op{Op: &trivetpb.Op_Add{
		Add: &trivetpb.AddOp{Key: []byte("counter"), Delta: 1},
	}}}}}
}

// checkCounter fails the test if an addition was lost or done twice.
func (s *sim) checkCounter() {
	s.t.Helper()
	item, _, _ := s.leader().store.Get([]byte("counter"))
	final, err := strconv.ParseInt(string(item.Value), 10, 64)
	require.NoError(s.t, err)
	if final < s.added || final > s.added+s.maybeAdded {
		s.t.Errorf("the counter is %d; %d additions were acknowledged, and of %d the outcome is unknown", final, s.added, s.maybeAdded)
	}
}

// checkHistory fails the test if the history is not linearizable, or too short to show anything.
func (s *sim) checkHistory(least int) {
	s.t.Helper()
	if len(s.history) < least {
		s.t.Errorf("only %d operations went through", len(s.history))
	}
	// A write of unknown outcome that nobody read explains nothing, and would double the search.
	read := map[any]bool{}
	for _, o := range s.history {
		read[o.Output] = true
	}
	s.history = slices.DeleteFunc(s.history, func(o porcupine.Operation) bool {
		return o.Return == math.MaxInt64 && !read[o.Input.(registerInput).value]
	})
	if r := porcupine.CheckOperationsTimeout(registerModel, s.history, time.Minute); r != porcupine.Ok {
		s.t.Errorf("the history of %d operations is not linearizable (%v)", len(s.history), r)
	}
}

// converge waits until all members have applied the same entries.
func (s *sim) converge() {
	s.t.Helper()
	s.awaitKeys()
	leader := s.leader()
	require.Nil(s.t, simPut(leader, "end", "end", 10*time.Second))
	for _, n := range s.up() {
		deadline := time.Now().Add(10 * time.Second)
		_, err := simGet(n, "end", time.Until(deadline))
		for err != nil && n.store.Loading() && time.Now().Before(deadline) { // it refuses reads while it catches up from a snapshot
			time.Sleep(10 * time.Millisecond) // virtual
			_, err = simGet(n, "end", time.Until(deadline))
		}
		require.NoError(s.t, err)
	}
	for _, n := range s.up() {
		a, b := s.up()[0].store.Stats(), n.store.Stats()
		for i := 0; a.Index != b.Index && i < 1000; i++ { // the leader also writes by itself, as when a session ends
			time.Sleep(time.Millisecond) // virtual
			a, b = s.up()[0].store.Stats(), n.store.Stats()
		}
		require.Equal(s.t, a.Hash, b.Hash, "at entries %d and %d", a.Index, b.Index)
		require.Equal(s.t, a.Revision, b.Revision)
		require.Zero(s.t, n.Stats().HashMismatches, "a false alarm")
		conf, _, _ := n.confs.Now()
		s.requireIncarnations(conf)
	}
}

func TestSimWriteThroughAnyMemberIsReadableOnEveryMember(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.leader()
		for i, n := range s.up() {
			require.Nil(t, simPut(n, "k", strconv.Itoa(i), time.Second))
			for _, r := range s.up() {
				v, err := simGet(r, "k", time.Second)
				require.NoError(t, err)
				require.Equal(t, strconv.Itoa(i), v)
			}
		}
		s.converge()
	})
}

// simSeeds returns the seeds to run: FIRST+COUNT from the environment, as for `make sim`, or else count seeds
// from 0.
func simSeeds(t *testing.T, count int) (first, seeds int) {
	seeds = count
	if env := os.Getenv("TRIVET_SIM_SEEDS"); env != "" {
		_, err := fmt.Sscanf(env, "%d+%d", &first, &seeds)
		require.NoError(t, err, "TRIVET_SIM_SEEDS is FIRST+COUNT")
	}
	return first, seeds
}

// nemesis injects one fault for a while, and repairs it.
func (s *sim) nemesis(rnd *random) {
	in := s.in()
	pick := func() string { return in[rnd.Intn(len(in))] }
	hold := func() { time.Sleep(time.Duration(200+rnd.Intn(2000)) * time.Millisecond) } // virtual
	switch rnd.Intn(6) {
	case 0: // a member crashes
		id := pick()
		s.crash(id)
		hold()
		s.start(id)
	case 1: // the leader is cut off
		s.isolate(s.leader().ID())
		hold()
		s.heal()
	case 2: // a random member is cut off
		s.isolate(pick())
		hold()
		s.heal()
	case 3: // one direction of a link is cut
		a, b := pick(), pick()
		s.net.Set(s.ids, func(from, to string) bool { return from == a && to == b })
		hold()
		s.heal()
	case 4: // a disk is slow
		d := s.members[pick()].disk
		d.Mu.Lock()
		was := d.Delay
		d.Delay = func() time.Duration { return time.Duration(rnd.Intn(200)) * time.Millisecond }
		d.Mu.Unlock()
		hold()
		d.Mu.Lock()
		d.Delay = was
		d.Mu.Unlock()
	case 5: // everything crashes at once
		if rnd.Intn(3) > 0 {
			return
		}
		for _, id := range in {
			s.crash(id)
		}
		for _, id := range in {
			s.start(id)
		}
	}
	time.Sleep(time.Duration(rnd.Intn(500)) * time.Millisecond) // virtual
}

var _ raft.LogStore = (*simDisk)(nil)
