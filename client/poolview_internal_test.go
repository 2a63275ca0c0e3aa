package client

import (
	"encoding/binary"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// An instance resumes following its pool with a new token, even long after the old one was revoked. It sends no
// requests in between.
func TestPoolWatchResumesWithANewToken(t *testing.T) {
	path := filepath.Join(t.TempDir(), "token")
	require.NoError(t, os.WriteFile(path, []byte("old\n"), 0o600))
	require.NoError(t, os.WriteFile(path+".next", []byte("next\n"), 0o600))
	synctest.Test(t, func(t *testing.T) {
		var requests atomic.Int32
		member := roundTripper(func(r *http.Request) (*http.Response, error) {
			switch r.URL.Path {
			case "/v1/cluster":
				return nil, errors.New("discovery is not available")
			case "/readyz":
				return responseWith(200, "text/plain", "ready"), nil
			}
			switch nth := requests.Add(1); {
			case r.Header.Get("Authorization") == "Bearer next":
				item := &trivetpb.Item{Key: []byte("k"), Value: []byte("v"), CreateRevision: 1, ModRevision: 1, Version: 1}
				return watchResponse(
					&trivetpb.WatchFrame{Type: trivetpb.WatchFrame_ITEMS, Revision: 20, Items: []*trivetpb.Item{item}},
					&trivetpb.WatchFrame{Type: trivetpb.WatchFrame_SYNCED, Revision: 20})
			case nth == 1:
				return watchResponse(
					&trivetpb.WatchFrame{Type: trivetpb.WatchFrame_SYNCED, Revision: 10},
					&trivetpb.WatchFrame{Type: trivetpb.WatchFrame_ERROR, Problem: &trivetpb.Problem{Code: trivetpb.Code_UNAUTHENTICATED}})
			}
			return problemWith(401, "unauthenticated"), nil
		})
		c, err := Open(t.Context(), Config{Endpoints: []string{"http://n1"}, Transport: member, DisableDiscovery: true, TokenFile: path})
		require.NoError(t, err)
		defer c.Close()
		time.AfterFunc(time.Hour, func() { assert.NoError(t, os.Rename(path+".next", path)) })
		var kinds []FrameKind
		for f := range c.followKeys(t.Context(), Prefix("k")) {
			if kinds = append(kinds, f.Kind); len(kinds) == 4 {
				break
			}
		}
		require.Equal(t, []FrameKind{FrameSynced, FrameReset, FrameItems, FrameSynced}, kinds)
		require.EqualValues(t, 2, requests.Load())
	})
}

// watchResponse returns a watch stream that ends after the frames.
func watchResponse(frames ...*trivetpb.WatchFrame) (*http.Response, error) {
	var body []byte
	for _, f := range frames {
		encoded, err := f.MarshalVT()
		if err != nil {
			return nil, err
		}
		body = append(binary.AppendUvarint(body, uint64(len(encoded))), encoded...)
	}
	return responseWith(200, "application/x-protobuf", string(body)), nil
}
