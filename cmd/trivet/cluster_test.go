package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A member that serves its own removal stops right after responding, so it cannot list the remaining members.
func TestClusterRemoveSucceedsEvenIfListingMembersAfterwardsFails(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodDelete {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintln(w, `{"id":"n1","changed":false,"index":7}`)
	}))
	defer node.Close()
	var stdout, stderr strings.Builder
	status := run(t.Context(), []string{"cluster", "remove", "n1", "--endpoints", node.URL}, nil, &stdout, &stderr)
	require.Zero(t, status, stderr.String())
	require.Contains(t, stdout.String(), "n1 is not a member; cannot list the members")
}
