package main

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func renderChart(t *testing.T, release, values string) (string, error) {
	if _, err := exec.LookPath("helm"); err != nil {
		t.Skip("helm is not installed")
	}
	out, err := exec.Command("helm", "template", release, "../../deploy/helm/trivet", "--kube-version=1.30.0", "--set", values).CombinedOutput()
	return string(out), err
}

func TestChartAndPluginAgreeOnNames(t *testing.T) {
	for _, release := range []string{"trivet", "trivet-eu", "1.shop", strings.Repeat("a-", 26) + "z"} {
		out, err := renderChart(t, release, "backup.to=s3://bucket,podMonitor.enabled=true")
		require.NoError(t, err, out)
		c := &cluster{name: objectName(release)}
		for _, name := range []string{c.certsSecret(), c.joinSecret(), c.backupName()} {
			require.Contains(t, out, "secretName: "+name+",")
		}
		for _, name := range regexp.MustCompile(`(?m)(?:^  name|io/name): (\S+)`).FindAllStringSubmatch(out, -1) {
			require.True(t, strings.HasPrefix(name[1], c.name), "%s would collide with another release", name[1])
		}
	}
}

func TestChartPassesAuditPrefixesAsText(t *testing.T) {
	out, err := renderChart(t, "trivet", "auditPrefixes={carts/,a: $(NAMESPACE)/}")
	require.NoError(t, err, out)
	require.Regexp(t, `TRIVET_AUDIT_PREFIX.*\s+value: "carts/,a: \$\$\(NAMESPACE\)/"`, out)
	out, _ = renderChart(t, "trivet", `auditPrefixes={a\,b}`)
	require.Contains(t, out, "schema")
}

func TestChartRejectsInvalidValues(t *testing.T) {
	for _, value := range []string{"members=4", "replicas=5", "memory=1GB", "memory=512m", "secured=no", "backup.to=bucket", "backup.to=/backup"} {
		out, _ := renderChart(t, "trivet", value)
		require.Contains(t, out, "schema", value)
	}
}

func TestChartRejectsNamesOfAnotherReleasesObjects(t *testing.T) {
	for _, release := range []string{"backup", "shop-backup", "shop.members"} {
		out, _ := renderChart(t, release, "members=3")
		require.Contains(t, out, "would collide", release)
	}
}

func TestChartLabelsMetricsByNamespace(t *testing.T) {
	out, err := renderChart(t, "trivet", "backup.to=s3://bucket,podMonitor.enabled=true")
	require.NoError(t, err, out)
	require.Regexp(t, `targetLabel: job, replacement: trivet\.\w+\.members}`, out)
	require.Regexp(t, `targetLabel: instance, replacement: trivet-backup\.\w+}`, out)
}
