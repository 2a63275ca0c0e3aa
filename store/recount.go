package store

// recount computes the sizes of the remembered answers again when the state reaches
// levelDetailUncounted. It is part of the entry that raises the level. So all members do it at the
// same place in the log, and a snapshot from before has the old sizes.
//
// Only the sizes of remembered problems change, and they get smaller, so no limit is exceeded.
func (st *state) recount() {
	var sessions []*session // a copy, because own changes the map
	btreeOf(st.sessions.m).Scan(func(_ uint64, s *session) bool {
		if s.hasProblems() {
			sessions = append(sessions, s)
		}
		return true
	})
	for _, s := range sessions {
		st.recountSession(st.own(s))
	}
	var keys []*keyed
	btreeOf(st.keyed.m).Scan(func(_ string, k *keyed) bool {
		if k.result().Problem != nil {
			keys = append(keys, k)
		}
		return true
	})
	for _, k := range keys {
		again := *k // a copy, because Views may have it
		again.bytes = keyedBytes(k.key(), st.chargeOf(k.result()))
		st.removeKeyed(k)
		st.addKeyed(&again)
	}
}

// hasProblems reports whether the session remembers any problem.
func (s *resultCache) hasProblems() bool {
	for _, p := range s.pages {
		for i := range p.of {
			if p.of[i].isProblem() {
				return true
			}
		}
	}
	return false
}

// isProblem reports whether the answer is a problem. Those are never kept as text.
func (a *cachedResult) isProblem() bool { return a.result != nil && a.result.Problem != nil }

// recountSession does that for a session, which must belong to the writer.
func (st *state) recountSession(s *session) {
	for i := range s.pages {
		st.ownPage(&s.pages[i])
		p := s.pages[i]
		for j := range p.of {
			a := &p.of[j]
			if !a.isProblem() {
				continue
			}
			seq, before := p.number*resultsPerPage+uint64(j), a.bytes
			a.bytes = st.chargeOf(a.result)
			bytes := a.bytes - before
			sum := resultHash(s.id, seq, a.bytes) - resultHash(s.id, seq, before)
			s.bytes += bytes
			s.sum += sum
			st.countResults(s, 0, bytes, sum)
		}
	}
}
