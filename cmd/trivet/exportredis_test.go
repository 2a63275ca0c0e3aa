package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
)

// redisServer is a Redis process on a Unix socket.
type redisServer struct {
	t      *testing.T
	socket string
}

func startRedis(t *testing.T) redisServer {
	longtest.Skip(t)
	for _, program := range []string{"redis-server", "redis-cli", "jq"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("%s is not installed", program)
		}
	}
	dir, err := os.MkdirTemp("", "redis") // t.TempDir is too long for a socket
	require.NoError(t, err)
	r := redisServer{t, filepath.Join(dir, "socket")}
	server := exec.Command("redis-server", "--port", "0", "--unixsocket", r.socket, "--save", "", "--dir", dir)
	require.NoError(t, server.Start())
	t.Cleanup(func() {
		server.Process.Kill()
		server.Wait()
		os.RemoveAll(dir)
	})
	require.NoError(t, poll(func() bool { return exec.Command("redis-cli", "-s", r.socket, "-e", "PING").Run() == nil }))
	return r
}

// do runs commands, one on each line.
func (r redisServer) do(commands string) string {
	cli := exec.Command("redis-cli", "-s", r.socket)
	cli.Stdin = strings.NewReader(commands)
	out, err := cli.CombinedOutput()
	require.NoError(r.t, err, "%s", out)
	return string(out)
}

func (r redisServer) export(args ...string) (stdout, stderr string, err error) {
	script := exec.Command("../../deploy/redis/trivet-export-redis", append(args, "--", "-s", r.socket)...)
	var out, diagnostics strings.Builder
	script.Stdout, script.Stderr = &out, &diagnostics
	err = script.Run()
	return out.String(), diagnostics.String(), err
}

func TestRedisExportKeepsEveryByteAndReadsSmallPages(t *testing.T) {
	r := startRedis(t)
	random := rand.NewChaCha8([32]byte{})
	want := map[string][]byte{}
	var commands bytes.Buffer
	const largeValues, largeBytes = 200, 40 << 10
	for i := range 2 * largeValues {
		value := make([]byte, i) // every remainder of the padding occurs
		if i >= largeValues {
			value = make([]byte, largeBytes+i)
		}
		random.Read(value)
		key := fmt.Sprintf("k:%d \"é\n],[\"", i)
		want[key] = value
		fmt.Fprintf(&commands, "*3\r\n$3\r\nSET\r\n$%d\r\n%s\r\n$%d\r\n%s\r\n", len(key), key, len(value), value)
	}
	pipe := exec.Command("redis-cli", "-s", r.socket, "--pipe")
	pipe.Stdin = &commands
	require.NoError(t, pipe.Run())

	out, stderr, err := r.export("k:*")
	require.NoError(t, err, stderr)
	for line := range strings.Lines(out) {
		var row struct {
			Key     string
			Value64 []byte
		}
		require.NoError(t, json.Unmarshal([]byte(line), &row))
		require.Contains(t, want, row.Key)
		require.True(t, bytes.Equal(want[row.Key], row.Value64), row.Key)
		delete(want, row.Key)
	}
	require.Zero(t, len(want))
	pages, err := strconv.Atoi(regexp.MustCompile(`eval_ro:calls=(\d+)`).FindStringSubmatch(r.do("INFO commandstats"))[1])
	require.NoError(t, err)
	require.Greater(t, pages, largeValues*largeBytes>>20)
}

func TestRedisExportConvertsNumbersAndExpiryTimes(t *testing.T) {
	r := startRedis(t)
	r.do("HSET hash n -12345678901234567890.50 zip 01067\nSET late x PXAT 4102444800900")
	for args, want := range map[string]string{
		"hash n absent":  `{"key":"hash","json":{"n":-12345678901234567890.50,"zip":"01067"}}`,
		"--ttl 30m hash": `{"key":"hash","json":{"n":"-12345678901234567890.50","zip":"01067"}}`,
		"late n":         `{"key":"late","trivet_expires_at":"2100-01-01T00:00:00Z","value64":"eA=="}`,
		"late --ttl=30m": `{"key":"late","ttl":"30m real-time","trivet_expires_at":"2100-01-01T00:00:00Z","value64":"eA=="}`,
		"nothing*":       "",
	} {
		out, stderr, err := r.export(strings.Fields(args)...)
		require.NoError(t, err, stderr)
		require.Equal(t, want, strings.TrimSpace(out), args)
	}
}

func TestRedisExportFailsAtAKeyThatItCannotExport(t *testing.T) {
	r := startRedis(t)
	r.do(`EVAL "for i = 1, 1200 do redis.call('HSET', 'k:' .. i, 'n', i) end" 0`)
	for _, command := range []string{
		`HSET k:bad n ""`, `HSET k:bad n None`, `HSET k:bad n nan`, `HSET k:bad n 007`, `HSET k:bad n "1\n"`, `HSET k:bad n "1,\"admin\":1"`,
		`HSET k:bad text "\xff"`, `HSET k:bad text "\xed\xa0\x80"`, `HSET k:bad text "\xf4\x90\x80\x80"`, `SET "k:bad\xff" 1`, `LPUSH k:bad 1`, `SETRANGE k:bad 70000000 x`,
	} {
		r.do(command)
		_, stderr, err := r.export("k:*", "n")
		require.Error(t, err, command)
		require.Contains(t, stderr, "k:bad", command)
		r.do(`DEL k:bad "k:bad\xff"`)
	}
	r.do("CONFIG SET requirepass secret")
	_, stderr, err := r.export("k:*")
	require.Error(t, err)
	require.Regexp(t, "NOAUTH|unauthenticated", stderr)
}

func TestRedisExportKeepsLongTextThatIsNotASCII(t *testing.T) {
	r := startRedis(t)
	text := strings.Repeat("日本語é😀", 5000) // some character crosses the end of a buffer of any usual size
	r.do("HSET hash text " + text + "\nSET " + text + " x")
	for pattern, want := range map[string]string{
		"hash": `{"key":"hash","json":{"text":"` + text + `"}}`,
		"日*":   `{"key":"` + text + `","value64":"eA=="}`,
	} {
		out, stderr, err := r.export(pattern)
		require.NoError(t, err, stderr)
		require.True(t, out == want+"\n", "%s: %d characters were replaced", pattern, strings.Count(out, "\uFFFD"))
	}
}

// A cursor of SCAN is valid only in the process that returned it. Another process accepts it, and skips keys.
func TestRedisExportFailsIfAnotherServerTakesOver(t *testing.T) {
	first, second := startRedis(t), startRedis(t)
	for _, r := range []redisServer{first, second} {
		r.do(`EVAL "for i = 1, 1200 do redis.call('SET', 'k:' .. i, i) end" 0`)
	}
	// This redis-cli gives the first server's address to the second one after a call.
	cli, err := exec.LookPath("redis-cli")
	require.NoError(t, err)
	dir := t.TempDir()
	script := fmt.Sprintf("#!/bin/sh\n%q \"$@\" && ln -sf %q %q\n", cli, second.socket, first.socket)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "redis-cli"), []byte(script), 0o755))
	t.Setenv("PATH", dir+string(os.PathListSeparator)+os.Getenv("PATH"))

	out, stderr, err := first.export("k:*")
	require.Error(t, err, "exported %d different rows of 1200", len(slices.Compact(slices.Sorted(strings.Lines(out)))))
	require.Contains(t, stderr, "Redis has restarted")

	// Without INFO, the script could not notice the takeover.
	second.do("ACL SETUSER default -info")
	out, stderr, err = second.export("k:*")
	require.Error(t, err)
	require.Empty(t, out)
	require.Contains(t, stderr, "allow the Redis user to run INFO")

	second.do("ACL SETUSER default +info")
	out, stderr, err = second.export("k:*")
	require.NoError(t, err, stderr)
	require.Equal(t, 1200, strings.Count(out, "\n"))
}

func TestRedisExportWarnsIfNoKeyMatches(t *testing.T) {
	r := startRedis(t)
	r.do(`EVAL "for i = 1, 1200 do redis.call('SET', 'k:' .. i, i) end" 0`)
	out, stderr, err := r.export("k:")
	require.NoError(t, err, stderr)
	require.Empty(t, out)
	require.Contains(t, stderr, "no key matches 'k:'")

	for _, pattern := range []string{"k:1", "k:2", "k:3"} { // most pages are empty
		_, stderr, err = r.export(pattern)
		require.NoError(t, err, stderr)
		require.Empty(t, stderr)
	}
}
