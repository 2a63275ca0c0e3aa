package trivettest_test

import (
	"flag"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// These are read after all imports are initialized, and before the test binary changes anything.
var (
	loggerIsDefault = log.Writer() == os.Stderr && log.Flags() == log.LstdFlags
	importedFlags   = func() (names []string) {
		flag.VisitAll(func(f *flag.Flag) { names = append(names, f.Name) })
		return names
	}()
)

// This package imports client, httpapi, raftnode and store.
func TestImportsChangeNoGlobalState(t *testing.T) {
	require.True(t, loggerIsDefault)
	require.Empty(t, importedFlags)
	// The Prometheus client imports expvar, whose /debug/vars cannot be unregistered (docs/embedding.md).
	for _, path := range []string{"/debug/pprof/", "/debug/requests", "/metrics"} {
		_, pattern := http.DefaultServeMux.Handler(httptest.NewRequest(http.MethodGet, path, nil))
		require.Empty(t, pattern)
	}
}
