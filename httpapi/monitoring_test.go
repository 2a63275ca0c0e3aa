package httpapi

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Alert rules and the dashboard refer only to existing metrics.
func TestMonitoringFilesNameExistingMetrics(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	there := map[string]bool{}
	for _, f := range described(t, d.srv) {
		there[f.name] = true
		if f.kind == "histogram" {
			there[f.name+"_bucket"] = true
		}
	}
	files, err := filepath.Glob("../deploy/monitoring/trivet.*")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		names := regexp.MustCompile(`\btrivet_[a-z_]+`).FindAllString(string(text), -1)
		require.NotEmpty(t, names, file)
		for _, name := range names {
			if !strings.HasPrefix(name, "trivet_backup_") { // those of trivet backup run
				require.True(t, there[name], "%s: there is no metric %s", file, name)
			}
		}
	}
}
