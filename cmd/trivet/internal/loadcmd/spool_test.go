package loadcmd

import (
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/cmd/trivet/internal/kvfile"
	"trivet/cmd/trivet/internal/loadcmd/rowfile"
)

func TestAnOptionalSpoolKeepsAllRecordsOrNone(t *testing.T) {
	records := []string{"a", "", strings.Repeat("b", 100_000)}
	for maxBytes, fits := range map[int64]bool{100_000: false, 100_100: true} {
		r := newOptionalSpool(maxBytes)
		defer r.close()
		for _, record := range records {
			r.add([]byte(record))
		}
		require.Equal(t, fits, r.flush() == nil)
		if fits {
			var got []string
			require.NoError(t, r.each(func(record []byte) error { got = append(got, string(record)); return nil }))
			require.Equal(t, records, got)
		}
	}
}

func TestExportAndLoadGiveTheSameResultsWithoutTemporarySpace(t *testing.T) {
	s, random := newSyncSite(t), rand.New(rand.NewPCG(1, 2))
	values := []string{`null`, `"007"`, `"a,\"b\"\n"`, `{"x": [1]}`, `0.12345678901234567`, `12345678901234567`, `""`}
	for i := range 40 {
		var fields []string
		for _, column := range random.Perm(1 + i/4)[:random.IntN(2+i/4)] {
			fields = append(fields, fmt.Sprintf(`"c%d":%s`, column, values[random.IntN(len(values))]))
		}
		var options []client.PutOption
		if i%7 == 3 {
			options = append(options, client.WithTTL(time.Hour))
		}
		s.put(fmt.Sprintf("e/%02d", i), "{"+strings.Join(fields, ",")+"}", options...)
	}
	s.put("e/20a", "")
	// The expiry time of a key with a TTL varies slightly between reads.
	expiry := regexp.MustCompile(`\d{4}-[-\d]+T[\d:.]+Z`)
	run := func() (results []string) {
		for _, format := range []string{"csv", "raw-csv"} {
			status, file, stderr := exportRows(t, s.cluster.Endpoints()[0], "e/", "--format", format)
			require.Zero(t, status, stderr)
			summary, _, _ := strings.Cut(stderr, "at revision")
			results = append(results, expiry.ReplaceAllString(file, "time"), summary)
		}
		report, _, _ := strings.Cut(s.load(0, "l/1,a\nm/1,b\nl/2, c\nl/3,\n", "--prefix l/"), "trivet:")
		results = append(results, report)
		for item, err := range s.List(t.Context(), client.Prefix("l/")) {
			require.NoError(t, err)
			results = append(results, item.Key, string(item.Value))
		}
		_, err := s.DeleteRange(t.Context(), client.Prefix("l/"))
		require.NoError(t, err)
		return results
	}
	want := run()
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "absent"))
	require.Equal(t, want, run())
}

func TestASpooledTTLStillEndsAtTheTimeInItsRow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestLoad(nil, loadOptions{format: rowfile.Options{TTLColumn: "ends"}}, io.Discard)
		l.format.Key, _ = rowfile.ParseTemplate("{id}")
		rows := "id,ends\n1,1h\n2," + time.Now().Add(time.Hour).Format(time.RFC3339) + "\n"
		input, err := l.check(t.Context(), strings.NewReader(rows), forComparing)
		require.NoError(t, err)
		defer input.close()
		time.Sleep(10 * time.Minute)
		var ttls []time.Duration
		require.NoError(t, input.each(t.Context(), func(p kvfile.Pair) error { ttls = append(ttls, p.TTL); return nil }))
		require.Equal(t, []time.Duration{time.Hour, 50 * time.Minute}, ttls)
	})
}
