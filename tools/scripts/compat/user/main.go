// Command trivet-compat uses the released packages of Trivet as services do. tools/scripts/compat
// builds it against the released source and against today's, and both have to print the same.
//
// It is written against the released version: where it no longer compiles or prints something
// else, it is the packages that have to be corrected.
package main

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"trivet/client"
)

// commands holds the subcommands. Files with a build tag add those that need a later feature level.
var commands = map[string]func(ctx context.Context, args []string){
	"use": func(ctx context.Context, _ []string) {
		useStore()
		useMember(ctx)
		useTestCluster(ctx)
	},
	"fill":     func(ctx context.Context, args []string) { fill(ctx, open(args[0])) },
	"contents": func(ctx context.Context, args []string) { contents(ctx, open(args[0]), args[0]) },
}

// config is the configuration of every client, without endpoints.
var config = client.Config{Timeout: 30 * time.Second}

func main() {
	if len(os.Args) < 2 || commands[os.Args[1]] == nil {
		fmt.Fprintln(os.Stderr, "usage: trivet-compat COMMAND [ARGUMENT...]; commands:", slices.Sorted(maps.Keys(commands)))
		os.Exit(2)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	commands[os.Args[1]](ctx, os.Args[2:])
}

func open(url string) *client.Client {
	cfg := config
	cfg.Endpoints = []string{url}
	return must(client.Open(context.Background(), cfg))
}

// check ends the program where something fails that has to succeed.
func check(err error) {
	if err != nil {
		panic(err)
	}
}

// must is for calls with a result.
func must[T any](result T, err error) T {
	check(err)
	return result
}

func say(what string, values ...any) {
	fmt.Print(what, ":")
	for _, v := range values {
		if b, ok := v.([]byte); ok {
			v = string(b)
		}
		if s, ok := v.(string); ok {
			v = fmt.Sprintf("%.60q", s)
		}
		fmt.Printf(" %+v", v)
	}
	fmt.Println()
}
