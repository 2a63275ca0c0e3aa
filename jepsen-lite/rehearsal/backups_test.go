package rehearsal

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/jepsen-lite/cluster"
)

// Procedures that bring data back. The operator has only the backup target, the logs, and the time of the loss.

var (
	runBackup     = from("backups.md", "trivet backup run --to /mnt/backups")
	verifyBackup  = from("drills.md", "trivet backup verify --from TARGET")
	restorePrefix = from("restore-a-prefix.md", `trivet restore --from "$target" --to "$before" --prefix carts/ -o keys.jsonl`)
	loadAbsent    = from("restore-a-prefix.md", "trivet load keys.jsonl --if-absent")
)

// asAdmin sends a request to a member, once.
func (s *site) asAdmin(method, path, body string) (string, error) {
	admin := newClients(s.t)
	if s.secured {
		admin.use(s.read("certs/admin/ca.crt"), s.read("certs/admin/token"))
	}
	response, err := admin.send(s.t.Context(), method, s.running()[0].url()+path, body)
	return string(response), err
}

func (s *site) mustAsAdmin(method, path, body string) string {
	response, err := s.asAdmin(method, path, body)
	require.NoError(s.t, err)
	return response
}

// enqueueJobs fills the queue mail. It returns a function that waits until the jobs are in their states, and deletes them.
func (s *site) enqueueJobs() (check func()) {
	due := time.Now().Add(2 * time.Second).UTC().Format(time.RFC3339)
	var ops []string
	for _, options := range []string{`"run_at":"` + due + `"`, `"run_at":"` + due + `","group":"g"`, `"delay":"24h"`} {
		for range 100 {
			ops = append(ops, `{"op":"enqueue","queue":"mail","value64":"gAQ=",`+options+`}`)
		}
	}
	s.mustAsAdmin(http.MethodPost, "/v1/txn", `{"then":[`+strings.Join(ops, ",")+`]}`)
	return func() {
		s.await(func() error {
			stats, err := s.asAdmin(http.MethodGet, "/v1/queues/mail", "")
			for _, want := range []string{`"ready":101,`, `"in_flight":0,`, `"delayed":100,`, `"blocked":99`} {
				if err == nil && !strings.Contains(stats, want) {
					return fmt.Errorf("the queue has %s, want %s", stats, want)
				}
			}
			return err
		})
		s.mustAsAdmin(http.MethodDelete, "/v1/kv?prefix=queues/mail/", "")
	}
}

// exportJobs exports jobs that become due during the outage.
func (s *site) exportJobs() {
	check := s.enqueueJobs()
	s.exportKeys()
	check()
}

func (s *site) spawnBackup(binary, target string, options ...string) *cluster.Process {
	env := []string{"TRIVET_ENDPOINTS=" + list(s.members, ",", (*machine).url)}
	if s.secured {
		env = append(env, "TRIVET_CERTS=certs/admin")
	}
	log := fmt.Sprint("backup", len(s.journal), ".log")
	process, err := cluster.StartProcess(s.command(binary, runBackup.with("/mnt/backups", target).plus("--every", "1s").plus(options...), env...), s.path(log))
	require.NoError(s.t, err)
	s.t.Cleanup(process.Kill)
	return process
}

// startBackup returns once the target has a snapshot of the cluster.
func (s *site) startBackup(target string) (stop func()) {
	process := s.spawnBackup(s.binary, target)
	s.awaitOutput(process, "verified the snapshot")
	return func() { require.NoError(s.t, process.Stop(s.t.Context(), syscall.SIGTERM)) }
}

// undeletePrefixes deletes two prefixes by mistake, and gets each back from a running backup.
func (s *site) undeletePrefixes() {
	const target, sessions = "undelete", keyPrefix + "sessions/"
	stopBackup := s.startBackup(target)
	checkJobs := s.enqueueJobs()
	s.mustAsAdmin(http.MethodPut, "/v1/kv/"+sessions+"a?ttl=24h", "\x80\x04")
	s.fill()
	logged := len(s.read(s.running()[0].dir + "/log"))
	for _, prefix := range []string{"queues/mail/", keyPrefix} {
		s.mustAsAdmin(http.MethodDelete, "/v1/kv?prefix="+prefix, "")
		var line []string
		s.await(func() error {
			if line = regexp.MustCompile(`prefix=` + prefix + ` .*restore_to=(\d+)`).FindStringSubmatch(s.read(s.running()[0].dir + "/log")[logged:]); line == nil {
				return fmt.Errorf("the log does not say when %s was deleted", prefix)
			}
			return nil
		})
		restore := restorePrefix.with(`"$target"`, target, `"$before"`, line[1], "carts/", prefix)
		s.await(func() error { // the backup lags by up to a second
			out, err := s.try(restore, patience)
			if err == nil && !strings.Contains(out, " of revision "+line[1]+",") {
				return fmt.Errorf("want revision %s: %s", line[1], out)
			}
			return err
		})
		s.retry(s.interrupted(loadAbsent))
	}
	stopBackup()
	checkJobs()
	require.Regexp(s.t, `"value64":"gAQ=".*"lease":[1-9]`, s.mustAsAdmin(http.MethodGet, "/v1/kv?prefix="+sessions, ""))
	s.mustAsAdmin(http.MethodDelete, "/v1/kv?prefix="+sessions, "")
	s.delete(target)
}

// restoreAmongHistories restores after a supervisor has started the backup against the empty replacement, whose history
// therefore ends last.
func (s *site) restoreAmongHistories() {
	const target = "histories"
	saved := s.clients.acknowledged()
	s.startBackup(target)()
	s.lose(s.members...)
	lostAt := time.Now()
	s.clients.rewind(saved)
	s.bootstrapAgain(s.members...)
	s.startBackup(target)()
	require.Equal(s.t, 2, strings.Count(s.run(verifyBackup.with("TARGET", target)), "can be restored"))

	restore := restoreTarget.with("TARGET", target)
	_, err := s.try(restore, patience)
	require.Error(s.t, err)
	var candidates []string
	for _, h := range regexp.MustCompile(`history (\S+): from (\S+) to \S+, (\d+) keys`).FindAllStringSubmatch(err.Error(), -1) {
		start, err := time.Parse(time.RFC3339, h[2])
		require.NoError(s.t, err)
		if start.Before(lostAt) && h[3] != "0" {
			candidates = append(candidates, h[1])
		}
	}
	require.Len(s.t, candidates, 1, "%v", err)
	if restore = restore.plus(chooseHistory.with("NAME", candidates[0]).text); s.secured {
		restore = restore.plus("--tokens")
	}
	s.retry(s.interrupted(restore))
	s.clients.away.Store(false)
	s.delete(target)
}
