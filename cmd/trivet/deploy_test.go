package main

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/serve"
)

// The deployment files use only flags and variables that exist. A misspelled variable would be ignored.
func TestDeploymentsUseKnownFlagsAndVariables(t *testing.T) {
	known := cli.FlagVariables(serve.New())
	known["TRIVET_IMAGE"] = true // interpolated by Compose itself
	for file, wants := range map[string][]string{
		"systemd/trivet.service":        {"TRIVET_DATA", "TRIVET_NO_RESTART_STATUS"},
		"systemd/trivet.env":            {"TRIVET_ID", "TRIVET_INITIAL_CLUSTER", "TRIVET_CERTS"},
		"Dockerfile":                    {"TRIVET_DATA", "TRIVET_NO_RESTART_STATUS"},
		"compose.yaml":                  {"TRIVET_INITIAL_CLUSTER"},
		"kubernetes/closed/closed.yaml": {"TRIVET_CERTS"},
		"kubernetes/open/trivet.yaml":   {"TRIVET_ID", "TRIVET_INITIAL_CLUSTER", "TRIVET_ADVERTISE_PEER"},
	} {
		text, err := os.ReadFile(filepath.Join("../../deploy", file))
		require.NoError(t, err)
		found := map[string]bool{}
		for _, name := range regexp.MustCompile(`TRIVET_[A-Z_]+`).FindAllString(string(text), -1) {
			if name != "TRIVET_SOME_FLAG" {
				require.True(t, known[name], "%s: no flag of serve has %s", file, name)
				found[name] = true
			}
		}
		for _, name := range wants {
			require.True(t, found[name], "%s: %s is missing, or the test does not find it; it has %v", file, name, slices.Sorted(maps.Keys(found)))
		}
	}
}

func TestBackupAndRestoreManifestsSetOnlyKnownEnvironmentVariables(t *testing.T) {
	for _, c := range []struct{ file, command, variable string }{{"backup.yaml", "backup run", "TRIVET_TO"}, {"restore.yaml", "restore", "TRIVET_FROM"}} {
		command, _, err := newRoot().Find(strings.Fields(c.command))
		require.NoError(t, err)
		require.NoError(t, command.ParseFlags(nil)) // adds the inherited flags
		manifest, err := os.ReadFile("../../deploy/kubernetes/" + c.file)
		require.NoError(t, err)
		names := regexp.MustCompile(`TRIVET_\w+`).FindAllString(string(manifest), -1)
		require.Contains(t, names, c.variable)
		require.Subset(t, slices.Collect(maps.Keys(cli.FlagVariables(command))), names)
	}
}

// The status that prevents a restart in the systemd unit equals the member's --no-restart-status.
func TestSystemdUnitMatchesNoRestartStatus(t *testing.T) {
	unit, err := os.ReadFile("../../deploy/systemd/trivet.service")
	require.NoError(t, err)
	told := regexp.MustCompile(`(?m)^Environment=TRIVET_NO_RESTART_STATUS=(\d+)$`).FindStringSubmatch(string(unit))
	require.NotNil(t, told)
	require.Contains(t, strings.Split(string(unit), "\n"), "RestartPreventExitStatus="+told[1])
}

func TestChartNamesThisRelease(t *testing.T) {
	for file, format := range map[string]string{"Chart.yaml": "\nversion: %[1]s.0\nappVersion: v%[1]s.0\n", "values.yaml": "\nimage: trivet:v%s.0\n"} {
		text, err := os.ReadFile("../../deploy/helm/trivet/" + file)
		require.NoError(t, err)
		require.Contains(t, string(text), fmt.Sprintf(format, number))
	}
}
