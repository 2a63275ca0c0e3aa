package systems

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/jackc/pgx/v5"

	"trivet/jepsen-lite/cluster"
)

// Postgres is a PostgreSQL primary, which serves all reads and writes.
type Postgres struct {
	// Standbys is the number of streaming replicas. A commit waits for any one of them to sync.
	Standbys int
	// BuffersMB is the size of the shared buffers; 0 means 512.
	BuffersMB int
}

// pgProgram returns the path of a program, which Debian keeps outside of $PATH.
func pgProgram(name string) string {
	if server, err := exec.LookPath("postgres"); err == nil {
		if server, err := filepath.EvalSymlinks(server); err == nil {
			return filepath.Join(filepath.Dir(server), name)
		}
	}
	if found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres"); len(found) > 0 {
		return filepath.Join(filepath.Dir(found[len(found)-1]), name)
	}
	return name
}

func (Postgres) Version(ctx context.Context) (string, error) {
	out, err := exec.CommandContext(ctx, pgProgram("postgres"), "--version").Output()
	return strings.TrimPrefix(strings.TrimSpace(string(out)), "postgres (PostgreSQL) "), err
}

type pgCluster struct {
	*servers
	user     *syscall.Credential // nil for this process's own
	password string
}

func (p Postgres) Start(ctx context.Context, env Env) (_ Cluster, err error) {
	c := &pgCluster{password: rand.Text()}
	if c.user, err = unprivileged(env.Dir); err != nil {
		return nil, err
	}
	if c.servers, err = newServers(env, cluster.Config{Nodes: 1 + p.Standbys}); err != nil {
		return nil, err
	}
	c.command = func(i int) *exec.Cmd {
		cmd := c.program(pgProgram("postgres"), "-D", c.dir(i), "-p", strconv.Itoa(c.api[i]), "-h", "127.0.0.1", "-k", "",
			fmt.Sprintf("--shared_buffers=%dMB", cmp.Or(p.BuffersMB, 512)), "--max_wal_size=4GB", "--max_connections=600", "--ssl="+strconv.FormatBool(env.Secure))
		if p.Standbys > 0 {
			cmd.Args = append(cmd.Args, "--synchronous_standby_names=ANY 1 (*)")
		}
		return cmd
	}
	c.ready = c.replicating
	return started(c, c.create(ctx))
}

// unprivileged gives dir to the user nobody if this process is root, as which PostgreSQL refuses to run.
func unprivileged(dir string) (*syscall.Credential, error) {
	if os.Geteuid() != 0 {
		return nil, nil
	}
	u, err := user.Lookup("nobody")
	if err != nil {
		return nil, err
	}
	uid, err1 := strconv.Atoi(u.Uid)
	gid, err2 := strconv.Atoi(u.Gid)
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, errors.Join(err1, err2, os.Chown(dir, uid, gid))
}

func (c *pgCluster) program(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.SysProcAttr = "/", &syscall.SysProcAttr{Credential: c.user}
	cmd.Env = []string{"HOME=" + c.env.Dir, "PATH=" + os.Getenv("PATH")} // not the user's libpq settings
	return cmd
}

func (c *pgCluster) run(name string, args ...string) error {
	if out, err := c.program(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, out)
	}
	return nil
}

func (c *pgCluster) create(ctx context.Context) error {
	passwordFile, auth := filepath.Join(c.env.Dir, "password"), "trust"
	if c.env.Secure {
		auth = "scram-sha-256"
	}
	err := os.WriteFile(passwordFile, []byte(c.password), 0o644)
	if err == nil {
		err = c.run(pgProgram("initdb"), "-D", c.dir(0), "-U", "bench", "-A", auth, "--pwfile", passwordFile, "-E", "UTF8", "--locale=C", "--no-sync")
	}
	if err == nil && c.env.Secure {
		err = c.run("openssl", "req", "-x509", "-nodes", "-newkey", "rsa:2048", "-subj", "/CN=bench",
			"-keyout", filepath.Join(c.dir(0), "server.key"), "-out", filepath.Join(c.dir(0), "server.crt"))
	}
	if err == nil {
		err = c.start(ctx, 0)
	}
	for i := 1; i < len(c.api) && err == nil; i++ {
		if err = c.run(pgProgram("pg_basebackup"), "-d", c.url(c.remote(c.api[0])), "-D", c.dir(i), "--checkpoint=fast", "--no-sync", "-R"); err == nil {
			err = c.start(ctx, i)
		}
	}
	return err
}

// replicating checks that the primary has this many synchronous standbys, and records their ports.
func (c *pgCluster) replicating(ctx context.Context, standbys int) error {
	conn, err := pgx.Connect(ctx, c.Endpoints()[0])
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	rows, _ := conn.Query(ctx, "SELECT client_port FROM pg_stat_replication WHERE sync_state = 'quorum'") // rows has the error
	if c.peer, err = pgx.CollectRows(rows, pgx.RowTo[int]); err == nil && len(c.peer) != standbys {
		err = fmt.Errorf("%d of %d standbys are synchronous", len(c.peer), standbys)
	}
	return err
}

func (c *pgCluster) url(address string) string {
	mode := "disable"
	if c.env.Secure {
		mode = "require"
	}
	return fmt.Sprintf("postgres://bench:%s@%s/postgres?sslmode=%s", c.password, address, mode)
}

func (c *pgCluster) Endpoints() []string { return []string{c.url(loopback(c.api[0]))} }

func (c *pgCluster) PIDs() []int { return slices.Concat(c.PIDsByServer()...) }

// PIDsByServer includes the backends, which come and go with connections.
func (c *pgCluster) PIDsByServer() [][]int {
	byServer := c.servers.PIDsByServer()
	for i, pids := range byServer {
		children, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", pids[0], pids[0])) // none if it has exited
		for text := range strings.FieldsSeq(string(children)) {
			if child, err := strconv.Atoi(text); err == nil {
				byServer[i] = append(byServer[i], child)
			}
		}
	}
	return byServer
}

// Close uses immediate shutdown, because SIGKILL would leave backends and shared memory behind.
func (c *pgCluster) Close() {
	for i := range c.members {
		_ = c.stop(i, syscall.SIGQUIT) // it is killed otherwise
	}
	c.servers.Close()
}
