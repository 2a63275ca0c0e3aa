package main

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
)

// page is a documentation page. Its scenes simulate the events that the prose describes between examples, and
// are keyed by the start of their block.
type page struct {
	file   string
	begins string // commands that set up the page's prerequisites
	scenes map[string]scene
	// then lists the pages that continue this one. They share its shell and its scenes.
	then []string
	// afterREADME runs the page in the README's shell and on its cluster, after the pages that the README links to earlier.
	afterREADME bool
	// via is the page that leads to this one, if the README does not link to it. Such pages run in the order of the list.
	via string
	// needs lists the programs without which the page is skipped.
	needs []string
}

type scene struct {
	before string // runs before the block
	after  string // checks the block's eventual effect

	needs   string // the block is skipped if this program is missing
	without string // runs instead of a skipped block, for the sake of later ones
}

var pages = []page{
	{file: "README.md"},
	// The tutorial's service responds in plain text, also with errors.
	{file: "docs/tutorial.md", begins: `curl() { command curl -sS "$@"; }`, scenes: map[string]scene{
		"mkdir ../signup":   {before: `checkout=$(cd "$TESTDATA/../../../.." && pwd)`},
		"go mod tidy":       {after: "curl 127.0.0.1:8081 && curl 127.0.0.1:8082 && go vet"},
		"$ kill -9 $leader": {before: `leader=$(sed -n 's/.* pid \([0-9]*\) .*leader$/\1/p' "$top/cluster.log")`},
	}},
	{file: "docs/http-api.md", afterREADME: true},
	{file: "docs/reference/http-keys.md", afterREADME: true, via: "docs/http-api.md"},
	{file: "docs/reference/http-locks.md", afterREADME: true, via: "docs/http-api.md"},
	{file: "docs/reference/http-pools.md", afterREADME: true, via: "docs/http-api.md"},
	{file: "docs/reference/http-retries.md", afterREADME: true, via: "docs/http-api.md"},
	{file: "docs/reference/http-admin.md", afterREADME: true, via: "docs/http-api.md"},
	{file: "docs/design-keys.md", afterREADME: true, via: "docs/data.md"},
	{file: "docs/data.md", afterREADME: true},
	{file: "docs/etcd.md", needs: []string{"etcdctl"}, begins: "make cluster", scenes: map[string]scene{
		"etcdctl ": {
			before: `end_cluster; . "$TESTDATA/machines.sh"; export TRIVET_ENDPOINTS=https://10.0.0.1:7071; TRIVET_ETCD=10.0.0.1:2379 secured_cluster n1=10.0.0.1:7171 7071
				export TRIVET_CERTS=$PWD/certs/admin; trivet ready --wait 30s; soon trivet token list; trivet token create deploy --write app/ > deploy.token`,
			after: `[ "$(trivet get app/x)" = 1 ]`,
		},
		"trivet token create ": {after: "trivet token list | grep CN=kube-apiserver"},
	}},
	{file: "docs/sql.md", afterREADME: true},
	{file: "docs/import.md", afterREADME: true},
	{file: "docs/migrate.md", needs: []string{"postgres", "psql", "redis-server", "redis-cli"}, begins: `make cluster; . "$TESTDATA/databases.sh"`, scenes: map[string]scene{
		"$ export_users && load_users --sync":        {before: "refuse_partial_sources; write_after_the_copy"},
		"$ rows=":                                    {before: "write_after_catching_up"},
		"trivet put ids/":                            {before: "check_the_redis_keys"},
		"trivet export users/":                       {before: "write_after_the_switch; go_back_wrongly"},
		"$ export_users && load_users --compare   #": {before: "check_the_way_back"},
	}},
	{file: "docs/install.md", then: []string{"docs/add-a-member.md", "docs/replace-a-member.md", "docs/containers.md"}, begins: `. "$TESTDATA/packages.sh"; port=7071; peer_port=7171; export TRIVET_ENDPOINTS=https://10.0.0.1:7071,https://10.0.0.3:7071`, scenes: map[string]scene{
		"export TRIVET_CERTS=":                 {before: `others; soon env TRIVET_CERTS="$PWD/certs/admin" trivet status`, after: `[ "$(trivet status | grep -c ' ok ')" = 3 ]`},
		"install -o trivet -g trivet -m 600 t": {before: `. "$TESTDATA/packages.sh"; trivet token join > t; machine=n4; apt install`, after: "trivet status | grep 'n4 *follower *ok'"},
		"apt purge":                            {before: `trivet cluster remove n4; wait "$(cat n4/pid)" || [ $? = 78 ]`, after: "[ ! -e n4/data ] && [ ! -e n4/etc/certs ]"},
		"tar -xzf":                             {before: `. "$TESTDATA/unpackaged.sh"`},
		"useradd ":                             {after: "check_the_installation"},
		"trivet token join > t ":               {after: "trivet status | grep 'n4 *follower *ok'"},
		"$ trivet cluster replace":             {before: `trivet cluster remove n4; wait "$(cat n4/pid)" || [ $? = 1 ]; machine=n2; systemctl stop trivet; healthy() { { trivet status --json || :; } | jq -e .quorum.healthy; }; soon healthy`},
		"trivet cluster replace":               {before: "lose n2; soon healthy", after: "trivet status | grep 'n2 *follower *ok'"},
		"systemctl stop trivet":                {after: `[ -z "$(ls -A n2/data)$(ls -A n2/etc/certs)" ]`},
		"install -o trivet -g trivet -m 600 join-token": {after: "trivet status | grep 'n2 *follower *ok'"},
		"make image": {before: "machine=n1"},
	}},
	// There is no Kubernetes cluster here, so this checks only commands, flags and the files that they name.
	{file: "docs/kubernetes.md", begins: `. "$TESTDATA/kubernetes.sh"`},
	{file: "docs/reference/kubernetes.md", begins: `. "$TESTDATA/kubernetes.sh"`},
	{file: "CHANGELOG.md", begins: "make cluster; trivet put 'queues/my mail/data/1' stranded", scenes: map[string]scene{
		"trivet list queues/": {after: "trivet queue receive 'my mail' | grep stranded"},
	}},
	{file: "docs/metrics.md"},
	{file: "docs/troubleshooting.md", begins: "make cluster; trivet ready --wait 30s"},
	{file: "docs/start-a-cluster.md", begins: `. "$TESTDATA/machines.sh"; export TRIVET_ENDPOINTS=https://10.0.0.1:7071,https://10.0.0.3:7071`, scenes: map[string]scene{
		"export TRIVET_CERTS=": {before: `soon env TRIVET_CERTS="$PWD/certs/admin" trivet status`, after: `[ "$(trivet status | grep -c ' ok ')" = 3 ]`},
	}},
	{file: "docs/recovery.md", begins: `. "$TESTDATA/machines.sh"; export TRIVET_ENDPOINTS=http://10.0.0.3:7071`, scenes: map[string]scene{
		"systemctl stop trivet ": {
			before: "open_cluster n1=10.0.0.1:7171,n3=10.0.0.3:7171 10.0.0.1:7071 10.0.0.3:7071; trivet ready --wait 30s; lose n1",
			after:  "trivet status | grep 'n3 *leader *ok'",
		},
	}},
	// This page names no keys, and waits for uploads, so it runs concurrently with the others.
	{file: "docs/backups.md", then: []string{"docs/restore.md", "docs/encrypt-backups.md", "docs/drills.md"}, begins: `make cluster; . "$TESTDATA/backups.sh"`, scenes: map[string]scene{
		// The cluster is idle from before this time.
		"trivet restore --from /mnt/backups --to ": {before: `before=$(date -u +%FT%T.%NZ); soon trivet restore --from /mnt/backups --to "$before" -o try`},
		"trivet restore --from /mnt/backups &&":    {before: "back_up_production_and_start_staging", after: "check_staging"},
		"age-keygen ":                              {needs: "age-keygen"},
	}},
	{file: "docs/restore-a-prefix.md", begins: `. "$TESTDATA/machines.sh"; . "$TESTDATA/audit.sh"; audited_cluster n1=10.0.0.1:7171,n2=10.0.0.2:7171,n3=10.0.0.3:7171 7071`, scenes: map[string]scene{
		"$ jq ":                                {before: "delete_through_a_follower"},
		"trivet get ":                          {after: "trivet get carts/ann | cmp - cart"},
		"trivet export carts/":                 {before: "trivet delete carts/bob", after: `[ "$(trivet get carts/bob)" = pears ]`},
		"trivet restore --from":                {before: "lose_the_prefix_and_its_history"},
		"trivet load keys.jsonl --if-absent\n": {after: `trivet get carts/ann | cmp - cart && [ "$(trivet get carts/bob)" = newer ]`},
	}},
	// sdk/python/tests/test_tenants.py runs this page's Python and its commands together, during a flood.
	{file: "docs/tenants.md", begins: `. "$TESTDATA/machines.sh"; . "$TESTDATA/audit.sh"; audited_cluster n1=10.0.0.1:7171 7071`, scenes: map[string]scene{
		"$ trivet usage ": {before: `for key in {comments/acme/1/{1..9},comments/zeta/1/1}; do head -c 100000 /dev/zero | trivet put "$key"; done`},
		"trivet delete ":  {before: `before=$(trivet put tickets/acme/1 {} --json | jq .revision)`, after: `[ "$(trivet list --keys-only)" = comments/zeta/1/1 ]`},
		"trivet restore ": {before: `soon trivet restore --from "$target" --to "$before" -o try`, after: `[ "$(trivet list --count)" = 11 ]`},
	}},
	{file: "docs/pools.md", afterREADME: true, scenes: map[string]scene{
		"PATH=":               {needs: "haproxy", without: "PATH=$PWD/bin:$PATH; trivet pool create carts"},
		"$ curl -X PUT":       {needs: "haproxy"},
		"$ trivet pool drain": {needs: "haproxy"},
	}},
	{file: "docs/pool-routing.md", afterREADME: true, via: "docs/pools.md", scenes: map[string]scene{
		"trivet pool haproxy": {needs: "haproxy", after: `kill -0 $balancer && [ "$(jobs -r | grep -c 'haproxy -f')" = 1 ]`},
	}},
	{file: "docs/pool-requests.md", afterREADME: true, via: "docs/pools.md", scenes: map[string]scene{
		// The undrain of pools.md moves half of the partitions. A guard rightly fails if its partition moves meanwhile.
		"$ owner=": {needs: "haproxy", before: `balanced() {
			trivet pool describe carts --json | jq -se '[.[] | .instances[] | [.owned, .releasing]] == [[128, 0], [128, 0]]'; }; soon balanced`},
	}},
	{file: "docs/reference/pool-platforms.md", afterREADME: true, via: "docs/pools.md", scenes: map[string]scene{
		"cp deploy/nginx/":      {needs: "nginx", before: nginxInstances},
		"$ curl 127.0.0.1:8081": {needs: "nginx", after: nginxFollows},
		"backend carts":         {needs: "haproxy"},
		"$ bash examples/":      {after: "! trivet pool describe carts | grep 127.0.0.1:9003"},
	}},
	{file: "docs/security.md", then: []string{"docs/rotate-the-ca.md", "docs/secure-a-cluster.md"}, begins: `. "$TESTDATA/machines.sh"; export TRIVET_ENDPOINTS=https://10.0.0.1:7071,https://10.0.0.3:7071; secured_cluster n1=10.0.0.1:7171,n2=10.0.0.2:7171,n3=10.0.0.3:7171 7071`, scenes: map[string]scene{
		"trivet cert renew ": {before: "machine=n1", after: `[ ! -e new/n1 ] && [ "$(trivet status | grep -c ' ok ')" = 3 ]`},
		"trivet cert init n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3  ": {
			before: "lose n1 n2 n3; command rm -r certs; unset TRIVET_CERTS; umask 022; " +
				"open_cluster n1=10.0.0.1:7171,n2=10.0.0.2:7171,n3=10.0.0.3:7171 10.0.0.1:7071 10.0.0.2:7071 10.0.0.3:7071; " +
				"soon trivet put --endpoints http://10.0.0.3:7071 x y",
			after: "trivet token list | grep web && ls -l web.token | grep ^-rw-------",
		},
	}},
	{file: "docs/typescript-and-python.md"},
	{file: "docs/web-services.md", then: []string{"docs/web-sessions.md", "docs/web-caches.md", "docs/web-jobs.md"}, begins: `. "$TESTDATA/machines.sh"; export TRIVET_ENDPOINTS=https://10.0.0.1:7071; secured_cluster n1=10.0.0.1:7171 7071; export TRIVET_CERTS=$PWD/certs/admin; trivet ready --wait 30s`, scenes: map[string]scene{
		"trivet quota set sessions/": {before: "export TRIVET_TOKEN_FILE=$PWD/web.token", after: "unset TRIVET_TOKEN_FILE"},
	}},
	{file: "docs/reference/java-client.md"},
	{file: "examples/serviceb/README.md", scenes: map[string]scene{
		"$ kill -9 $leader": {before: `leader=$(sed -n 's/.* pid \([0-9]*\) .*leader$/\1/p' cluster.log)`},
	}},
	{file: "tools/bench/README.md", begins: dry},
	{file: "docs/performance.md", begins: dry},
	{file: "tools/etcdsuites/README.md", begins: dry},
	{file: "jepsen-lite/README.md", begins: dry},
}

// The nginx recipe gets its own instance, so that it does not need HAProxy. A drain must then reach nginx.
const (
	nginxInstances = `trivet pool run carts --address 127.0.0.1:9004 --id extra --linger 0s -- serviceb --listen 127.0.0.1:9004 &
soon trivet get pools/carts/instances/extra; soon command curl -f -X PUT '127.0.0.1:9004/carts/ann/items/apple?quantity=2'`
	nginxFollows = `trivet pool drain carts extra && { ! grep 127.0.0.1:9004 carts.servers || [ "$(wc -l < carts.servers)" = 1 ]; }`
)

// dry makes make only print its commands, for a page whose commands take hours.
const dry = `make() { command make -n "$@"; }`

// leftOut lists the example lines that are not run, with the reasons.
var leftOut = map[string]string{
	"make test": "runs this test",
	"go run ./jepsen-lite --duration 60s --seed 7 --report report --workloads register,append --faults kill-leader,link": "takes a minute",
	"go run ./jepsen-lite --endpoints http://127.0.0.1:7071,http://127.0.0.1:7072,http://127.0.0.1:7073":                 "takes a minute",
}

// TestPages runs each page's examples in order in one shell, against real processes, and compares
// their output with the page. Go code is checked by client/docs_test.go.
func TestPages(t *testing.T) {
	for _, program := range []string{"bash", "make", "curl", "jq"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("%s is not installed", program)
		}
	}
	requireAllPages(t)
	if runtime.GOOS != "linux" {
		t.Skip("the examples need Linux, with GNU tools and Bash 4")
	}
	l, err := net.Listen("tcp", "127.0.0.2:0")
	if err != nil {
		t.Skipf("the examples need Linux's loopback addresses: %v", err)
	}
	l.Close()
	serviceb := buildServiceb(t)
	for _, p := range pages {
		if p.afterREADME {
			continue
		}
		t.Run(p.file, func(t *testing.T) {
			if p.file != "README.md" {
				longtest.Skip(t)
			}
			for _, program := range p.needs {
				debian, _ := filepath.Glob("/usr/lib/postgresql/*/bin/" + program) // not in the PATH
				if _, err := exec.LookPath(program); err != nil && debian == nil {
					t.Skipf("%s is not installed", program)
				}
			}
			t.Parallel()
			s := openPageShell(t, serviceb)
			p.run(t, s)
			if p.file == "README.md" && !testing.Short() {
				for _, next := range pagesAfterREADME(t) {
					next.run(t, s)
				}
			}
		})
	}
}

// pagesAfterREADME returns the pages that share the README's cluster, in the order of its first link to each.
func pagesAfterREADME(t *testing.T) []page {
	readme, err := os.ReadFile("../../README.md")
	require.NoError(t, err)
	firstLink := func(p page) int {
		at := strings.Index(string(readme), "]("+cmp.Or(p.via, p.file))
		require.NotEqual(t, -1, at, "the README does not link to %s", p.file)
		return at
	}
	next := slices.DeleteFunc(slices.Clone(pages), func(p page) bool { return !p.afterREADME })
	slices.SortStableFunc(next, func(a, b page) int { return firstLink(a) - firstLink(b) })
	return next
}

// requireAllPages requires that every page with examples is tested, and that every entry of leftOut still
// occurs.
func requireAllPages(t *testing.T) {
	unused := maps.Clone(leftOut)
	for _, glob := range []string{"*.md", "*/*.md", "*/*/*.md"} {
		files, err := filepath.Glob("../../" + glob)
		require.NoError(t, err)
		for _, file := range files {
			if strings.HasPrefix(file, "../../sdk/") {
				continue // make sdk-check installs these packages and runs their examples
			}
			for _, b := range blocksOf(t, file) {
				require.True(t, b.language == "go" || slices.ContainsFunc(pages, func(p page) bool { return slices.Contains(p.files(), strings.TrimPrefix(file, "../../")) }),
					"%s:%d: the page is not among those that run", file, b.line)
				for line := range strings.Lines(b.text) {
					delete(unused, withoutComment(line))
				}
			}
		}
	}
	require.Empty(t, unused, "no page has these lines any more")
}

func (p page) files() []string { return append([]string{p.file}, p.then...) }

func (p page) run(t *testing.T, s *pageShell) {
	s.run(p.begins)
	used := map[string]int{}
	for _, file := range p.files() {
		p.runFile(t, s, file, used)
	}
	for first := range p.scenes {
		require.Equal(t, 1, used[first], "blocks that begin with %s", first)
	}
}

// runFile runs the examples of one file, and counts in used how often each scene matched.
func (p page) runFile(t *testing.T, s *pageShell, file string, used map[string]int) {
	for _, b := range blocksOf(t, "../../"+file) {
		around := scene{}
		for first, scene := range p.scenes {
			if strings.HasPrefix(b.text, first) {
				around = scene
				used[first]++
			}
		}
		if _, err := exec.LookPath(around.needs); around.needs != "" && err != nil {
			t.Run(fmt.Sprint(file, ":", b.line), func(t *testing.T) { t.Skipf("%s is not installed", around.needs) })
			s.run(around.without)
			continue
		}
		t.Logf("%s:%d", file, b.line)
		s.run(around.before)
		switch b.language {
		case "sh":
			s.paste(b)
		case "console":
			s.enter(b)
		case "yaml":
			s.configure(b)
		case "haproxy":
			s.write("part.cfg", b.text+"\nlisten any\n    bind 127.0.0.1:8080\n")
			s.run("haproxy -c -f part.cfg")
		case "go":
			if strings.Contains(b.text, "\npackage main\n") {
				s.save(b)
			}
		case "js", "python", "java": // make sdk-check runs them
		default:
			t.Errorf("nobody knows how to try a block of %s", b.language)
		}
		if around.after != "" {
			s.run("happened() { " + around.after + "; }; soon happened")
		}
	}
}
