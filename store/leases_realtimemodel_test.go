package store

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
)

// modelTTL is the expiry of a key in a ttlModel. The zero value never expires.
type modelTTL struct {
	ttlMS, pausingMS, realMS uint64
	provisional              bool
	// promisedMS is the true time until which the key must exist, whatever the clocks say.
	promisedMS uint64
}

// ttlModel predicts which keys exist, and their deadlines.
type ttlModel struct {
	keys map[string]modelTTL
	// trueMS is the true Unix time, clockMS the replicated clock, and wall what the leader knows.
	trueMS, clockMS uint64
	wall            WallTime
}

// begin is what an entry with an Expire does before its other commands.
func (m *ttlModel) begin(t *testing.T) {
	for key, k := range m.keys {
		if k.ttlMS != 0 && k.pausingMS <= m.clockMS || k.realMS != 0 && k.realMS <= m.wall.MajorityMS {
			require.GreaterOrEqual(t, m.trueMS, k.promisedMS, "%s ends early", key)
			delete(m.keys, key)
		} else if k.provisional && m.wall.MajorityMS != 0 {
			k.realMS, k.provisional = min(k.realMS, m.wall.LatestMS+k.pausingMS-m.clockMS+1), false
			m.keys[key] = k
		}
	}
}

func (m *ttlModel) start(key string, ttlMS uint64, real bool, limitMS uint64) {
	k := modelTTL{ttlMS: ttlMS, pausingMS: m.clockMS + ttlMS, promisedMS: min(m.trueMS+ttlMS, cmp.Or(limitMS, ledger.Never))}
	if real {
		k.realMS, k.provisional = cmp.Or(limitMS, MaxUnixMS), m.wall.MajorityMS == 0
		if m.wall.LatestMS != 0 {
			k.realMS = min(k.realMS, m.wall.LatestMS+ttlMS)
		}
	}
	if m.keys[key] = k; real && k.realMS <= m.wall.MajorityMS {
		delete(m.keys, key)
	}
}

// inDoubt reports whether a key may be overdue, while the time is unknown.
func (m *ttlModel) inDoubt(key string) bool {
	k := m.keys[key]
	return m.wall.MajorityMS == 0 && k.realMS != 0 && k.realMS != MaxUnixMS && (m.wall.LatestMS == 0 || k.realMS <= m.wall.LatestMS)
}

// command draws a command, and applies it to the model unless it must be deferred.
func (m *ttlModel) command(r *rand.Rand, s *Store) (c *trivetpb.Command, deferred bool) {
	key, ttlMS := fmt.Sprint("k", r.IntN(6)), 1000+r.Uint64N(4000)
	if s.Level() >= levels.ShortTTLs && r.IntN(3) == 0 {
		ttlMS = 1 + r.Uint64N(999)
	}
	old, live := m.keys[key]
	put, doubt := putFor(key, ttlMS), m.inDoubt(key)
	switch r.IntN(11) {
	case 0:
		m.keys[key] = modelTTL{}
		return realCommand(putOp(key, "1")), false
	case 1, 2:
		m.start(key, ttlMS, true, 0)
		return realCommand(put), false
	case 3:
		m.start(key, ttlMS, false, 0)
		c = opCommand(put) // as proposed below the level
		if r.IntN(2) == 0 {
			c.RealTime, put.GetPut().TtlPauses = true, true
		}
		return c, false
	case 4:
		put.GetPut().ExpiresAtMs = m.trueMS - 500 + r.Uint64N(4000)
		m.start(key, ttlMS, true, put.GetPut().ExpiresAtMs)
		return realCommand(put), false
	case 5:
		add := addOp(key, 1)
		if r.IntN(2) == 0 {
			add.GetAdd().Max = new(int64(1)) // which refuses the addition to any key that exists
		}
		unchanged := live && add.GetAdd().Max != nil && s.Level() >= levels.CleanRefusals
		if add.GetAdd().TtlMs = ttlMS; old.ttlMS == 0 && !unchanged {
			m.start(key, ttlMS, true, 0)
		}
		return realCommand(add), doubt
	case 6:
		if live && !doubt {
			m.start(key, ttlMS, old.ttlMS == 0 || old.realMS != 0, 0)
		}
		return realCommand(touchFor(key, ttlMS)), doubt
	case 7:
		return realCommand(txnOp(touchFor(key, ttlMS), putFor("undone", ttlMS), touchOp("missing"))), doubt
	case 8: // the leader suspects that it was frozen
		if old.realMS != 0 {
			old.realMS = max(old.realMS, m.wall.LatestMS+old.pausingMS-m.clockMS+1)
			m.keys[key] = old
		}
		item, _, _ := s.Get([]byte(key))
		c = expire()
		c.GetExpire().Extend = []uint64{item.Lease}
		return c, false
	}
	if old.ttlMS != 0 && !doubt {
		m.start(key, old.ttlMS, old.realMS != 0, 0)
	}
	if item, _, _ := s.Get([]byte(key)); old.ttlMS != 0 && r.IntN(2) == 0 {
		return keepAlive(item.Lease), doubt
	}
	return opCommand(touchOp(key)), doubt
}

func (m *ttlModel) requireMatches(t *testing.T, s *Store) {
	items := liveItems(s)
	require.Len(t, items, len(m.keys))
	for key, k := range m.keys {
		require.Contains(t, items, key)
		l, _ := s.Lease(items[key].Lease)
		require.Equal(t, []uint64{k.ttlMS, k.realMS}, []uint64{l.TTLMS, l.DeadlineMS}, key)
		require.Equal(t, k.pausingMS-min(k.pausingMS, m.clockMS), l.RemainingMS, key)
		require.Equal(t, m.inDoubt(key), len(s.Overdue(m.wall, getOp(key))) > 0, "whether a read of %s waits", key)
	}
}

func TestTTLsEndAsAModelPredictsThroughOutagesRestoresAndWrongClocks(t *testing.T) {
	for seed := range uint64(longtest.Size(4, 60)) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { runTTLModel(t, rand.New(rand.NewPCG(seed, 0))) })
	}
}

func runTTLModel(t *testing.T, r *rand.Rand) {
	s, m := storeAt(t, levels.RealTime), &ttlModel{keys: map[string]modelTTL{}, trueMS: 1 << 40}
	replica := restored(t, s)
	var backup []byte
	var saved ttlModel
	var behindMS, aheadMS uint64
	for step := range 400 {
		if step == 150 {
			apply(t, s, levelEntry(Level))
			apply(t, replica, levelEntry(Level))
		}
		passed := r.Uint64N(400)
		m.trueMS, m.clockMS = m.trueMS+passed, m.clockMS+passed
		switch r.IntN(40) {
		case 0, 1, 2: // an outage
			m.trueMS += r.Uint64N(4000)
		case 3: // a crash
			replica = restored(t, s)
		case 4, 5: // one of two clocks is wrong, or is corrected
			behindMS, aheadMS = 0, 0
			*[]*uint64{&behindMS, &aheadMS, new(uint64)}[r.IntN(3)] = r.Uint64N(20_000)
		case 6:
			backup, saved = snapshotOf(t, s).Bytes(), ttlModel{keys: maps.Clone(m.keys), clockMS: s.ClockMS()}
		case 7:
			if backup == nil {
				break
			}
			restoreFile(t, s, m.clockMS, backup)
			restoreFile(t, replica, m.clockMS, backup)
			m.keys = maps.Clone(saved.keys)
			for key, k := range m.keys {
				k.pausingMS += (m.clockMS - saved.clockMS) * cast.Bit(k.ttlMS != 0)
				m.keys[key] = k
			}
		}
		m.wall = WallTime{m.trueMS - behindMS, m.trueMS + aheadMS}
		if r.IntN(5) == 0 {
			m.wall = WallTime{LatestMS: m.wall.LatestMS * r.Uint64N(2)}
		}
		m.begin(t)
		c, deferred := m.command(r, s)
		result := atWall(t, s, m.clockMS, m.wall, expire(), c)[1]
		require.Equal(t, deferred, result.Problem.IsDeferral(), "%v", c)
		m.requireMatches(t, s)
		requireRestSound(t, s.state)
		atWall(t, replica, m.clockMS, m.wall, expire(), c)
		require.Equal(t, s.Stats(), replica.Stats())
	}
}
