package store

import (
	"trivet/internal/trivetpb"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
)

// marker applies a leader's marker: its seed and, if it has settings, those settings and the cluster's
// identity. It creates a revision only after a recovery (adoptCluster). The marker's term is not part of the
// state.
//
// The first seed is permanent, because the ID sequences of two seeds could overlap.
func (a *applier) marker(m *trivetpb.Marker) {
	if a.seed == 0 {
		a.seed = m.Seed
	}
	s := m.Settings
	if s == nil {
		return
	}
	a.Settings = Settings{
		HistoryMS:        s.HistoryMs,
		HistoryRevisions: s.HistoryRevisions,
		QuotaBytes:       s.QuotaBytes,
		Level:            a.Settings.Level,
		Capacity:         a.Settings.Capacity,
	}
	a.raiseLevel(s.Level)
	if s.Capacity != nil && a.Settings.Level >= levels.Capacity {
		a.Settings.Capacity = ledger.CapacityOf(s.Capacity)
	}
	a.adoptCluster(m)
	// 0 selects the default. History cannot be disabled; the minimum is one revision or one millisecond.
	if a.Settings.HistoryMS == 0 {
		a.Settings.HistoryMS = defaultHistoryMS
	}
	if a.Settings.HistoryRevisions == 0 {
		a.Settings.HistoryRevisions = DefaultHistoryRevisions
	}
}

func (a *applier) raiseLevel(level uint64) {
	before := a.Settings.Level
	a.Settings.Level = max(before, level)
	if before < levels.DetailUncounted && a.Settings.Level >= levels.DetailUncounted {
		a.sessions.Recount()
	}
	if before < levels.Leftovers && a.Settings.Level >= levels.Leftovers {
		a.dropEmptyTTLs()
	}
	if before < levels.QueueControl && a.Settings.Level >= levels.QueueControl {
		a.upgradeQueues()
	}
	a.chargeIndexes()
}
