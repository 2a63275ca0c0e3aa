package rows

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAnElectionBetweenLoopsCostsNoMeasurement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		elected := time.Now().Add(time.Second)
		s := &oneProcess{client: fakeClient{}, opened: func() error {
			if time.Now().Before(elected) {
				return errors.New("no node leads")
			}
			return nil
		}}
		var measured, logged []string
		r := Runner{
			Plan: Plan{Keys: 1000, Measure: 100 * time.Millisecond, Rows: regexp.MustCompile("^(put|get)-1$")}, Dir: t.TempDir(),
			Log: func(format string, args ...any) { logged = append(logged, fmt.Sprintf(format, args...)) },
			Result: func(r Result) {
				require.Empty(t, r.Error)
				measured = append(measured, r.Row)
			},
		}
		require.NoError(t, r.round(t.Context(), s, 1))
		require.Equal(t, []string{"put-1", "get-1"}, measured)
		require.Contains(t, logged, "trivet http put-1: no node leads; trying again for 5s", "the election is not hidden")

		var warned []string
		r.Warn = func(format string, args ...any) { warned = append(warned, fmt.Sprintf(format, args...)) }
		elected = time.Now().Add(time.Second)
		require.NoError(t, r.round(t.Context(), s, 2))
		require.Equal(t, []string{"trivet http put-1: no node leads; trying again for 5s"}, warned)
	})
}

// breakingWatches is a client whose watches fail a second after they are ready.
type breakingWatches struct{ fakeClient }

func (breakingWatches) Watch(_ context.Context, _ int, ready func(), _ func(int)) error {
	ready()
	time.Sleep(time.Second) // virtual
	return errors.New("the stream broke")
}

func TestALoopThatFailsUnderWayIsNotTriedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tries := 0
		s := &oneProcess{client: breakingWatches{}, opened: func() error { tries++; return nil }}
		m := measurement{Runner: &Runner{Plan: Plan{Measure: 2 * time.Second}, Log: t.Logf}, cluster: s, system: s, keys: 1000}
		_, err := m.loop(t.Context(), "watch")
		require.ErrorContains(t, err, "the stream broke")
		require.Equal(t, 1, tries)
	})
}
