package access

import (
	"bytes"
	"fmt"
	"strconv"

	"trivet/internal/prefix"
	"trivet/internal/trivetpb"
)

// This file maps operations to permissions: Command for log entries, Op for operations on keys, and checks such
// as One, Range and ForAdmin for the rest. Each returns the missing permission as a problem, or nil.
//
// WRITE implies READ, because writes reveal data: previous values, sums, and the revision in a failed
// precondition. A txn needs permission for both branches. Otherwise a denial would reveal which branch its
// comparisons chose.

// Command returns nil if the token permits a command, and otherwise the missing permission. The
// state machine checks ownership of leases and sessions.
func (t *Token) Command(c *trivetpb.Command) *trivetpb.Problem {
	if t.Admin {
		return nil
	}
	for _, g := range c.Guards {
		kind, name := Locks, g.Lock
		if len(g.Pool) > 0 {
			kind, name = Pools, g.Pool
		}
		if p := t.One(kind, name, Read); p != nil {
			return p
		}
	}
	switch c := c.Command.(type) {
	case *trivetpb.Command_Op:
		return t.Op(c.Op)
	case *trivetpb.Command_LockAcquire:
		return t.One(Locks, c.LockAcquire.GetName(), Write)
	case *trivetpb.Command_LockKeepAlive:
		return t.One(Locks, c.LockKeepAlive.GetName(), Write)
	case *trivetpb.Command_LockRelease:
		return t.One(Locks, c.LockRelease.GetName(), Write)
	case *trivetpb.Command_LockCancel:
		return t.One(Locks, c.LockCancel.GetName(), Write)
	case *trivetpb.Command_PoolPut:
		return t.One(Pools, c.PoolPut.GetName(), Write)
	case *trivetpb.Command_PoolDelete:
		return t.One(Pools, c.PoolDelete.GetName(), Write)
	case *trivetpb.Command_PoolJoin:
		return t.One(Pools, c.PoolJoin.GetPool(), Write)
	case *trivetpb.Command_PoolDrain:
		return t.One(Pools, c.PoolDrain.GetPool(), Write)
	case *trivetpb.Command_PoolLeave:
		return t.One(Pools, c.PoolLeave.GetPool(), Write)
	case *trivetpb.Command_PoolRelease:
		return t.One(Pools, c.PoolRelease.GetPool(), Write)
	case *trivetpb.Command_IndexCreate:
		return t.Index(c.IndexCreate)
	case *trivetpb.Command_IndexDrop:
		return t.One(Indexes, []byte(c.IndexDrop.GetName()), Write) // the state machine checks the permission for the index's keys
	case *trivetpb.Command_LeaseGrant:
		return t.writesAny(Keys, Locks, Pools)
	case *trivetpb.Command_LeaseKeepAlive, *trivetpb.Command_LeaseRevoke,
		*trivetpb.Command_SessionKeepAlive, *trivetpb.Command_SessionClose:
		return nil
	case *trivetpb.Command_SessionOpen:
		if c.SessionOpen.GetNode() {
			return t.lacks("to be a member")
		}
		return t.writesAny(Keys, Locks, Pools, Enqueue) // sessions are limited in number, and only writers need them
	}
	return t.ForAdmin()
}

// Op is like Command, for an operation on keys.
func (t *Token) Op(op *trivetpb.Op) *trivetpb.Problem {
	if t.Admin {
		return nil
	}
	switch op := op.GetOp().(type) {
	case *trivetpb.Op_Get:
		return t.One(Keys, op.Get.GetKey(), Read)
	case *trivetpb.Op_Require:
		return t.One(Keys, op.Require.GetKey(), Read)
	case *trivetpb.Op_Range:
		return t.Range(op.Range.GetRange(), Read)
	case *trivetpb.Op_Put:
		return t.One(Keys, op.Put.GetKey(), Write)
	case *trivetpb.Op_Add:
		return t.One(Keys, op.Add.GetKey(), Write)
	case *trivetpb.Op_Touch:
		return t.One(Keys, op.Touch.GetKey(), Write)
	case *trivetpb.Op_Patch:
		return t.One(Keys, op.Patch.GetKey(), Write)
	case *trivetpb.Op_Enqueue:
		if op.Enqueue.GetReplace() { // the enqueue permission deletes no job
			return t.Queue(op.Enqueue.Queue, Write)
		}
		if t.of[Enqueue].of(op.Enqueue.GetQueue()) == Write {
			return nil
		}
		p := t.Queue(op.Enqueue.GetQueue(), Write)
		if p != nil {
			p.Detail += ", or the enqueue permission for queue " + quoteName(op.Enqueue.GetQueue())
		}
		return p
	case *trivetpb.Op_Job:
		return t.Queue(op.Job.GetQueue(), Write)
	case *trivetpb.Op_Receive:
		return t.Queue(op.Receive.GetQueue(), Write)
	case *trivetpb.Op_Delete:
		if op.Delete.GetRange() != nil {
			return t.Range(op.Delete.Range, Write)
		}
		return t.One(Keys, op.Delete.GetKey(), Write)
	case *trivetpb.Op_Txn:
		for i, cmp := range op.Txn.GetIf() {
			p := (*trivetpb.Problem)(nil)
			if cmp.GetRange() != nil {
				p = t.Range(cmp.Range, Read)
			} else {
				p = t.One(Keys, cmp.GetKey(), Read)
			}
			if next := cmp.GetUnchanged().GetNextKeys(); p == nil && next != nil {
				p = t.Range(next, Read)
			}
			if p != nil {
				return p.Locate("if", i, cmp.GetKey())
			}
		}
		for branch, ops := range [...][]*trivetpb.Op{op.Txn.GetThen(), op.Txn.GetElse()} {
			for i, o := range ops {
				if p := t.Op(o); p != nil {
					return p.Locate([...]string{"then", "else"}[branch], i, o.Key())
				}
			}
		}
		return nil
	}
	return t.ForAdmin()
}

// One checks the permission for one key, lock, pool or index.
func (t *Token) One(kind Kind, name []byte, needed Right) *trivetpb.Problem {
	if t.Admin || t.of[kind].of(name) >= needed {
		return nil
	}
	if kind == Keys && t.allowsPoolKey(name, needed) {
		return nil
	}
	return t.lacks(words[needed] + " for the " + nouns[kind] + " " + quoteName(name))
}

// Range checks the permission for a key range. A partly permitted range is denied, because a
// response with gaps would look complete.
func (t *Token) Range(r *trivetpb.KeyRange, needed Right) *trivetpb.Problem {
	if t.Admin || t.of[Keys].over(r.GetStart(), r.GetEnd()) >= needed {
		return nil
	}
	if pool := poolOfRange(r); pool != nil && t.of[Pools].of(pool) >= needed {
		return nil
	}
	end := "the end"
	if len(r.GetEnd()) > 0 {
		end = quoteName(r.End)
	}
	return t.lacks(words[needed] + " for all keys from " + quoteName(r.GetStart()) + " to " + end)
}

// allowsPoolKey reports whether the key is under pools/NAME/ and the token's permission for that pool grants
// the needed access to it.
func (t *Token) allowsPoolKey(key []byte, needed Right) bool {
	pool := poolOf(key)
	if pool == nil {
		return false
	}
	if FollowedPool(key) != nil {
		needed = Read // read permission on the pool suffices here; see OnlyFollows
	}
	return t.of[Pools].of(pool) >= needed
}

// OnlyFollows reports whether the key is a pool's follower entry (see FollowedPool) for which the token has no
// write permission. With read permission on the pool, the state machine still accepts the token's own reports
// there.
func (t *Token) OnlyFollows(key []byte) bool {
	pool := FollowedPool(key)
	return pool != nil && !t.Admin && t.of[Keys].of(key) < Write && t.of[Pools].of(pool) < Write
}

// FollowedPool returns the pool's name if the key is a follower entry, under pools/NAME/followers/, and
// otherwise nil.
func FollowedPool(key []byte) []byte {
	pool := poolOf(key)
	if pool == nil || !bytes.HasPrefix(key[len(poolKeys)+len(pool):], []byte("/followers/")) {
		return nil
	}
	return pool
}

// poolOf returns the pool that a key belongs to, or nil. A pool's state is published under pools/NAME/, where
// the pool's permissions also apply.
func poolOf(key []byte) []byte {
	rest, ok := bytes.CutPrefix(key, []byte(poolKeys))
	name, _, inside := bytes.Cut(rest, []byte("/"))
	if !ok || !inside || len(name) == 0 {
		return nil
	}
	return name
}

const poolKeys = "pools/"

// poolOfRange returns the name of the pool to which all keys of a range belong; nil if there is none.
func poolOfRange(r *trivetpb.KeyRange) []byte {
	name := poolOf(r.GetStart())
	if name == nil || len(r.GetEnd()) == 0 || bytes.Compare(r.End, prefix.End(poolKeys+string(name)+"/")) > 0 {
		return nil
	}
	return name
}

// All checks the permission for every name of the given kind.
func (t *Token) All(kind Kind, needed Right) *trivetpb.Problem {
	if t.Admin || t.of[kind].over(nil, nil) >= needed {
		return nil
	}
	return t.lacks(words[needed] + " for all " + nouns[kind] + "s")
}

// Prefix checks the permission for every name of the given kind that begins with start.
func (t *Token) Prefix(kind Kind, start []byte, needed Right) *trivetpb.Problem {
	if t.Admin || t.of[kind].over(start, prefix.End(string(start))) >= needed {
		return nil
	}
	if len(start) == 0 {
		return t.All(kind, needed)
	}
	return t.lacks(words[needed] + " for all " + nouns[kind] + "s that begin with " + quoteName(start))
}

// Queue checks the permission for all keys of a queue.
func (t *Token) Queue(name []byte, needed Right) *trivetpb.Problem {
	return t.Prefix(Keys, []byte("queues/"+string(name)+"/"), needed)
}

// Index checks the permission to create or drop an index. That requires write permission for the index's name,
// so that a token cannot occupy another team's name, and for all indexed keys, because an index can reject
// writes to them. The error does not reveal the prefix.
func (t *Token) Index(spec *trivetpb.IndexSpec) *trivetpb.Problem {
	name := []byte(spec.GetName())
	if p := t.One(Indexes, name, Write); p != nil {
		return p
	}
	if t.Prefix(Keys, spec.GetPrefix(), Write) != nil {
		return t.lacks("write for the whole prefix of index " + quoteName(name))
	}
	return nil
}

// writesAny returns a problem unless the token has at least one write rule of one of these kinds.
func (t *Token) writesAny(kinds ...Kind) *trivetpb.Problem {
	for _, kind := range kinds {
		for _, r := range t.of[kind] {
			if r.right == Write {
				return nil
			}
		}
	}
	return t.lacks("write for anything")
}

// ForAdmin checks that the token has admin permission.
func (t *Token) ForAdmin() *trivetpb.Problem {
	if t.Admin {
		return nil
	}
	return t.lacks("admin")
}

// ForMetrics checks that the token may read metrics.
func (t *Token) ForMetrics() *trivetpb.Problem {
	if t.Admin || t.Metrics {
		return nil
	}
	return t.lacks("metrics")
}

// Owns reports whether the token may use a resource with the given owner. Anyone may use one that
// has no owner.
func (t *Token) Owns(owner string) bool { return t.Admin || owner == "" || owner == t.Name }

// NotOwner returns the error for a resource that the token does not own.
func (t *Token) NotOwner(what string) *trivetpb.Problem {
	return t.lacks("ownership of " + what)
}

// DenyLease returns the error for a lease that the token may not use. It does not name the key, lock
// or pool that the lease belongs to: lease IDs are easy to guess.
func (t *Token) DenyLease(id uint64) *trivetpb.Problem {
	return t.NotOwner("lease " + strconv.FormatUint(id, 10) + ", or permission for its keys, lock or pool")
}

var (
	words = map[Right]string{Read: "read", Write: "write"}
	nouns = map[Kind]string{Keys: "key", Locks: "lock", Pools: "pool", Indexes: "index"}
)

func (t *Token) lacks(what string) *trivetpb.Problem {
	return &trivetpb.Problem{Code: trivetpb.Code_PERMISSION_DENIED, Detail: fmt.Sprintf("token %s (%s) lacks: %s", FormatID(t.Id), strconv.Quote(t.Name), what)}
}

// quoteName quotes and truncates a name for an error message.
func quoteName(name []byte) string {
	const most = 100
	if len(name) > most {
		return strconv.Quote(string(name[:most])) + "…"
	}
	return strconv.Quote(string(name))
}
