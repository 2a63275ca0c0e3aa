package main

import (
	"bufio"
	"fmt"
	"go/format"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"

	"trivet/internal/testing/testports"
)

// pageShell is a reader's shell in a source checkout. Examples are rewritten to use the test's ports; see
// testdata/docs/shell.sh.
type pageShell struct {
	t     *testing.T
	dir   string
	ports int
	tasks io.Writer
	done  chan string // receives each completed task; closed when the shell exits
	kill  func()      // kills all that the shell has started
	count int
}

func openPageShell(t *testing.T, serviceb string) *pageShell {
	dir, err := os.MkdirTemp("", "page") // t.TempDir is too long for HAProxy's socket
	require.NoError(t, err)
	parent := dir
	t.Cleanup(func() { os.RemoveAll(parent) })
	dir = filepath.Join(parent, "trivet") // the tutorial creates a directory beside it
	require.NoError(t, os.Mkdir(dir, 0o700))
	s := &pageShell{t: t, dir: dir, ports: testports.Block(t), done: make(chan string)}
	s.checkOut(serviceb)

	testdata, err := filepath.Abs("testdata/docs")
	require.NoError(t, err)
	cmd := exec.Command("bash", filepath.Join(testdata, "shell.sh"))
	cmd.Dir = dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	endpoints := moved("http://127.0.0.1:7071,http://127.0.0.1:7072,http://127.0.0.1:7073", s.ports)
	cmd.Env = append(os.Environ(),
		"TESTDATA="+testdata,
		"TRIVET_TIMEOUT="+deadline.String(),
		"GO=:", // make builds nothing: its outputs already exist
		"TRIVET_ENDPOINTS="+endpoints, "SERVICEB_TRIVET="+endpoints,
		moved("TRIVET_API_PORT=7071", s.ports), moved("TRIVET_PEER_PORT=7171", s.ports), moved("TRIVET_ETCD_PORT=2379", s.ports),
		moved("TRIVET_BIND=127.0.0.1:8080", s.ports),
	)
	tasks, err := cmd.StdinPipe()
	require.NoError(t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	s.tasks, s.kill = tasks, func() { syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	go func() {
		defer close(s.done)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			s.done <- lines.Text()
		}
	}()
	t.Cleanup(func() {
		tasks.Close()
		s.next()
		s.kill() // kill leftover processes
		cmd.Wait()
	})
	return s
}

// checkOut populates the directory with the source files that `make` and the pages use.
func (s *pageShell) checkOut(serviceb string) {
	trivet, err := exec.LookPath("trivet")
	require.NoError(s.t, err)
	require.NoError(s.t, os.Mkdir(filepath.Join(s.dir, "bin"), 0o700))
	require.NoError(s.t, os.Symlink(trivet, filepath.Join(s.dir, "bin/trivet")))
	require.NoError(s.t, os.Symlink(serviceb, filepath.Join(s.dir, "bin/serviceb")))
	for _, name := range []string{"Makefile", "tools/scripts/demo", "deploy/nginx/nginx.conf", "deploy/nginx/upstream.sh", "examples/pool-instance.sh"} {
		require.NoError(s.t, os.MkdirAll(filepath.Join(s.dir, filepath.Dir(name)), 0o700))
		text, err := os.ReadFile("../../" + name)
		require.NoError(s.t, err)
		require.NoError(s.t, os.WriteFile(filepath.Join(s.dir, name), []byte(moved(string(text), s.ports)), 0o700))
	}
}

// next waits until the shell completes a task or exits.
func (s *pageShell) next() (task string, ok bool) {
	select {
	case task, ok = <-s.done:
	case <-time.After(2 * deadline):
		s.kill()
	}
	return task, ok
}

// run runs commands, every one of which must succeed, and returns what they print.
func (s *pageShell) run(commands string) string {
	s.t.Helper()
	return s.task("run", commands)
}

// try runs commands that may fail.
func (s *pageShell) try(commands string) string {
	s.t.Helper()
	return s.task("try", commands)
}

func (s *pageShell) task(how, commands string) string {
	s.t.Helper()
	s.count++
	name := fmt.Sprintf("task%d", s.count)
	s.write(name, commands)
	fmt.Fprintln(s.tasks, how, name)
	_, ok := s.next()
	out := s.read(name + ".out")
	if !ok {
		// The output of earlier background processes may explain the failure.
		for i := max(1, s.count-4); i < s.count; i++ {
			s.t.Logf("before that:\n%s", s.read(fmt.Sprintf("task%d.out", i)))
		}
		s.t.Fatalf("%s\n%s", commands, out)
	}
	return out
}

func (s *pageShell) write(name, text string) {
	require.NoError(s.t, os.WriteFile(filepath.Join(s.dir, name), []byte(moved(text, s.ports)), 0o700))
}

func (s *pageShell) read(name string) string {
	b, err := os.ReadFile(filepath.Join(s.dir, name))
	require.NoError(s.t, err)
	return strings.ToValidUTF8(string(b), "?")
}

// paste runs a whole example, and checks the responses against its comments. An example that starts with #! is
// saved instead, under the name in its second line.
func (s *pageShell) paste(b pageBlock) {
	s.t.Helper()
	if strings.HasPrefix(b.text, "#!") {
		s.write(strings.Fields(b.text)[3], b.text)
		return
	}
	var lines []string
	for line := range strings.Lines(b.text) {
		if leftOut[withoutComment(line)] == "" {
			lines = append(lines, line)
		}
	}
	s.run(strings.Join(lines, ""))
	requireResponses(s.t, moved(b.text, s.ports), s.read("answers"))
}

// save writes a Go program's file, which its first line names, to the shell's current directory.
func (s *pageShell) save(b pageBlock) {
	s.t.Helper()
	source, err := format.Source([]byte(b.text))
	require.NoError(s.t, err)
	require.Equal(s.t, string(source), b.text, "the code is not formatted")
	s.write("saved", b.text)
	s.run(`cp "$top/saved" ` + strings.Fields(b.text)[1])
}

// enter runs a console block's commands one by one, and checks their output against the page. A command whose
// comment says "later" is retried until it matches.
func (s *pageShell) enter(b pageBlock) {
	s.t.Helper()
	for _, p := range b.prompts() {
		page := moved(p.output, s.ports)
		var out string
		if strings.HasSuffix(p.command, "later") {
			_ = poll(func() bool {
				out = s.try(p.command)
				return comes(out, page)
			})
		} else {
			out = s.run(p.command)
		}
		require.True(s.t, comes(out, page), "%s\n%s\nand not, as the page shows,\n%s", p.command, out, page)
	}
}

var (
	scraped   = regexp.MustCompile(`url: (\S+)`)
	container = regexp.MustCompile(`command: (\[trivet, .*)`)
)

// configure checks another program's configuration: it must parse, its URLs must respond, and the flags that it
// passes to trivet must exist.
func (s *pageShell) configure(b pageBlock) {
	s.t.Helper()
	require.NoError(s.t, yaml.Unmarshal([]byte(b.text), new(map[string]any)))
	for _, url := range scraped.FindAllStringSubmatch(b.text, -1) {
		s.run("curl " + url[1])
	}
	for _, command := range container.FindAllStringSubmatch(b.text, -1) {
		var args []string
		require.NoError(s.t, yaml.Unmarshal([]byte(command[1]), &args))
		s.run("'" + strings.Join(slices.Insert(args, slices.Index(args, "--"), "--help"), "' '") + "'")
	}
}
