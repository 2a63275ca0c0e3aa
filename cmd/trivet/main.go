// Command trivet is the only binary of Trivet. It runs nodes, and it is the command-line client.
//
// # Rules
//
//  1. Each command has its own file, named after it, with its flags and its help.
//  2. The work is done by other packages (raftnode, httpapi, client). This package handles flags,
//     output and exit statuses.
//  3. Standard output has only what was requested. An error is one line on standard error, and the
//     exit status says what it means (exit.go).
//  4. There is no global state, so tests can call run any number of times. What a process must do
//     once at its start is in the init below (hosttune/monitor.go).
//
// # Reading order
//
//   - All commands: root.go, env.go (an environment variable for each flag), exit.go (errors and
//     exit statuses), size.go, choice.go and typed.go (values of flags), terminal.go, child.go
//     (child processes).
//   - Nodes: serve.go (start and stop), serveflags.go, serveconfig.go (what follows from the flags),
//     listen.go, pauselisten.go, logging.go and hold.go. As a service: settings.go, notify.go and
//     norestart.go. What a node sets on its machine: servetune.go, hosttune/processors.go,
//     hosttune/garbage.go, hosttune/monitor.go.
//   - What it does, for Go's tools: pprof.go.
//   - A local cluster: dev.go, devdir.go (its folder), devnode.go (one process), devwatch.go (what
//     happens to it).
//   - Closed clusters: cert.go, hostargs.go (its arguments), closed.go (a node's certificates), join.go,
//     credentials.go (those of callers), token.go, admintoken.go.
//   - Talking to a cluster: endpoints.go, defaults.go and unusable.go (endpoints that lead nowhere),
//     freshness.go, guard.go, rawhttp.go (requests that the client package does not have), item.go (how
//     items are printed). Then get.go, put.go, delete.go, list.go, add.go, txn.go, watch.go,
//     watchexec.go, lease.go, status.go, bench.go.
//   - Locks: lock.go, lockrun.go (the command that runs while a lock is held), command.go (what it
//     shares with other commands).
//   - Pools: pool.go, pooldescribe.go, poolrun.go (a command that is an instance), poollife.go (its
//     life in the pool), poolhaproxy.go.
package main

import (
	"context"
	"os"

	"trivet/cmd/trivet/internal/hosttune"
)

func main() {
	os.Exit(run(context.Background(), os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// The main thread runs all initialisation (see runtime.LockOSThread). main may run on another
// thread.
func init() {
	if isNode(os.Args) {
		hosttune.CalmMonitor()
	}
}

// isNode reports whether the arguments start a node.
func isNode(args []string) bool { return len(args) > 1 && args[1] == "serve" }
