//go:build linux

package sdk

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"trivet/internal/testing/testports"
	"trivet/jepsen-lite/cluster"
)

const (
	// applicationTTL is that of the applications' locks and jobs.
	applicationTTL = 15 * time.Second
	writersPerApp  = 2
)

// application is a web service that uses an installed client. Its keys are below its name, which it reads from APP.
// It writes once at startup, before any fork, and serves these POST routes:
//
//	/ready     does nothing
//	/write/ID  puts ID at items/ID, and adds 1 to count
//	/lock      takes a lock, puts locked, waits for the shared key finish, and puts guarded under the lock
//	/watch     watches items/, puts watching, and returns the changed keys up to items/end
//	/job       enqueues and runs a job, which adds 1 to runs, waits for finish, and adds 1 to done with its acknowledgment
type application struct {
	w         *world
	name, url string
	process   *cluster.Process
	// issued is the last ID. Every write must be acknowledged.
	issued  atomic.Int64
	watched []byte
}

func TestFrameworks(t *testing.T) {
	w := newWorld(t, false)
	endpoint, spread := w.balance(w.followers[0])
	var apps []*application
	for _, name := range []string{"express", "fastapi", "django", "flask"} {
		apps = append(apps, w.startApplication(name, endpoint))
	}
	var holders, writers errgroup.Group
	for _, a := range apps {
		a.hold(&holders)
	}
	var stop atomic.Bool
	for _, a := range apps {
		for range writersPerApp {
			writers.Go(func() error { return a.writeUntil(&stop) })
		}
	}
	progress := func() {
		for _, a := range apps {
			goal := a.issued.Load() + 2*writersPerApp
			w.eventually(a.name+"'s writes", func() bool { return a.issued.Load() >= goal || stop.Load() })
		}
	}
	// Each fault outlasts the TTL, so only renewals at another member keep the locks and jobs.
	endure := func(fault error) {
		require.NoError(t, fault)
		time.Sleep(applicationTTL)
		progress()
	}
	progress()
	spread()
	endure(w.cluster.Pause(w.followers[0]))
	require.NoError(t, w.cluster.Resume(w.followers[0]))
	require.NoError(t, w.cluster.Member(w.followers[0]).AwaitReady(w.ctx))
	w.findLeader()
	endure(w.cluster.Kill(w.leader))
	stop.Store(true)
	require.NoError(t, writers.Wait())

	_, err := w.admin.Put(w.ctx, "finish", []byte("1"))
	require.NoError(t, err)
	for _, a := range apps {
		_, err := a.post("/write/end")
		require.NoError(t, err)
	}
	require.NoError(t, holders.Wait())
	for _, a := range apps {
		a.verify()
	}
}

func (w *world) startApplication(name, endpoint string) *application {
	address := testports.Address(w)
	_, port, err := net.SplitHostPort(address)
	require.NoError(w, err)

	cmd := exec.Command("./serve", name, port)
	cmd.Dir = "../../sdk/python/tests/apps"
	if name == "express" {
		cmd = exec.Command("node", filepath.Join(os.Getenv("SDK_CHECK_INSTALLED"), "app.cjs"), port)
	}
	return &application{w: w, name: name, url: "http://" + address, process: w.startInstalled(name, cmd, []string{endpoint}, "APP="+name)}
}

// startInstalled starts a server that uses the packages that tools/scripts/sdk-check has installed.
func (w *world) startInstalled(name string, cmd *exec.Cmd, endpoints []string, variable string) *cluster.Process {
	installed := os.Getenv("SDK_CHECK_INSTALLED")
	require.NotEmpty(w, installed, "make sdk-check ARGS=scenarios installs the packages")
	root, err := filepath.Abs("../..")
	require.NoError(w, err)
	cmd.Env = append(w.environment(endpoints), variable, "HOME="+w.dir, "PYTHONDONTWRITEBYTECODE=1",
		"PATH="+filepath.Join(root, "bin/sdk/python/bin")+":"+os.Getenv("PATH"),
		"PYTHONPATH="+filepath.Join(installed, "site"), "NODE_PATH="+filepath.Join(root, "sdk/typescript/node_modules"))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	process, err := cluster.StartProcess(cmd, w.path(name+".log"))
	require.NoError(w, err)
	w.Cleanup(func() {
		_ = syscall.Kill(-process.PID(), syscall.SIGKILL) // with the server's workers
		process.Kill()
		if w.Failed() {
			w.Logf("%s:\n%s", name, process.LogTail())
		}
	})
	return process
}

func (a *application) post(path string) ([]byte, error) {
	request, err := http.NewRequestWithContext(a.w.ctx, http.MethodPost, a.url+path, nil)
	if err != nil {
		return nil, err
	}
	request.Close = true // uWSGI closes connections without notice
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", a.name, err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s: %s: %s", a.name, path, response.Status, body)
	}
	return body, err
}

func (a *application) number(key string) int {
	n, _ := a.w.value(a.name + "/" + key)
	return n
}

// hold returns once the application has its lock, its job and its watch.
func (a *application) hold(requests *errgroup.Group) {
	require.NoError(a.w, a.process.Await(a.w.ctx, func() error { _, err := a.post("/ready"); return err }))
	requests.Go(func() error { _, err := a.post("/lock"); return err })
	requests.Go(func() error { _, err := a.post("/job"); return err })
	requests.Go(func() (err error) { a.watched, err = a.post("/watch"); return err })
	for _, key := range []string{"locked", "runs", "watching"} {
		a.w.eventually(a.name+"/"+key, func() bool { return a.number(key) > 0 })
	}
}

// writeUntil sets stop if a write fails.
func (a *application) writeUntil(stop *atomic.Bool) error {
	defer stop.Store(true)
	for ; !stop.Load(); time.Sleep(200 * time.Millisecond) {
		if _, err := a.post(fmt.Sprint("/write/", a.issued.Add(1))); err != nil {
			return err
		}
	}
	return nil
}

// verify checks that each write was applied once and watched once in order, and that the lock and the job were kept.
func (a *application) verify() {
	w, prefix := a.w, a.name+"/items/"
	written := []string{prefix + "end"}
	for id := range a.issued.Load() {
		written = append(written, fmt.Sprint(prefix, id+1))
	}
	var watched []string
	require.NoError(w, json.Unmarshal(a.watched, &watched), a.name)
	require.ElementsMatch(w, written, watched, a.name)
	var revisions []uint64
	for _, key := range watched {
		item, err := w.admin.Get(w.ctx, key)
		require.NoError(w, err)
		require.Equal(w, strconv.Quote(key[len(prefix):]), string(item.Value), key)
		require.EqualValues(w, 1, item.Version, key)
		revisions = append(revisions, item.ModRevision)
	}
	require.IsIncreasing(w, revisions, a.name)
	for key, want := range map[string]int{"count": len(written), "guarded": 1, "runs": 1, "done": 1} {
		require.Equal(w, want, a.number(key), "%s/%s", a.name, key)
	}
	w.Logf("%s: verified %d writes", a.name, 2*len(written))
}
