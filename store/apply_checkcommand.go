package store

import (
	"trivet/internal/trivetpb"
	"trivet/store/internal/ledger"
	"trivet/store/internal/pools"
	"trivet/store/internal/sessions"
	"trivet/store/internal/tokens"
	"trivet/store/internal/validate"
)

// CheckCommand is like Check for a whole client command. It rejects Marker and Expire, which only
// leaders propose. The identity is optional.
func CheckCommand(c *trivetpb.Command, l Limits) *trivetpb.Problem {
	if err := validate.KnownCommand(c); err != nil {
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "%v", err)
	}
	if p := sessions.CheckIdentity(c); p != nil {
		return p
	}
	if p := checkGuards(c); p != nil {
		return p
	}
	switch op := c.Command.(type) {
	case *trivetpb.Command_Op:
		return check(op.Op, l.bounds(), 0)
	case *trivetpb.Command_Marker, *trivetpb.Command_Expire:
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "only a leader proposes this command")
	}
	return checkPlain(c, MaxTTLMS)
}

// checkPlain checks a command that is not a key operation. Its limits are not configurable. ledger.LongestTTL is in
// milliseconds.
func checkPlain(c *trivetpb.Command, longestTTL uint64) *trivetpb.Problem {
	switch c := c.Command.(type) {
	case *trivetpb.Command_LeaseGrant:
		return ledger.CheckTTL(c.LeaseGrant.TtlMs, longestTTL)
	case *trivetpb.Command_LockAcquire:
		return checkLockAcquire(c.LockAcquire, longestTTL)
	case *trivetpb.Command_LockKeepAlive:
		return checkLockName(c.LockKeepAlive.Name)
	case *trivetpb.Command_LockRelease:
		return checkLockName(c.LockRelease.Name)
	case *trivetpb.Command_LockCancel:
		return checkLockName(c.LockCancel.Name)
	case *trivetpb.Command_SessionOpen:
		return ledger.CheckTTL(c.SessionOpen.TtlMs, MaxSessionTTLMS)
	case *trivetpb.Command_RestoreChunk:
		return checkChunk(c.RestoreChunk)
	case *trivetpb.Command_RestoreCommit:
		if invalidClusterID(c.RestoreCommit.Source) {
			return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "the source is not a cluster ID")
		}
	case *trivetpb.Command_IndexCreate:
		return checkIndexSpec(c.IndexCreate)
	case *trivetpb.Command_IndexDrop:
		return checkIndexName(c.IndexDrop.Name)
	case *trivetpb.Command_QuotaSet:
		return checkQuotaSet(c.QuotaSet)
	case *trivetpb.Command_ReadReport:
		return checkReadReport(c.ReadReport)
	case *trivetpb.Command_Advance:
		if n := c.Advance.AtLeast; n > maxBackupRevision {
			return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "cannot advance to revision %d: the maximum is %d", n, uint64(maxBackupRevision))
		}
	case *trivetpb.Command_PoolPut:
		return pools.CheckPut(c.PoolPut, longestTTL)
	case *trivetpb.Command_PoolDelete:
		return pools.CheckName(c.PoolDelete.Name)
	case *trivetpb.Command_PoolJoin:
		return pools.CheckJoin(c.PoolJoin)
	case *trivetpb.Command_PoolDrain:
		return pools.CheckInstance(c.PoolDrain.Pool, c.PoolDrain.Id)
	case *trivetpb.Command_PoolLeave:
		return pools.CheckInstance(c.PoolLeave.Pool, c.PoolLeave.Id)
	case *trivetpb.Command_PoolRelease:
		return pools.CheckRelease(c.PoolRelease)
	case *trivetpb.Command_TokenCreate:
		return tokens.CheckCreate(c.TokenCreate)
	case *trivetpb.Command_TokenUse:
		return tokens.CheckUse(c.TokenUse)
	}
	return nil // unknown IDs and tokens are rejected at lookup
}
