package store

import "trivet/internal/trivetpb"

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
	a.settings = Settings{
		HistoryMS:        s.HistoryMs,
		HistoryRevisions: s.HistoryRevisions,
		QuotaBytes:       s.QuotaBytes,
		Level:            a.settings.Level,
		Capacity:         a.settings.Capacity,
	}
	a.raiseLevel(s.Level)
	if s.Capacity != nil && a.settings.Level >= levelCapacity {
		a.settings.Capacity = capacityOf(s.Capacity)
	}
	a.adoptCluster(m)
	// 0 selects the default. History cannot be disabled; the minimum is one revision or one millisecond.
	if a.settings.HistoryMS == 0 {
		a.settings.HistoryMS = defaultHistoryMS
	}
	if a.settings.HistoryRevisions == 0 {
		a.settings.HistoryRevisions = DefaultHistoryRevisions
	}
}

func (a *applier) raiseLevel(level uint64) {
	before := a.settings.Level
	a.settings.Level = max(before, level)
	if before < levelDetailUncounted && a.settings.Level >= levelDetailUncounted {
		a.recount()
	}
	if before < levelLeftovers && a.settings.Level >= levelLeftovers {
		a.dropEmptyTTLs()
	}
	if before < levelQueueControl && a.settings.Level >= levelQueueControl {
		a.upgradeQueues()
	}
	a.chargeIndexes()
}
