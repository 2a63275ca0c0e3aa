package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

// goCommand runs go in a folder, and returns what it prints. The error has it too.
func goCommand(ctx context.Context, dir string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "GOFLAGS=", "GOWORK=off")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return out, fmt.Errorf("go %s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(stderr.Bytes()))
	}
	return out, nil
}

// copyModule gets a module through the module proxy and returns a copy of it, which can be
// changed.
func (r *runner) copyModule(ctx context.Context, module, name string) (string, error) {
	out, err := goCommand(ctx, r.dir, "mod", "download", "-json", module)
	if err != nil {
		return "", err
	}
	var found struct{ Dir string }
	if err := json.Unmarshal(out, &found); err != nil {
		return "", err
	}
	dir := filepath.Join(r.dir, name)
	if err := os.RemoveAll(dir); err != nil {
		return "", err
	}
	if err := os.CopyFS(dir, os.DirFS(found.Dir)); err != nil {
		return "", err
	}
	// The module cache has no right to write, and the copy has taken that over.
	return dir, filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		return os.Chmod(path, info.Mode()|0o200)
	})
}

// useGiven lets a module import the package given.
func (r *runner) useGiven(ctx context.Context, dir string) error {
	const path = "trivet/etcdsuites/given"
	_, err := goCommand(ctx, dir, "mod", "edit", "-require="+path+"@v0.0.0", "-replace="+path+"="+filepath.Join(r.source, "given"))
	return err
}

// patch replaces texts in a file, each of which must be there.
func patch(file string, oldnew ...string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	s := string(text)
	for i := 0; i < len(oldnew); i += 2 {
		if !strings.Contains(s, oldnew[i]) {
			return fmt.Errorf("%s has changed: it does not have %q", file, oldnew[i])
		}
		s = strings.ReplaceAll(s, oldnew[i], oldnew[i+1])
	}
	return os.WriteFile(file, []byte(s), 0o644)
}

// cut replaces what is in a file from one text up to another, which stays.
func cut(file, from, to, with string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	before, rest, ok1 := strings.Cut(string(text), from)
	_, after, ok2 := strings.Cut(rest, to)
	if !ok1 || !ok2 {
		return fmt.Errorf("%s has changed: it does not have %q and then %q", file, from, to)
	}
	return os.WriteFile(file, []byte(before+with+to+after), 0o644)
}

// goTest runs go test in a folder. What it prints is added to SYSTEM.log in the
// suite's folder.
func (r *runner) goTest(ctx context.Context, dir, system string, env []string, args ...string) (results, error) {
	log, err := os.OpenFile(filepath.Join(r.dir, system+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	cmd := exec.CommandContext(ctx, "go", append([]string{"test", "-json", "-count=1", "-timeout=60m"}, args...)...)
	cmd.Dir = dir
	cmd.Env = append(r.environment(system), append(env, "GOFLAGS=", "GOWORK=off")...)
	cmd.Stderr = log
	// The tests are a process of their own, in a group with go.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	all := make(results)
	var broken error
	for d := json.NewDecoder(out); ; {
		var e struct{ Action, Package, Test, Output string }
		if err := d.Decode(&e); err != nil {
			break // the end
		}
		fmt.Fprint(log, e.Output)
		name := filepath.Base(e.Package) + "." + e.Test
		switch {
		case e.Action == "build-fail", e.Action == "fail" && e.Test == "" && len(all) == 0:
			broken = fmt.Errorf("%s could not be tested: see %s", e.Package, log.Name())
		case e.Test == "":
		case e.Action == "run":
			all[name] = false // until it passes: one that does not end did not
		case e.Action == "pass":
			all[name] = true
		case e.Action == "skip":
			delete(all, name)
		}
	}
	if err := cmd.Wait(); err != nil && len(all) == 0 {
		return nil, errors.Join(broken, err)
	}
	all.dropParents()
	return all, broken
}

// dropParents leaves out tests that have others in them, or one failure would be several. One
// that failed by itself stays.
func (r results) dropParents() {
	parents := make(map[string]bool) // and whether one in them has failed
	for name, passed := range r {
		for i := strings.LastIndex(name, "/"); i > 0; i = strings.LastIndex(name[:i], "/") {
			parents[name[:i]] = parents[name[:i]] || !passed
		}
	}
	for name, failed := range parents {
		if failed || r[name] {
			delete(r, name)
		}
	}
}
