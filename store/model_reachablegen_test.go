package store

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"

	"google.golang.org/protobuf/proto"

	"trivet/internal/access"
	"trivet/internal/queuekey"
	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
	"trivet/store/internal/pools"
)

// explorer generates commands of every kind for a store's current state. Unlike a well-behaved client, it aims
// plain operations at the keys of jobs and pools, and uses any lease or ID for any purpose.
type explorer struct {
	*rand.Rand
	s               *Store
	clockMS, unixMS uint64
	// backups are earlier snapshots of s.
	backups [][]byte
	// focus is the job that most keys belong to, so that operations affect each other.
	focus job
}

func (g *explorer) oneIn(n int) bool { return g.IntN(n) == 0 }

func (g *explorer) ttl() uint64 { return oneOf[uint64](g.Rand, 1000, 1000, 1500, 4000, 3_600_000) }

// keyTTL returns the TTL of a key or the delay of a job.
func (g *explorer) keyTTL() uint64 {
	if g.s.Level() >= levels.ShortTTLs && g.oneIn(4) {
		return oneOf[uint64](g.Rand, 1, 100, 999)
	}
	return g.ttl()
}

func (g *explorer) date() uint64 { return g.unixMS + oneOf[uint64](g.Rand, 0, 500, 2000, 3_600_000) }

func (g *explorer) lease() uint64 {
	return oneOf(g.Rand, append(btrees.Of(g.s.state.leases.byID.Map).Keys(), 9)...)
}

func (g *explorer) session() uint64 {
	var ids []uint64
	infos, _ := g.s.Sessions(0, ledger.MaxSessions)
	for _, info := range infos {
		ids = append(ids, info.ID)
	}
	return oneOf(g.Rand, append(ids, 9)...)
}

// lockToken returns a token that was issued recently.
func (g *explorer) lockToken(name string) uint64 {
	if l, held := g.s.state.leases.locks.Get(name); held && !g.oneIn(3) {
		return l.token
	}
	return oneOf(g.Rand, append(btrees.Of(g.s.state.leases.waiters.Map).Keys(), 1)...)
}

func (g *explorer) liveKeys(prefix string) (keys []string) {
	v, _ := g.s.View(0) // the current revision is always available
	defer v.Close()
	for item := range v.Range(PrefixRange([]byte(prefix)), RangeOptions{}) {
		keys = append(keys, item.Key)
	}
	return keys
}

func (g *explorer) job() job {
	if g.focus.id == "" || g.oneIn(8) {
		key := oneOf(g.Rand, append(g.liveKeys(queuePrefix), "queues/q/data/1", "queues/r/data/2")...)
		g.focus, _, _ = parseJobKey(key)
	}
	return g.focus
}

func (g *explorer) key() string {
	switch g.IntN(8) {
	case 0:
		return oneOf(g.Rand, "a/1", "a/2", "a/3")
	case 1:
		return pools.Prefix + g.pool() + oneOf(g.Rand, "/settings", "/instances/i", "/partitions/0", "/holds/i", "/followers/f", "/followers/g")
	case 2, 3:
		return oneOf(g.Rand, append(g.liveKeys(""), "a/1")...)
	}
	return string(g.job().appendKey(nil, jobPart(g.IntN(int(jobParts)))))
}

func (g *explorer) pool() string { return oneOf(g.Rand, "p", "p", "o") }

func (g *explorer) keyRange() *trivetpb.KeyRange {
	key := g.key()
	return PrefixRange([]byte(key[:len(key)-g.IntN(len(key))/2]))
}

func (g *explorer) put() *trivetpb.Op {
	op := putOp(g.key(), oneOf(g.Rand, "", "1", "3", "ann", `{"revision":1}`, `{"n":1,"tags":[1,2]}`, `{"n":2}`))
	switch put := op.GetPut(); g.IntN(8) {
	case 0, 1, 2:
		put.TtlMs = g.keyTTL()
	case 3, 4:
		put.Lease = g.lease()
	case 5:
		put.ExpiresAtMs = g.date()
	case 6:
		put.KeepLease = true
	}
	if put := op.GetPut(); g.oneIn(5) {
		put.KeepValue, put.Value, put.Prev = true, nil, true
	}
	if put := op.GetPut(); g.s.Level() >= levels.Eviction && g.oneIn(3) {
		put.Evictable = true
		if !g.oneIn(10) {
			put.Key = fmt.Append(nil, oneOf(g.Rand, "a/", "b/"), g.IntN(20))
		}
	}
	return op
}

func (g *explorer) enqueue() *trivetpb.Op {
	op := groupOp(oneOf(g.Rand, "", "", "ann"), "job", 0)
	op.GetEnqueue().Unique = oneOf(g.Rand, nil, nil, []byte("u"))
	op.GetEnqueue().Replace = op.GetEnqueue().Unique != nil && g.oneIn(2)
	switch g.IntN(5) {
	case 0:
		op.GetEnqueue().DelayMs = g.keyTTL()
	case 1:
		op.GetEnqueue().RunAtMs = g.date()
	}
	return op
}

func (g *explorer) changeJob() *trivetpb.Op {
	j := g.job()
	if g.oneIn(6) {
		return oneOf(g.Rand, deleteUniqueOp("u"), settingOp(trivetpb.JobOp_PAUSE, 0), settingOp(trivetpb.JobOp_RESUME, 0), settingOp(trivetpb.JobOp_RETAIN, 0), settingOp(trivetpb.JobOp_RETAIN, g.ttl()))
	}
	op := jobOp(oneOf(g.Rand, trivetpb.JobOp_NACK, trivetpb.JobOp_Action(g.IntN(5))), j.queue, j.id, "")
	change := op.GetJob()
	if taken, _, _ := g.s.Get(j.appendKey(nil, partTaken)); needsReceipt(change) {
		change.Receipt = taken.Value
		if g.s.Level() >= levels.CleanRefusals { // as the worker of a deleted job has it
			change.Receipt = bytes.TrimPrefix(taken.Value, []byte(queuekey.DeletedReceipt))
		}
	}
	if change.Action == trivetpb.JobOp_NACK {
		change.Error = []byte(oneOf(g.Rand, "", "boom"))
		if change.Dead = g.oneIn(3); !change.Dead {
			change.Refund, change.DelayMs = g.oneIn(4), oneOf(g.Rand, 0, g.keyTTL())
		}
	}
	return op
}

// retainJob gives each key of a job its own TTL, and adds some of those that it lacks.
func (g *explorer) retainJob() *trivetpb.Op {
	var ops []*trivetpb.Op
	j := g.job()
	for part := range jobParts {
		if key := string(j.appendKey(nil, part)); g.s.state.hasPart(j, part) {
			ops = append(ops, touchFor(key, g.ttl()))
		} else if g.oneIn(3) {
			ops = append(ops, ttlPut(key, "1", g.ttl()))
		}
	}
	return txnOp(ops...)
}

// op generates an operation at a transaction nesting depth.
func (g *explorer) op(depth int) *trivetpb.Op {
	switch n := g.IntN(20); {
	case n < 6:
		return g.put()
	case n < 7:
		return g.retainJob()
	case n < 9:
		return touchFor(g.key(), oneOf(g.Rand, 0, g.ttl(), g.keyTTL()))
	case n < 10:
		return deleteOp(g.key())
	case n < 11 && g.oneIn(2):
		return &trivetpb.Op{Op: &trivetpb.Op_Delete{Delete: &trivetpb.DeleteOp{Range: g.keyRange(), Prev: true}}}
	case n < 11:
		return patchOp(g.key(), `{"n":3}`)
	case n < 12:
		op := addOp(g.key(), 1)
		op.GetAdd().TtlMs = oneOf(g.Rand, 0, g.keyTTL())
		if g.s.Level() >= levels.CleanRefusals && g.oneIn(2) {
			op.GetAdd().Max = new(int64(1))
		}
		return op
	case n < 13:
		return g.enqueue()
	case n < 15:
		return g.changeJob()
	case n < 17 && depth == 0:
		return receiveOp(&trivetpb.ReceiveOp{
			Queue: []byte(g.job().queue), Limit: 1 + g.Uint32N(3), VisibilityMs: g.ttl(), MaxAttempts: g.Uint32N(4), Ordered: g.oneIn(5), SkipSuspects: g.oneIn(5),
		})
	case depth > 1:
		return &trivetpb.Op{Op: &trivetpb.Op_Range{Range: &trivetpb.RangeOp{Range: g.keyRange(), Descending: g.oneIn(2)}}}
	}
	var ops []*trivetpb.Op
	for range 1 + g.IntN(3) {
		ops = append(ops, g.op(depth+1))
	}
	if j := g.focus; g.oneIn(6) {
		ops = append(ops, jobOp(trivetpb.JobOp_DELETE, j.queue, j.id, ""))
	}
	if g.oneIn(6) {
		ops = append(ops, touchOp("missing")) // undoes the others
	}
	return txnOp(ops...)
}

func (g *explorer) leaseOrLock() *trivetpb.Command {
	name := oneOf(g.Rand, "lock", "other")
	switch g.IntN(9) {
	case 0:
		return grant(g.ttl())
	case 1: // etcd clients choose their IDs
		c := grant(g.ttl())
		c.GetLeaseGrant().Id = oneOf(g.Rand, g.lease(), g.session(), 1<<40+g.s.state.nextID, 1<<63)
		return c
	case 2:
		return keepAlive(g.lease())
	case 3, 4:
		return revoke(g.lease())
	case 5, 6:
		c := acquire(name, "me", g.ttl(), oneOf[uint64](g.Rand, 0, 500, 5000))
		c.GetLockAcquire().Continues = []byte(oneOf(g.Rand, "", "", "k0"))
		return c
	case 7:
		return release(name, g.lockToken(name))
	}
	return oneOf(g.Rand, keepLock(name, g.lockToken(name)), cancel(name, g.lockToken(name), g.oneIn(2)))
}

func (g *explorer) poolCommand() *trivetpb.Command {
	name, id := g.pool(), oneOf(g.Rand, "i", "j")
	switch g.IntN(8) {
	case 0, 1:
		return putPool(name, 3)
	case 2, 3, 4:
		return join(name, id, oneOf(g.Rand, "h:1", "h:2"))
	case 5:
		return oneOf(g.Rand, drainInstance(name, id, 0), holdInstance(name, id), undrainInstance(name, id))
	case 6:
		if owner, _, ok := g.s.PoolOwner(name, 0); ok {
			return releaseAll(name, OwnershipInfo{Partition: 0, Token: owner.Token})
		}
	}
	return oneOf(g.Rand, leavePool(name, id, 0), deletePool(name, true))
}

// leaseJobToPool attaches the keys of a job to the instances of a pool, and ends their leases in one
// revision. If the pool has too few instances, it adds them and a scheduled job instead.
func (g *explorer) leaseJobToPool() (commands []*trivetpb.Command) {
	instances, _ := g.s.PoolInstances("p")
	slices.SortFunc(instances, func(a, b InstanceInfo) int { return int(a.Token - b.Token) })
	if len(instances) < 2 {
		return []*trivetpb.Command{putPool("p", 3), join("p", "i", "h:1"), join("p", "j", "h:2"), opCommand(groupOp("ann", "job", 60_000))}
	}
	j := g.job()
	if delayed := g.liveKeys("queues/q/delayed/"); len(delayed) > 0 && !g.oneIn(4) {
		j, _, _ = parseJobKey(oneOf(g.Rand, delayed...))
	}
	for part := range partSettings {
		if g.s.state.hasPart(j, part) && (part != partData || g.oneIn(4)) {
			lease := oneOf(g.Rand, instances...).Lease
			commands = append(commands, opCommand(leasePut(string(j.appendKey(nil, part)), string(g.s.state.partValue(j, part)), lease)))
		}
	}
	return append(commands, oneOf(g.Rand, endsOfTwoInstances()...))
}

// refusalThatOnceWrote ends with a command that fails and yet writes below levels.CleanRefusals, or else prepares
// a job for one.
func (g *explorer) refusalThatOnceWrote() []*trivetpb.Command {
	if g.oneIn(3) {
		add := addOp("a/1", 1)
		add.GetAdd().TtlMs, add.GetAdd().Max = g.keyTTL(), new(int64(1))
		return []*trivetpb.Command{opCommand(putOp("a/1", "1")), opCommand(add)}
	}
	for _, key := range g.liveKeys("queues/q/taken/") {
		if j, _, _ := parseJobKey(key); len(g.s.state.groupOf(j)) > 0 {
			ack := jobOp(trivetpb.JobOp_ACK, j.queue, j.id, string(g.s.state.partValue(j, partTaken)))
			return []*trivetpb.Command{opCommand(jobOp(trivetpb.JobOp_DELETE, j.queue, j.id, "")), opCommand(oneOf(g.Rand, ack, ack, txnOp(ack)))}
		}
	}
	return []*trivetpb.Command{opCommand(groupOp("bob", "job", 0)), opCommand(receiveOp(&trivetpb.ReceiveOp{Queue: []byte("q"), Limit: 10}))}
}

func (g *explorer) adminCommand() *trivetpb.Command {
	switch st := g.s.state; g.IntN(9) {
	case 0:
		return compactTo(st.revision - g.Uint64N(min(st.revision, 4)))
	case 1:
		prefix, limit := oneOf(g.Rand, "queues/", "queues/q/", "queues/q/error/", "pools/", "a/", "a/"), oneOf[uint64](g.Rand, 0, 400, 2000, 1<<20)
		c := oneOf(g.Rand, quotaCommand(prefix, limit), quotaWithIndexes(prefix, limit, !g.oneIn(4)))
		c.GetQuotaSet().Each = st.Settings.Level >= levels.ChildQuotas && g.oneIn(2)
		return c
	case 2:
		spec := oneOf(g.Rand, indexSpec("x", oneOf(g.Rand, "queues/", "pools/", "a/"), g.oneIn(3), oneOf(g.Rand, "/n", "/owner")), decimalIndex("y", false, "/tags"))
		strict := proto.CloneOf(spec)
		strict.Strict = true
		return oneOf(g.Rand, createIndex(spec), createIndex(spec), createIndex(strict), dropIndex(spec.Name))
	case 3:
		return oneOf(g.Rand, createAdmin(1), createJoin(4, g.ttl()), useToken(tokenID(4), "n4"), revokeToken(tokenID(1+g.IntN(3))))
	case 4:
		c := oneOf(g.Rand,
			createToken("shop", 2, mayWrite(""), &trivetpb.AccessRule{Kind: access.Locks, Right: access.Write}, &trivetpb.AccessRule{Kind: access.Pools, Right: access.Write}),
			createToken("balancer", 3, &trivetpb.AccessRule{Kind: access.Pools, Right: access.Read}))
		c.GetTokenCreate().TtlMs = oneOf(g.Rand, 0, g.ttl())
		return c
	case 5, 6:
		return openSession(g.ttl(), g.oneIn(3))
	case 7:
		return oneOf(g.Rand, keepSession(g.session()), closeSession(g.session()))
	}
	return advanceTo(g.s.Revision() + 100)
}

// command generates what a client may send, with or without a token and an identity.
func (g *explorer) command() (c *trivetpb.Command) {
	switch g.IntN(10) {
	case 0:
		c = g.leaseOrLock()
	case 1:
		c = g.poolCommand()
	case 2:
		c = g.adminCommand()
	default:
		c = opCommand(g.op(0))
	}
	var ids []uint64
	for token := range g.s.APITokens().All() {
		ids = append(ids, token.Id)
	}
	if len(ids) > 0 && g.oneIn(4) {
		c.Token = oneOf(g.Rand, append(ids, tokenID(2))...)
	}
	id := g.session()
	switch _, _, ack, find := g.s.state.sessions.Peek(id); {
	case find != nil && g.oneIn(4):
		in(c, id, ack+2+g.Uint64N(20), ack+g.Uint64N(2))
	case g.oneIn(12):
		under(c, fmt.Sprint("k", g.IntN(8)), oneOf(g.Rand, "A", "B"))
	}
	return c
}

// marker generates a leader's settings.
func (g *explorer) marker(level uint64) *trivetpb.Command {
	c := clusterMarker(oneOf(g.Rand, "one", "one", "two"), g.unixMS*1000)
	c.GetMarker().Settings = &trivetpb.Settings{
		Level: level, HistoryRevisions: oneOf[uint64](g.Rand, 1, 5, 30), QuotaBytes: oneOf[uint64](g.Rand, 0, 0, 0, 6000),
	}
	if level >= levels.Capacity && g.oneIn(3) {
		c.GetMarker().Settings.Capacity = &trivetpb.Capacity{QuotaBytes: 1 << 20, MemoryBytes: 128 << 20, Automatic: true}
	}
	return c
}

// entry generates the next entry. Its markers raise the state to at most the given level.
func (g *explorer) entry(level uint64) *trivetpb.Entry {
	step := oneOf[uint64](g.Rand, 0, 10, 10, 100, 100, 100, 1000)
	if g.oneIn(200) {
		step = IdempotencyMS
	}
	g.clockMS, g.unixMS = g.clockMS+step, g.unixMS+step
	e := &trivetpb.Entry{ClockMs: g.clockMS}
	if g.s.Level() >= levels.Dated && !g.oneIn(20) {
		e.UnixMs = g.unixMS
		if g.s.Level() >= levels.RealTimeTokens {
			g.unixMS += oneOf[uint64](g.Rand, 0, 0, 0, 500) // an outage follows
			e.LatestUnixMs = e.UnixMs
		}
	}
	for range 1 + g.IntN(5) {
		switch n := g.IntN(200); {
		case n < 20:
			e.Commands = append(e.Commands, expireWith(uint32(cast.Bit(g.s.Level() >= levels.Meter && g.oneIn(2)))))
		case n == 20:
			e.Commands = append(e.Commands, g.marker(level))
		case n == 21 && len(g.backups) > 0:
			e.Commands = slices.Concat(e.Commands, restoreAt(oneOf(g.Rand, g.backups...), oneOf(g.Rand, 0, g.unixMS*1000)))
		case n >= 184 && n < 190 && g.s.Level() >= levels.CleanRefusals:
			e.Commands = append(e.Commands, g.refusalThatOnceWrote()...)
		case n >= 190:
			e.Commands = append(e.Commands, g.leaseJobToPool()...)
		default:
			e.Commands = append(e.Commands, g.command())
		}
	}
	return e
}
