package store

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

// The transaction is deferred for two reasons: overdue keys hold its unique values, and they fill the quota.
func TestADeferredCommandExpiresABoundedPartOfABacklog(t *testing.T) {
	const backlog, taken = 20_000, 2 * datedPerRange
	s := storeAt(t, levels.Backlog)
	fine(t, s, 0, createIndex(decimalIndex("owners", true, "/owner")))
	addSessions(t, s, backlog)
	setStoreQuota(t, s, levels.Backlog, s.Stats().Bytes/4)
	var puts []*trivetpb.Op
	for i := range taken {
		puts = append(puts, putOp(fmt.Sprint("a/new", i), fmt.Sprintf(`{"owner":%d}`, backlog-2*i)))
	}

	require.True(t, atWall(t, s, 0, afterOutage, opCommand(txnOp(puts...)))[0].Problem.IsDeferral())
	require.Greater(t, s.Stats().Keys, uint64(backlog/2))
}
