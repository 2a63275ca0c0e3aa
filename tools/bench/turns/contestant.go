package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"

	"trivet/bench/internal/rows"
	"trivet/bench/internal/systems"
)

// contestant is a process with a system and its callers. It writes an empty rows.Result when it is ready, and then one for each line with
// the id of a row that it reads. It ends with its input.
type contestant struct {
	cmd     *exec.Cmd
	rows    io.WriteCloser
	results *json.Decoder
}

// parts returns those of a contestant's name, with the defaults for what it leaves out.
func parts(name string) (system, way, trivet, turns string, err error) {
	p := strings.Split(name, ":")
	if len(p) < 2 || len(p) > 4 {
		return "", "", "", "", errors.New("a contestant is SYSTEM:WAY, as trivet:go; -h says more")
	}
	own, err := os.Executable()
	p = append(p, []string{"../../bin/trivet", own}[len(p)-2:]...)
	return p[0], p[1], p[2], p[3], err
}

// systemOf returns the system of a contestant's name, and the way in which it is spoken to.
func systemOf(name string) (systems.System, string, error) {
	system, way, trivet, _, err := parts(name)
	if err != nil {
		return nil, "", err
	}
	if system == "trivet3" { // as one would guess beside trivet2 and floor3
		system = "trivet"
	}
	known := append(systems.All(trivet), systems.Trivet{Binary: trivet, Members: 1}, systems.Trivet{Binary: trivet, Members: 2},
		systems.Floor{Copies: 1}, systems.Floor{Copies: 2}, systems.Floor{Copies: 3}, systems.Floor{Copies: 2, Raft: true}, systems.Floor{Copies: 3, Raft: true})
	var names []string
	for _, s := range known {
		names = append(names, s.Name())
		_, isTrivet := s.(systems.Trivet)
		switch {
		case s.Name() != system:
		case !slices.Contains(s.Ways(), way):
			return nil, "", fmt.Errorf("there is no such way; use %s:%s", system, strings.Join(s.Ways(), " or "+system+":"))
		case !isTrivet && strings.Count(name, ":") > 1:
			return nil, "", errors.New("only trivet takes a path; leave it out")
		default:
			return s, way, nil
		}
	}
	return nil, "", fmt.Errorf("%q is none of %s", system, strings.Join(names, ", "))
}

// start starts a contestant with these flags, and returns when it is ready.
func start(name string, flags []string) (*contestant, error) {
	_, _, _, program, err := parts(name)
	if err != nil {
		return nil, err
	}
	c := &contestant{cmd: exec.Command(program, append([]string{"-compete", name}, flags...)...)}
	c.cmd.Stderr = os.Stderr
	if c.rows, err = c.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := c.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := c.cmd.Start(); err != nil {
		return nil, err
	}
	c.results = json.NewDecoder(out)
	if err := c.results.Decode(&rows.Result{}); err != nil {
		c.close()
		return nil, errors.New("it did not start")
	}
	return c, nil
}

// turn has the contestant run a loop.
func (c *contestant) turn(row string) (result rows.Result, err error) {
	if _, err = fmt.Fprintln(c.rows, row); err == nil {
		err = c.results.Decode(&result)
	}
	switch {
	case err != nil:
		err = fmt.Errorf("it has ended: %w", err)
	case result.Unsupported:
		err = systems.ErrUnsupported
	case result.Error != "":
		err = errors.New(result.Error)
	}
	return result, err
}

// close ends the contestant, and waits until its servers and their data are gone.
func (c *contestant) close() {
	c.rows.Close()
	_ = c.cmd.Wait() // it has said why, if it failed
}

// takeTurns is the contestant's side.
func takeTurns(ctx context.Context, name string, plan rows.Plan, freeze bool) error {
	system, way, err := systemOf(name)
	if err != nil {
		return err
	}
	if trivet, ok := system.(systems.Trivet); ok {
		if _, err := exec.LookPath(trivet.Binary); err != nil {
			return fmt.Errorf("%w; use `make bench-turns`, which builds the server, or give its path, as in trivet:go:bin/trivet", err)
		}
	}
	dir, err := os.MkdirTemp("", "trivet-turns")
	if err != nil {
		return fmt.Errorf("set TMPDIR to a folder for the servers' data: %w", err)
	}
	defer os.RemoveAll(dir)
	if err := os.Chmod(dir, 0o755); err != nil { // PostgreSQL runs as another user if this is root
		return err
	}
	out := json.NewEncoder(os.Stdout)
	r := rows.Runner{
		Plan: plan, Dir: dir, Port: systems.Ports(0),
		Result: func(r rows.Result) { _ = out.Encode(r) },
		Log:    func(string, ...any) {},
		Warn:   func(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) },
	}
	return r.Turns(ctx, system, way, freeze, func(yield func(string) bool) {
		r.Result(rows.Result{})
		for lines := bufio.NewScanner(os.Stdin); lines.Scan() && yield(lines.Text()) && ctx.Err() == nil; {
		}
	})
}
