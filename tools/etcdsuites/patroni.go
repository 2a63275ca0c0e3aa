package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"trivet/etcdsuites/internal/cluster"
	"trivet/internal/testing/testports"
	harness "trivet/jepsen-lite/cluster"
)

const (
	// patroniTTL is how long a dead primary keeps its key. patroniLate is how much later the
	// other one may have taken over.
	patroniTTL  = 20 * time.Second
	patroniLate = 2 * time.Second
	// patroniWait is how long anything else may take.
	patroniWait = 2 * time.Minute
)

// patroniSuite runs two PostgreSQL servers under Patroni, which keeps in etcd who is the
// primary.
var patroniSuite = suite{
	name:    "patroni",
	prepare: func(ctx context.Context, r *runner) error { return needPackages(ctx, r, "patroni", "postgresql") },
	run: func(ctx context.Context, r *runner, system string) (results, error) {
		c, stop, err := r.start(ctx, cluster.Config{System: system, Members: 3})
		if err != nil {
			return nil, err
		}
		defer stop()
		pair, err := newPostgresPair(c)
		if err != nil {
			return nil, err
		}
		defer func() { pair.close(filepath.Join(r.dir, system+"-")) }()
		all := make(results)
		for _, test := range []struct {
			name string
			run  func(context.Context, *runner) error
		}{
			{"one leads and the other follows", pair.testFollows},
			{"no demotion when the store's leader dies", pair.testStoreLeaderDies},
			{"a dead primary is replaced in time", pair.testPrimaryDies},
		} {
			err := test.run(ctx, r)
			if all[test.name] = err == nil; err != nil {
				r.log("patroni on %s: %s: %v", system, test.name, err)
			}
		}
		return all, ctx.Err()
	},
}

// postgresPair are the two servers.
type postgresPair struct {
	store   *cluster.Cluster
	dir     string // the servers' own, in which they can write
	bin     string // PostgreSQL's programs
	account *syscall.Credential
	servers [2]*postgresServer
}

type postgresServer struct {
	name         string
	api, port    string // HOST:PORT of Patroni, port of PostgreSQL
	patroni      *harness.Process
	releasePorts func()
}

func newPostgresPair(store *cluster.Cluster) (*postgresPair, error) {
	p := &postgresPair{store: store}
	bins, err := filepath.Glob("/usr/lib/postgresql/*/bin")
	if err != nil || len(bins) == 0 {
		return nil, errors.Join(errors.New("there is no PostgreSQL in /usr/lib/postgresql"), err)
	}
	p.bin = bins[len(bins)-1]
	// In the system's folder for such files, because the account of the servers must reach it.
	if p.dir, err = os.MkdirTemp("", "patroni"); err != nil {
		return nil, err
	}
	if os.Geteuid() == 0 { // as which PostgreSQL refuses to run
		if err := p.useAccount("postgres"); err != nil {
			return nil, err
		}
	}
	for i, name := range []string{"a", "b"} {
		port, release, err := testports.Reserve()
		if err != nil {
			return nil, err
		}
		p.servers[i] = &postgresServer{name: name, api: fmt.Sprint("127.0.0.1:", port), port: strconv.Itoa(port + 1), releasePorts: release}
	}
	for i := range p.servers {
		if err := p.start(i); err != nil {
			return nil, err
		}
	}
	return p, nil
}

func (p *postgresPair) useAccount(name string) error {
	account, err := user.Lookup(name)
	if err != nil {
		return err
	}
	uid, err1 := strconv.Atoi(account.Uid)
	gid, err2 := strconv.Atoi(account.Gid)
	p.account = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	return errors.Join(err1, err2, os.Chown(p.dir, uid, gid))
}

// start starts Patroni, which starts its PostgreSQL.
func (p *postgresPair) start(i int) error {
	s := p.servers[i]
	config := fmt.Sprintf(`scope: suite
name: %[1]s
restapi: {listen: '%[2]s', connect_address: '%[2]s'}
etcd3: {hosts: ['%[3]s']}
bootstrap:
  dcs:
    ttl: %[4]d
    loop_wait: 5
    retry_timeout: 5
    postgresql: {use_pg_rewind: true}
  initdb: [{encoding: UTF8}, {locale: C.UTF-8}, data-checksums]
  pg_hba: ['host all all 127.0.0.1/32 trust', 'host replication all 127.0.0.1/32 trust', 'local all all trust']
postgresql:
  listen: '127.0.0.1:%[5]s'
  connect_address: '127.0.0.1:%[5]s'
  data_dir: '%[6]s/%[1]s'
  bin_dir: '%[7]s'
  pgpass: '%[6]s/%[1]s.pgpass'
  authentication: {superuser: {username: postgres, password: none}, replication: {username: replicator, password: none}}
  parameters: {unix_socket_directories: '%[6]s'}
`, s.name, s.api, strings.Join(p.store.Endpoints(), "', '"), int(patroniTTL.Seconds()), s.port, p.dir, p.bin)
	file := filepath.Join(p.dir, s.name+".yml")
	if err := os.WriteFile(file, []byte(config), 0o644); err != nil {
		return err
	}
	cmd := exec.Command("/usr/bin/patroni", file)
	cmd.Dir, cmd.Env = p.dir, []string{"PATH=/usr/bin:/bin", "LANG=C.UTF-8", "HOME=" + p.dir}
	// If this process ends, Patroni still stops its PostgreSQL.
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: p.account, Setpgid: true, Pdeathsig: syscall.SIGTERM}
	process, err := harness.StartProcess(cmd, filepath.Join(p.dir, s.name+".log"))
	s.patroni = cmp.Or(process, s.patroni)
	return err
}

// postmaster is the process id of a server's PostgreSQL; 0 if it does not run.
func (p *postgresPair) postmaster(i int) int {
	text, err := os.ReadFile(filepath.Join(p.dir, p.servers[i].name, "postmaster.pid"))
	if err != nil {
		return 0
	}
	first, _, _ := strings.Cut(string(text), "\n")
	pid, _ := strconv.Atoi(first)
	return pid
}

// kill ends Patroni and its PostgreSQL as a crash of their machine would.
func (p *postgresPair) kill(i int) error {
	pid := p.postmaster(i)
	if pid == 0 {
		return fmt.Errorf("server %s has no PostgreSQL", p.servers[i].name)
	}
	err := p.servers[i].patroni.Signal(syscall.SIGKILL) // fails if it has exited by itself
	p.servers[i].patroni.Kill()
	return errors.Join(err, syscall.Kill(pid, syscall.SIGKILL))
}

// close stops both, and leaves their logs at a path that begins with logs.
func (p *postgresPair) close(logs string) {
	for i, s := range p.servers {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		if s.patroni.Stop(ctx, syscall.SIGTERM) != nil && ctx.Err() != nil {
			if pid := p.postmaster(i); pid != 0 {
				_ = syscall.Kill(pid, syscall.SIGKILL)
			}
		}
		cancel()
		s.releasePorts()
		if text, err := os.ReadFile(filepath.Join(p.dir, s.name+".log")); err == nil {
			_ = os.WriteFile(logs+s.name+".log", text, 0o644) // for whoever looks for a failure
		}
	}
	_ = os.RemoveAll(p.dir)
}

// state is what Patroni says of its server.
type state struct {
	State, Role string
	Timeline    int
	Started     string `json:"postmaster_start_time"`
	// Seen is when it last reached the store, in seconds since 1970.
	Seen int64 `json:"dcs_last_seen"`
}

func (p *postgresPair) state(ctx context.Context, i int) (s state, err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+p.servers[i].api+"/patroni", nil)
	if err != nil {
		return s, err
	}
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		return s, err
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		return s, err
	}
	return s, json.Unmarshal(text, &s)
}

func (s state) leads() bool {
	return s.State == "running" && (s.Role == "master" || s.Role == "primary")
}

// primary returns which server leads.
func (p *postgresPair) primary(ctx context.Context) (int, error) {
	for i := range p.servers {
		if s, err := p.state(ctx, i); err == nil && s.leads() {
			return i, nil
		}
	}
	return 0, errors.New("no server is the primary")
}

// sql runs a statement on a server and returns its answer.
func (p *postgresPair) sql(ctx context.Context, i int, statement string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	out, err := exec.CommandContext(ctx, filepath.Join(p.bin, "psql"), "-h", "127.0.0.1", "-p", p.servers[i].port, "-U", "postgres", "-Atc", statement).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", statement, err, out)
	}
	return strings.TrimSpace(string(out)), nil
}

// until tries something again until it succeeds, or the time is over.
func until(ctx context.Context, most time.Duration, try func() error) error {
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	for {
		err := try()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("not within %v: %w", most, err)
		case <-time.After(100 * time.Millisecond):
		}
	}
}

func (p *postgresPair) testFollows(ctx context.Context, r *runner) error {
	if err := until(ctx, patroniWait, func() error {
		i, err := p.primary(ctx)
		if err != nil {
			return err
		}
		if _, err := p.sql(ctx, i, "CREATE TABLE IF NOT EXISTS t (n int)"); err != nil {
			return err
		}
		_, err = p.sql(ctx, i, "INSERT INTO t VALUES (1)")
		return err
	}); err != nil {
		return err
	}
	return p.awaitReplica(ctx)
}

// awaitReplica waits until the server that does not lead has what the primary has.
func (p *postgresPair) awaitReplica(ctx context.Context) error {
	return until(ctx, patroniWait, func() error {
		i, err := p.primary(ctx)
		if err != nil {
			return err
		}
		want, err := p.sql(ctx, i, "SELECT count(*) FROM t")
		if err != nil {
			return err
		}
		have, err := p.sql(ctx, 1-i, "SELECT count(*) FROM t WHERE pg_is_in_recovery()")
		if err == nil && have != want {
			err = fmt.Errorf("the replica has %s rows of %s", have, want)
		}
		return err
	})
}

func (p *postgresPair) testStoreLeaderDies(ctx context.Context, r *runner) error {
	i, err := p.primary(ctx)
	if err != nil {
		return err
	}
	before, err := p.state(ctx, i)
	if err != nil {
		return err
	}
	for n := range r.kills {
		leader, err := p.store.Leader(ctx)
		if err != nil {
			return err
		}
		killed := time.Now()
		p.store.Kill(leader)
		// The primary must renew its key, which it does every loop_wait.
		var now state
		if err := until(ctx, patroniWait, func() (err error) {
			if now, err = p.state(ctx, i); err == nil && now.Seen <= killed.Unix()+1 {
				err = errors.New("the primary has not reached the store")
			}
			return err
		}); err != nil {
			return fmt.Errorf("kill %d: %w", n+1, err)
		}
		if !now.leads() || now.Started != before.Started || now.Timeline != before.Timeline {
			return fmt.Errorf("kill %d: the primary was demoted: %+v, and before %+v", n+1, now, before)
		}
		if _, err := p.sql(ctx, i, "INSERT INTO t VALUES (1)"); err != nil {
			return fmt.Errorf("kill %d: %w", n+1, err)
		}
		if err := p.store.Restart(ctx, leader); err != nil {
			return err
		}
	}
	r.log("patroni: %d kills of the store's leader, no demotion", r.kills)
	return nil
}

func (p *postgresPair) testPrimaryDies(ctx context.Context, r *runner) error {
	for range 2 { // there and back
		if err := p.awaitReplica(ctx); err != nil {
			return err
		}
		i, err := p.primary(ctx)
		if err != nil {
			return err
		}
		began := time.Now()
		if err := p.kill(i); err != nil {
			return err
		}
		err = until(ctx, patroniWait, func() error {
			_, err := p.sql(ctx, 1-i, "INSERT INTO t VALUES (1)")
			return err
		})
		if err != nil {
			return err
		}
		took := time.Since(began)
		r.log("patroni: the other server took over after %.1f s", took.Seconds())
		if took > patroniTTL+patroniLate {
			return fmt.Errorf("it took %v", took)
		}
		if err := p.start(i); err != nil {
			return err
		}
	}
	return p.awaitReplica(ctx)
}
