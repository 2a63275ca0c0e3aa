package gate

import (
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/access"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// logged returns what the main log receives for a request whose object is a list.
func logged(t *testing.T, effect Effect, list []string) string {
	var log strings.Builder
	NewAudit(nil, slog.New(slog.NewTextHandler(&log, nil)), "n1").Write(t.Context(), Record{Effect: effect, Object: []slog.Attr{slog.Any("list", list)}})
	return log.String()
}

func TestAuditRecordListsEveryPermissionOfAToken(t *testing.T) {
	token := &trivetpb.APIToken{Metrics: true}
	for range store.MaxAPITokenRules {
		token.Rules = append(token.Rules, &trivetpb.AccessRule{Kind: access.Keys, Right: access.Write})
	}
	require.Equal(t, store.MaxAPITokenRules, strings.Count(logged(t, Changed, access.Permissions(token)), "write keys"))
}

// Any token can declare an index with many long fields, so limiting the number of records is not enough.
func TestAuditRecordIsShortIfTheRequestChangedNothing(t *testing.T) {
	fields := slices.Repeat([]string{strings.Repeat("x", 1000)}, 1000)
	for _, effect := range []Effect{Refused, Unchanged} {
		require.Less(t, len(logged(t, effect, fields)), 1024)
	}
}
