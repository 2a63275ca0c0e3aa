// Command trivet is Trivet's server and command-line client.
//
// This package only assembles the command tree. The commands are in the packages under internal: serve, dev,
// kvcmd, indexcmd, queuecmd, poolcmd, loadcmd, migratecmd, backupcmd, admincmd and benchcmd. They share cli
// (flags and exit statuses), connect (cluster access) and proc (child processes).
//
// # Rules
//
//  1. A command's flags and help text are in the file that implements it.
//  2. Commands handle flags, output and exit statuses. Libraries such as raftnode and client do the work.
//  3. Standard output carries only the requested result. An error is one line on standard error, classified by
//     the exit status (cli/exit.go).
//  4. Commands keep no global state, so tests can call run repeatedly.
package main

import (
	"context"
	"os"

	"trivet/cmd/trivet/internal/hosttune"
	"trivet/internal/memlimit"
)

func main() {
	hosttune.LimitMemory(memlimit.Own()) // applies to all commands, because backup, restore and recover also hold a member's state
	os.Exit(run(context.Background(), os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// CalmMonitor needs the main thread, which only init functions are guaranteed to run on (see
// runtime.LockOSThread).
func init() {
	if isNode(os.Args) {
		hosttune.CalmMonitor()
	}
}

// isNode reports whether the arguments run trivet serve.
func isNode(args []string) bool { return len(args) > 1 && args[1] == "serve" }
