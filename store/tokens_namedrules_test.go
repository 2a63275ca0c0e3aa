package store

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/access"
	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

func namedRule(kind access.Kind, name string, exact bool) *trivetpb.AccessRule {
	return &trivetpb.AccessRule{Kind: kind, Prefix: []byte(name), Right: access.Write, Exact: exact}
}

func TestTokenCannotTakeAllIndexSlots(t *testing.T) {
	s := documentStore(t)
	create := func(team, i int) *trivetpb.Command {
		return by(team, createIndex(indexSpec(fmt.Sprintf("t%d-%d", team, i), fmt.Sprintf("t%d/%d/", team, i), false, "/a")))
	}
	for team, share := range []int{32, 16, 8} {
		name := fmt.Sprint("t", team)
		fine(t, s, 0, createToken(name, team, mayWrite(name+"/"), namedRule(access.Indexes, name+"-", false)))
		for i := range share {
			fine(t, s, 0, create(team, i))
		}
		refused(t, s, 0, trivetpb.Code_INDEX_CONFLICT, create(team, share))
		fine(t, s, 0, create(team, 0)) // a restart declares it again
		fine(t, s, 0, by(team, dropIndex(name+"-0")))
		fine(t, s, 0, create(team, share))
	}
	restored := New()
	require.NoError(t, restored.Restore(snapshotOf(t, s)))
	refused(t, restored, 0, trivetpb.Code_INDEX_CONFLICT, create(2, 0))
}

func TestExistingTokensGainNoPermissionsAtLevel8(t *testing.T) {
	s := dataStore(t)
	fine(t, s, 0, createToken("old", 1, mayWrite("d/"), namedRule(access.Pools, "carts/", false)))
	for _, rule := range []*trivetpb.AccessRule{namedRule(access.Pools, "a", true), namedRule(access.Indexes, "", false), namedRule(access.Enqueue, "", false)} {
		refused(t, s, 0, trivetpb.Code_BAD_REQUEST, createToken("new", 2, rule))
	}
	apply(t, s, levelEntry(levels.NamedRules))
	fine(t, s, 0, createIndex(indexSpec("x", "d/", false, "/a")))
	for _, c := range []*trivetpb.Command{putPool("carts", 4), createIndex(indexSpec("y", "d/", false, "/a")), dropIndex("x"), opCommand(enqueueOp("q", "", 0))} {
		refused(t, s, 0, trivetpb.Code_PERMISSION_DENIED, by(1, c))
	}
}
