package client

import "time"

// The cluster keeps a session's results until a later write acknowledges them, in memory that all clients
// share. So a session that has had a response larger than maxIdleResponseBytes is closed once it has been idle
// for largeSessionIdle. The next write then takes an extra commit, to open a new session.
const (
	maxIdleResponseBytes = 16 << 10
	largeSessionIdle     = time.Second
)

// noteResponse starts closeWhenIdle the first time that a response to the session's writes exceeds
// maxIdleResponseBytes.
func (s *session) noteResponse(bytes int) {
	if bytes > maxIdleResponseBytes && !s.closesWhenIdle.Swap(true) {
		_ = s.client.background(s.closeWhenIdle) // fails only after Close, which closes the session itself
	}
}

func (s *session) closeWhenIdle() {
	for sleep(s.client.ctx, largeSessionIdle) {
		if s.sinceContact() >= largeSessionIdle && s.endIfIdle() {
			s.client.closeSession(s.client.ctx, s)
			return
		}
	}
}
