package httpapi

import (
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

func TestCallStructFitsThe1024ByteAllocatorSizeClass(t *testing.T) {
	const allocatorsHeader = 8
	require.LessOrEqual(t, unsafe.Sizeof(call{})+allocatorsHeader, uintptr(1024))
}

func TestPutsReuseBodyBuffers(t *testing.T) {
	const puts, size = 200, 256 << 10
	s, err := New(quickNode{newSoloNode(), []*trivetpb.Result{{}}}, Config{})
	require.NoError(t, err)
	value := strings.Repeat("v", size)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range puts {
		w := httptest.NewRecorder()
		s.ServeHTTP(w, httptest.NewRequest("PUT", "/v1/kv/a", strings.NewReader(value)))
		require.Equal(t, http.StatusOK, w.Code)
	}
	runtime.ReadMemStats(&after)
	// Under the race detector, sync.Pool drops a quarter of its items.
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(puts*size*3/4))
}
