// Pooldemo runs pools on this machine, with three Trivet members and a real HAProxy, under load and faults. It has two
// stories.
//
// In "carts", instances of the example service join, drain, crash and hang, HAProxy is reloaded, and the cluster's
// leader is killed. The demo reports failed requests, and checks the pool's history. `make demo-pool` runs it. Read
// story.go for what happens, load.go and servicea.go for the callers, and history.go for what is checked.
//
// In "bank", four services on a secured cluster are redeployed, lose their tokens, and are killed and paused just before
// and after they commit a deposit. The demo checks that each caller was told the truth. `make pool-check` runs it. Read
// bank.go for what happens, bankkinds.go for the services, and bankledger.go for what is checked.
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
	name := flag.String("story", "carts", "carts or bank")
	service := flag.String("serve", "", "run one instance of this service of the bank story; the story starts these itself")
	listen := flag.String("listen", "", "the address of that instance")
	script := flag.String("accounts", cachingProgram, "the caching service of the bank story")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	var err error
	switch {
	case *service != "":
		err = serveBank(ctx, *service, *listen)
	case *name == "carts":
		err = s.processes.run(func() error { return s.run(ctx) })
	case *name == "bank":
		err = s.processes.run(func() error { return runBank(ctx, &s.processes, s.bin, *script, s.port) })
	default:
		err = fmt.Errorf("-story: %q is neither carts nor bank", *name)
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "pooldemo:", err)
		os.Exit(1)
	}
}
