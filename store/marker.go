package store

import "trivet/trivetpb"

// marker applies the settings of a new term's leader; a marker without settings changes none. It
// changes no key and makes no revision. The marker's term is for the leader and is not part of the
// state.
//
// The first seed that the state gets stays for good: ids drawn from two seeds could be the same.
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
	if s.Capacity != nil && a.settings.Level >= LevelCapacity {
		a.settings.Capacity = capacityOf(s.Capacity)
	}
	a.adoptCluster(m)
	// 0 means the default. History cannot be switched off, only be made as short as one revision or
	// one millisecond.
	if a.settings.HistoryMS == 0 {
		a.settings.HistoryMS = DefaultHistoryMS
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
	if before < LevelQueueControl && a.settings.Level >= LevelQueueControl {
		a.upgradeQueues()
	}
	a.chargeIndexes()
}
