package raftnode

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"trivet/internal/trivetpb"
	"trivet/store"
)

const (
	bulkKeys = 16
	// bulkPause is the time between two steady writes, with the default timing.
	bulkPause = 200 * time.Millisecond
	// chatterRate is a generous estimate of all other traffic to one member, in bytes per second.
	chatterRate = 12 << 10
	// noLease is an ID that no other client holds.
	noLease = 1 << 40
)

// loadRate is what the load needs of the link to one follower, in bytes per second.
func (p plan) loadRate() int {
	return int(time.Duration(p.valueBytes)*time.Second/p.scaled(bulkPause)) + chatterRate
}

// noise returns a value that does not compress.
func (r *random) noise(size int) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	b := make([]byte, size)
	r.r.Read(b)
	return string(b)
}

func (r *search) fill(prefix string, keys, size int) {
	for i := range keys {
		require.Nil(r.t, simPut(r.leader(), fmt.Sprint(prefix, i), r.rnd.noise(size), r.scaled(10*time.Second)))
	}
}

// balanced returns a member that reports ready, as a load balancer would; nil if there is none.
func (r *search) balanced(rnd *random) *Node {
	ready := slices.DeleteFunc(r.up(), func(n *Node) bool { return len(n.Ready(0)) > 0 })
	if len(ready) == 0 {
		return nil
	}
	return oneOf(rnd, ready...)
}

// openLoop calls send at a fixed rate, however long the calls take, until ctx is done.
func (r *search) openLoop(ctx context.Context, rnd *random, pause time.Duration, send func(*Node)) {
	var calls sync.WaitGroup
	defer calls.Wait()
	for ; ctx.Err() == nil; time.Sleep(r.scaled(pause)) { // virtual
		if n := r.balanced(rnd); n != nil {
			calls.Go(func() { send(n) })
		}
	}
}

func (r *search) writeSteadily(ctx context.Context) {
	rnd := newRandom(int64(r.seed))
	r.openLoop(ctx, rnd, bulkPause, func(n *Node) {
		simPut(n, fmt.Sprint("bulk/", rnd.Intn(bulkKeys)), rnd.noise(r.valueBytes), r.timing.RPC)
	})
}

// sendCommands sends every kind of command that the cluster's level allows. Many are rejected, which is a result like any
// other: the members must agree on it.
func (r *search) sendCommands(ctx context.Context) {
	g := &commandSource{rnd: newRandom(int64(r.seed))}
	r.openLoop(ctx, g.rnd, 250*time.Millisecond, func(n *Node) {
		for range 4 { // the member reports these reads by itself
			n.store.Get(fmt.Append(nil, "cache/", g.rnd.Intn(32)))
		}
		all := g.all()
		next := func() *trivetpb.Command { return oneOf(g.rnd, all...) }
		commands := slices.DeleteFunc([]*trivetpb.Command{next(), next(), next(), next(), g.cacheCommand()}, func(c *trivetpb.Command) bool {
			level, _ := store.LevelOf(c)
			return level > n.store.Level()
		})
		for _, c := range commands {
			c.RealTime = store.StartsTTL(c.GetOp()) && n.store.Level() >= store.MinLevel && g.rnd.Intn(4) > 0
		}
		ctx, cancel := within(r.timing.RPC)
		defer cancel()
		if len(commands) > 0 {
			results, _ := n.Propose(ctx, commands)
			g.learn(results)
		}
	})
}

// commandSource makes valid commands, which refer to what earlier ones have created.
type commandSource struct {
	rnd *random

	mu                                  sync.Mutex
	lease, lock, session, member, token uint64
	job                                 *trivetpb.Job
}

func (g *commandSource) learn(results []*trivetpb.Result) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, r := range results {
		g.lease, g.lock = max(g.lease, r.GetLease().GetLease()), max(g.lock, r.GetLock().GetHolder().GetToken())
		g.session, g.member = max(g.session, r.GetSession().GetSession()), max(g.member, r.GetPool().GetToken())
		g.token = max(g.token, r.GetToken().GetToken().GetId())
		for _, g.job = range r.GetReceive().GetJobs() {
		}
	}
}

// all returns one command of each kind.
func (g *commandSource) all() (commands []*trivetpb.Command) {
	g.mu.Lock()
	defer g.mu.Unlock()
	key, name, id := fmt.Appendf(nil, "doc/%d", g.rnd.Intn(8)), []byte("name"), fmt.Appendf(nil, "i%d", g.rnd.Intn(3))
	docs, document := &trivetpb.KeyRange{Start: []byte("doc/"), End: []byte("doc0")}, fmt.Appendf(nil, `{"n":%v}`, []any{0, 1, 2, 3, 4, 5, 6, "true"}[g.rnd.Intn(8)])
	ttl, hash := uint64(1000+g.rnd.Intn(8000)), sha256.Sum256([]byte(g.rnd.noise(8)))
	lease, lock, session, member, token := cmp.Or(g.lease, noLease), max(g.lock, 1), max(g.session, 1), max(g.member, 1), max(g.token, 1)
	put := wrapIn(new(trivetpb.Op), &trivetpb.PutOp{Key: key, Value: document})
	ops := []proto.Message{
		put.GetPut(),
		&trivetpb.PutOp{Key: key, Value: document, TtlMs: ttl},
		&trivetpb.PutOp{Key: key, Value: document, Lease: lease},
		&trivetpb.PutOp{Key: key, Value: document, ExpiresAtMs: uint64(time.Now().UnixMilli()) + ttl},
		&trivetpb.PutOp{Key: key, Value: document, TtlMs: 5000, ExpiresAtMs: uint64(time.Now().UnixMilli()) + ttl},
		&trivetpb.PutOp{Key: key, Value: document, Evictable: true},
		&trivetpb.DeleteOp{Key: key},
		&trivetpb.DeleteOp{Range: docs},
		&trivetpb.AddOp{Key: name, Delta: 1, TtlMs: oneOf(g.rnd, 0, ttl, ttl/10), Max: oneOf(g.rnd, nil, new(int64(1)))},
		&trivetpb.TouchOp{Key: key, TtlMs: ttl},
		&trivetpb.PatchOp{Key: key, Merge: document},
		&trivetpb.RequireOp{Key: key},
		&trivetpb.TxnOp{
			If:   []*trivetpb.Compare{{Key: key, Where: []*trivetpb.Condition{{Field: "/n", Relation: trivetpb.Compare_IN, Value: []byte("[0,1,2]")}}}},
			Then: []*trivetpb.Op{wrapIn(new(trivetpb.Op), &trivetpb.DeleteOp{Key: key}), put},
			Else: []*trivetpb.Op{
				wrapIn(new(trivetpb.Op), &trivetpb.PutOp{Key: key, Value: []byte("{}"), TtlMs: ttl}),
				oneOf(g.rnd, put, wrapIn(new(trivetpb.Op), &trivetpb.PatchOp{Key: key, Merge: document})),
			},
		},
		&trivetpb.EnqueueOp{Queue: name, Value: document, DelayMs: oneOf(g.rnd, 0, ttl, ttl/10), Group: oneOf(g.rnd, nil, id), Unique: oneOf(g.rnd, nil, id)},
		&trivetpb.EnqueueOp{Queue: name, Value: document, DelayMs: oneOf(g.rnd, 0, ttl), Group: oneOf(g.rnd, nil, id), Unique: id, Replace: true},
		&trivetpb.JobOp{Action: trivetpb.JobOp_DELETE, Queue: name, Unique: id},
		&trivetpb.ReceiveOp{Queue: name, Limit: 1, VisibilityMs: ttl, MaxAttempts: 2, SkipSuspects: oneOf(g.rnd, false, true)},
		&trivetpb.JobOp{Action: oneOf(g.rnd, trivetpb.JobOp_PAUSE, trivetpb.JobOp_RESUME, trivetpb.JobOp_RESUME), Queue: name},
		&trivetpb.JobOp{Action: trivetpb.JobOp_RETAIN, Queue: name, RetentionMs: oneOf(g.rnd, 0, ttl)},
		&trivetpb.TxnOp{
			If:   []*trivetpb.Compare{{Key: key, Target: trivetpb.Compare_VERSION}},
			Then: []*trivetpb.Op{put},
			Else: []*trivetpb.Op{wrapIn(new(trivetpb.Op), &trivetpb.GetOp{Key: key}), wrapIn(new(trivetpb.Op), &trivetpb.RangeOp{Range: docs, Limit: 2})},
		},
	}
	if g.job != nil {
		ops = append(ops, &trivetpb.JobOp{Action: oneOf(g.rnd, trivetpb.JobOp_ACK, trivetpb.JobOp_NACK), Queue: name, Id: g.job.Id, Receipt: g.job.Receipt},
			&trivetpb.JobOp{Action: trivetpb.JobOp_DELETE, Queue: name, Id: g.job.Id})
	}
	for _, op := range ops {
		commands = append(commands, wrapIn(new(trivetpb.Command), wrapIn(new(trivetpb.Op), op)))
	}
	indexKind := g.rnd.Intn(4)
	for _, m := range []proto.Message{
		&trivetpb.LeaseGrant{TtlMs: ttl},
		&trivetpb.LeaseKeepAlive{Lease: lease},
		&trivetpb.LeaseRevoke{Lease: lease},
		&trivetpb.LockAcquire{Name: name, TtlMs: ttl, WaitMs: oneOf(g.rnd, 0, ttl)},
		&trivetpb.LockKeepAlive{Name: name, Token: lock},
		&trivetpb.LockRelease{Name: name, Token: lock},
		&trivetpb.LockCancel{Name: name, Token: lock},
		&trivetpb.SessionOpen{TtlMs: 10_000},
		&trivetpb.SessionKeepAlive{Session: session},
		&trivetpb.SessionClose{Session: session},
		&trivetpb.PoolPut{Name: name, Partitions: 4, TtlMs: 5000},
		&trivetpb.PoolDelete{Name: name},
		&trivetpb.PoolJoin{Pool: name, Id: id, Weight: 1, Address: []byte("host:1")},
		&trivetpb.PoolDrain{Pool: name, Id: id, Token: member},
		&trivetpb.PoolLeave{Pool: name, Id: id, Token: member},
		&trivetpb.PoolRelease{Pool: name, Partitions: []uint32{0}, Tokens: []uint64{member}},
		&trivetpb.TokenCreate{Token: &trivetpb.APIToken{Name: "t", Hash: hash[:], Admin: true}, TtlMs: oneOf(g.rnd, 0, ttl)},
		&trivetpb.TokenRevoke{Id: token},
		&trivetpb.TokenUse{Id: token, By: hash[:]},
		&trivetpb.Compact{Revision: uint64(1 + g.rnd.Intn(1000))},
		&trivetpb.Advance{AtLeast: uint64(1 + g.rnd.Intn(1000))},
		&trivetpb.IndexSpec{Name: "docs", Prefix: docs.Start, Unique: indexKind%2 == 0, Strict: indexKind == 3, Fields: []*trivetpb.IndexField{{Field: "/n", Type: trivetpb.IndexField_DECIMAL}}},
		&trivetpb.IndexDrop{Name: "docs"},
		&trivetpb.QuotaSet{Prefix: docs.Start, LimitBytes: uint64(g.rnd.Intn(3) << 10), Indexes: oneOf(g.rnd, nil, nil, new(false))},
		&trivetpb.RestoreAbort{Upload: 1},
		&trivetpb.ReadReport{Keys: [][]byte{key, g.cacheKey()}},
	} {
		commands = append(commands, wrapIn(new(trivetpb.Command), m))
	}
	return commands
}

func (g *commandSource) cacheKey() []byte {
	n := g.rnd.Intn(32)
	return fmt.Appendf(nil, "cache/%d/%d", n%3, n)
}

// cacheCommand keeps a small cache and its children full, and resizes them, so that both writes and background work evict keys.
func (g *commandSource) cacheCommand() *trivetpb.Command {
	if g.rnd.Intn(5) == 0 {
		return wrapIn(new(trivetpb.Command), oneOf(g.rnd,
			&trivetpb.QuotaSet{Prefix: []byte("cache/"), LimitBytes: oneOf[uint64](g.rnd, 500, 1500)},
			&trivetpb.QuotaSet{Prefix: []byte("cache/"), LimitBytes: oneOf[uint64](g.rnd, 0, 300, 700), Each: true},
			&trivetpb.QuotaSet{Prefix: []byte("cache/0/"), LimitBytes: oneOf[uint64](g.rnd, 0, 200, 1000)}))
	}
	put := &trivetpb.PutOp{
		Key: g.cacheKey(), Value: make([]byte, g.rnd.Intn(300)), TtlMs: oneOf[uint64](g.rnd, 0, 5000), Evictable: true,
	}
	return wrapIn(new(trivetpb.Command), wrapIn(new(trivetpb.Op), put))
}

// wrapIn sets the field of outer that has the type of inner.
func wrapIn[M proto.Message](outer M, inner proto.Message) M {
	fields := outer.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		if f := fields.Get(i); f.Message() == inner.ProtoReflect().Descriptor() {
			outer.ProtoReflect().Set(f, protoreflect.ValueOfMessage(inner.ProtoReflect()))
			return outer
		}
	}
	panic(fmt.Sprintf("%T has no field for %T", outer, inner))
}

func TestSearchSendsEveryKindOfCommand(t *testing.T) {
	// Leaders propose the first two, a restore the next two, and the last two are sent within a transaction.
	sent := map[protoreflect.Name]bool{"marker": true, "expire": true, "restore_chunk": true, "restore_commit": true, "get": true, "range": true}
	g := &commandSource{rnd: newRandom(1), job: &trivetpb.Job{Id: []byte("1"), Receipt: []byte("1")}}
	for _, c := range g.all() {
		if c.GetOp().GetJob() == nil { // a real ID and receipt come from the cluster
			assert.Empty(t, store.CheckCommand(c, store.Limits{MaxValueBytes: 1 << 20, MaxTxnOps: 128}).GetDetail(), "%v", c)
		}
		for _, m := range []proto.Message{c, c.GetOp()} {
			m.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, _ protoreflect.Value) bool {
				sent[f.Name()] = true
				return true
			})
		}
	}
	for _, m := range []proto.Message{new(trivetpb.Command), new(trivetpb.Op)} {
		kinds := m.ProtoReflect().Descriptor().Oneofs().Get(0).Fields()
		for i := range kinds.Len() {
			require.True(t, sent[kinds.Get(i).Name()], "commandSource.all lacks %s", kinds.Get(i).FullName())
		}
	}
}
