package access

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// row is a command with the permissions that it requires.
type row struct {
	name  string // the field in the schema, and the variant being tested
	c     *trivetpb.Command
	needs []*trivetpb.AccessRule // the minimal rules that allow it
	admin bool
	free  bool // any token is allowed: the state machine does the remaining checks
}

func needs(kind Kind, prefix string, right Right) []*trivetpb.AccessRule {
	return []*trivetpb.AccessRule{{Kind: kind, Prefix: []byte(prefix), Right: right}}
}

func op(o *trivetpb.Op) *trivetpb.Command {
	return &trivetpb.Command{Command: &trivetpb.Command_Op{Op: o}}
}

var (
	k      = []byte("k")
	keys   = &trivetpb.KeyRange{Start: []byte("k"), End: []byte("l")}
	get    = &trivetpb.Op{Op: &trivetpb.Op_Get{Get: &trivetpb.GetOp{Key: k}}}
	put    = &trivetpb.Op{Op: &trivetpb.Op_Put{Put: &trivetpb.PutOp{Key: k}}}
	putK2  = &trivetpb.Op{Op: &trivetpb.Op_Put{Put: &trivetpb.PutOp{Key: []byte("k2")}}}
	delete = &trivetpb.Op{Op: &trivetpb.Op_Delete{Delete: &trivetpb.DeleteOp{Key: k}}}
)

func txn(t *trivetpb.TxnOp) *trivetpb.Op { return &trivetpb.Op{Op: &trivetpb.Op_Txn{Txn: t}} }

func rows() []row {
	readKeys, writeKeys := needs(Keys, "k", Read), needs(Keys, "k", Write)
	lock, pool := needs(Locks, "k", Write), needs(Pools, "k", Write)
	queue := needs(Keys, "queues/k/", Write)
	guarded := op(get)
	guarded.Guards = []*trivetpb.Guard{{Lock: []byte("l"), Token: 1}}
	owned := op(get)
	owned.Guards = []*trivetpb.Guard{{Pool: []byte("p"), Token: 1}}
	return []row{
		{name: "op: get", c: op(get), needs: readKeys},
		{name: "op: require", c: op(&trivetpb.Op{Op: &trivetpb.Op_Require{Require: &trivetpb.RequireOp{Key: k}}}), needs: readKeys},
		{name: "op: range", c: op(&trivetpb.Op{Op: &trivetpb.Op_Range{Range: &trivetpb.RangeOp{Range: keys}}}), needs: readKeys},
		{name: "op: range without an end", c: op(&trivetpb.Op{Op: &trivetpb.Op_Range{Range: &trivetpb.RangeOp{}}}), needs: needs(Keys, "", Read)},
		{name: "op: put", c: op(put), needs: writeKeys},
		{name: "op: add", c: op(&trivetpb.Op{Op: &trivetpb.Op_Add{Add: &trivetpb.AddOp{Key: k}}}), needs: writeKeys},
		{name: "op: delete", c: op(delete), needs: writeKeys},
		{name: "op: delete a range", c: op(&trivetpb.Op{Op: &trivetpb.Op_Delete{Delete: &trivetpb.DeleteOp{Range: keys}}}), needs: writeKeys},
		{name: "op: txn that compares", c: op(txn(&trivetpb.TxnOp{If: []*trivetpb.Compare{{Key: k}}})), needs: readKeys},
		{name: "op: txn that compares a range", c: op(txn(&trivetpb.TxnOp{If: []*trivetpb.Compare{{Range: keys}}})), needs: readKeys},
		{name: "op: txn, then", c: op(txn(&trivetpb.TxnOp{Then: []*trivetpb.Op{put}})), needs: writeKeys},
		{name: "op: txn, else", c: op(txn(&trivetpb.TxnOp{Else: []*trivetpb.Op{put}})), needs: writeKeys},
		{name: "op: txn, the last of several", c: op(txn(&trivetpb.TxnOp{Then: []*trivetpb.Op{get, get, putK2}})),
			needs: append(needs(Keys, "k2", Write), needs(Keys, "k", Read)...)},
		{name: "op: a txn in a txn", c: op(txn(&trivetpb.TxnOp{Then: []*trivetpb.Op{txn(&trivetpb.TxnOp{Else: []*trivetpb.Op{put}})}})), needs: writeKeys},
		{name: "op: touch", c: op(&trivetpb.Op{Op: &trivetpb.Op_Touch{Touch: &trivetpb.TouchOp{Key: k}}}), needs: writeKeys},
		{name: "op: patch", c: op(&trivetpb.Op{Op: &trivetpb.Op_Patch{Patch: &trivetpb.PatchOp{Key: k}}}), needs: writeKeys},
		{name: "op: enqueue", c: op(&trivetpb.Op{Op: &trivetpb.Op_Enqueue{Enqueue: &trivetpb.EnqueueOp{Queue: k}}}), needs: queue},
		{name: "op: job", c: op(&trivetpb.Op{Op: &trivetpb.Op_Job{Job: &trivetpb.JobOp{Queue: k}}}), needs: queue},
		{name: "op: receive", c: op(&trivetpb.Op{Op: &trivetpb.Op_Receive{Receive: &trivetpb.ReceiveOp{Queue: k}}}), needs: queue},
		{name: "index_create", c: &trivetpb.Command{Command: &trivetpb.Command_IndexCreate{IndexCreate: &trivetpb.IndexSpec{Name: "i", Prefix: k}}}, needs: append(needs(Indexes, "i", Write), writeKeys...)},
		{name: "index_drop", c: &trivetpb.Command{Command: &trivetpb.Command_IndexDrop{IndexDrop: &trivetpb.IndexDrop{Name: "i"}}}, needs: needs(Indexes, "i", Write)},
		{name: "quota_set", c: &trivetpb.Command{Command: &trivetpb.Command_QuotaSet{QuotaSet: &trivetpb.QuotaSet{}}}, admin: true},
		{name: "advance", c: &trivetpb.Command{Command: &trivetpb.Command_Advance{Advance: &trivetpb.Advance{}}}, admin: true},
		{name: "compact", c: &trivetpb.Command{Command: &trivetpb.Command_Compact{Compact: &trivetpb.Compact{}}}, admin: true},
		{name: "op: a guard by a lock", c: guarded, needs: append(needs(Locks, "l", Read), readKeys...)},
		{name: "op: a guard by a partition", c: owned, needs: append(needs(Pools, "p", Read), readKeys...)},
		{name: "lock_acquire", c: &trivetpb.Command{Command: &trivetpb.Command_LockAcquire{LockAcquire: &trivetpb.LockAcquire{Name: k}}}, needs: lock},
		{name: "lock_keep_alive", c: &trivetpb.Command{Command: &trivetpb.Command_LockKeepAlive{LockKeepAlive: &trivetpb.LockKeepAlive{Name: k}}}, needs: lock},
		{name: "lock_release", c: &trivetpb.Command{Command: &trivetpb.Command_LockRelease{LockRelease: &trivetpb.LockRelease{Name: k}}}, needs: lock},
		{name: "lock_cancel", c: &trivetpb.Command{Command: &trivetpb.Command_LockCancel{LockCancel: &trivetpb.LockCancel{Name: k}}}, needs: lock},
		{name: "pool_put", c: &trivetpb.Command{Command: &trivetpb.Command_PoolPut{PoolPut: &trivetpb.PoolPut{Name: k}}}, needs: pool},
		{name: "pool_delete", c: &trivetpb.Command{Command: &trivetpb.Command_PoolDelete{PoolDelete: &trivetpb.PoolDelete{Name: k}}}, needs: pool},
		{name: "pool_join", c: &trivetpb.Command{Command: &trivetpb.Command_PoolJoin{PoolJoin: &trivetpb.PoolJoin{Pool: k}}}, needs: pool},
		{name: "pool_drain", c: &trivetpb.Command{Command: &trivetpb.Command_PoolDrain{PoolDrain: &trivetpb.PoolDrain{Pool: k}}}, needs: pool},
		{name: "pool_leave", c: &trivetpb.Command{Command: &trivetpb.Command_PoolLeave{PoolLeave: &trivetpb.PoolLeave{Pool: k}}}, needs: pool},
		{name: "pool_release", c: &trivetpb.Command{Command: &trivetpb.Command_PoolRelease{PoolRelease: &trivetpb.PoolRelease{Pool: k}}}, needs: pool},
		{name: "lease_grant", c: &trivetpb.Command{Command: &trivetpb.Command_LeaseGrant{LeaseGrant: &trivetpb.LeaseGrant{}}}, needs: writeKeys},
		{name: "lease_keep_alive", c: &trivetpb.Command{Command: &trivetpb.Command_LeaseKeepAlive{LeaseKeepAlive: &trivetpb.LeaseKeepAlive{}}}, free: true},
		{name: "lease_revoke", c: &trivetpb.Command{Command: &trivetpb.Command_LeaseRevoke{LeaseRevoke: &trivetpb.LeaseRevoke{}}}, free: true},
		{name: "session_open", c: &trivetpb.Command{Command: &trivetpb.Command_SessionOpen{SessionOpen: &trivetpb.SessionOpen{}}}, needs: writeKeys},
		{name: "session_open of a member", c: &trivetpb.Command{Command: &trivetpb.Command_SessionOpen{SessionOpen: &trivetpb.SessionOpen{Node: true}}}, admin: true},
		{name: "session_keep_alive", c: &trivetpb.Command{Command: &trivetpb.Command_SessionKeepAlive{SessionKeepAlive: &trivetpb.SessionKeepAlive{}}}, free: true},
		{name: "session_close", c: &trivetpb.Command{Command: &trivetpb.Command_SessionClose{SessionClose: &trivetpb.SessionClose{}}}, free: true},
		{name: "marker", c: &trivetpb.Command{Command: &trivetpb.Command_Marker{Marker: &trivetpb.Marker{}}}, admin: true},
		{name: "expire", c: &trivetpb.Command{Command: &trivetpb.Command_Expire{Expire: &trivetpb.Expire{}}}, admin: true},
		{name: "restore_chunk", c: &trivetpb.Command{Command: &trivetpb.Command_RestoreChunk{RestoreChunk: &trivetpb.RestoreChunk{}}}, admin: true},
		{name: "restore_commit", c: &trivetpb.Command{Command: &trivetpb.Command_RestoreCommit{RestoreCommit: &trivetpb.RestoreCommit{}}}, admin: true},
		{name: "restore_abort", c: &trivetpb.Command{Command: &trivetpb.Command_RestoreAbort{RestoreAbort: &trivetpb.RestoreAbort{}}}, admin: true},
		{name: "token_create", c: &trivetpb.Command{Command: &trivetpb.Command_TokenCreate{TokenCreate: &trivetpb.TokenCreate{}}}, admin: true},
		{name: "token_revoke", c: &trivetpb.Command{Command: &trivetpb.Command_TokenRevoke{TokenRevoke: &trivetpb.TokenRevoke{}}}, admin: true},
		{name: "read_report", c: &trivetpb.Command{Command: &trivetpb.Command_ReadReport{ReadReport: &trivetpb.ReadReport{}}}, admin: true},
		{name: "token_use", c: &trivetpb.Command{Command: &trivetpb.Command_TokenUse{TokenUse: &trivetpb.TokenUse{}}}, admin: true},
	}
}

// all returns rules that grant every right for every name, without admin permission.
func all() []*trivetpb.AccessRule {
	return slices.Concat(needs(Keys, "", Write), needs(Locks, "", Write), needs(Pools, "", Write), needs(Indexes, "", Write), needs(Enqueue, "", Write))
}

func TestEachCommandRequiresExactlyItsPermissions(t *testing.T) {
	for _, r := range rows() {
		t.Run(r.name, func(t *testing.T) {
			with := func(admin bool, rules ...*trivetpb.AccessRule) *trivetpb.Problem {
				p := New(&trivetpb.APIToken{Id: 1, Name: "tester", Rules: rules, Admin: admin}).Command(r.c)
				if p != nil {
					require.Equal(t, trivetpb.Code_PERMISSION_DENIED, p.Code)
					require.Contains(t, p.Detail, `token 0000000000000001 ("tester") lacks: `)
				}
				return p
			}
			require.Nil(t, with(true))
			if r.admin {
				require.Contains(t, with(false, all()...).GetDetail(), "lacks:")
				return
			}
			require.Nil(t, with(false, r.needs...))
			require.Nil(t, with(false, all()...))
			require.Equal(t, r.free, with(false) == nil)
			// Each rule is needed, with that right, for that kind, and for all of those names.
			for i, rule := range r.needs {
				less := func(change func(*trivetpb.AccessRule)) []*trivetpb.AccessRule {
					rules := append([]*trivetpb.AccessRule(nil), r.needs...)
					rules[i] = &trivetpb.AccessRule{Kind: rule.Kind, Prefix: rule.Prefix, Right: rule.Right}
					change(rules[i])
					return rules
				}
				require.NotNil(t, with(false, less(func(l *trivetpb.AccessRule) { l.Right-- })...))
				if r.name == "lease_grant" || r.name == "session_open" { // any one of the rules suffices
					continue
				}
				require.NotNil(t, with(false, less(func(l *trivetpb.AccessRule) { l.Kind = (l.Kind + 1) % 3 })...))
				require.NotNil(t, with(false, less(func(l *trivetpb.AccessRule) { l.Prefix = append(append([]byte(nil), l.Prefix...), 'x') })...))
			}
		})
	}
}

// A new command in the schema needs a row here. Until it has a rule in Token.Command, only admins may use it.
func TestEveryCommandHasAPermissionTestCase(t *testing.T) {
	have := map[string]bool{}
	ops := map[string]bool{}
	for _, r := range rows() {
		m := r.c.ProtoReflect()
		f := m.WhichOneof(m.Descriptor().Oneofs().ByName("command"))
		have[string(f.Name())] = true
		if o := r.c.GetOp(); o != nil {
			m := o.ProtoReflect()
			ops[string(m.WhichOneof(m.Descriptor().Oneofs().ByName("op")).Name())] = true
		}
	}
	for _, list := range []struct {
		of   map[string]bool
		name string
	}{{have, "Command"}, {ops, "Op"}} {
		oneofs := trivetpb.File_trivet_proto.Messages().ByName("Command").Oneofs()
		if list.name == "Op" {
			oneofs = trivetpb.File_trivet_proto.Messages().ByName("Op").Oneofs()
		}
		fields := oneofs.Get(0).Fields()
		for i := range fields.Len() {
			require.True(t, list.of[string(fields.Get(i).Name())], "%s.%s has no row", list.name, fields.Get(i).Name())
		}
	}
}

// Read permission on a pool covers the keys under which its state is published.
func TestPoolReadPermissionCoversOnlyThatPoolsKeys(t *testing.T) {
	token := New(&trivetpb.APIToken{Id: 1, Name: "lb", Rules: needs(Pools, "b", Read)})
	for _, c := range []struct {
		start, end string
		ok         bool
	}{
		{"pools/b/", "pools/b0", true}, {"pools/b/owners/1", "pools/b/owners/2", true}, {"pools/b/a", "pools/b0", true},
		{"pools/b/", "pools/b1", false}, {"pools/b/", "", false}, {"pools/b", "pools/b0", false}, {"pools/c/", "pools/c0", false}, {"pools/", "pools0", false},
		{"pools//", "pools/0", false},
	} {
		p := token.Range(&trivetpb.KeyRange{Start: []byte(c.start), End: []byte(c.end)}, Read)
		require.Equal(t, c.ok, p == nil, "%q to %q", c.start, c.end)
	}
	require.NotNil(t, token.Range(&trivetpb.KeyRange{Start: []byte("pools/b/")}, Read))
	require.Nil(t, token.One(Keys, []byte("pools/b/settings"), Read))
	require.NotNil(t, token.One(Keys, []byte("pools/b/settings"), Write))
	require.Nil(t, token.One(Keys, []byte("pools/b/followers/lb1"), Write))
	require.NotNil(t, token.One(Keys, []byte("pools/b/followers"), Write))
	require.NotNil(t, token.One(Keys, []byte("pools/b"), Read))
	require.NotNil(t, token.One(Locks, []byte("pools/b/settings"), Read))
}

func TestAdminTokenPassesAdminMetricsAndOwnerChecksThatOthersFail(t *testing.T) {
	plain := New(&trivetpb.APIToken{Id: 1, Name: "plain", Rules: all()})
	metrics := New(&trivetpb.APIToken{Id: 1, Name: "monitor", Metrics: true})
	admin := New(&trivetpb.APIToken{Id: 1, Name: "admin", Admin: true})
	require.NotNil(t, plain.ForAdmin())
	require.NotNil(t, metrics.ForAdmin())
	require.Nil(t, admin.ForAdmin())
	require.NotNil(t, plain.ForMetrics())
	require.Nil(t, metrics.ForMetrics())
	require.Nil(t, admin.ForMetrics())
	require.True(t, plain.Owns("") && plain.Owns("plain") && !plain.Owns("admin") && admin.Owns("plain"))
}
