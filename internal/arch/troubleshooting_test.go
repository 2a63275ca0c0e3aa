package arch

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// applicationCodes need no operator: the calling program causes them and handles them. Any other code,
// including a new one, needs an entry in the troubleshooting guide.
var applicationCodes = []string{
	"ok", "bad_request", "bad_key", "duplicate_key", "method_not_allowed", "unsupported_media_type", "idempotency_key_reused",
	"not_found", "key_not_found", "lease_not_found", "lease_exists", "pool_not_found", "pool_conflict",
	"precondition_failed", "guard_failed", "locked", "job_lost",
	"not_a_number", "overflow", "out_of_bounds", "no_ttl", "not_a_document", "not_unique", "not_indexable", "index_conflict",
}

func TestTroubleshootingCoversErrorCodes(t *testing.T) {
	entries := troubleshootingEntries(t, "Errors")
	for code := range trivetpb.Code_name {
		if name := trivetpb.Code(code).Info().Name; !slices.Contains(applicationCodes, name) && !slices.Contains(entries, name) {
			t.Errorf("docs/reference/symptoms.md has no entry for the error code %s", name)
		}
	}
}

func TestTroubleshootingCoversAlerts(t *testing.T) {
	rules, err := os.ReadFile("../../deploy/monitoring/trivet.rules.yml")
	require.NoError(t, err)
	var alerts []string
	for _, m := range regexp.MustCompile(`- alert: (\w+)`).FindAllSubmatch(rules, -1) {
		alerts = append(alerts, string(m[1]))
	}
	require.NotEmpty(t, alerts)
	require.ElementsMatch(t, alerts, troubleshootingEntries(t, "Alerts"), "the rules, and the entries in docs/reference/symptoms.md")
}

var codeSpan = regexp.MustCompile("`([^`]+)`")

// troubleshootingEntries returns the code spans in the first column of a section's table.
func troubleshootingEntries(t *testing.T, heading string) (entries []string) {
	_, section, found := strings.Cut(prose("../../docs/reference/symptoms.md"), "\n## "+heading+"\n")
	require.True(t, found, "docs/reference/symptoms.md has no section %s", heading)
	section, _, _ = strings.Cut(section, "\n## ")
	for line := range strings.Lines(section) {
		if row, ok := strings.CutPrefix(line, "| "); ok {
			first, _, _ := strings.Cut(row, " | ")
			for _, m := range codeSpan.FindAllStringSubmatch(first, -1) {
				entries = append(entries, m[1])
			}
		}
	}
	return entries
}
