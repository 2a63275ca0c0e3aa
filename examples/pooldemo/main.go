// Pooldemo runs a pool on this machine, with three Trivet members and a real HAProxy, under load and faults.
//
// Instances of the example service join, drain, crash and hang, HAProxy is reloaded, and the cluster's
// leader is killed. The demo reports failed requests, and checks the pool's history. `make demo-pool` runs it. Read
// story.go for what happens, load.go and servicea.go for the callers, and history.go for what is checked.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	var s story
	flag.StringVar(&s.bin, "bin", "bin", "folder of the programs trivet and serviceb")
	flag.IntVar(&s.port, "port", 7400, "first of 200 ports on 127.0.0.1 that are free")
	flag.IntVar(&s.most, "instances", 20, "how many instances there are at the height")
	flag.IntVar(&s.callers, "callers", 16, "how many callers there are, each with a request at a time")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	err := s.processes.Run(func() error { return s.run(ctx) })
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "pooldemo:", err)
		os.Exit(1)
	}
}
