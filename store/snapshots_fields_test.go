package store

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"trivet/internal/trivetpb"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/ledger"
	"trivet/store/internal/partitions"
)

// TestSnapshotHoldsEveryField: a new field in the state, or in anything in it, must be listed here
// with how it is restored, and must be in the snapshot unless it is derived.
func TestSnapshotHoldsEveryField(t *testing.T) {
	inner := innerStructs()
	listed := map[reflect.Type]bool{}
	for _, c := range []struct {
		of      reflect.Type
		held    string            // fields that the records have, in any form
		derived map[string]string // the others
	}{
		{reflect.TypeFor[state](), "State index revision seed nextID nextToken lineage keys leases queues indexes limits snapshots apiTokens sessions pools", map[string]string{
			"totals": "sums over what the records hold", "document": "scratch space",
		}},
		{reflect.TypeFor[keyRoom](), "tree history compactRevision", map[string]string{
			"sweptTo":          "compactRevision, between entries",
			"table":            "the chains of tree, by hash",
			"tombstones":       "keys whose head is a tombstone",
			"frozenTree":       "a copy of tree",
			"frozenTombstones": "a copy of tombstones",
			"retired":          "of Views, no state",
			"stepped":          "empty between commands",
			"pins":             "open Views, no state",
		}},
		{reflect.TypeFor[leaseRoom](), "byID locks waiters", map[string]string{
			"dates":        "the deadlines of dated leases",
			"datedKeys":    "their keys",
			"real":         "the leases with a real-time deadline, and their keys",
			"leaseScratch": "zero between entries",
		}},
		{reflect.TypeFor[queueRoom](), "readyTimes", map[string]string{
			"byName": "the keys under queues/", "retaining": "as byName", "jobKey": "scratch space", "queueScratch": "zero between entries",
		}},
		{reflect.TypeFor[indexRoom](), "all stale", map[string]string{"frozen": "a copy of all", "oldDocument": "scratch space", "indexScratch": "zero between entries"}},
		{reflect.TypeFor[limitRoom](), "quotas childQuotas lastReads", map[string]string{"evictables": "the keys that are marked", "limitScratch": "zero between entries"}},
		{reflect.TypeFor[snapshotRoom](), "upload", nil},
		{reflect.TypeFor[history](), "runs deletes", map[string]string{
			"changes":  "versions after the compact revision, by revision and sub",
			"done":     "0: nothing waits to be cut",
			"swept":    "0, as done",
			"bytes":    "a sum over changes",
			"obsolete": "a sum over changes",
		}},
		{reflect.TypeFor[keyindex.Version](), "Mod Sub Flags", nil},
		{reflect.TypeFor[keyindex.OutOfLineVersion](), "lease value", map[string]string{"linked": "see below"}},
		{reflect.TypeFor[keyindex.OutOfLineVersion]().Field(0).Type, "create number", map[string]string{
			"withPrev": "a Version, and the one before in the file",
			"hash":     "of the item",
		}},
		{reflect.TypeFor[keyindex.Numbers](), "Create Number Lease Evictable", nil},
		{reflect.TypeFor[index](), "indexDefinition indexStatus", map[string]string{"entries": "the documents", "cached": "as entries", "quotaBytes": "as entries", "frozen": "a copy"}},
		{reflect.TypeFor[indexDefinition](), "spec", map[string]string{"prefix": "spec", "fields": "spec", "defaults": "spec", "each": "spec", "digest": "spec"}},
		{reflect.TypeFor[indexStatus](), "state cursor failure indexTotals", nil},
		{reflect.TypeFor[indexTotals](), "recordedTotals", map[string]string{"documents": "the entries", "packedBytes": "the entries"}},
		{reflect.TypeFor[recordedTotals](), "count skipped bytes checksum", nil},
		{reflect.TypeFor[PrefixQuota](), "Prefix LimitBytes UsedBytes Indexes uncounted", map[string]string{"EvictableBytes": "a sum over the keys"}},
		{reflect.TypeFor[childQuota](), "PrefixQuota overrides checksum unswept", map[string]string{"usage": "sums over the keys", "heapBytes": "a sum over usage", "overridesSum": "a sum over overrides", "overridden": "the evictable keys under overrides"}},
		{reflect.TypeFor[staleDocument](), "chain version", nil},
		{reflect.TypeFor[clockRun](), "revision clockMS", nil},
		{reflect.TypeFor[Settings](), "HistoryMS HistoryRevisions QuotaBytes Level Capacity", nil},
		{reflect.TypeFor[Capacity](), "QuotaBytes HistoryBytes MemoryBytes DiskBytes Automatic DiskFull LimitedBy", nil},
		{reflect.TypeFor[lease](), "ttlMS deadlineMS lock pool own delay dated urgent owner realMS provisional", map[string]string{
			"run": "see leaseRun", "instance": "of the instance that has the lease",
		}},
		{inner["pools.Table"], "pools", map[string]string{
			"st": "the state's ledger", "leases": "the state", "nameByID": "pools, by id", "generation": "of Views, no state",
			"partitions": "a sum over pools", "instances": "a sum over pools", "sum": "a sum over pools", "changed": "empty between commands",
		}},
		{inner["pools.pool"], "name id settings balanceMS balancing parts instances", map[string]string{
			"hash": "of all of it", "sum": "of parts and instances", "generation": "of Views, no state", "run": "see poolRun",
		}},
		{reflect.TypeFor[PoolSettings](), "Partitions TTLMS Moves SettleMS HandoverMS", nil},
		{reflect.TypeFor[partitions.Ownership](), "Owner Token DeadlineMS", nil},
		{inner["pools.instance"], "id address zone weight token lease handoverMS draining", nil},
		{inner["pools.poolRun"], "", map[string]string{
			"due": "the earliest deadline and the id", "scheduled": "says that there is one",
			"byID": "instances, by id", "address": "instances, by address",
			"changed": "false between commands", "settings": "as changed", "parts": "as changed", "changedInstances": "as changed", "ending": "as changed",
			"granted": "counts from the start of the process on",
		}},
		{reflect.TypeFor[leaseRun](), "", map[string]string{
			"due":  "deadlineMS and the id",
			"keys": "the keys whose newest version names the lease",
		}},
		{reflect.TypeFor[lock](), "token lease owner", map[string]string{"queue": "the waiters of the lock"}},
		{reflect.TypeFor[waiter](), "lock owner account ttlMS deadlineMS", map[string]string{"due": "deadlineMS and the token"}},
		{inner["sessions.Table"], "sessions idempotencyByDeadline", map[string]string{
			"st": "the state's ledger", "host": "the state", "idempotencyByKey": "idempotencyByDeadline, by idempotency key",
			"nodeSessions": "counts sessions", "resultCount": "counts cached results", "resultBytes": "a sum over cached results", "sum": "a sum over all of it",
			"generation": "of Views, no state", "session": "nil between entries", "usedSessions": "as session",
			"freePages": "memory to use again, no state", "freeCount": "as freePages", "encodeBuffer": "as freePages",
		}},
		{inner["sessions.session"], "id ttlMS deadlineMS ack node owner resultCache", map[string]string{
			"generation": "of Views, no state",
			"hash":       "of the numbers",
			"closed":     "false: it is in the state",
			"due":        "deadlineMS and the id",
		}},
		{inner["sessions.resultCache"], "pages", map[string]string{
			"count": "counts the cached results", "bytes": "a sum over them", "sum": "a sum over them",
		}},
		{inner["sessions.resultPage"], "number of text", map[string]string{
			"generation": "of Views, no state", "used": "counts the cached results", "next": "nil in a session",
		}},
		{inner["sessions.cachedResult"], "result at size", map[string]string{"bytes": "a function of the result"}},
		{inner["sessions.idempotencyEntry"], "record fingerprint large token compact", map[string]string{
			"bytes": "a function of the others", "ownerAt": "a position in record", "resultAt": "a position in record",
		}},
		{reflect.TypeFor[upload](), "id deadlineMS spooled chunks", map[string]string{"spool": "holds the data of spooled", "spoolFailed": "local to a member", "size": "a sum over chunks", "sum": "a sum over chunks"}},
		{reflect.TypeFor[chunk](), "offset data", nil},
		{reflect.TypeFor[ledger.State](), "Settings ClockMS", map[string]string{"Dues": "the deadlines of all rooms", "Shares": "sums by owner"}},
		{inner["tokens.Table"], "byID ever", map[string]string{"st": "the state's ledger", "sum": "a sum over byID", "real": "the deadlines in byID", "unsettled": "the deadlines in byID"}},
		{inner["tokens.token"], "Token", map[string]string{"due": "the deadline and the id", "realDue": "the real-time deadline and the id"}},
	} {
		listed[c.of] = true
		held := strings.Fields(c.held)
		for field := range c.of.Fields() {
			name := field.Name
			_, derived := c.derived[name]
			require.True(t, slices.Contains(held, name) != derived, "%s.%s is neither in the snapshot nor derived", c.of.Name(), name)
		}
		require.Equal(t, c.of.NumField(), len(held)+len(c.derived), "a field of %s that is listed does not exist", c.of.Name())
	}
	for name, of := range inner {
		require.True(t, listed[of], "the fields of %s are not listed", name)
	}

	// The other direction: the sample has each field of each record, unless the field belongs to
	// another kind of the same record.
	seen := map[protoreflect.FullName]bool{}
	for _, s := range []*Store{fullStore(t), fullLevel12(t), withLastRead(t), leveled(t), fullCapacity(t), fullPools(t), fullTokens(t), fullData(t), fullShares(t), withDatedJob(t), withRealTTLs(t), withRealTokens(t), recoveredStore(t),
		compactedAtDelete(t, Level, 1), compactedAtDelete(t, Level, 17), withBinding(t), withIndexOptions(t), withStrictIndex(t), fullLevel8(t), fullLevel9(t)} {
		for _, r := range decodeRecords(t, rawRecords(t, view(t, s, 0))) {
			noteFields(r.ProtoReflect(), seen)
		}
	}
	for _, m := range []proto.Message{
		&trivetpb.SnapshotRecord{}, &trivetpb.SnapshotHeader{}, &trivetpb.Settings{}, &trivetpb.SnapshotVersion{}, &trivetpb.SnapshotClock{},
		&trivetpb.SnapshotLease{}, &trivetpb.SnapshotLock{}, &trivetpb.LockHolder{}, &trivetpb.SnapshotWaiter{},
		&trivetpb.SnapshotSession{}, &trivetpb.SnapshotAnswer{}, &trivetpb.SnapshotUpload{}, &trivetpb.SnapshotFooter{},
		&trivetpb.SnapshotPool{}, &trivetpb.SnapshotInstance{}, &trivetpb.PoolPut{},
		&trivetpb.APIToken{}, &trivetpb.AccessRule{}, &trivetpb.SnapshotIndex{}, &trivetpb.IndexSpec{}, &trivetpb.IndexField{},
		&trivetpb.SnapshotStale{},
	} {
		fields := m.ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			require.True(t, seen[fields.Get(i).FullName()], "%s is set nowhere in the sample", fields.Get(i).FullName())
		}
	}
}

// innerStructs returns the structs of packages tokens, sessions and pools that a state can hold, by their qualified
// names. Most of them are private.
func innerStructs() map[string]reflect.Type {
	found, seen := map[string]reflect.Type{}, map[reflect.Type]bool{}
	var visit func(reflect.Type)
	visit = func(of reflect.Type) {
		if seen[of] {
			return
		}
		seen[of] = true
		switch of.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
			visit(of.Elem())
		case reflect.Struct:
			if slices.Contains([]string{"tokens", "sessions", "pools"}, strings.TrimPrefix(of.PkgPath(), "trivet/store/internal/")) {
				found[of.String()] = of
			}
			for field := range of.Fields() {
				visit(field.Type)
			}
		}
	}
	visit(reflect.TypeFor[state]())
	return found
}

func noteFields(m protoreflect.Message, seen map[protoreflect.FullName]bool) {
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		seen[f.FullName()] = true
		if f.Message() != nil && f.IsList() {
			for i := range v.List().Len() {
				noteFields(v.List().Get(i).Message(), seen)
			}
		} else if f.Message() != nil {
			noteFields(v.Message(), seen)
		}
		return true
	})
}
