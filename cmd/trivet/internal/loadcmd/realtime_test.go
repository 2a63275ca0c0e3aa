package loadcmd

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
)

func (s *syncSite) lease(key string) client.LeaseInfo {
	s.t.Helper()
	lease, err := s.LeaseInfo(s.t.Context(), s.items()[key].Lease)
	require.NoError(s.t, err, key)
	return lease
}

func TestEveryExportKeepsTheKindAndTheDeadlinesOfATTL(t *testing.T) {
	s := newSyncSite(t)
	end := time.Now().Add(time.Hour).Truncate(time.Millisecond)
	for _, format := range []string{"backup", "jsonl", "csv", "raw-csv"} {
		s.put("k/a", "1", client.WithTTLUntil(24*time.Hour, end))
		s.put("k/b", "1", client.WithTTLUntil(24*time.Hour, end))
		s.put("k/beat", "1", client.WithTTL(24*time.Hour), client.TTLPauses())
		file, flags := string(simSite{t: t, Client: s.Client}.export()), "--prefix k/"
		if format != "backup" {
			_, file, _ = exportRows(t, s.cluster.Endpoints()[0], "k/", "--format", format)
			flags += " --key {trivet_key}"
		}
		s.load(0, file, flags+" --compare")
		_, err := s.DeleteRange(t.Context(), client.Prefix("k/"))
		require.NoError(t, err)

		for _, mode := range []string{" --if-absent", "", " --compare", " --sync --yes --expect-rows 3"} { // none may restart the TTL
			s.load(0, file, flags+mode)
			require.WithinDuration(t, end, s.lease("k/a").Deadline, 0, format+mode)
			require.Zero(t, s.lease("k/beat").Deadline, format+mode)
		}
		touched, err := s.Touch(t.Context(), "k/a")
		require.NoError(t, err)
		require.Equal(t, 24*time.Hour, touched.TTL)
		s.load(0, file, flags+" --sync --yes --expect-rows 3")
		require.Greater(t, s.lease("k/a").Remaining, 2*time.Hour, "a sync does not undo a touch")

		s.put("k/a", "1", client.WithTTL(24*time.Hour), client.TTLPauses())
		require.Contains(t, s.load(cli.ExitNo, file, flags+" --compare"), "changed\tk/a", format)
	}
}

func TestAnExportedTTLThatPausesStaysRenewableAndGainsNoTime(t *testing.T) {
	s := newSyncSite(t)
	s.put("k/beat", "1", client.WithTTL(24*time.Hour), client.TTLPauses())
	_, file, _ := exportRows(t, s.cluster.Endpoints()[0], "k/")
	require.Contains(t, file, `"trivet_ttl":"24h0m0s pausing"`)

	// The row has less time left than its key, as if the key had been renewed since the export.
	end := time.Now().Add(time.Hour).Truncate(time.Millisecond)
	file = `{"trivet_key":"k/beat","trivet_value":"1","trivet_ttl":"24h0m0s pausing","trivet_expires_at":"` + end.Format(time.RFC3339Nano) + `"}`
	const flags = "--key {trivet_key} --prefix k/"
	s.load(0, file, flags+" --compare")
	for _, mode := range []string{" --merge", "", " --compare", " --sync --yes --expect-rows 1"} {
		s.load(0, file, flags+mode)
		lease := s.lease("k/beat")
		require.Zero(t, lease.Deadline, mode)
		require.Zero(t, lease.ExpiresAt, mode)
		require.LessOrEqual(t, lease.TTL, time.Hour, mode)
		require.GreaterOrEqual(t, lease.TTL, time.Until(end)-time.Millisecond, mode)
	}
	_, err := s.Touch(t.Context(), "k/beat")
	require.NoError(t, err)

	for _, other := range [][]client.PutOption{
		{client.WithTTL(24 * time.Hour)},
		{client.WithTTL(48 * time.Hour), client.TTLPauses()},
		{client.WithTTL(10 * time.Minute), client.TTLPauses()},
	} {
		s.put("k/beat", "1", other...)
		s.load(cli.ExitNo, file, flags+" --compare")
		s.load(cli.ExitNo, file, flags)
	}

	s.load(0, strings.Replace(file, " pausing", "", 1), flags+" --merge")
	require.WithinDuration(t, end, s.lease("k/beat").ExpiresAt, 0, "the row of an earlier release has a fixed time")
	s.load(0, `{"key":"k/beat","value":"1","ttl":"24h","trivet_expires_at":"2020-01-01T00:00:00Z"}`, "--merge")
	require.Equal(t, 24*time.Hour, s.lease("k/beat").TTL, "an earlier list has the rest of the TTL")
}

func TestALoadRevivesNoExpiredKey(t *testing.T) {
	s := newSyncSite(t)
	for file, flags := range map[string]string{
		`{"key":"k/a","value":"1","ttl":"1h real-time","trivet_expires_at":"2020-01-01T00:00:00Z"}`:                      "",
		`{"trivet_key":"k/a","trivet_value":"1","trivet_ttl":"1h real-time","trivet_expires_at":"2020-01-01T00:00:00Z"}`: "--key {trivet_key} --ttl-column trivet_ttl",
		`{"trivet_key":"k/a","trivet_value":"1","trivet_ttl":"1h pausing","trivet_expires_at":"2020-01-01T00:00:00Z"}`:   "--key {trivet_key}",
	} {
		require.Contains(t, s.load(0, file, flags), "expired")
		s.load(0, file, flags+" --compare")
		require.Empty(t, s.items())
	}
}

func TestTheKindOfALoadedTTL(t *testing.T) {
	s := newSyncSite(t)
	for _, c := range []struct {
		file, flags string
		pauses      bool
	}{
		{`{"key":"k","value":"1","ttl":"1h"}`, "", true},
		{`{"key":"k","value":"1","ttl":"1h real-time"}`, "", false},
		{`{"key":"k","value":"1"}`, "--ttl 1h", false},
		{`{"key":"k","value":"1"}`, "--ttl 1h --ttl-pauses", true},
		{`{"id":"k","idle":"1h"}`, "--key {id} --ttl-column idle", false},
		{`{"id":"k","idle":"1h"}`, "--key {id} --ttl-column idle --ttl-pauses", true},
		{`{"id":"k","trivet_ttl":"1h"}`, "--key {id} --ttl-column trivet_ttl", true},
		{`{"id":"k","trivet_ttl":"1h pausing"}`, "--key {id} --ttl-column trivet_ttl", true},
		{`{"id":"k","idle":"1h pausing"}`, "--key {id} --ttl-column idle", true},
		{`{"id":"k","trivet_ttl":"1h real-time"}`, "--key {id} --ttl-column trivet_ttl", false},
	} {
		s.load(0, c.file, c.flags+" --merge")
		require.Equal(t, c.pauses, s.lease("k").Deadline.IsZero(), c)
	}
}
