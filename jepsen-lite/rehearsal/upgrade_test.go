package rehearsal

import (
	"fmt"
	"net/http"
	"regexp"

	"github.com/stretchr/testify/require"
)

// upgrade follows docs/upgrade.md. With a hold, it may replace a member and roll back before it finalizes.
func (s *site) upgrade() {
	s.retry(saveSnapshot)
	s.binary = *binary
	if s.oneIn(3) {
		s.rollOut(*binary)
		return
	}
	held := s.level()
	s.env = []string{holdLevel.with("13", held).text}
	s.rollOut(*binary)
	if s.oneIn(2) {
		s.replaceFirst()
	}
	if s.oneIn(2) {
		s.rollOut(*previous)
		s.rollOut(*binary)
	}
	require.Equal(s.t, held, s.level())
	s.retry(s.interrupted(clusterFinalize))
}

func (s *site) rollOut(binary string) {
	s.note("roll out %s with %v", binary, s.env)
	for _, m := range s.shuffled() {
		m.binary, m.env = binary, s.env
		s.restart(m)
		s.settle()
	}
}

// level reads the feature level from the metrics.
func (s *site) level() (level string) {
	admin := newClients(s.t)
	if s.secured {
		admin.use(s.read("certs/admin/ca.crt"), s.read("certs/admin/token"))
	}
	s.await(func() error {
		text, err := admin.send(s.t.Context(), http.MethodGet, s.members[0].url()+"/metrics", "")
		found := regexp.MustCompile(`(?m)^trivet_state_level (\d+)`).FindSubmatch(text)
		if found == nil {
			return fmt.Errorf("no trivet_state_level in the metrics: %v", err)
		}
		level = string(found[1])
		return nil
	})
	return level
}
