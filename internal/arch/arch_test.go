package arch

import (
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// may lists, for each package of the module, the packages of the module that it
// may import. Imports run one way: cmd → httpapi → raftnode → store → trivetpb,
// and client → trivetpb.
var may = map[string][]string{
	"trivet/trivetpb":                    {},
	"trivet/internal/protoout":           {},
	"trivet/tools/mutants":               {},
	"trivet/tools/mutants/mutant":        {},
	"trivet/internal/adminjson":          {},
	"trivet/internal/testports":          {},
	"trivet/internal/textfile":           {},
	"trivet/internal/jsondoc":            {},
	"trivet/internal/prefix":             {},
	"trivet/internal/fsspace":            {},
	"trivet/internal/memberfiles":        {},
	"trivet/internal/fair":               {},
	"trivet/internal/units":              {},
	"trivet/internal/sizing":             {},
	"trivet/internal/memlimit":           {"trivet/internal/sizing"},
	"trivet/tools/soak":                  {"trivet/client"},
	"trivet/client/internal/failover":    {},
	"trivet/internal/arch":               {},
	"trivet/internal/dial":               {},
	"trivet/internal/histogram":          {},
	"trivet/internal/bufpool":            {},
	"trivet/internal/logstream":          {},
	"trivet/internal/tlsconn":            {"trivet/internal/bufpool"},
	"trivet/internal/access":             {"trivet/internal/prefix", "trivet/trivetpb"},
	"trivet/internal/atomicfile":         {},
	"trivet/internal/certs":              {"trivet/internal/textfile", "trivet/internal/access", "trivet/internal/atomicfile"},
	"trivet/store":                       {"trivet/store/internal/datetree", "trivet/internal/sizing", "trivet/internal/fair", "trivet/store/internal/validate", "trivet/internal/prefix", "trivet/trivetpb", "trivet/internal/access", "trivet/internal/jsondoc", "trivet/store/internal/indextree", "trivet/store/internal/keyindex", "trivet/store/internal/partitions"},
	"trivet/store/internal/datetree":     {},
	"trivet/store/internal/indextree":    {"trivet/store/internal/keyindex"},
	"trivet/store/internal/keyindex":     {"trivet/trivetpb"},
	"trivet/store/internal/validate":     {"trivet/trivetpb"},
	"trivet/store/internal/partitions":   {},
	"trivet/internal/cputime":            {},
	"trivet/raftnode/internal/health":    {"trivet/trivetpb"},
	"trivet/raftnode/internal/wallclock": {},
	"trivet/raftnode": {"trivet/raftnode/internal/wallclock", "trivet/internal/memberfiles", "trivet/internal/cputime", "trivet/raftnode/internal/health", "trivet/internal/sizing", "trivet/internal/atomicfile", "trivet/store", "trivet/trivetpb", "trivet/internal/certs", "trivet/internal/bufpool",
		"trivet/raftnode/internal/cpu", "trivet/raftnode/internal/disk", "trivet/raftnode/internal/groupcommit", "trivet/raftnode/internal/logentry", "trivet/raftnode/internal/peer",
		"trivet/raftnode/internal/raftconf", "trivet/raftnode/internal/raftstore", "trivet/raftnode/internal/snapshotdir", "trivet/raftnode/internal/transport", "trivet/raftnode/internal/wal"},
	"trivet/raftnode/internal/cpu": {},
	"trivet/raftnode/internal/groupcommit": {"trivet/internal/fair", "trivet/raftnode/internal/cpu", "trivet/raftnode/internal/logentry", "trivet/raftnode/internal/peer",
		"trivet/trivetpb", "trivet/internal/bufpool"},
	"trivet/raftnode/internal/raftconf": {},
	"trivet/raftnode/internal/transport": {"trivet/trivetpb", "trivet/raftnode/internal/logentry", "trivet/raftnode/internal/peer", "trivet/raftnode/internal/raftconf",
		"trivet/raftnode/internal/raftstore", "trivet/internal/bufpool"},
	"trivet/raftnode/internal/disk":        {"trivet/internal/fsspace"},
	"trivet/raftnode/internal/logentry":    {},
	"trivet/raftnode/internal/peer":        {"trivet/internal/tlsconn", "trivet/raftnode/internal/raftconf", "trivet/trivetpb", "trivet/internal/certs", "trivet/internal/bufpool"},
	"trivet/raftnode/internal/raftstore":   {"trivet/raftnode/internal/logentry"},
	"trivet/raftnode/internal/snapshotdir": {"trivet/raftnode/internal/disk"},
	"trivet/raftnode/internal/wal":         {"trivet/raftnode/internal/disk", "trivet/raftnode/internal/logentry"},
	// Of tests alone: a disk and a network in memory and in virtual time.
	"trivet/raftnode/internal/memdisk":         {"trivet/raftnode/internal/logentry"},
	"trivet/raftnode/internal/memnet":          {},
	"trivet/httpapi/internal/strictjson":       {"trivet/trivetpb"},
	"trivet/internal/gate":                     {"trivet/internal/fair", "trivet/raftnode", "trivet/store", "trivet/trivetpb", "trivet/internal/access"},
	"trivet/etcdapi":                           {"trivet/internal/fair", "trivet/internal/protoout", "trivet/internal/tlsconn", "trivet/internal/gate", "trivet/raftnode", "trivet/internal/access", "trivet/store", "trivet/trivetpb"},
	"trivet/ui":                                {},
	"trivet/httpapi":                           {"trivet/internal/adminjson", "trivet/internal/sizing", "trivet/internal/memlimit", "trivet/internal/fair", "trivet/internal/units", "trivet/internal/jsondoc", "trivet/ui", "trivet/internal/protoout", "trivet/internal/logstream", "trivet/internal/gate", "trivet/internal/tlsconn", "trivet/raftnode", "trivet/httpapi/internal/strictjson", "trivet/internal/access", "trivet/store", "trivet/trivetpb", "trivet/internal/bufpool"},
	"trivet/client":                            {"trivet/internal/adminjson", "trivet/internal/units", "trivet/internal/dial", "trivet/internal/prefix", "trivet/internal/tlsconn", "trivet/internal/protoout", "trivet/trivetpb", "trivet/client/internal/failover", "trivet/client/internal/h1", "trivet/client/internal/apitoken", "trivet/client/internal/jsonmerge", "trivet/internal/jsondoc", "trivet/client/internal/routebody"},
	"trivet/client/internal/routebody":         {},
	"trivet/client/internal/apitoken":          {"trivet/internal/textfile"},
	"trivet/client/internal/jsonmerge":         {},
	"trivet/client/internal/h1":                {"trivet/internal/dial", "trivet/internal/tlsconn"},
	"trivet/cmd/trivet":                        {"trivet/cmd/trivet/internal/admincmd", "trivet/cmd/trivet/internal/backupcmd", "trivet/cmd/trivet/internal/benchcmd", "trivet/cmd/trivet/internal/cli", "trivet/cmd/trivet/internal/connect", "trivet/cmd/trivet/internal/dev", "trivet/cmd/trivet/internal/hosttune", "trivet/cmd/trivet/internal/indexcmd", "trivet/cmd/trivet/internal/kvcmd", "trivet/cmd/trivet/internal/poolcmd", "trivet/cmd/trivet/internal/queuecmd", "trivet/cmd/trivet/internal/serve"},
	"trivet/cmd/trivet/internal/admincmd":      {"trivet/internal/adminjson", "trivet/internal/sizing", "trivet/client", "trivet/cmd/trivet/internal/cli", "trivet/cmd/trivet/internal/connect", "trivet/cmd/trivet/internal/doctor", "trivet/cmd/trivet/internal/serve", "trivet/internal/access", "trivet/internal/atomicfile", "trivet/internal/certs", "trivet/internal/textfile", "trivet/internal/units", "trivet/raftnode", "trivet/trivetpb"},
	"trivet/cmd/trivet/internal/backup":        {"trivet/client", "trivet/cmd/trivet/internal/backup/target", "trivet/internal/atomicfile", "trivet/internal/logstream", "trivet/internal/textfile", "trivet/store", "trivet/trivetpb"},
	"trivet/cmd/trivet/internal/backup/target": {"trivet/internal/atomicfile"},
	"trivet/cmd/trivet/internal/backupcmd":     {"trivet/internal/sizing", "trivet/client", "trivet/cmd/trivet/internal/backup", "trivet/cmd/trivet/internal/backup/target", "trivet/cmd/trivet/internal/cli", "trivet/cmd/trivet/internal/connect", "trivet/cmd/trivet/internal/duplicates", "trivet/cmd/trivet/internal/etcdcopy", "trivet/cmd/trivet/internal/kvfile", "trivet/cmd/trivet/internal/rowfile", "trivet/internal/atomicfile", "trivet/internal/textfile", "trivet/internal/tlsconn", "trivet/store", "trivet/trivetpb"},
	"trivet/cmd/trivet/internal/benchcmd":      {"trivet/client", "trivet/cmd/trivet/internal/cli", "trivet/cmd/trivet/internal/connect", "trivet/internal/histogram", "trivet/internal/units", "trivet/store"},
	"trivet/cmd/trivet/internal/cli":           {"trivet/client", "trivet/internal/units", "trivet/raftnode", "trivet/store"},
	"trivet/cmd/trivet/internal/connect":       {"trivet/internal/adminjson", "trivet/internal/dial", "trivet/client", "trivet/cmd/trivet/internal/cli", "trivet/internal/access", "trivet/internal/certs", "trivet/internal/textfile", "trivet/internal/tlsconn", "trivet/internal/units", "trivet/trivetpb"},
	"trivet/cmd/trivet/internal/dev":           {"trivet/internal/memberfiles", "trivet/cmd/trivet/internal/cli", "trivet/cmd/trivet/internal/connect", "trivet/cmd/trivet/internal/proc", "trivet/cmd/trivet/internal/serve", "trivet/internal/atomicfile", "trivet/raftnode"},
	"trivet/cmd/trivet/internal/doctor":        {"trivet/internal/fsspace", "trivet/internal/sizing", "trivet/internal/memlimit"},
	"trivet/cmd/trivet/internal/etcdcopy":      {},
	"trivet/cmd/trivet/internal/haproxy":       {"trivet/internal/atomicfile"},
	"trivet/cmd/trivet/internal/hosttune":      {"trivet/internal/cputime"},
	"trivet/cmd/trivet/internal/indexcmd":      {"trivet/client", "trivet/cmd/trivet/internal/cli", "trivet/cmd/trivet/internal/connect", "trivet/internal/units"},
	"trivet/cmd/trivet/internal/queuecmd":      {"trivet/client", "trivet/cmd/trivet/internal/cli", "trivet/cmd/trivet/internal/connect", "trivet/internal/units"},
	"trivet/cmd/trivet/internal/kvcmd":         {"trivet/client", "trivet/cmd/trivet/internal/cli", "trivet/cmd/trivet/internal/connect", "trivet/cmd/trivet/internal/proc", "trivet/internal/textfile", "trivet/internal/units", "trivet/store"},
	"trivet/cmd/trivet/internal/kvfile":        {"trivet/cmd/trivet/internal/jsonobj", "trivet/internal/textfile", "trivet/internal/units", "trivet/store"},
	"trivet/cmd/trivet/internal/rowfile":       {"trivet/cmd/trivet/internal/jsonobj", "trivet/cmd/trivet/internal/kvfile", "trivet/internal/textfile"},
	"trivet/cmd/trivet/internal/jsonobj":       {"trivet/internal/jsondoc", "trivet/internal/textfile"},
	"trivet/cmd/trivet/internal/duplicates":    {},
	"trivet/cmd/trivet/internal/otlp":          {},
	"trivet/cmd/trivet/internal/poolcmd":       {"trivet/client", "trivet/cmd/trivet/internal/cli", "trivet/cmd/trivet/internal/connect", "trivet/cmd/trivet/internal/haproxy", "trivet/cmd/trivet/internal/proc", "trivet/store"},
	"trivet/cmd/trivet/internal/proc":          {"trivet/cmd/trivet/internal/cli"},
	"trivet/cmd/trivet/internal/serve":         {"trivet/internal/adminjson", "trivet/internal/sizing", "trivet/internal/memlimit", "trivet/client", "trivet/cmd/trivet/internal/cli", "trivet/cmd/trivet/internal/connect", "trivet/cmd/trivet/internal/hosttune", "trivet/cmd/trivet/internal/otlp", "trivet/etcdapi", "trivet/httpapi", "trivet/internal/access", "trivet/internal/atomicfile", "trivet/internal/certs", "trivet/internal/textfile", "trivet/internal/units", "trivet/raftnode", "trivet/store", "trivet/trivetpb"},
	"trivet/examples/serviceb":                 {"trivet/client"},
	"trivet/examples/shop":                     {"trivet/client"},
	"trivet/examples/shop/check":               {"trivet/client"},
	"trivet/examples/pooldemo":                 {"trivet/client"},
	// It sees the cluster as a user's service does: the API, the client, and of
	// the schema the Hello by which members' connections are told apart.
	"trivet/jepsen-lite/cgroup":       {},
	"trivet/jepsen-lite/availability": {"trivet/jepsen-lite/cgroup", "trivet/client", "trivet/jepsen-lite/cluster", "trivet/jepsen-lite/nemesis", "trivet/jepsen-lite/service"},
	"trivet/jepsen-lite/service":      {"trivet/client"},
	"trivet/jepsen-lite": {"trivet/jepsen-lite/api", "trivet/jepsen-lite/availability", "trivet/jepsen-lite/check", "trivet/jepsen-lite/cluster", "trivet/jepsen-lite/history",
		"trivet/jepsen-lite/monitor", "trivet/jepsen-lite/nemesis", "trivet/jepsen-lite/report", "trivet/jepsen-lite/workload"},
	"trivet/jepsen-lite/history":  {},
	"trivet/jepsen-lite/api":      {"trivet/jepsen-lite/history"},
	"trivet/jepsen-lite/check":    {"trivet/jepsen-lite/history"},
	"trivet/jepsen-lite/nemesis":  {"trivet/jepsen-lite/api", "trivet/jepsen-lite/history"},
	"trivet/jepsen-lite/cluster":  {"trivet/jepsen-lite/api", "trivet/jepsen-lite/disk", "trivet/jepsen-lite/nemesis", "trivet/jepsen-lite/network", "trivet/trivetpb"},
	"trivet/jepsen-lite/disk":     {},
	"trivet/jepsen-lite/network":  {"trivet/jepsen-lite/nemesis"},
	"trivet/jepsen-lite/monitor":  {"trivet/jepsen-lite/api", "trivet/jepsen-lite/check", "trivet/jepsen-lite/history"},
	"trivet/jepsen-lite/report":   {"trivet/jepsen-lite/check", "trivet/jepsen-lite/history", "trivet/jepsen-lite/nemesis"},
	"trivet/jepsen-lite/workload": {"trivet/jepsen-lite/api", "trivet/jepsen-lite/check", "trivet/jepsen-lite/history", "trivet/client"},
	// Of tests alone, those of services too.
	"trivet/trivettest": {"trivet/internal/testports", "trivet/httpapi", "trivet/raftnode", "trivet/client"},
}

// never lists what a package may not import, however good the reason.
var never = map[string][]string{
	// Pure: no network, no raft, no clock, no randomness, no environment.
	"trivet/store":                     {"net", "net/http", "os", "time", "math/rand", "math/rand/v2", "crypto/rand", "github.com/hashicorp/raft"},
	"trivet/store/internal/keyindex":   {"net", "net/http", "os", "time", "math/rand", "math/rand/v2", "crypto/rand"},
	"trivet/store/internal/partitions": {"net", "net/http", "os", "time", "math/rand", "math/rand/v2", "crypto/rand"},
	"trivet/internal/jsondoc":          {"encoding/json", "time", "unicode"},
	// A service that uses the client gets nothing of the server.
	"trivet/client": {"github.com/hashicorp/raft", "github.com/gorilla/mux", "go.etcd.io/bbolt"},
}

func TestImportsRunOneWay(t *testing.T) {
	out, err := exec.Command("go", "list", "-pgo=off", "-json=ImportPath,Imports", "trivet/...").Output()
	require.NoError(t, err)
	seen := 0
	for dec := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p struct {
			ImportPath string
			Imports    []string
		}
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else {
			require.NoError(t, err)
		}
		seen++
		allowed, known := may[p.ImportPath]
		if !known {
			t.Errorf("package %s is not in the rule: say what it may import", p.ImportPath)
		}
		for _, imported := range p.Imports {
			if strings.HasPrefix(imported, "trivet/") && !contains(allowed, imported) {
				t.Errorf("%s imports %s", p.ImportPath, imported)
			}
			if contains(never[p.ImportPath], imported) {
				t.Errorf("%s imports %s", p.ImportPath, imported)
			}
		}
	}
	require.GreaterOrEqual(t, seen, len(may))
}

func contains(list []string, s string) bool {
	for _, l := range list {
		if l == s {
			return true
		}
	}
	return false
}
