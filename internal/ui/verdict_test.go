package ui

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// healthyState defines l, the live state of a healthy cluster, and its members m.
const healthyState = `
const m = ['n1', 'n2', 'n3'].map(id => ({ id, role: 'voter', healthy: true, lag: 0, resources: {} }));
const l = { cluster: { leader: 'n1', members: m }, status: { node: 'n1' }, reasons: [], gauges: {}, events: [] };
const elections = (n, minutesAgo, cause = 'election') => Array(n).fill({ kind: 'leads', cause, t: Date.now() - minutesAgo * 6e4 });
`

func TestVerdictNamesTheWorstProblem(t *testing.T) {
	cases := []struct{ change, level, title, detail string }{
		{``, "ok", "All three members are healthy.", "One can fail"},
		{`m.length = 1`, "ok", "The only member is healthy.", "Add two more"},
		{`m.length = 2`, "ok", "Both members are healthy.", "If either voter fails, writes stop."},
		{`m[1].role = m[2].role = 'replica'`, "ok", "All three members are healthy.", "If the only voter fails, writes stop."},
		{`m[0].healthy = false`, "warn", "n1 does not respond.", "n1 is the last known leader."},
		{`l.cluster = null`, "wait", "Contacting the cluster…", ""},
		{`l.gone = l.noLeader = true`, "bad", "n1 does not respond.", "last known state"},
		{`l.status.failed = 'sync failed'`, "bad", "n1 took itself out of service.", "sync failed"},
		{`l.status.twins = 'n3'; l.noLeader = true`, "bad", "Split brain.", "running: n3"},
		{`l.noLeader = true; m[1].healthy = m[2].healthy = false`, "bad", "n1 cannot reach a quorum.", "they may be serving without it"},
		{`l.noLeader = true; m.length = 2; m[1].healthy = false`, "bad", "n1 cannot reach a quorum.", "Restart or replace the failed"},
		{`l.noLeader = true; m[1].reason = 'no leader is known'`, "bad", "n1 has no leader.", "n1 reports: no leader"},
		{`l.noLeader = true; l.currentAt = Date.now()`, "bad", "n1 is cut off from the leader.", "last confirmed at"},
		{`l.reasons = ['the disk is stalled']`, "bad", "n1 is not ready.", "The disk is stalled."},
		{`m[2].healthy = false; m[1].lag = 5000`, "warn", "n3 does not respond.", "If one more voter is lost"},
		{`m.push({ id: 'r1', role: 'replica', healthy: false })`, "warn", "r1 does not respond.", "One more can fail"},
		{`m[1].reason = 'catching up'`, "warn", "n2 is not ready.", "n2: catching up."},
		{`m[1].resources = { disk_size_bytes: 1e9, disk_free_bytes: 5e7 }`, "warn", "n2 is low on disk space.", "enlarge the volume"},
		{`m[1].resources = { disk_size_bytes: 1e12, disk_free_bytes: 5e10 }`, "ok", "All three members are healthy.", ""},
		{`m[0].resources = m[2].resources = { memory_bytes: 95, memory_limit_bytes: 100 }`, "warn", "n1 and n3 are low on memory.", "raise the memory limit"},
		{`m[2].lag = 1001`, "warn", "n3 is behind.", "not applied yet"},
		{`l.gauges = { quota_bytes: 100e6, data_bytes: 85e6 }`, "warn", "The quota is 85 % used.", "Writes are refused"},
		{`l.gauges = { quota_bytes: 100e6, data_bytes: 99.9e6 }; m[2].healthy = false`, "bad", "The quota is full.", "n3 does not respond."},
		{`l.gauges = { quota_bytes: 100e6, data_bytes: 100e6 }; l.status.evictable_bytes = 25e6`, "ok", "All three members are healthy.", ""},
		{`l.gone = l.balanced = true`, "bad", "The cluster does not respond.", ""},
		{`l.reasons = ['draining']; l.unready = 'n2'`, "bad", "n2 is not ready.", ""},
		{`m[1].healthy = m[2].healthy = false`, "bad", "n1 cannot reach a quorum.", "n2 and n3 do not respond; two of three voters"},
		{`l.events = [...elections(3, 1, 'transfer'), ...elections(3, 1, 'reelection')]`, "ok", "All three members are healthy.", ""},
		{`l.events = elections(3, 1)`, "warn", "The leader changes frequently.", "disk latency"},
		{`l.events = elections(3, 1, null)`, "warn", "The leader changes frequently.", "disk latency"},
		{`l.events = [...elections(1, 1, null), ...elections(1, 1, 'transfer')]`, "ok", "All three members are healthy.", "changed 2 times"},
		{`l.events = elections(3, 10)`, "ok", "All three members are healthy.", "changed 3 times in 15 minutes"},
	}

	script := "import { verdict } from './verdict.js';\n"
	for _, c := range cases {
		script += "{" + healthyState + c.change + ";\nconsole.log(JSON.stringify(verdict(l))); }\n"
	}
	verdicts := json.NewDecoder(strings.NewReader(runModule(t, script)))
	for _, c := range cases {
		var got struct{ Level, Title, Detail string }
		require.NoError(t, verdicts.Decode(&got))
		require.Equal(t, c.level+": "+c.title, got.Level+": "+got.Title, c.change)
		require.Contains(t, got.Detail, c.detail, c.change)
	}
}

// runModule runs a script that can import the UI's modules in Node.js, and returns its output.
func runModule(t *testing.T, script string) string {
	t.Helper()
	if _, err := exec.LookPath("node"); err != nil {
		t.Skip("Node.js is not installed")
	}
	// Node loads a .js file as a module only inside a package that says so.
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS(".")))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "package.json"), []byte(`{"type": "module"}`), 0o600))
	node := exec.Command("node", "--input-type=module")
	node.Dir, node.Stdin, node.Stderr = dir, strings.NewReader(script), t.Output()
	out, err := node.Output()
	require.NoError(t, err)
	return string(out)
}
