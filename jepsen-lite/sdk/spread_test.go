//go:build linux

package sdk

import (
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

var readCounter = regexp.MustCompile(`(?m)^trivet_http_requests_total\{.*/v1/(?:kv|batch).*\} (\d+)$`)

// The instances share one list of endpoints. The chance that all twelve choose the same member is 1 in 177,000.
func TestReadsOfAPoolAreSpreadBeforeAndAfterARollingRestart(t *testing.T) {
	for _, language := range []Language{TypeScript, Python} {
		t.Run(string(language), func(t *testing.T) {
			const instances = 12
			w := newWorld(t, false)
			_, err := w.admin.Put(w.ctx, "key", nil)
			require.NoError(t, err)
			root, err := filepath.Abs("../..")
			require.NoError(t, err)
			for range instances {
				d, err := Start(root, language, append(w.environment(w.endpoints("n1")), ShuffleEndpoints), w.Output())
				require.NoError(t, err)
				t.Cleanup(d.Close)
				w.subjects = append(w.subjects, &subject{Driver: d, name: string(language)})
				require.NoError(t, d.Get(w.ctx, "key"))
			}

			before := w.readEverywhere()
			busiest := slices.Index(before, slices.Max(before))
			require.Less(t, before[busiest], instances, "reads by member: %v", before)
			holder := w.subjects[0]
			holder.holdings, err = holder.Hold(w.ctx, holder.name, longTTL)
			require.NoError(t, err)

			// Every instance leaves the member that restarts last, so only a return gives it reads again.
			members := w.cluster.Members()
			for i := range members {
				m := members[(busiest+1+i)%len(members)]
				require.NoError(t, m.Stop(w.ctx))
				w.each(func(s *subject) error { return s.Get(w.ctx, "key") })
				require.NoError(t, m.Start(w.ctx))
				w.eventually(m.ID+" to be ready", func() bool { _, err := m.Get(w.ctx, "/readyz"); return err == nil })
			}
			var after []int
			w.eventually("the instances to return", func() bool {
				after = w.readEverywhere()
				return after[busiest] >= before[busiest]-1 && slices.Max(after) <= min(before[busiest]+1, instances-1)
			})
			t.Logf("reads by member: %v before, and %v after", before, after)
			require.NoError(t, holder.holdings.Check(w.ctx))
		})
	}
}

// readEverywhere has every driver read once, and returns how many reads each member served.
func (w *world) readEverywhere() (reads []int) {
	w.eventually("a round in which no read stalls and is served twice", func() bool {
		before, sum := w.readsServed(), 0
		for _, s := range w.subjects {
			require.NoError(w, s.Get(w.ctx, "key"))
		}
		reads = w.readsServed()
		for i := range reads {
			reads[i] -= before[i]
			sum += reads[i]
		}
		return sum == len(w.subjects)
	})
	return reads
}

func (w *world) readsServed() (reads []int) {
	for _, m := range w.cluster.Members() {
		page, err := m.Get(w.ctx, "/metrics")
		require.NoError(w, err)
		sum := 0
		for _, match := range readCounter.FindAllStringSubmatch(string(page), -1) {
			n, err := strconv.Atoi(match[1])
			require.NoError(w, err)
			sum += n
		}
		reads = append(reads, sum)
	}
	return reads
}
