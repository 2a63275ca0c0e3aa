package hosttune

import (
	"runtime"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestGoRuntimeEnvironmentVariablesDisableTheMatchingTuning(t *testing.T) {
	for _, c := range []struct {
		name, value        string
		tunesGC, tunesCPUs bool
	}{
		{"GOGC", "", true, true},
		{"GOGC", "100", false, true},
		{"GOMEMLIMIT", "1GiB", false, true},
		{"GOMAXPROCS", "4", true, false},
	} {
		t.Run(c.name+"="+c.value, func(t *testing.T) {
			for _, name := range []string{"GOGC", "GOMEMLIMIT", "GOMAXPROCS"} {
				t.Setenv(name, "")
			}
			t.Setenv(c.name, c.value)
			percent, cpus := 77, available+1 // values that tuning never chooses
			defer debug.SetGCPercent(debug.SetGCPercent(percent))
			defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(cpus))
			synctest.Test(t, func(t *testing.T) {
				BoundGarbage(t.Context(), func() Phase { return Started })
				BoundProcessors(t.Context(), func() bool { return false })
				time.Sleep(2 * gcSampleInterval)
			})
			require.Equal(t, c.tunesGC, debug.SetGCPercent(percent) != percent)
			require.Equal(t, c.tunesCPUs, runtime.GOMAXPROCS(0) != cpus)
		})
	}
}
