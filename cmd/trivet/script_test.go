package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/rogpeppe/go-internal/testscript"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/internal/testing/testports"
	"trivet/jepsen-lite/cluster"
)

// TestMain makes the test binary act as trivet when invoked by that name, including by trivet dev.
func TestMain(m *testing.M) {
	if os.Getenv(cli.EnvName("etcd-port")) == "" {
		os.Setenv(cli.EnvName("etcd-port"), "0") // parallel clusters would conflict on the etcd ports
	}
	testscript.Main(m, map[string]func(){"trivet": main})
}

// deadline bounds every wait. Only a failing test reaches it.
const deadline = 30 * time.Second

// shortScripts also run under -short.
var shortScripts = []string{"doctor", "documents", "get_put", "index", "quota", "snapshot", "txn"}

// underNohup is read at the start. After a test has handled SIGHUP and stopped, it is ignored again, but
// signal.Ignored no longer reports that.
var underNohup = signal.Ignored(syscall.SIGHUP)

// TestScripts runs the CLI scripts in testdata/script. They share a three-process cluster, whose URLs are in
// TRIVET_ENDPOINTS and N1 to N3, so each uses its own keys. Scripts about serve and dev start their own
// processes. scriptCommands extends testscript's commands.
func TestScripts(t *testing.T) {
	// Under nohup, the scripts' shells would inherit an ignored SIGHUP, which they cannot trap.
	if underNohup {
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
	ports := testports.Block(t)
	// The scripts expect no election and no compaction, however slow the machine is.
	steady := append(os.Environ(), "TRIVET_TIMING=wan", "TRIVET_HISTORY=1h")
	dev := startProcess(t, t.TempDir(), steady, "dev", "--dir", "data",
		"--api-port", strconv.Itoa(ports), "--peer-port", strconv.Itoa(ports+10))
	if err := dev.await(`Ctrl-C stops`); err != nil {
		t.Fatal(err)
	}
	var urls []string
	for i := range 3 {
		urls = append(urls, fmt.Sprintf("http://127.0.0.1:%d", ports+i))
	}
	t.Run("script", func(t *testing.T) {
		testscript.Run(t, testscript.Params{
			Dir:                 "testdata/script",
			RequireExplicitExec: true,
			RequireUniqueNames:  true,
			Cmds:                scriptCommands,
			Setup: func(env *testscript.Env) error {
				if testing.Short() && !slices.Contains(shortScripts, strings.TrimPrefix(filepath.Base(env.WorkDir), "script-")) {
					env.T().Skip("long; make test-long runs it")
				}
				env.Setenv("TRIVET_ENDPOINTS", strings.Join(urls, ","))
				env.Setenv("TRIVET_TIMEOUT", deadline.String())
				for i, url := range urls {
					env.Setenv(fmt.Sprintf("N%d", i+1), url)
				}
				p := &processes{byName: map[string]*process{}, logs: t.TempDir()}
				env.Values[processesKey{}] = p
				env.Defer(p.kill)
				return nil
			},
		})
	})
	dev.Signal(syscall.SIGTERM)
	if status, err := dev.ended(); err != nil || status != 0 {
		t.Errorf("dev ended with status %d: %v\n%s", status, err, dev.Output())
	}
}

type processesKey struct{}

// processes are those that a script has started.
type processes struct {
	byName       map[string]*process
	logs         string // a directory
	started      int
	releasePorts []func() // called once the processes have exited
}

func (p *processes) kill() {
	for _, proc := range p.byName {
		proc.Kill()
	}
	for _, release := range p.releasePorts {
		release()
	}
}

var scriptCommands = map[string]func(ts *testscript.TestScript, neg bool, args []string){
	// exits STATUS CMD ARGS…: like exec, but requires that exit status.
	"exits": func(ts *testscript.TestScript, neg bool, args []string) {
		want, err := strconv.Atoi(args[0])
		ts.Check(err)
		got := 0
		if err := ts.Exec(args[1], args[2:]...); err != nil {
			exit := (*exec.ExitError)(nil)
			if !errors.As(err, &exit) {
				ts.Fatalf("%v", err)
			}
			got = exit.ExitCode()
		}
		if got != want {
			ts.Fatalf("exit status %d, want %d", got, want)
		}
	},
	// ports VAR: sets VAR and VAR1 to VAR9 to ports that are reserved for the script.
	"ports": func(ts *testscript.TestScript, neg bool, args []string) {
		port, release, err := testports.Reserve()
		ts.Check(err)
		p := ts.Value(processesKey{}).(*processes)
		p.releasePorts = append(p.releasePorts, release)
		ts.Setenv(args[0], strconv.Itoa(port))
		for i := 1; i < 10; i++ {
			ts.Setenv(args[0]+strconv.Itoa(i), strconv.Itoa(port+i))
		}
	},
	// listen PORT: takes a port until the script ends.
	"listen": func(ts *testscript.TestScript, neg bool, args []string) {
		ln, err := net.Listen("tcp", "127.0.0.1:"+args[0])
		ts.Check(err)
		ts.Defer(func() { ln.Close() })
	},
	// start NAME ARGS…: runs trivet in the background.
	"start": func(ts *testscript.TestScript, neg bool, args []string) {
		var env []string
		for _, name := range []string{"PATH", "HOME", "TMPDIR", "TRIVET_LOG_LEVEL", "TRIVET_CERTS", "TRIVET_TIMEOUT", "TRIVET_TIMER_SLACK", "GOGC", "GOMAXPROCS"} {
			if v := ts.Getenv(name); v != "" {
				env = append(env, name+"="+v)
			}
		}
		all := ts.Value(processesKey{}).(*processes)
		all.started++
		cmd := exec.Command("trivet", args[1:]...)
		cmd.Dir, cmd.Env = ts.MkAbs("."), env
		p, err := cluster.StartProcess(cmd, filepath.Join(all.logs, fmt.Sprint(all.started, ".log")))
		ts.Check(err)
		all.byName[args[0]] = &process{Process: p}
	},
	// await NAME REGEXP…: waits for matches, in any order, after those of the last await.
	"await": func(ts *testscript.TestScript, neg bool, args []string) {
		ts.Check(processOf(ts, args[0]).await(args[1:]...))
	},
	// said NAME REGEXP: requires that the output so far matches.
	"said": func(ts *testscript.TestScript, neg bool, args []string) {
		out := processOf(ts, args[0]).Output()
		if regexp.MustCompile("(?m)"+args[1]).MatchString(out) == neg {
			ts.Fatalf("its output is\n%s", out)
		}
	},
	// signal NAME SIGNAL
	"signal": func(ts *testscript.TestScript, neg bool, args []string) {
		processOf(ts, args[0]).Signal(signalNamed(args[1]))
	},
	// signal-node NAME ID SIGNAL: signals a member of the trivet dev called NAME.
	"signal-node": func(ts *testscript.TestScript, neg bool, args []string) {
		ts.Check(syscall.Kill(processOf(ts, args[0]).nodePID(ts, args[1]), signalNamed(args[2])))
	},
	// kill-leader NAME: kills the leader that the trivet dev called NAME last reported.
	"kill-leader": func(ts *testscript.TestScript, neg bool, args []string) {
		p := processOf(ts, args[0])
		p.killed = p.awaitLeader(ts)
		ts.Check(syscall.Kill(p.nodePID(ts, p.killed), syscall.SIGKILL))
	},
	// await-other-leader NAME: waits until the process that kill-leader killed is gone, and NAME reports
	// another leader.
	"await-other-leader": func(ts *testscript.TestScript, neg bool, args []string) {
		p := processOf(ts, args[0])
		ts.Check(awaitGone(p.nodePID(ts, p.killed)))
		ts.Check(poll(func() bool { return p.leader() != "" && p.leader() != p.killed }))
	},
	// node-gone NAME ID: waits until the member's process is gone.
	"node-gone": func(ts *testscript.TestScript, neg bool, args []string) {
		ts.Check(awaitGone(processOf(ts, args[0]).nodePID(ts, args[1])))
	},
	// ended NAME STATUS: waits for the end of a process.
	"ended": func(ts *testscript.TestScript, neg bool, args []string) {
		want, err := strconv.Atoi(args[1])
		ts.Check(err)
		p := processOf(ts, args[0])
		if status, err := p.ended(); err != nil || status != want {
			ts.Fatalf("exit status %d, want %d: %v\n%s", status, want, err, p.Output())
		}
	},
	// linger URL: starts a request and leaves it unfinished until the script ends.
	"linger": func(ts *testscript.TestScript, neg bool, args []string) {
		address := strings.TrimPrefix(args[0], "http://")
		c, err := net.Dial("tcp", address)
		ts.Check(err)
		ts.Defer(func() { c.Close() })
		// The member's interim response shows that the request is in flight.
		_, err = fmt.Fprintf(c, "PUT /v1/kv/linger HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\nExpect: 100-continue\r\n\r\n")
		ts.Check(err)
		c.SetReadDeadline(time.Now().Add(deadline))
		b := make([]byte, len("HTTP/1.1 100"))
		_, err = c.Read(b)
		ts.Check(err)
		if string(b) != "HTTP/1.1 100" {
			ts.Fatalf("answered %q", b)
		}
	},
	// await-file GLOB: waits until there is such a file.
	"await-file": func(ts *testscript.TestScript, neg bool, args []string) {
		ts.Check(poll(func() bool {
			names, err := filepath.Glob(ts.MkAbs(args[0]))
			return err == nil && len(names) > 0
		}))
	},
	// await-gone KEY: waits until there is no such key.
	"await-gone": func(ts *testscript.TestScript, neg bool, args []string) {
		ts.Check(poll(func() bool { return ts.Exec("trivet", "get", args[0]) != nil }))
	},
	// word VAR FILE: sets VAR to the one word in the file.
	"word": func(ts *testscript.TestScript, neg bool, args []string) {
		ts.Setenv(args[0], strings.TrimSpace(ts.ReadFile(args[1])))
	},
	// age-key VAR FILE: writes a new secret key of age into the file, and sets VAR to its public key.
	"age-key": func(ts *testscript.TestScript, neg bool, args []string) {
		//lint:ignore SA1019 users have such keys
		key, err := age.GenerateX25519Identity()
		ts.Check(err)
		ts.Check(os.WriteFile(ts.MkAbs(args[1]), []byte(key.String()+"\n"), 0o600))
		ts.Setenv(args[0], key.Recipient().String())
	},
	// await-instances POOL N: waits until the pool has N instances.
	"await-instances": func(ts *testscript.TestScript, neg bool, args []string) {
		want, err := strconv.Atoi(args[1])
		ts.Check(err)
		c, err := client.Open(context.Background(), client.Config{Endpoints: strings.Split(ts.Getenv("TRIVET_ENDPOINTS"), ",")})
		ts.Check(err)
		defer c.Close()
		ts.Check(poll(func() bool {
			p, err := c.Pool(args[0]).Describe(context.Background())
			return err == nil && p.InstanceCount == want
		}))
	},
	// await-queue LOCK N: waits until the lock has N waiters.
	"await-queue": func(ts *testscript.TestScript, neg bool, args []string) {
		want, err := strconv.ParseUint(args[1], 10, 64)
		ts.Check(err)
		ts.Check(poll(func() bool { return lockOf(ts, args[0]).Waiting == want }))
	},
	// revoke-lock LOCK: takes the lock away from its holder.
	"revoke-lock": func(ts *testscript.TestScript, neg bool, args []string) {
		ts.Check(ts.Exec("trivet", "lease", "revoke", strconv.FormatUint(lockOf(ts, args[0]).Holder.Lease, 10)))
	},
	// command-gone NAME: waits for the end of the command that has printed its pid.
	"command-gone": func(ts *testscript.TestScript, neg bool, args []string) {
		m := regexp.MustCompile(`(?m)^pid (\d+)$`).FindStringSubmatch(processOf(ts, args[0]).Output())
		pid, err := strconv.Atoi(m[1])
		ts.Check(err)
		ts.Check(awaitGone(pid))
	},
	// damage GLOB TEXT: flips a bit in every occurrence of TEXT in the one matching file. Bolt keeps stale
	// pages, so a single occurrence might never be read.
	"damage": func(ts *testscript.TestScript, neg bool, args []string) {
		name := oneFile(ts, args[0])
		b, err := os.ReadFile(name)
		ts.Check(err)
		text := []byte(args[1])
		if !bytes.Contains(b, text) {
			ts.Fatalf("%s does not hold %q", name, text)
		}
		corrupted := bytes.Clone(text)
		corrupted[0] ^= 1
		ts.Check(os.WriteFile(name, bytes.ReplaceAll(b, text, corrupted), 0o600))
	},
	// damage-snapshots DIR: flips a bit in the middle of every snapshot there.
	"damage-snapshots": func(ts *testscript.TestScript, neg bool, args []string) {
		names, err := filepath.Glob(ts.MkAbs(args[0] + "/*/state.bin"))
		ts.Check(err)
		if len(names) == 0 {
			ts.Fatalf("there is no snapshot in %s", args[0])
		}
		for _, name := range names {
			b, err := os.ReadFile(name)
			ts.Check(err)
			b[len(b)/2] ^= 1
			ts.Check(os.WriteFile(name, b, 0o600))
		}
	},
	// cut GLOB BYTES: truncates the one file.
	"cut": func(ts *testscript.TestScript, neg bool, args []string) {
		n, err := strconv.ParseInt(args[1], 10, 64)
		ts.Check(err)
		ts.Check(os.Truncate(oneFile(ts, args[0]), n))
	},
	// one-line: requires that the last command's standard error is one line.
	"one-line": func(ts *testscript.TestScript, neg bool, args []string) {
		if text := ts.ReadFile("stderr"); strings.Count(text, "\n") != 1 {
			ts.Fatalf("not one line:\n%s", text)
		}
	},
	// repeat COUNT FILE TEXT: writes COUNT copies of TEXT to FILE.
	"repeat": func(ts *testscript.TestScript, neg bool, args []string) {
		n, err := strconv.Atoi(args[0])
		ts.Check(err)
		ts.Check(os.WriteFile(ts.MkAbs(args[1]), bytes.Repeat([]byte(args[2]), n), 0o600))
	},
}

func lockOf(ts *testscript.TestScript, name string) client.LockInfo {
	c, err := client.Open(context.Background(), client.Config{Endpoints: strings.Split(ts.Getenv("TRIVET_ENDPOINTS"), ",")})
	ts.Check(err)
	defer c.Close()
	info, err := c.GetLock(context.Background(), name)
	ts.Check(err)
	return info
}

func processOf(ts *testscript.TestScript, name string) *process {
	p := ts.Value(processesKey{}).(*processes).byName[name]
	if p == nil {
		ts.Fatalf("no process %s was started", name)
	}
	return p
}

func signalNamed(name string) syscall.Signal {
	return map[string]syscall.Signal{
		"INT": syscall.SIGINT, "TERM": syscall.SIGTERM, "KILL": syscall.SIGKILL, "STOP": syscall.SIGSTOP, "CONT": syscall.SIGCONT,
		"QUIT": syscall.SIGQUIT, "HUP": syscall.SIGHUP,
	}[name]
}

func oneFile(ts *testscript.TestScript, glob string) string {
	names, err := filepath.Glob(ts.MkAbs(glob))
	ts.Check(err)
	if len(names) != 1 {
		ts.Fatalf("%s are %d files", glob, len(names))
	}
	return names[0]
}
